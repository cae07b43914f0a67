internal import PeerCacheCore

/// Decides which value of a shard is evicted next. It also tracks the age of the oldest value and the causes of removals.
///
/// Values are kept in *sets* of eviction lists. By default, all caches share one set, and a cache with a quota has its own. If any cache is
/// reloadable, the other caches move to a separate shared set, so that their values can be evicted last. The kept values of all caches (see
/// ``Retention``) are in one more set, from which nothing is evicted. See `protocol.md, "Isolation of caches"`.
struct EvictionOrder: ~Copyable {
    /// The size of ``eraStartTimes``, which holds one start time for each era of the ``EraClock``.
    private static let eraBytes = EraClock.eraCount * MemoryLayout<Tick>.stride
    /// The size of the fixed memory, which holds ``eraStartTimes`` and then the reserve line of ``removalCauses``.
    static let tableBytes = eraBytes + LineTable.lineBytes
    /// The maximum number of caches that can have a quota at the same time.
    static let quotasMax = 64
    /// The search for the set with the oldest value is repeated after this many calls.
    private static let callsPerRefresh = 64

    private let kind: PolicyKind
    private let isExactLRU: Bool
    private var clock = EraClock()
    /// The sets of eviction lists. The shared set comes first, followed by one set for each element of ``setCaches``.
    private var sets: UnsafeMutablePointer<EvictionPolicy>
    private var setCaches: [UInt16] = []
    /// A special cache index in ``setCaches``. It stands for the set that is shared by all non-reloadable caches without a quota.
    private static let nonReloadable = UInt16.max
    /// A special cache index in ``setCaches``. It stands for the set of all kept values.
    private static let kept = UInt16.max - 1
    /// The retention of each cache, by cache index. The caches beyond its end are evictable.
    private var retentions: [Retention] = []
    /// Whether reloadable values are evicted first. This is the case while they take at least half of the unreserved memory.
    private(set) var evictsReloadableFirst = false
    var removalCauses: RemovalCauseTable
    /// The position of the set with the least recently used value. It is refreshed periodically, and only matters with several sets.
    private var oldestPosition = 0
    private var callsUntilRefresh = 0
    /// Whether the last attempt to grow a frequency sketch or the table of removal causes failed for lack of memory.
    private var didResizeFail = false
    private let hitFilter: HitFilter
    /// The tick at which each era began.
    private let eraStartTimes: UnsafeMutablePointer<Tick>

    /// - Parameters:
    ///   - isExactLRU: Whether ``PolicyKind/lru`` moves an entry to the front on every hit.
    ///   - entriesExpected: A low estimate of the number of entries when memory is full.
    ///   - table: Points to ``tableBytes`` zeroed bytes that outlive this value.
    init(_ kind: PolicyKind, isExactLRU: Bool, entriesExpected: Int, hitFilter: HitFilter, table: UnsafeMutableRawPointer) {
        self.kind = kind
        self.isExactLRU = isExactLRU
        self.hitFilter = hitFilter
        sets = .allocate(capacity: 1)
        sets.initialize(to: EvictionPolicy(kind, entriesExpected: entriesExpected, movesOnEveryHit: isExactLRU))
        eraStartTimes = table.bindMemory(to: Tick.self, capacity: EraClock.eraCount)
        removalCauses = RemovalCauseTable(reserveLine: table + Self.eraBytes)
        switch kind {
        case .lru:
            if isExactLRU {
                hitFilter.setEachHit()
            }
        case .tinyLFU:
            hitFilter.setUnsaturated()
        }
    }

    /// Frees all memory. This must be called before the value is destroyed.
    mutating func deallocate(_ memory: BudgetedMemory) {
        removalCauses.removeAll(memory)
        for position in 0..<setCount {
            sets[position].releaseMemory(memory)
        }
        sets.deinitialize(count: setCount)
        sets.deallocate()
    }

    // MARK: Events

    /// Adds a value that is not in any list. `count` is the number of values and tombstones in the shard.
    mutating func inserted(_ handle: UInt32, explicit: Bool, count: Int, now: Tick, _ entries: EntryMemory) {
        removalCauses.reserveCapacity(entries: count)
        let isNewEra = clock.inserted(entries: count)
        if isNewEra {
            eraStartTimes[Int(clock.era)] = now
            if kind == .lru, !isExactLRU {
                hitFilter.setFirstHit(inEra: clock.era)
            }
        }
        sets[position(handle, entries)].inserted(handle, explicit: explicit, era: clock.era, entries)
    }

