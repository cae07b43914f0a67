internal import PeerCacheEngine

/// The keys whose invalidation the owners in another region have recently acknowledged.
///
/// An owner can acknowledge an invalidation and die before its replicas have it. The ``RegionLink`` then sends that owner's keys again, as
/// a caller replays its journal.
struct DeliveredKeys {
    /// A key is kept for at least this long, which exceeds the time that it takes to declare an owner dead.
    private static let generationLength = TimeSpan.seconds(15)

    private let bytesPerGeneration: Int
    private var current: CallerJournal
    private var older: CallerJournal
    private var generationEnd = MonotonicTime.distantPast

    init(bytesMax: Int) {
        bytesPerGeneration = bytesMax / 2
        current = CallerJournal(bytesMax: bytesPerGeneration)
        older = current
    }

    /// If the current generation is full, the older one is discarded early, because the latest keys are the least likely to be replicated.
    mutating func record(_ change: Outbox.Change, at owner: PeerID, now: MonotonicTime) {
        let entry = CallerJournal.Entry(cache: change.key.cache, key: change.key.bytes, stamp: change.stamp)
        let isRecorded = current.record(entry, at: owner)
        guard !isRecorded else { return }
        startGeneration(at: now)
        _ = current.record(entry, at: owner)
    }

    mutating func tick(at now: MonotonicTime) {
        if now >= generationEnd {
            startGeneration(at: now)
        }
    }

    mutating func takeKeysOfDeadOwners(isDead: (PeerID) -> Bool) -> [OwnedKey] {
        let owners = older.owners(after: nil) + current.owners(after: nil)
        var entries: [CallerJournal.Entry] = []
        for owner in owners where isDead(owner) {
            entries += older.take(of: owner) ?? []
            entries += current.take(of: owner) ?? []
        }
        return entries.map { OwnedKey(cache: $0.cache, bytes: $0.key) }
    }

    private mutating func startGeneration(at now: MonotonicTime) {
        older = current
        current = CallerJournal(bytesMax: bytesPerGeneration)
        generationEnd = now + Self.generationLength
    }
}
