package import PeerCacheCore
internal import Synchronization

/// Issues checkpoints, and records after which of them entries became possibly stale. The ``NearStore`` uses it to apply its invalidations
/// to the copies that this peer stores as a replica (`protocol.md, "Reads at replicas"`).
final class NearCheckpoints: @unchecked Sendable {  // The pointer never changes, and all state is atomic or locked.
    private let counter = Atomic<UInt64>(0)
    private let slotDoubts: UnsafeMutablePointer<Atomic<UInt64>>
    private let generalDoubt = Atomic<UInt64>(0)
    /// For each cache, the clock reading up to which this peer may have missed removals of tags. Used only for lookups.
    let tagDoubts = Lock<[UInt16: ClockReading]>([:])

    init() {
        slotDoubts = .allocate(capacity: Slot.count)
        for index in 0..<Slot.count {
            (slotDoubts + index).initialize(to: Atomic(0))
        }
    }

    deinit {
        slotDoubts.deallocate()
    }

    var latest: Checkpoint { Checkpoint(rawValue: counter.load(ordering: .acquiring)) }

    func next() -> Checkpoint {
        Checkpoint(rawValue: counter.add(1, ordering: .acquiringAndReleasing).newValue)
    }

    func recordDoubt(about slot: Slot) {
        slotDoubts[slot.index].max(latest.rawValue, ordering: .releasing)
    }

    func recordDoubtAboutAllSlots() {
        generalDoubt.max(latest.rawValue, ordering: .releasing)
    }

    func hasDoubt(about slot: Slot, since checkpoint: Checkpoint) -> Bool {
        let doubt = max(slotDoubts[slot.index].load(ordering: .acquiring), generalDoubt.load(ordering: .acquiring))
        return doubt >= checkpoint.rawValue
    }
}

extension NearStore {
    /// Returns a checkpoint that follows all invalidations so far.
    package func makeCheckpoint() -> Checkpoint {
        checkpoints.next()
    }

    /// Records that the store may have missed removals of tags up to this clock reading.
    package func distrustTaggedCopies(in cache: UInt16, through clock: ClockReading) {
        guard clock > .zero else { return }
        checkpoints.tagDoubts.withLock { $0[cache] = max($0[cache] ?? .zero, clock) }
    }

    /// Returns whether a tag of a stored copy may have been removed without the store knowing it.
    package func mayHaveMissedTagRemoval(in cache: UInt16, stamp: Stamp) -> Bool {
        guard let doubt = checkpoints.tagDoubts.withLock({ $0[cache] }) else { return false }
        return stamp.clock <= doubt
    }

    /// Returns whether an invalidation of a key may have arrived since `checkpoint`.
    package func mayHaveChanged(hash: UInt64, since checkpoint: Checkpoint) -> Bool {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        return shard.watermark(range: watermarkIndex(of: hash)).checkpoint >= checkpoint
    }

    /// Returns whether an invalidation may have outdated a stored copy. This is the test for a response that was requested at `checkpoint`.
    /// - Parameter checkpoint: The copy's store must have all changes whose invalidations preceded this checkpoint.
    package func mayBeStale(hash: UInt64, cache: UInt16, stamp: Stamp, since checkpoint: Checkpoint) -> Bool {
        let shard = shard(of: hash)
        shard.lock.lock()
        let watermark = shard.watermark(range: watermarkIndex(of: hash))
        shard.lock.unlock()
        if watermark.checkpoint >= checkpoint, stamp < watermark.stamp {
            return true
        }
        return stamp.clock <= clearWatermark(cache) || checkpoints.hasDoubt(about: Slot(hash: hash), since: checkpoint)
    }
}
