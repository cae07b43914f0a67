/// How a store chooses what to evict.
package enum PolicyKind: Hashable, Sendable, CaseIterable {
    /// Least recently used.
    case lru
    /// Adaptive W-TinyLFU: fills compete by frequency of use.
    case tinyLFU
}

/// The policy of one list set: which entry goes when memory is needed. It owns no entries; the store tells what happens to them, under the
/// lock, and passes the way to see them. Nothing allocates but ``resize(_:)``.
///
/// The owner also tells the era of each event (``EraClock``): what new entries carry, and those that come to the front of a list.
///
/// A structure with a switch and not an enumeration with payloads: a payload cannot be changed in place.
package struct EvictionPolicy: ~Copyable {
    package let kind: PolicyKind
    /// The entries under ``PolicyKind/lru``. Unless every hit moves its entry, a hit does so at most once per era, so the order is wrong by
    /// a sixteenth of a turnover at most.
    private(set) var lru = PolicyList(queue: 1)
    private let movesOnEveryHit: Bool
    private(set) var tinyLFU: TinyLFU

    /// - Parameters:
    ///   - entriesExpected: how many there will be when memory runs out, roughly; 0: unknown. Memory for the sketch of as many is
    ///     asked for at once, so it should rather be too low. Too low, the first decisions are a little worse.
    ///   - movesOnEveryHit: exact LRU instead of once per era.
    package init(_ kind: PolicyKind, entriesExpected: Int = 0, movesOnEveryHit: Bool = false) {
        self.kind = kind
        self.movesOnEveryHit = movesOnEveryHit
        tinyLFU = TinyLFU(entriesExpected: entriesExpected)
    }

    /// Entries in the lists.
    package var count: Int {
        switch kind {
        case .lru: lru.count
        case .tinyLFU: tinyLFU.count
        }
    }

    /// Sum of the costs of the entries in the lists.
    package var cost: Int {
        switch kind {
        case .lru: lru.cost
        case .tinyLFU: tinyLFU.cost
        }
    }

    /// An entry that is among the longest unused, for its era; 0 when there is none.
    package var oldest: UInt32 {
        switch kind {
        case .lru: lru.back
        case .tinyLFU: tinyLFU.oldest
        }
    }

    /// All of them, for recounts.
    package var lists: [PolicyList] {
        switch kind {
        case .lru: [lru]
        case .tinyLFU: [tinyLFU.window, tinyLFU.main]
        }
    }

    // MARK: Events

    /// A new entry, in no list so far, with its hash and cost.
    /// - Parameter explicit: written by a caller, not filled after a miss: it need not compete.
    @inline(__always)
    package mutating func inserted(_ handle: UInt32, explicit: Bool, era: UInt8, _ entries: some PolicyEntries) {
        switch kind {
        case .lru:
            entries.setEra(handle, era)
            lru.pushFront(handle, entries)
        case .tinyLFU: tinyLFU.inserted(handle, explicit: explicit, era: era, entries)
        }
    }

    /// The entry was read. Nothing happens to one that is in no list.
    @inline(__always)
    package mutating func hit(_ handle: UInt32, era: UInt8, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            guard movesOnEveryHit || entries.era(handle) != era else { return }
            entries.setEra(handle, era)
            lru.moveToFront(handle, entries)
        case .tinyLFU: tinyLFU.hit(handle, entries)
        }
    }

    /// The entry got another value. ``PolicyEntries/cost(_:)`` is the new one already.
    package mutating func replaced(_ handle: UInt32, costBefore: Int, explicit: Bool, era: UInt8, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru:
            lru.costChanged(by: entries.cost(handle) &- costBefore)
            entries.setEra(handle, era)
            lru.moveToFront(handle, entries)
        case .tinyLFU: tinyLFU.replaced(handle, costBefore: costBefore, explicit: explicit, entries)
        }
    }

    /// The entry goes, for whatever reason. Nothing happens to one that is in no list.
    @inline(__always)
    package mutating func removed(_ handle: UInt32, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru: lru.remove(handle, entries)
        case .tinyLFU: tinyLFU.removed(handle, entries)
        }
    }

    /// An entry that comes from another policy of the same kind, out of the list with this number: it is neither used nor compared.
    package mutating func taken(_ handle: UInt32, queue: UInt8, _ entries: some PolicyEntries) {
        switch kind {
        case .lru: lru.pushFront(handle, entries)
        case .tinyLFU: tinyLFU.taken(handle, queue: queue, entries)
        }
    }

    /// No more entries are expected than there are.
    package mutating func expectNothing() { tinyLFU.expectNothing() }

    /// An entry was copied to `handle` from another place, which is no longer in use.
    package mutating func moved(to handle: UInt32, _ entries: some PolicyEntries) {
        guard entries.queue(handle) != 0 else { return }
        switch kind {
        case .lru: lru.moved(to: handle, entries)
        case .tinyLFU: tinyLFU.moved(to: handle, entries)
        }
    }

    /// The entry to drop next; 0 when there is none but `spared`. It stays in its list until ``removed(_:_:)``. Call it again while memory
    /// is short, and then insert.
    /// - Parameters:
    ///   - incoming: cost of the entry that needs the room, 0 when memory is given away.
    ///   - spared: an entry that must stay, 0 when there is none.
    @inline(__always)
    package mutating func victim(incoming: Int, sparing spared: UInt32 = 0, era: UInt8, _ entries: some PolicyEntries) -> UInt32 {
        switch kind {
        case .lru: lru.last(sparing: spared, entries)
        case .tinyLFU: tinyLFU.victim(incoming: incoming, sparing: spared, era: era, entries)
        }
    }

    // MARK: Memory

    /// Bytes of the sketch. It stays empty under ``PolicyKind/lru``.
    package var bytes: Int { tinyLFU.bytes }

    /// How many of them are in whole pieces of 16 KiB.
    package var pieces: Int { tinyLFU.pieces }

    /// Whether the sketch is too small or much too large for the entries. To be asked after an insert or removal.
    @inline(__always)
    package var isResizeDue: Bool { kind == .tinyLFU && tinyLFU.isResizeDue }

    /// One step towards the right size, at most 16 KiB of memory and of copying. False when memory was refused: the old size stays.
    @discardableResult
    package mutating func resize(_ memory: some PolicyMemory) -> Bool {
        kind == .lru || tinyLFU.resize(memory)
    }

    /// Gives all memory back. Must be called before the policy goes; the policy stays usable.
    package mutating func releaseMemory(_ memory: some PolicyMemory) {
        tinyLFU.removeAll(memory)
    }
}