    mutating func hit(_ handle: UInt32, _ entries: EntryMemory) {
        sets[position(handle, entries)].hit(handle, era: clock.era, entries)
    }

    mutating func replaced(_ handle: UInt32, costBefore: Int, explicit: Bool, _ entries: EntryMemory) {
        sets[position(handle, entries)].replaced(handle, costBefore: costBefore, explicit: explicit, era: clock.era, entries)
    }

    mutating func removed(_ handle: UInt32, _ entries: EntryMemory) {
        sets[position(handle, entries)].removed(handle, entries)
    }

    mutating func moved(to handle: UInt32, _ entries: EntryMemory) {
        sets[position(handle, entries)].moved(to: handle, entries)
    }

    // MARK: Victims

    /// Returns the next value to evict other than `spared`, or 0 if there is none. The caller must evict the returned value.
    /// - Parameter incoming: The cost of the value that needs the room, or 0 if the memory is needed elsewhere.
    mutating func victim(incoming: Int, sparing spared: UInt32, _ entries: EntryMemory) -> UInt32 {
        if setCaches.isEmpty {
            return sets.pointee.victim(incoming: incoming, sparing: spared, era: clock.era, entries)
        }
        return victimOfSets(incoming: incoming, sparing: spared, entries)
    }

    /// Chooses a victim from the set that has the least recently used value. A quota does not reserve memory for its cache, so the victim
    /// may come from a cache that is below its quota. Reserved sets are skipped.
    private mutating func victimOfSets(incoming: Int, sparing spared: UInt32, _ entries: EntryMemory) -> UInt32 {
        guard let first = oldestSet(entries) else { return 0 }
        for step in 0..<setCount {
            let position = (first + step) % setCount
            guard !isReserved(set: position) else { continue }
            let victim = sets[position].victim(incoming: incoming, sparing: spared, era: clock.era, entries)
            if victim != 0 {
                return victim
            }
        }
        return 0
    }

    /// Returns a cache's next value to evict. Returns 0 if the cache has no quota, or if it holds no value other than `spared`.
    mutating func victim(of cache: UInt16, incoming: Int, sparing spared: UInt32, _ entries: EntryMemory) -> UInt32 {
        guard let position = ownPosition(of: cache) else { return 0 }
        return sets[position].victim(incoming: incoming, sparing: spared, era: clock.era, entries)
    }

    /// Returns the position of the set to evict from, which is the set with the least recently used value. Non-reloadable sets are skipped
    /// while ``evictsReloadableFirst`` is set. The result is cached for 64 calls. It is `nil` if all sets are empty or reserved.
    private mutating func oldestSet(_ entries: EntryMemory) -> Int? {
        callsUntilRefresh -= 1
        if callsUntilRefresh > 0, hasEvictableValue(set: oldestPosition) {
            return oldestPosition
        }
        callsUntilRefresh = Self.callsPerRefresh
        evictsReloadableFirst = isMostlyReloadable

        var oldestTime: Tick?
        for position in 0..<setCount {
            let handle = sets[position].oldest
            guard handle != 0, !isReserved(set: position) else { continue }
            if evictsReloadableFirst, !isReloadable(set: position) {
                continue
            }
            let lastUse = eraStartTimes[Int(entries.era(handle))]
            if let oldestTime, oldestTime.distance(to: lastUse) >= 0 {
                continue
            }
            oldestPosition = position
            oldestTime = lastUse
        }
        return oldestTime == nil ? nil : oldestPosition
    }

    private func hasEvictableValue(set position: Int) -> Bool {
        guard position < setCount, sets[position].oldest != 0 else { return false }
        return !isReserved(set: position)
    }

    /// Whether reloadable values take at least half of the memory of the unreserved sets.
    private var isMostlyReloadable: Bool {
        var reloadableCost = 0
        var otherCost = 0
        for position in 0..<setCount where !isReserved(set: position) {
            if isReloadable(set: position) {
                reloadableCost += sets[position].cost
            } else {
                otherCost += sets[position].cost
            }
        }
        return reloadableCost > 0 && otherCost <= reloadableCost
    }

