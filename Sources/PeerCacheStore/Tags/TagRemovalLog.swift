package import PeerCacheCore
internal import Synchronization

/// Records the recent tag removals of all caches in a store. Each removed tag of a cache has its own record, so lookups are exact.
///
/// Removing a tag only adds a record here. The store, the near cache and shared loads check a value's tags against the log before they
/// return the value. To bound its size, the log keeps two generations of records. When the current generation is full, a *rotation* turns
/// it into the previous generation. A *sweep* then drops all stored values that match a record of the previous generation. After the sweep,
/// those records are no longer needed, and the next rotation discards them.
///
/// Only ``ByteStore`` changes the log (`ByteStore+Tags.swift`). Any thread may read it. Its lock is always the last one taken.
package final class TagRemovalLog: Sendable {
    /// Identifies a state of the log. It changes with every removal.
    package struct Version: Hashable, Sendable {
        private static let rotationsShift: UInt64 = 32

        /// The upper half counts how often a new generation of records was started, and the lower half counts the changes.
        package let rawValue: UInt64

        package init(rawValue: UInt64) {
            self.rawValue = rawValue
        }

        fileprivate init(rotations: UInt32, changes: UInt32) {
            rawValue = (UInt64(rotations) << Self.rotationsShift) | UInt64(changes)
        }

        /// Whether the log has never changed.
        fileprivate var isInitial: Bool { rawValue == 0 }
        fileprivate var rotations: UInt32 { UInt32(truncatingIfNeeded: rawValue >> Self.rotationsShift) }
    }

    private struct CacheClocks {
        /// The highest clock of any record.
        var latest = ClockReading.zero
        /// The highest clock of a record that has been discarded.
        var discarded = ClockReading.zero
        /// The store has dropped all tagged values that were written at or before this clock reading.
        var dropped = ClockReading.zero
    }

    private struct State {
        var current = TagRemovalTable()
        var previous = TagRemovalTable()
        var caches: [CacheIndex: CacheClocks] = [:]
        var rotations: UInt32 = 0
        var changes: UInt32 = 0
    }

    /// A record is discarded by the second rotation after it was added.
    private static let generations: UInt32 = 2

    private let state = Lock(State())
    private let published = Atomic<UInt64>(0)
    /// Held while adding a record or sweeping the store. This lock is taken before a shard's lock.
    let maintenance = Lock(Maintenance())

    struct Maintenance {
        /// The key hash at which the sweep for removed tags continues, or `nil` if the sweep is complete.
        var sweepCursor: UInt64?
    }

    // MARK: Queries

    /// The current version. Reading it takes no lock.
    package var version: Version { Version(rawValue: published.load(ordering: .acquiring)) }

    /// Whether the log records that one of `tags` was removed at or after `clock`, which is the clock of a value's stamp.
    package func isRemoved(_ tags: ValueTags, in cache: CacheIndex, clock: ClockReading) -> Bool {
        tags.bytes.withUnsafeBytes { isRemoved($0, in: cache, clock: clock) }
    }

    /// Whether a loaded value may be stale, because one of its tags may have been removed after the load began at `clock`.
    ///
    /// This returns `true` if the log has discarded any of the cache's records from after the load began. Such a record may have matched
    /// one of the tags. Its sweep cannot have dropped the value, because the value was not stored yet.
    package func mayBeRemoved(_ tags: ValueTags, in cache: CacheIndex, loadedAt clock: ClockReading) -> Bool {
        tags.bytes.withUnsafeBytes { isRemoved($0, in: cache, clock: clock, assumeDiscardedMatch: true) }
    }

    func isRemoved(_ tags: UnsafeRawBufferPointer, in cache: CacheIndex, clock: ClockReading, assumeDiscardedMatch: Bool = false) -> Bool {
        guard !tags.isEmpty, !version.isInitial else { return false }
        return state.withLock { state in
            guard let clocks = state.caches[cache], clock <= clocks.latest else { return false }
            if assumeDiscardedMatch, clock <= clocks.discarded {
                return true
            }
            return ValueTags.contains(tags) { tag in
                if tag == .wildcard {
                    return true
                }
                return state.current.removes(tag, in: cache, clock: clock) || state.previous.removes(tag, in: cache, clock: clock)
            }
        }
    }

    /// Whether a record in the previous generation removes a value that has these tags and was written at `clock`. Such a value must not be
    /// stored, because the sweep for that generation may already have passed the value's key.
    func isRemovedByPreviousGeneration(_ tags: UnsafeRawBufferPointer, in cache: CacheIndex, clock: ClockReading) -> Bool {
        guard version.rotations > 0 else { return false }
        return state.withLock { state in
            ValueTags.contains(tags) { tag in state.previous.removes(tag, in: cache, clock: clock) }
        }
    }

    /// Whether the log still has every record that was added after version `earlier`.
    package func isComplete(since earlier: Version) -> Bool {
        version.rotations &- earlier.rotations < Self.generations
    }

    /// The clock of the latest removal in a cache, or zero if there was none.
    package func latestClock(in cache: CacheIndex) -> ClockReading {
        guard !version.isInitial else { return .zero }
        return state.withLock { $0.caches[cache]?.latest ?? .zero }
    }

    /// The highest clock among a cache's discarded removal records, or zero if none was discarded.
    package func discardedClock(in cache: CacheIndex) -> ClockReading {
        state.withLock { $0.caches[cache]?.discarded ?? .zero }
    }

    /// Returns the records whose clock is at or above `since`, grouped by cache.
    package func records(since: ClockReading) -> [CacheIndex: [TagRemovalRecord]] {
        var records: [CacheIndex: [TagRemovalRecord]] = [:]
        let tables = state.withLock { [$0.previous, $0.current] }
        for table in tables {
            table.forEach { cache, record in
                if record.clock >= since {
                    records[cache, default: []].append(record)
                }
            }
        }
        return records
    }

    /// The bytes that the log takes from the store's budget.
    package var charge: Int {
        let slotCounts = state.withLock { [$0.current.slotCount, $0.previous.slotCount] }
        return slotCounts.reduce(0) { $0 + TagRemovalTable.charge(slotCount: $1) }
    }

    // MARK: Changes, under the maintenance lock

    var slotCount: Int { state.withLock { $0.current.slotCount } }

    /// Adds a record. Returns false if the current generation is full.
    func insert(_ record: TagRemovalRecord, in cache: CacheIndex) -> Bool {
        state.withLock { state in
            if state.previous.contains(record, in: cache) || state.current.contains(record, in: cache) {
                return true
            }
            let isInserted = state.current.insert(record, in: cache)
            guard isInserted else { return false }
            let latest = state.caches[cache]?.latest ?? .zero
            state.caches[cache, default: CacheClocks()].latest = max(latest, record.clock)
            publish(&state)
            return true
        }
    }

    func grow(toSlots slotCount: Int) {
        var larger = TagRemovalTable(slotCount: slotCount)
        let current = state.withLock(\.current)
        current.forEach { cache, record in _ = larger.insert(record, in: cache) }
        state.withLock { $0.current = larger }
    }

    /// Discards the previous generation, which must have been swept. A new, empty generation takes over the discarded one's size.
    func rotate() {
        var discarded: [CacheIndex: ClockReading] = [:]
        let previous = state.withLock(\.previous)
        let next = TagRemovalTable(slotCount: previous.slotCount)
        previous.forEach { cache, record in discarded[cache] = max(discarded[cache] ?? .zero, record.clock) }
        state.withLock { state in
            for (cache, clock) in discarded {
                let earlier = state.caches[cache]?.discarded ?? .zero
                state.caches[cache, default: CacheClocks()].discarded = max(earlier, clock)
            }
            state.previous = state.current
            state.current = next
            state.rotations &+= 1
            publish(&state)
        }
    }

    /// Whether the store has already dropped all of a cache's tagged values that were written at or before `clock`.
    func hasDroppedAll(in cache: CacheIndex, through clock: ClockReading) -> Bool {
        let dropped = state.withLock { $0.caches[cache]?.dropped ?? .zero }
        return dropped >= clock
    }

    func recordDroppedAll(in cache: CacheIndex, through clock: ClockReading) {
        state.withLock { state in
            let dropped = state.caches[cache]?.dropped ?? .zero
            state.caches[cache, default: CacheClocks()].dropped = max(dropped, clock)
        }
    }

    /// Discards all removals but keeps their memory. Call this if the peer's clock moves backwards, or they would remove new values.
    func discardAll() {
        maintenance.withLock { _ in
            state.withLock { state in
                state.current = TagRemovalTable(slotCount: state.current.slotCount)
                state.previous = TagRemovalTable(slotCount: state.previous.slotCount)
                state.caches = [:]
                state.rotations &+= Self.generations
                publish(&state)
            }
        }
    }

    private func publish(_ state: inout State) {
        // The count skips zero, because version zero stands for a log that was never used.
        state.changes = max(1, state.changes &+ 1)
        let version = Version(rotations: state.rotations, changes: state.changes)
        published.store(version.rawValue, ordering: .releasing)
    }
}
