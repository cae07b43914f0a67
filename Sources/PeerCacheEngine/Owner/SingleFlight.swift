/// How a load ends for those who wait for it.
package enum LoadResult: Sendable {
    case value(LoadedValue)
    /// The key has no value, or nobody can ask the data source.
    case absent
    /// The waiter is to load the key with its own loader.
    case lease(LoadLease)
    /// A caller has loaded a value that is too long to be passed on: who else wants it loads it again.
    case tooLong
    /// A former holder of the key has not said what it has, and nobody can load instead: ask again.
    case unsettled
    /// `limits.loadsMax` loaders run, or too many callers wait for this one: try again when a load has ended.
    case refused
    case failed(any Error)

    /// Something that is held may stand in for it.
    package var hasFailed: Bool {
        switch self {
        case .value, .absent, .lease, .tooLong: false
        case .unsettled, .refused, .failed: true
        }
    }
}

/// A loaded value in both forms, so that callers in this process need no decoding.
package struct LoadedValue: Sendable {
    package var bytes: ByteBuffer
    /// The boxed value, when it was loaded just now.
    package var object: (any AnyObject & Sendable)?
    package var stamp: Stamp
    /// Left of its time to live; nil: it does not expire.
    package var ttlMilliseconds: UInt64?
    /// Whether the store kept it: only then may copies and near copies exist.
    package var isStored: Bool
    package var tags = ValueTags.empty
}

extension LoadedValue {
    package init(_ found: Found) {
        self.init(bytes: found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, isStored: true, tags: found.tags)
    }
}

extension Found {
    init(_ loaded: LoadedValue) {
        self.init(
            bytes: loaded.bytes, object: loaded.object, stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, source: .loaded,
            isCacheable: loaded.isStored, tags: loaded.tags)
    }
}

