/// Identifies where the result of a read came from. The public `ReadSource` documents the cases.
package enum ValueSource: UInt64, Sendable { case near, own, peer, fallback, loaded, absent }
