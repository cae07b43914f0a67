/// The cause of a `.peerUnreachable` error if the key's owner is responsive, but has not answered a read in time. No replica was asked,
/// because it could lack a write that this owner has acknowledged.
package struct SlowOwnerError: Error, CustomStringConvertible {
    package var description: String { "the key's owner did not answer within requestTimeout" }
}
