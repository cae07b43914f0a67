package import PeerCacheCore

/// Where this peer got copies of writes in the last 15 to 30 seconds, and which slots lost their owners meanwhile. An owner may die before it has told
/// other regions what it wrote; whoever has copies does it then. A pure value; times are milliseconds.
package struct RecentCopies: Sendable {
    /// Longer than it takes to declare a silent peer dead.
    package static let keepFor: Int64 = 15_000
    private struct Part {
        var buckets = BucketSet()
        /// By their former owners.
        var moved = SortedMap<PeerID, SlotSet>()
    }
    private var latest = Part(), before = Part()
    private var turnedAt: Int64 = 0

    package init() {}

    package var buckets: BucketSet { latest.buckets.union(before.buckets) }

    package mutating func insert(_ bucket: BucketIndex) { latest.buckets.insert(bucket) }

    package mutating func moved(_ slot: Slot, from owner: PeerID) { latest.moved.insert(slot, for: owner) }

    /// Whether the slot has had another owner, which may have written to it just before.
    package func hasMoved(_ slot: Slot) -> Bool {
        [latest.moved, before.moved].contains { $0.values.contains { $0.contains(slot) } }
    }

    /// What peers that are gone may have written as owners, also of slots that they lost before anybody knew that they were. Told once.
    package mutating func left(where isGone: (PeerID) -> Bool) -> BucketSet {
        var slots = SlotSet()
        for part in [latest.moved, before.moved] {
            for (owner, lost) in zip(part.keys, part.values) where isGone(owner) { slots.formUnion(lost) }
        }
        if slots.isEmpty { return BucketSet() }
        latest.moved.removeAll { owner, _ in isGone(owner) }
        before.moved.removeAll { owner, _ in isGone(owner) }
        return buckets.intersection(slots)
    }

    /// Forgets what is older.
    /// - Parameter isHeld: nothing is forgotten: some region cannot be reached, so that owners have more to tell than what they wrote lately.
    package mutating func tick(at now: Int64, isHeld: Bool) {
        if isHeld { turnedAt = now }
        guard now - turnedAt >= Self.keepFor else { return }
        (before, latest, turnedAt) = (latest, Part(), now)
    }
}
