/// Identifies where the result of a read came from. The public `ReadSource` documents the cases.
package enum ValueSource: UInt64, Sendable {
    case near
    case own
    case peer
    case fallback
    case loaded
    case absent
}
