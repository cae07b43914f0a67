/// The algorithm that a store uses to choose entries for eviction.
package enum PolicyKind: Hashable, Sendable, CaseIterable {
    /// Least recently used.
    case lru
    /// Adaptive W-TinyLFU, which admits loaded values based on how often their keys are used.
    case tinyLFU
}

/// Orders a set of entries and chooses which one to evict when memory is needed.
///
/// The policy does not own the entries. The store reports each event under its lock, and passes the current era (``EraClock``) and an
/// accessor for the entries. Only ``resize(_:)`` allocates.
///
/// This is a struct instead of an enum with a case for each algorithm, because an enum's payload cannot be mutated in place.
package struct EvictionPolicy: ~Copyable {
    package let kind: PolicyKind
    /// The list for ``PolicyKind/lru``. Unless `movesOnEveryHit` is set, an entry moves to the front at most once per ``EraClock`` era. Its
    /// position can then differ from exact LRU order by about a sixteenth of the list's length.
    private(set) var lru = PolicyList(queue: 1)
    private let movesOnEveryHit: Bool
    private(set) var tinyLFU: TinyLFU

    /// - Parameters:
    ///   - entriesExpected: The estimated number of entries when memory is full, or 0 if unknown. Prefer a low estimate, because the
    ///     frequency sketch is allocated up front. If the sketch is too small, only the first eviction decisions are slightly worse.
    ///   - movesOnEveryHit: Whether to use exact LRU, instead of moving an entry to the front only occasionally (see ``EraClock``).
    package init(_ kind: PolicyKind, entriesExpected: Int = 0, movesOnEveryHit: Bool = false) {
        self.kind = kind
        self.movesOnEveryHit = movesOnEveryHit
        tinyLFU = TinyLFU(entriesExpected: entriesExpected)
    }

    package var count: Int {
        switch kind {
        case .lru:
            lru.count
        case .tinyLFU:
            tinyLFU.count
        }
    }

    package var cost: Int {
        switch kind {
        case .lru:
            lru.cost
        case .tinyLFU:
            tinyLFU.cost
        }
    }

    /// One of the least recently used entries, or 0 if there is none. Callers use it to find the policy with the oldest entries.
    package var oldest: UInt32 {
        switch kind {
        case .lru:
            lru.back
        case .tinyLFU:
            tinyLFU.oldest
        }
    }

    package var lists: [PolicyList] {
        switch kind {
        case .lru:
            [lru]
        case .tinyLFU:
            [tinyLFU.window, tinyLFU.main]
        }
    }

    // MARK: Events

    /// Adds a new entry, whose hash and cost must already be set.
    /// - Parameter explicit: `true` if a caller wrote the value, and `false` if it was loaded. Explicit writes are always admitted.
    package mutating func inserted(_ handle: UInt32, explicit: Bool, era: UInt8, _ entries: some PolicyEntries) {
        switch kind {
        case .lru:
            entries.setEra(handle, era)
            lru.pushFront(handle, entries)
        case .tinyLFU:
            tinyLFU.inserted(handle, explicit: explicit, era: era, entries)
        }
    }

    /// Records a read. Entries that are not in a list are ignored.
    package mutating func hit(_ handle: UInt32, era: UInt8, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            guard movesOnEveryHit || entries.era(handle) != era else { return }
            entries.setEra(handle, era)
            lru.moveToFront(handle, entries)
        case .tinyLFU:
            tinyLFU.hit(handle, entries)
        }
    }

    /// Records that an entry's value was replaced. ``PolicyEntries/cost(_:)`` must already return the new cost.
    package mutating func replaced(_ handle: UInt32, costBefore: Int, explicit: Bool, era: UInt8, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            lru.costChanged(by: entries.cost(handle) &- costBefore)
            entries.setEra(handle, era)
            lru.moveToFront(handle, entries)
        case .tinyLFU:
            tinyLFU.replaced(handle, costBefore: costBefore, explicit: explicit, entries)
        }
    }

    /// Removes an entry from its list. Entries that are not in a list are ignored.
    package mutating func removed(_ handle: UInt32, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            lru.remove(handle, entries)
        case .tinyLFU:
            tinyLFU.removed(handle, entries)
        }
    }

    /// Takes over an entry from list `queue` of another policy of the same kind. The entry skips admission and does not count as used.
    package mutating func adopt(_ handle: UInt32, queue: UInt8, _ entries: some PolicyEntries) {
        switch kind {
        case .lru:
            lru.pushFront(handle, entries)
        case .tinyLFU:
            tinyLFU.adopt(handle, queue: queue, entries)
        }
    }

    package mutating func resetSizeEstimate() {
        tinyLFU.resetSizeEstimate()
    }

    /// Updates the list links after an entry has been relocated to `handle`.
    package mutating func moved(to handle: UInt32, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            lru.moved(to: handle, entries)
        case .tinyLFU:
            tinyLFU.moved(to: handle, entries)
        }
    }

    /// Returns the next entry to evict other than `spared`, or 0 if there is none. The entry stays listed until ``removed(_:_:)`` is
    /// called. A caller that needs room for a new entry evicts first, and inserts the new entry afterwards.
    /// - Parameters:
    ///   - incoming: The cost of the entry that needs the room, or 0 if the memory is needed elsewhere.
    ///   - spared: An entry that must not be evicted, or 0.
    package mutating func victim(incoming: Int, sparing spared: UInt32 = 0, era: UInt8, _ entries: some PolicyEntries) -> UInt32 {
        switch kind {
        case .lru:
            lru.last(sparing: spared, entries)
        case .tinyLFU:
            tinyLFU.victim(incoming: incoming, sparing: spared, era: era, entries)
        }
    }

    // MARK: Memory

    /// The size of the frequency sketch, which is zero for ``PolicyKind/lru``.
    package var bytes: Int { tinyLFU.bytes }

    /// The number of whole 16 KiB pieces in the sketch.
    package var pieces: Int { tinyLFU.pieces }

    /// Whether the sketch is too small or much too large for the number of entries. Check this after an insert or a removal.
    package var isResizeDue: Bool { kind == .tinyLFU && tinyLFU.isResizeDue }

    /// Resizes the sketch by one step, allocating and copying at most 16 KiB. If allocation fails, it keeps its size and returns `false`.
    @discardableResult
    package mutating func resize(_ memory: some PolicyMemory) -> Bool {
        switch kind {
        case .lru:
            true
        case .tinyLFU:
            tinyLFU.resize(memory)
        }
    }

    /// Frees the sketch. This must be called before the policy is destroyed. The policy remains usable afterwards.
    package mutating func releaseMemory(_ memory: some PolicyMemory) {
        tinyLFU.removeAll(memory)
    }
}
