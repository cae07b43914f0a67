package import PeerCacheCore

/// Tracks the buckets in which this replica received writes in the last 15 to 30 seconds, and the slots that changed owners. An owner may
/// die before it has sent its invalidations to other regions. Its replicas then invalidate these buckets there.
package struct RecentReplicatedWrites: Sendable {
    /// How often a new generation of records begins. This is longer than it takes to declare an unresponsive peer dead.
    package static let keepFor = TimeSpan.seconds(15)

    private struct Generation {
        var buckets = BucketSet()
        /// The slots that changed owners, by former owner.
        var moved = SortedMap<PeerID, SlotSet>()

        func hasMoved(_ slot: Slot) -> Bool {
            moved.values.contains { $0.contains(slot) }
        }
    }

    private var latest = Generation()
    private var previous = Generation()
    private var rotatedAt = WallTime.distantPast

    package init() {}

    package var buckets: BucketSet { latest.buckets.union(previous.buckets) }

    package mutating func insert(_ bucket: BucketIndex) {
        latest.buckets.insert(bucket)
    }

    package mutating func moved(_ slot: Slot, from owner: PeerID) {
        latest.moved.insert(slot, for: owner)
    }

    /// Whether the slot recently had another owner, which may have written to it just before the move.
    package func hasMoved(_ slot: Slot) -> Bool {
        latest.hasMoved(slot) || previous.hasMoved(slot)
    }

    /// Returns the buckets that departed owners may have written to. This includes the buckets of slots that moved to a new owner before
    /// this peer noticed the departure. Each owner's buckets are returned only once.
    package mutating func takeBucketsOfDepartedOwners(where hasDeparted: (PeerID) -> Bool) -> BucketSet {
        var slots = SlotSet()
        for generation in [latest, previous] {
            for (owner, lost) in generation.moved where hasDeparted(owner) {
                slots.formUnion(lost)
            }
        }
        if slots.isEmpty {
            return BucketSet()
        }
        latest.moved.removeAll { owner, _ in hasDeparted(owner) }
        previous.moved.removeAll { owner, _ in hasDeparted(owner) }
        return buckets.intersection(slots)
    }

    /// Drops the older generation when it has expired.
    /// - Parameter keepsRecords: Whether to keep all records. Pass `true` while a region is unreachable, because it may lack older writes
    ///   too.
    package mutating func tick(at now: WallTime, keepsRecords: Bool) {
        if keepsRecords {
            rotatedAt = now
        }
        guard now - rotatedAt >= Self.keepFor else { return }
        previous = latest
        latest = Generation()
        rotatedAt = now
    }
}
