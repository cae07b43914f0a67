/// A random 128-bit number that identifies one run of a peer. Every start generates a new ID, so a response from a dead process cannot be
/// mistaken for a response from the restarted process.
@usableFromInline
package struct PeerID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var high: UInt64
    @usableFromInline package var low: UInt64

    @inlinable package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// The all-zero ID, which means "no peer" on the wire. It is never generated for a real peer.
    @inlinable package static var none: PeerID { PeerID(high: 0, low: 0) }

    /// The low 32 bits of the ID, which are part of every stamp that this peer creates. No two members have the same origin tag.
    @inlinable package var originTag: UInt32 { UInt32(truncatingIfNeeded: low) }

    @inlinable package static func < (left: PeerID, right: PeerID) -> Bool {
        if left.high != right.high {
            return left.high < right.high
        }
        return left.low < right.low
    }

    @usableFromInline package var description: String { Self.hexadecimal(high) + Self.hexadecimal(low) }

    private static func hexadecimal(_ value: UInt64) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