    /// Returns roughly when the oldest value was last used, or `nil` if there is no value. With ``PolicyKind/tinyLFU``, hits do not update
    /// this time. The time is wrong after the ``EraClock`` wraps around: a value that was last used more than `16 * n` inserts ago appears
    /// too young, where `n` is the shard's entry count.
    mutating func oldestUse(_ entries: EntryMemory) -> Tick? {
        let oldest = oldest(entries)
        return oldest == 0 ? nil : eraStartTimes[Int(entries.era(oldest))]
    }

    /// Returns the value that is likely to be evicted next, or 0 if there is none.
    mutating func oldest(_ entries: EntryMemory) -> UInt32 {
        guard !setCaches.isEmpty else { return sets.pointee.oldest }
        guard let position = oldestSet(entries) else { return 0 }
        return sets[position].oldest
    }

    // MARK: Quotas

    var setCount: Int { setCaches.count + 1 }

    private func position(_ handle: UInt32, _ entries: EntryMemory) -> Int {
        if setCaches.isEmpty {
            return 0
        }
        let entry = entries[handle]
        let cache = entry.cache
        let owner = retention(of: cache).keeps(entry) ? Self.kept : cache
        return ownPosition(of: owner) ?? sharedPosition(of: cache)
    }

    /// Returns the position of a cache's own set, or `nil` if it has none.
    private func ownPosition(of cache: UInt16) -> Int? {
        guard let index = setCaches.firstIndex(of: cache) else { return nil }
        return index + 1
    }

    /// Returns the position of the shared set that a cache uses while it has no set of its own.
    private func sharedPosition(of cache: UInt16) -> Int {
        if retention(of: cache) == .reloadable {
            return 0
        }
        return ownPosition(of: Self.nonReloadable) ?? 0
    }

    /// Gives a cache its own set of lists, and moves the cache's values to that set without changing their order.
    mutating func addSet(for cache: UInt16, _ entries: EntryMemory) {
        appendSet(for: cache)
        move(from: sharedPosition(of: cache), to: setCount - 1, entries) { $0 == cache }
    }

    private mutating func appendSet(for owner: UInt16) {
        let larger = UnsafeMutablePointer<EvictionPolicy>.allocate(capacity: setCount + 1)
        larger.moveInitialize(from: sets, count: setCount)
        (larger + setCount).initialize(to: EvictionPolicy(kind, movesOnEveryHit: isExactLRU))
        sets.deallocate()
        sets = larger
        setCaches.append(owner)
    }

    /// Moves the matching caches' values to the corresponding lists of another set, and keeps their order.
    private func move(from source: Int, to target: Int, _ entries: EntryMemory, where isMoved: (_ cache: UInt16) -> Bool) {
        for list in sets[source].lists {
            var handle = list.back
            while handle != 0 {
                let next = entries[handle].newer
                if isMoved(entries[handle].cache) {
                    sets[source].removed(handle, entries)
                    sets[target].adopt(handle, queue: list.queue, entries)
                }
                handle = next
            }
        }
    }

    /// Removes a cache's own set of lists. The cache's values move to the shared lists, where they count as the most recently used.
    mutating func removeSet(of cache: UInt16, _ memory: BudgetedMemory, _ entries: EntryMemory) {
        guard let owner = setCaches.firstIndex(of: cache) else { return }
        let position = owner + 1
        let last = setCount - 1
        move(from: position, to: sharedPosition(of: cache), entries) { _ in true }
        sets[position].releaseMemory(memory)
        (sets + position).deinitialize(count: 1)
        if position < last {
            (sets + position).moveInitialize(from: sets + last, count: 1)
        }
        setCaches.swapAt(owner, setCaches.count - 1)
        setCaches.removeLast()
        callsUntilRefresh = 0
    }

    func hasSet(of cache: UInt16) -> Bool {
        setCaches.contains(cache)
    }

    /// The bytes charged for each additional set of lists.
    static let setCharge = MallocSize.charge(MemoryLayout<EvictionPolicy>.stride)

    // MARK: Retention

    func retention(of cache: UInt16) -> Retention {
        Int(cache) < retentions.count ? retentions[Int(cache)] : .evictable
    }

    private func isReloadable(set position: Int) -> Bool {
        position == 0 ? hasSet(of: Self.nonReloadable) : retention(of: setCaches[position - 1]) == .reloadable
    }

