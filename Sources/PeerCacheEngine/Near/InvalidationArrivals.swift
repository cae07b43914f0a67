/// Records the arrival time of key invalidations, so that a multi-key read can validate the values that it read from this peer's replicas.
///
/// The owner cannot do that. A write's stamp can precede the read although its invalidation arrives during the read, and other clients can
/// see the new value from then on.
final class InvalidationArrivals: Sendable {
    /// Keys are tracked in this many groups, so that a read is rarely repeated because of another key.
    private static let groupCount = 1_024

    private let clock: ClusterClock
    private let latestByGroup = Lock([ClockReading](repeating: .zero, count: groupCount))

    init(clock: ClusterClock) {
        self.clock = clock
    }

    func record(_ hash: UInt64) {
        // Reading the clock does not advance it, so the result could otherwise equal the start of a read in the same millisecond.
        let now = clock.nextReading(above: clock.reading())
        let group = Self.group(of: hash)
        latestByGroup.withLock { $0[group] = max($0[group], now) }
    }

    /// Returns when the latest invalidation arrived that may have concerned a key.
    func latest(for hash: UInt64) -> ClockReading {
        latestByGroup.withLock { $0[Self.group(of: hash)] }
    }

    private static func group(of hash: UInt64) -> Int {
        Int(hash % UInt64(groupCount))
    }
}
