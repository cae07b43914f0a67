package import PeerCacheCore

/// A 128-bit hash of the member table. A peer sends it to start a full sync, in which two peers find and repair the differences between
/// their tables. The hash covers each member's ID and incarnation, and whether the member is placed, leaving or departed.
package struct TableDigest: Hashable, Sendable {
    package var low: UInt64
    package var high: UInt64
    /// Members that departed before this HLC reading are excluded.
    package var cutoff: ClockReading

    package init(low: UInt64, high: UInt64, cutoff: ClockReading) {
        self.low = low
        self.high = high
        self.cutoff = cutoff
    }

    /// Whether the two hashes are equal, regardless of the cutoffs.
    func hasSameHash(as other: TableDigest) -> Bool {
        low == other.low && high == other.high
    }
}