    /// Returns whether other caches must not evict from a set.
    private func isReserved(set position: Int) -> Bool {
        guard position > 0 else { return false }
        let owner = setCaches[position - 1]
        return owner == Self.kept || retention(of: owner) == .selfEvicting
    }

    /// Returns the shared set that must exist once any cache has this retention.
    private static func requiredSet(for retention: Retention) -> UInt16? {
        switch retention {
        case .reloadable:
            nonReloadable
        case .kept, .preferred, .keptUnlessLoaded:
            kept
        case .evictable, .selfEvicting:
            nil
        }
    }

    /// Returns whether ``setRetention(_:of:_:)`` would add a set, for which the caller must have reserved ``setCharge`` bytes.
    func needsSet(for retention: Retention) -> Bool {
        guard let owner = Self.requiredSet(for: retention) else { return false }
        return !hasSet(of: owner)
    }

    /// Changes the retention of a cache whose values are not in any list.
    mutating func setRetention(_ retention: Retention, of cache: UInt16, _ entries: EntryMemory) {
        if let owner = Self.requiredSet(for: retention), !hasSet(of: owner) {
            appendSet(for: owner)
            if owner == Self.nonReloadable {
                move(from: 0, to: setCount - 1, entries) { _ in true }
            }
        }
        while retentions.count <= Int(cache) {
            retentions.append(.evictable)
        }
        retentions[Int(cache)] = retention
        callsUntilRefresh = 0
    }

    /// Returns a cache's values with their queues. The values of each list are ordered from oldest to newest.
    func values(of cache: UInt16, _ entries: EntryMemory) -> [(handle: UInt32, queue: UInt8)] {
        var values: [(handle: UInt32, queue: UInt8)] = []
        for list in lists {
            var handle = list.back
            while handle != 0 {
                if entries[handle].cache == cache {
                    values.append((handle, list.queue))
                }
                handle = entries[handle].newer
            }
        }
        return values
    }

    /// Puts back a value that ``values(of:_:)`` has listed, and that the caller has removed since.
    mutating func adopt(_ handle: UInt32, queue: UInt8, _ entries: EntryMemory) {
        sets[position(handle, entries)].adopt(handle, queue: queue, entries)
    }

    // MARK: Memory

    /// Whether a sketch or the table of removal causes needs resizing.
    var isResizeDue: Bool { removalCauses.isResizeDue || (kind != .lru && isSketchResizeDue) }

    private var isSketchResizeDue: Bool {
        for position in 0..<setCount where sets[position].isResizeDue {
            return true
        }
        return false
    }

    /// Calls ``resize(_:)``, unless the previous resize failed for lack of memory. In that case, the next sweep makes room and retries.
    mutating func resizeUnlessRefused(_ memory: BudgetedMemory) {
        if !didResizeFail {
            resize(memory)
        }
    }

    /// Discards the size estimates after the limit was lowered, so that the tables can shrink to fit the current entries.
    mutating func resetSizeEstimate() {
        removalCauses.resetSizeEstimate()
        for position in 0..<setCount {
            sets[position].resetSizeEstimate()
        }
    }

    /// Resizes each table by one step. Returns `false` if memory was refused.
    @discardableResult
    mutating func resize(_ memory: BudgetedMemory) -> Bool {
        var isGranted = true
        if removalCauses.isResizeDue {
            isGranted = removalCauses.resize(memory)
        }
        for position in 0..<setCount where sets[position].isResizeDue {
            let didResize = sets[position].resize(memory)
            if !didResize {
                isGranted = false
            }
        }
        didResizeFail = !isGranted
        return isGranted
    }

    /// The number of arena pages that the frequency sketches and the table of removal causes use.
    var pages: Int { (0..<setCount).reduce(removalCauses.pieces) { $0 + sets[$1].pieces } }

    /// The bytes charged for heap memory. This covers the additional sets of lists, the sketches and the table of removal causes.
    var heapCharge: Int {
        let bytes = (0..<setCount).reduce(removalCauses.bytes) { $0 + sets[$1].bytes }
        return BudgetedMemory.heapCharge(bytes - pages * LineTable.pieceBytes) + setCaches.count * Self.setCharge
    }

    var lists: [PolicyList] { (0..<setCount).flatMap { sets[$0].lists } }
}
