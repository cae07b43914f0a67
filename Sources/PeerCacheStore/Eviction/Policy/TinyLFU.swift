/// The W-TinyLFU eviction policy (Einziger et al., "TinyLFU", ACM TOS 2017). As in S3-FIFO (Yang et al., "FIFO Queues are All You Need for
/// Cache Eviction", SOSP 2023), a hit does not move an entry. Instead, a used entry is requeued when it reaches the back.
///
/// New entries start in a queue called the *window*, whose size adapts to the hit ratio (``WindowClimber``). An entry moves on to the main
/// queue only if it was used more often than the entry that it would evict there. This *admission filter* is off while the working set
/// changes (``WorkingSetShift``).
///
/// The policy is not told its capacity. Whenever memory runs out, it takes the total cost of its entries as an estimate.
struct TinyLFU: ~Copyable {
    /// The maximum number of entries examined to find a victim. At this limit, even a recently used entry may be evicted.
    static let scanMax = 256
    /// An insert moves at most this many entries from the window to the main queue, to bound its work.
    private static let movesPerInsert = 2

    private(set) var window = PolicyList(queue: 1)
    private(set) var main = PolicyList(queue: 2)
    private(set) var climber = WindowClimber()
    /// The current estimate of the total cost that the two queues can hold.
    private(set) var capacity = 0
    private var sketch = FrequencySketch()
    private var rejected = RejectedKeys()
    private var shift = WorkingSetShift()
    /// The sketch is sized for this many entries from the start. Growing it later would make keys inherit the counts of unrelated keys.
    private var entriesExpected: Int

    init(entriesExpected: Int) {
        self.entriesExpected = entriesExpected
    }

    var bytes: Int { sketch.bytes }
    var pieces: Int { sketch.pieces }
    var count: Int { window.count &+ main.count }
    var cost: Int { window.cost &+ main.cost }
    var oldest: UInt32 { main.back != 0 ? main.back : window.back }

    /// Costs are below 2^45, so they are exact in a `Double`.
    private var windowCostMax: Int { Int(Double(capacity) * climber.windowFraction) }

    // MARK: Events

    mutating func inserted(_ handle: UInt32, explicit: Bool, era: UInt8, _ entries: some PolicyEntries) {
        entries.setEra(handle, era)
        let state = explicit ? PolicyState.admitted : 0
        entries.setState(handle, state, mask: PolicyState.admitted | PolicyState.frequencyMask)
        sketch.add(1, to: entries.hash(handle))
        detectShift(inserting: entries.hash(handle), era: era, entries)
        window.pushFront(handle, entries)
        capacity = max(capacity, cost)
        climber.missed(entries: count)

        // While the main queue has room, entries move there without passing the admission filter.
        for _ in 0..<Self.movesPerInsert {
            let oldest = window.back
            // The new entry always starts in the window, even if it is larger than the window.
            guard window.cost > windowCostMax, oldest != handle else { break }
            guard hasRoom(for: oldest, entries) else { break }
            moveToMain(oldest, entries)
        }
    }

    private mutating func detectShift(inserting hash: UInt32, era: UInt8, _ entries: some PolicyEntries) {
        guard RejectedKeys.isSampled(hash, entries: count) else { return }
        shift.inserted()
        guard let age = rejected.age(hash, era: era), main.back != 0 else { return }
        if shift.isDetected {
            shift.rejectedKeyReturned(age: age, idleSince: shift.idleSince, era: era)
            return
        }
        // The miss suggests a new working set only if this is the key's second use, and the admission filter would reject the key again.
        let frequency = sketch.frequency(hash)
        guard frequency <= 2 else { return }
        guard entries.frequency(main.back) == 0, uses(main.back, entries) > frequency else { return }
        shift.rejectedKeyReturned(age: age, idleSince: entries.era(main.back), era: era)
    }