/// Runs what the pure ``LoadCoalescer`` says: one load for each key, waiters, deadlines, and the lease to load of callers with a loader of their own.
package final class SingleFlight: Sendable {
    package typealias Waiter = @Sendable (LoadResult) -> Void

    /// A key that is to be loaded: nobody holds it, or what is held is to be replaced.
    package struct Miss: Sendable {
        package let key: LoadKey
        /// Of the load, if one starts.
        package let lease: Stamp
        /// A load that began before this stamp brings something outdated.
        package let guardStamp: Stamp
        /// The load goes on when nobody waits any more.
        var isKept = false
        /// The waiter would load the key itself.
        var canLoad = false
        /// Finds the value, or has it loaded, and stores it.
        package let load: @Sendable (_ lease: Stamp) async -> LoadResult
        /// Returns another load for the waiter if the result of this one is too old for it.
        var retryIfStale: (@Sendable (LoadedValue) -> Miss?)?
    }

    private struct Waiting {
        let waiter: Waiter
        /// Ends its patience.
        var timer: UInt64?
        var retryIfStale: (@Sendable (LoadedValue) -> Miss?)?
        var isKept = false, canLoad = false
    }
    /// A load that waits for a caller who holds its lease.
    private struct Lent {
        let old: Found?
        let load: CheckedContinuation<LoadLease.End?, Never>
    }
    private struct State {
        var coalescer: LoadCoalescer
        var waiting: [WaiterID: Waiting] = [:]
        var lent: [Stamp: Lent] = [:]
        var tasks: [Stamp: UInt64] = [:]
        /// Rises from one flight of a cache to the next: a lease may be ended after its cache was registered anew.
        var last = WaiterID(ClusterClock.monotonicNanoseconds)
        var isStopped = false

        mutating func enter(_ waiter: @escaping Waiter) -> WaiterID {
            last += 1
            waiting[last] = Waiting(waiter: waiter)
            return last
        }
    }
    private let state: Lock<State>
    private let cache: String
    private let timeout: Duration
    private let keysAreSecret = Atomic(false)
    /// Run loads, and wait for them.
    private let tasks: TaskOwner, timers: TaskOwner
    private let clock: ClusterClock
    private let counters: StripedCounters<CacheCounter>

    /// - Parameter cache: its name, for errors.
    init(
        cache: String, timeout: Duration, loadsMax: Int, loaders: TaskOwner, timers: TaskOwner, clock: ClusterClock,
        counters: StripedCounters<CacheCounter>
    ) {
        (self.cache, tasks, self.timers, self.clock, self.counters) = (cache, loaders, timers, clock, counters)
        self.timeout = max(.milliseconds(1), timeout)
        state = Lock(State(coalescer: LoadCoalescer(timeout: self.timeout, loadsMax: loadsMax)))
    }

    /// Keeps keys out of error messages from now on.
    func hideKeys() { keysAreSecret.store(true, ordering: .relaxed) }

    // MARK: Waiters

    /// Joins the running load of a key or starts one. `waiter` is called once, on any thread, possibly before this returns.
    /// - Returns: to give up with.
    @discardableResult
    func join(_ miss: Miss, waiter: @escaping Waiter) -> WaiterID {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        let id: WaiterID? = state.withLock { state in
            if state.isStopped { return nil }
            let id = state.enter(waiter)
            if let retry = miss.retryIfStale {
                state.waiting[id] = Waiting(waiter: waiter, retryIfStale: retry, isKept: miss.isKept, canLoad: miss.canLoad)
            }
            state.coalescer.handle(
                .miss(
                    miss.key, waiter: id, lease: miss.lease, guard: miss.guardStamp, isKept: miss.isKept, canLoad: miss.canLoad),
                now: now, into: &effects)
            return id
        }
        guard let id else {
            waiter(.failed(Self.stopped))
            return 0
        }
        // Nothing to start: another's load is shared.
        if effects.isEmpty { counters.add(.coalescedWaits) }
        perform(effects, load: miss.load)
        return id
    }

    /// Loads a key of which something is held: nobody has to wait for that.
    package func refresh(_ miss: Miss) {
        if state.withLock({ $0.isStopped }) { return }
        handle(.refresh(miss.key, lease: miss.lease, guard: miss.guardStamp), load: miss.load)
    }

    func progress(of key: LoadKey, guard guardStamp: Stamp) -> LoadCoalescer.Progress {
        let now = clock.nowForLoads()
        return state.withLock { $0.coalescer.progress(of: key, guard: guardStamp, now: now) }
    }

    /// As ``join(_:waiter:)``, suspending.
    package func load(_ miss: Miss) async -> LoadResult { await wait { join(miss, waiter: $0) } }

    /// Suspends until the waiter that `join` gets is called. Cancelling the task leaves the load to the others.
    /// - Parameter join: returns what to give up with.
    package func wait(_ join: (@escaping Waiter) -> WaiterID) async -> LoadResult {
        let ticket = Lock<(id: WaiterID?, isCancelled: Bool)>((nil, false))
        return await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<LoadResult, Never>) in
                let id = join { continuation.resume(returning: $0) }
                let isCancelled = ticket.withLock { ticket in
                    ticket.id = id
                    return ticket.isCancelled
                }
                if isCancelled { abandon(id) }
            }
        } onCancel: {
            let id = ticket.withLock { ticket in
                ticket.isCancelled = true
                return ticket.id
            }
            if let id { abandon(id) }
        }
    }

    /// The waiter gives up, and gets a `CancellationError` unless it has been answered.
    /// - Parameter isHolder: if it has got the lease, it gives that back.
    func abandon(_ id: WaiterID, isHolder: Bool = true) { leave(id, with: .failed(CancellationError()), isHolder: isHolder) }

    private func leave(_ id: WaiterID, with result: LoadResult, isHolder: Bool) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        let waiting = state.withLock { state in
            let waiting = state.waiting.removeValue(forKey: id)
            if waiting != nil || isHolder { state.coalescer.handle(.abandoned(waiter: id), now: now, into: &effects) }
            return waiting
        }
        if let waiting { answer([waiting], result) }
        perform(effects)
    }

    /// Gives a waiter something else when the load takes longer than its patience. The load goes on if it is kept.
    /// - Parameter standIn: nil: there is nothing any more, so the load is waited for.
    package func limit(_ id: WaiterID, to patience: Duration, else standIn: @escaping @Sendable () -> LoadResult?) {
        let end = { @Sendable [self] in
            guard state.withLock({ $0.waiting[id] != nil }), let result = standIn() else { return }
            leave(id, with: result, isHolder: false)
        }
        // No task can be started: too many wait already.
        guard let timer = timers.start({ if (try? await ClusterClock.sleep(for: patience)) != nil { end() } }) else { return end() }
        let isAnswered = state.withLock { state in
            state.waiting[id]?.timer = timer
            return state.waiting[id] == nil
        }
        if isAnswered { timers.cancel(timer) }
    }

    // MARK: Leases

    /// Whether a waiter of the load would load the key itself.
    func canLend(_ lease: Stamp) -> Bool { state.withLock { $0.coalescer.canLend(lease) } }

    /// Lends the lease of a load to waiters that can load the key, to one after another.
    /// - Parameters:
    ///   - old: the value that is to be replaced.
    ///   - hasLoader: if none of them loads it, a loader does.
    /// - Returns: what one of them brought; nil: none can load, or all that could have gone.
    func lend(_ lease: Stamp, replacing old: Found?, hasLoader: Bool) async -> LoadLease.End? {
        await withTaskCancellationHandler {
            await withCheckedContinuation { load in
                let isStopped = state.withLock { state in
                    state.lent[lease] = Lent(old: old, load: load)
                    return state.isStopped
                }
                if isStopped || Task.isCancelled { takeBack(lease) } else { handle(.wanted(lease: lease, hasLoader: hasLoader)) }
            }
        } onCancel: {
            takeBack(lease)
        }
    }

    private func takeBack(_ lease: Stamp) { state.withLock { $0.lent.removeValue(forKey: lease) }?.load.resume(returning: nil) }

    /// Who held a lease has loaded the key.
    /// - Parameter waiter: gets what came of the load.
    /// - Returns: false: another one has done so before, or the time was over. The waiter is not called then.
    func deliver(_ end: LoadLease.End, by holder: WaiterID, waiter: Waiter?) -> Bool {
        let now = clock.nowForLoads()
        let load = state.withLock { state -> CheckedContinuation<LoadLease.End?, Never>? in
            guard let lease = state.coalescer.lease(of: holder), let lent = state.lent.removeValue(forKey: lease) else { return nil }
            var effects: [LoadCoalescer.Effect] = []  // none
            state.coalescer.handle(.delivered(by: holder, waiter: waiter.map { state.enter($0) }), now: now, into: &effects)
            return lent.load
        }
        load?.resume(returning: end)
        return load != nil
    }

    // MARK: Time

    /// Fails loads that take too long. Called every 100 ms.
    package func tick() { handle(.tick) }

    /// Fails everybody who waits, and whoever comes later: from now on nobody calls ``tick()``.
    package func stop() {
        let (waiting, lent) = state.withLock { state in
            state.isStopped = true
            defer { (state.waiting, state.lent) = ([:], [:]) }
            return (state.waiting.sorted { $0.key < $1.key }.map(\.value), state.lent)
        }
        for lent in lent.values { lent.load.resume(returning: nil) }
        answer(waiting, .failed(Self.stopped))
    }

    /// Whether the peer has stopped running loaders.
    var isShuttingDown: Bool { tasks.isStopped }

    package var count: Int { state.withLock { $0.coalescer.count } }

    private static var stopped: EngineError { EngineError(.shuttingDown, "the peer has stopped") }

    // MARK: Effects

    private func handle(_ input: LoadCoalescer.Input, load: (@Sendable (Stamp) async -> LoadResult)? = nil) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { $0.coalescer.handle(input, now: now, into: &effects) }
        perform(effects, load: load)
    }

    private func perform(_ effects: [LoadCoalescer.Effect], load: (@Sendable (Stamp) async -> LoadResult)? = nil) {
        for effect in effects {
            switch effect {
            case .startLoader(_, let lease): if let load { start(lease, load) }
            case .resume: break  // only in answer to `.finished`, below
            case .lend(let waiter, let lease):
                let old = state.withLock { $0.lent[lease]?.old }
                answer([waiter], .lease(LoadLease(lender: .here, number: waiter, old: old)))
            case .nobodyLoads(let lease): takeBack(lease)
            case .timeOut(let waiters, let key, let lease):
                cancel(lease)
                let message =
                    "the loader of cache \"\(cache)\" did not end within loadTimeout (\(timeout)) for key "
                    + "\(KeyText(key.bytes, isSecret: keysAreSecret.load(ordering: .relaxed))); "
                    + "does it read this key through the cache? Then it waits for itself"
                answer(waiters, .failed(EngineError(.loadTimedOut, message)))
            case .cancelLoader(let lease): cancel(lease)
            case .refuse(let waiter): answer([waiter], .refused)
            }
        }
    }

    private func start(_ lease: Stamp, _ load: @escaping @Sendable (Stamp) async -> LoadResult) {
        // Under the lock, so that the task cannot end before it is in the table: ending takes the lock.
        let isStarted = state.withLock { state in
            state.tasks[lease] = tasks.start {
                var result = await load(lease)
                if case .failed(is CancellationError) = result, self.tasks.isStopped { result = .failed(Self.stopped) }
                self.finished(lease, result)
            }
            return state.tasks[lease] != nil
        }
        if !isStarted { finished(lease, tasks.isStopped ? .failed(Self.stopped) : .refused) }
    }

    private func finished(_ lease: Stamp, _ result: LoadResult) {
        var effects: [LoadCoalescer.Effect] = []
        // That too many loads run, or a former holder is silent, says nothing of the key's loader.
        let hasFailed = if case .failed = result { true } else { false }
        let isVoid = if case .value(let loaded) = result { !loaded.isStored } else { false }
        state.withLock { state in
            state.tasks[lease] = nil
            state.coalescer.handle(.finished(lease: lease, hasFailed: hasFailed, isVoid: isVoid), now: clock.nowForLoads(), into: &effects)
        }
        for case .resume(var waiters, _) in effects {
            if case .value(let loaded) = result, !loaded.tags.isEmpty { waiters.removeAll { moveToNewerLoad($0, ifStale: loaded) } }
            answer(waiters, result)
        }
    }

    /// Moves a waiter to another load if the value is too old for it. The waiter keeps its id, so it can still give up.
    private func moveToNewerLoad(_ id: WaiterID, ifStale loaded: LoadedValue) -> Bool {
        guard let waiting = state.withLock({ $0.waiting[id] }), let miss = waiting.retryIfStale?(loaded) else { return false }
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { state in
            guard state.waiting[id] != nil else { return }
            state.waiting[id]?.retryIfStale = nil
            state.coalescer.handle(
                .miss(miss.key, waiter: id, lease: miss.lease, guard: miss.guardStamp, isKept: waiting.isKept, canLoad: waiting.canLoad),
                now: now, into: &effects)
        }
        perform(effects, load: miss.load)
        return true
    }

    private func cancel(_ lease: Stamp) {
        if let task = state.withLock({ $0.tasks.removeValue(forKey: lease) }) { tasks.cancel(task) }
    }

    private func answer(_ waiters: [WaiterID], _ result: LoadResult) {
        answer(state.withLock { state in waiters.compactMap { state.waiting.removeValue(forKey: $0) } }, result)
    }

    private func answer(_ waiting: [Waiting], _ result: LoadResult) {
        for waiting in waiting {
            if let timer = waiting.timer { timers.cancel(timer) }
            waiting.waiter(result)
        }
    }
}