    /// Records a hit, unless the entry's hit counter is already at its maximum. Lock-free readers do not report such hits either.
    mutating func hit(_ handle: UInt32, _ entries: some PolicyEntries) {
        guard let state = PolicyState.afterHit(entries.state(handle)) else { return }
        entries.setState(handle, state, mask: PolicyState.frequencyMask)
        climber.hit(entries: count)
        if entries.queue(handle) == main.queue, RejectedKeys.isSampled(entries.hash(handle), entries: count) {
            shift.hitInMain(entryEra: entries.era(handle))
        }
    }

    mutating func replaced(_ handle: UInt32, costBefore: Int, explicit: Bool, _ entries: some PolicyEntries) {
        let difference = entries.cost(handle) &- costBefore
        // Storing even an unchanged cost would take the lists' cache lines away from the other cores.
        if difference != 0 {
            costChanged(of: handle, by: difference, entries)
        }
        if explicit, entries.queue(handle) == window.queue {
            entries.setState(handle, PolicyState.admitted, mask: PolicyState.admitted)
        }
        hit(handle, entries)
    }

    private mutating func costChanged(of handle: UInt32, by difference: Int, _ entries: some PolicyEntries) {
        if entries.queue(handle) == window.queue {
            window.costChanged(by: difference)
        } else {
            main.costChanged(by: difference)
        }
        capacity = max(capacity, cost)
    }

    mutating func removed(_ handle: UInt32, _ entries: some PolicyEntries) {
        if entries.queue(handle) == window.queue {
            window.remove(handle, entries)
        } else {
            main.remove(handle, entries)
        }
    }

    mutating func adopt(_ handle: UInt32, queue: UInt8, _ entries: some PolicyEntries) {
        if queue == window.queue {
            window.pushFront(handle, entries)
        } else {
            main.pushFront(handle, entries)
        }
        capacity = max(capacity, cost)
    }

    mutating func moved(to handle: UInt32, _ entries: some PolicyEntries) {
        if entries.queue(handle) == window.queue {
            window.moved(to: handle, entries)
        } else {
            main.moved(to: handle, entries)
        }
    }

    // MARK: Eviction

    /// Returns the next entry to evict other than `spared`, or 0 if there is none. This examines at most 256 entries.
    /// - Parameter incoming: The cost of the entry that needs the room, or 0 if there is none.
    mutating func victim(incoming: Int, sparing spared: UInt32, era: UInt8, _ entries: some PolicyEntries) -> UInt32 {
        capacity = min(capacity, cost &+ incoming)
        let windowMax = windowCostMax
        var scanned = 0
        while true {
            scanned &+= 1
            let mayContinue = scanned < Self.scanMax
            let candidate = window.last(sparing: spared, entries)
            let mainVictim = main.last(sparing: spared, entries)
            let isWindowFull = window.cost &+ incoming > windowMax

            let step: ScanStep
            if candidate != 0 && (mainVictim == 0 || isWindowFull) {
                step = examineWindow(candidate: candidate, mainVictim: mainVictim, mayContinue: mayContinue, era: era, entries)
            } else if mainVictim != 0, mayContinue {
                step = examineMain(victim: mainVictim, windowMax: windowMax, era: era, entries)
            } else {
                step = .evict(mainVictim)
            }
            if case .evict(let handle) = step {
                return handle
            }
        }
    }

    /// The outcome of examining the back of a queue.
    private enum ScanStep {
        case evict(UInt32)
        /// An entry has moved, so the search continues with the new backs of the queues.
        case moved
    }

    /// Decides whether the window's oldest entry stays in the window, moves on to the main queue, or is evicted.
    /// - Parameter mayContinue: `false` in the last step of a search, which must choose a victim.
    private mutating func examineWindow(
        candidate: UInt32,
        mainVictim: UInt32,
        mayContinue: Bool,
        era: UInt8,
        _ entries: some PolicyEntries
    ) -> ScanStep {
        if mayContinue, requeueIfUsed(candidate, era: era, entries) {
            return .moved
        }
        if mayContinue, hasRoom(for: candidate, entries) {
            moveToMain(candidate, entries)
            return .moved
        }
        if mainVictim == 0 {
            return .evict(candidate)
        }
        if mayContinue, requeueIfUsed(mainVictim, era: era, entries) {
            return .moved
        }
        // While the working set changes, the old frequencies are misleading, so the admission filter is skipped.
        if shift.isDetected {
            return .evict(mainVictim)
        }

        guard isAdmitted(candidate, insteadOf: mainVictim, entries) else {
            let hash = entries.hash(candidate)
            if RejectedKeys.isSampled(hash, entries: count) {
                rejected.record(hash, era: entries.era(candidate))
            }
            return .evict(candidate)
        }
        moveToMain(candidate, entries)
        // Without a sketch, every candidate is admitted, so continuing the search would only drain the window.
        if sketch.isEmpty || !mayContinue {
            return .evict(mainVictim)
        }
        return .moved
    }

    /// Decides whether the main queue's oldest entry gets another chance or is evicted.
    private mutating func examineMain(victim: UInt32, windowMax: Int, era: UInt8, _ entries: some PolicyEntries) -> ScanStep {
        if requeueIfUsed(victim, era: era, entries) {
            return .moved
        }
        // If the main queue is too large and the window has room, move the entry to the window to compete for admission again.
        let isMainTooLarge = main.cost > capacity &- windowMax
        guard isMainTooLarge, window.cost &+ entries.cost(victim) <= windowMax else {
            return .evict(victim)
        }
        main.remove(victim, entries)
        window.pushBack(victim, entries)
        return .moved
    }

    /// Gives an entry a second chance if it has had a hit while in its queue. Returns whether the entry was moved to the front.
    private mutating func requeueIfUsed(_ handle: UInt32, era: UInt8, _ entries: some PolicyEntries) -> Bool {
        let frequency = entries.frequency(handle)
        guard frequency > 0 else { return false }
        sketch.add(UInt64(frequency), to: entries.hash(handle))
        entries.setFrequency(handle, 0)
        entries.setEra(handle, era)
        if entries.queue(handle) == window.queue {
            window.moveToFront(handle, entries)
        } else {
            main.moveToFront(handle, entries)
        }
        return true
    }

    /// Returns whether `candidate` may displace `mainVictim`. Explicit writes are always admitted, because they may not be reloadable.
    private func isAdmitted(_ candidate: UInt32, insteadOf mainVictim: UInt32, _ entries: some PolicyEntries) -> Bool {
        let isExplicit = (entries.state(candidate) & PolicyState.admitted) != 0
        if isExplicit || sketch.isEmpty {
            return true
        }
        return uses(candidate, entries) > uses(mainVictim, entries)
    }

    /// Estimates an entry's recent uses. They include the hits that have not been added to the sketch yet.
    private func uses(_ handle: UInt32, _ entries: some PolicyEntries) -> Int {
        sketch.frequency(entries.hash(handle)) &+ Int(entries.frequency(handle))
    }

    /// Returns whether an entry fits into the main queue without an eviction.
    private func hasRoom(for handle: UInt32, _ entries: some PolicyEntries) -> Bool {
        main.cost &+ entries.cost(handle) <= capacity &- windowCostMax
    }

    private mutating func moveToMain(_ handle: UInt32, _ entries: some PolicyEntries) {
        window.remove(handle, entries)
        entries.setState(handle, 0, mask: PolicyState.admitted)
        main.pushFront(handle, entries)
    }

    // MARK: Memory

    /// Discards the initial size estimate, so that the sketch can shrink to fit the current entries.
    mutating func resetSizeEstimate() {
        entriesExpected = 0
    }

    var isResizeDue: Bool { sketch.isResizeDue(entries: max(entriesExpected, count)) }

    mutating func resize(_ memory: some PolicyMemory) -> Bool {
        sketch.resize(entries: max(entriesExpected, count), memory)
    }

    mutating func removeAll(_ memory: some PolicyMemory) {
        sketch.removeAll(memory)
    }
}
