/// Runs one load per key, and gives the result to all callers that are waiting for the key. ``LoadCoalescer`` makes the decisions. This
/// class carries them out, and manages the tasks, timeouts and load leases.
package final class SingleFlight: WaitQueue {
    package typealias Waiter = @Sendable (LoadResult) -> Void

    /// Describes the load of a key that is missing or needs to be refreshed.
    package struct Miss: Sendable {
        /// Returns a newer load to join if a load's result is too old for the waiter, or `nil` if the result is acceptable. It receives the
        /// result's stamp and tags. The tags are `nil` if the key has no value.
        typealias Retry = @Sendable (Stamp, ValueTags?) -> Miss?

        package let key: LoadKey
        /// The lease to use if a new load starts.
        package let lease: Stamp
        /// The waiter does not join a load that began at or before this stamp, because that load may return an outdated value.
        package var latestKnownStamp: Stamp
        /// Whether the load keeps running after its last waiter has left.
        var continuesWithoutWaiters = false
        /// Whether a new load starts as a refresh, which runs on this peer.
        var startsAsRefresh = false
        var withholdsOldValue = false
        var runner = LoadRunner.ownLoader
        /// Runs ``load`` in place of the usual owner of tasks, whose limit then does not apply.
        var tasks: TaskOwner?
        /// Finds or loads the value, and stores it. For a key that this peer owns, this calls the ``MissResolver``.
        package let load: @Sendable (_ lease: Stamp) async -> LoadResult
        var retryIfStale: Retry?
        /// Describes the load again, with a new lease. Only a waiter that has this can be held back until an outdated load has ended.
        var renew: (@Sendable () -> Miss)?
    }

    /// A registered waiter.
    struct Waiting {
        let waiter: Waiter
        /// The ID of the task that enforces the waiter's soft timeout.
        var timer: UInt64?
        var withholdsOldValue = false
        /// Whether the waiter's load began before the key's last change.
        var isHeldBack = false
        /// Is `nil` if the waiter accepts any result.
        var retryIfStale: Miss.Retry?
    }

    /// Lets a task's cancellation handler find its waiter. The task may be cancelled before the waiter has an ID.
    private struct WaitTicket {
        var id: WaiterID?
        var isCancelled = false
    }

    struct LoadTask {
        let owner: TaskOwner
        let id: UInt64
    }

    struct State {
        var coalescer: LoadCoalescer
        var waiting: [WaiterID: Waiting] = [:]
        /// The loads that wait for a lease holder's outcome, by the stamp of their lease.
        var suspended: [Stamp: SuspendedLoad] = [:]
        /// Each running load's task, by the stamp of its lease.
        var tasks: [Stamp: LoadTask] = [:]
        /// The last waiter ID. Waiter IDs also serve as lease numbers. The IDs start at the current time, because a caller may still hold a
        /// lease from before the cache was re-registered. That lease's number must not be reused.
        var lastWaiterID = WaiterID(ClusterClock.monotonicNow.nanoseconds)
        var isStopped = false

        mutating func makeWaiterID() -> WaiterID {
            lastWaiterID += 1
            return lastWaiterID
        }

        mutating func enter(_ entry: Waiting) -> WaiterID {
            let id = makeWaiterID()
            waiting[id] = entry
            return id
        }
    }

    let state: Lock<State>
    /// A copy of the coalescer's count, which every write reads.
    private let loadCount = Atomic(0)
    private let cache: CacheDescriptor
    /// The tasks that run ``Miss/load``.
    private let tasks: TaskOwner
    /// Overrides the threads of ``tasks``.
    private let threads: TaskOwner.Threads?
    /// The tasks that run the application's loaders.
    let loaders: TaskOwner
    let timers: TaskOwner
    let clock: ClusterClock
    private let process: ProcessMonitor
    private let counters: StripedCounters<CacheCounter>

    init(services: PeerServices, local: LocalLayer, tasks: TaskOwner, threads: TaskOwner.Threads? = nil) {
        cache = local.descriptor
        self.tasks = tasks
        self.threads = threads
        loaders = services.loaders
        timers = services.cluster.tasks
        clock = services.cluster.clock
        process = services.cluster.health.process
        counters = local.statistics.counters
        let timeout = max(.milliseconds(1), cache.options.loadTimeout)
        let coalescer = LoadCoalescer(timeout: timeout, loadsMax: services.loadsMax, allowsSecondLoads: cache.options.allowsSecondLoads)
        state = Lock(State(coalescer: coalescer))
    }

    // MARK: Waiters

    /// Joins the running load of a key or starts one. `waiter` is called exactly once, on any thread, possibly before this returns.
    /// - Returns: An ID that the caller can use to stop waiting.
    @discardableResult
    func join(_ miss: Miss, waiter: @escaping Waiter) -> WaiterID {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        let id: WaiterID? = state.withLock { state in
            if state.isStopped {
                return nil
            }
            // A key that changes faster than it loads would otherwise start a load for every change.
            let isHeldBack = miss.renew != nil && state.coalescer.isSaturated(miss.key, latestKnownStamp: miss.latestKnownStamp)
            var waiting = Waiting(waiter: waiter, withholdsOldValue: miss.withholdsOldValue, isHeldBack: isHeldBack)
            waiting.retryIfStale = miss.makeRetry(isHeldBack: isHeldBack)
            let id = state.enter(waiting)
            var miss = miss
            if isHeldBack {
                miss.latestKnownStamp = .zero
            }
            if miss.startsAsRefresh {
                step(&state, miss.refreshInput, now: now, into: &effects)
            }
            step(&state, miss.input(for: id), now: now, into: &effects)
            return id
        }
        guard let id else {
            waiter(.failed(Self.stopped))
            return .noWaiter
        }
        // If there are no effects, the waiter has joined a running load.
        if effects.isEmpty {
            counters.add(.coalescedWaits)
        }
        perform(effects, starting: miss)
        return id
    }

    /// Reloads a stored key in the background, without a waiter.
    package func refresh(_ miss: Miss) {
        if state.withLock({ $0.isStopped }) {
            return
        }
        var miss = miss
        miss.startsAsRefresh = true
        handle(miss.refreshInput, starting: miss)
    }

    func progress(of key: LoadKey, latestKnownStamp latestStamp: Stamp, on site: LoadSite = .local) -> LoadCoalescer.Progress {
        let now = clock.nowForLoads()
        return state.withLock { $0.coalescer.progress(of: key, latestKnownStamp: latestStamp, on: site, now: now) }
    }

    package func load(_ miss: Miss) async -> LoadResult {
        await wait { join(miss, waiter: $0) }
    }

    /// Calls `join` with a waiter, and suspends until that waiter gets a result. Cancelling the task does not affect other waiters.
    /// - Parameter join: Registers the waiter and returns its ID.
    package func wait(_ join: (@escaping Waiter) -> WaiterID) async -> LoadResult {
        let ticket = Lock(WaitTicket())
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<LoadResult, Never>) in
                let id = join { continuation.resume(returning: $0) }
                let isCancelled = ticket.withLock { ticket in
                    ticket.id = id
                    return ticket.isCancelled
                }
                if isCancelled {
                    abandon(id)
                }
            }
        } onCancel: {
            let id = ticket.withLock { ticket in
                ticket.isCancelled = true
                return ticket.id
            }
            if let id {
                abandon(id)
            }
        }
    }

    /// Removes a waiter, which receives a `CancellationError` unless it already has a result.
    /// - Parameter releasesLease: Whether to also release the lease if the waiter has been granted it.
    func abandon(_ id: WaiterID, releasesLease: Bool = true) {
        leave(id, with: .failed(CancellationError()), releasesLease: releasesLease)
    }

    func leave(_ id: WaiterID, with result: LoadResult, releasesLease: Bool) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        let waiting = state.withLock { state in
            let waiting = state.waiting.removeValue(forKey: id)
            if waiting != nil || releasesLease {
                step(&state, .abandoned(waiter: id), now: now, into: &effects)
            }
            return waiting
        }
        if let waiting {
            notify([waiting], result)
        }
        perform(effects)
    }

    /// Sets a soft timeout, after which the waiter receives a fallback result. The load continues if `continuesWithoutWaiters` is set.
    /// - Parameter fallback: Returns the fallback result. If it returns `nil`, the waiter keeps waiting.
    package func setSoftTimeout(_ id: WaiterID, to softTimeout: Duration, else fallback: @escaping @Sendable () -> LoadResult?) {
        let timeOut = { @Sendable [self] in
            guard state.withLock({ $0.waiting[id] != nil }), let result = fallback() else { return }
            leave(id, with: result, releasesLease: false)
        }
        let timer = timers.start {
            do {
                try await ClusterClock.sleep(for: softTimeout)
            } catch {
                return  // The timer was cancelled.
            }
            timeOut()
        }
        // If too many tasks are running to start a timer, time out immediately.
        guard let timer else {
            timeOut()
            return
        }
        // The waiter may have received its result before the timer was recorded. Nothing else would cancel the timer then.
        let isAnswered = state.withLock { state in
            state.waiting[id]?.timer = timer
            return state.waiting[id] == nil
        }
        if isAnswered {
            timers.cancel(timer)
        }
    }

    // MARK: Timeouts

    /// Fails loads that take too long. Called every 100 ms.
    package func tick() {
        handle(.tick)
    }

    /// Fails all current and future waiters, because ``tick()`` will no longer be called to time them out.
    package func stop() {
        let (waiting, suspended) = state.withLock { state in
            state.isStopped = true
            let waiting = exchange(&state.waiting, with: [:])
            let suspended = exchange(&state.suspended, with: [:])
            return (waiting, suspended)
        }
        for load in suspended.values {
            resume(load, with: nil)
        }
        let oldestFirst = waiting.sorted { $0.key < $1.key }.map(\.value)
        notify(oldestFirst, .failed(Self.stopped))
    }

    var isShuttingDown: Bool { tasks.isStopped }

    package var count: Int { loadCount.load(ordering: .sequentiallyConsistent) }

    static var stopped: EngineError { EngineError(.shuttingDown, "The peer has stopped.") }

    // MARK: Effects

    /// Passes an input to the coalescer, and publishes the number of loads before any effect can start a loader.
    func step(_ state: inout State, _ input: LoadCoalescer.Input, now: Instant, into effects: inout [LoadCoalescer.Effect]) {
        state.coalescer.handle(input, now: now, into: &effects)
        loadCount.store(state.coalescer.count, ordering: .sequentiallyConsistent)
    }

    func handle(_ input: LoadCoalescer.Input, starting miss: Miss? = nil) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { step(&$0, input, now: now, into: &effects) }
        perform(effects, starting: miss)
    }

    func perform(_ effects: [LoadCoalescer.Effect], starting miss: Miss? = nil) {
        for effect in effects {
            switch effect {
            case .startLoader(_, let lease):
                if let miss {
                    start(lease, miss)
                }
            case .resume, .fail:
                break  // The caller handles these, because it has the result.
            case .grant(let waiter, let lease):
                grant(lease, to: waiter)
            case .runOwnLoader(let id, let lease):
                runOwnLoader(as: id, lease: lease)
            case .noWaiterCanLoad(let lease):
                revokeLease(lease)
            case .timeOut(let waiters, let key, let lease):
                cancel(lease)
                timeOut(waiters, of: key, lease: lease)
            case .cancelLoader(let lease):
                cancel(lease)
            case .reject(let waiter):
                resume([waiter], .refused)
            }
        }
    }

    /// Fails a load's waiters, except those that were held back. Their own load has not begun yet.
    private func timeOut(_ waiters: [WaiterID], of key: LoadKey, lease: Stamp) {
        let result = LoadResult.failed(cache.loadTimeoutError(for: key.bytes, poolDelay: process.recentDelays.pool))
        let heldBack = state.withLock { state in Set(waiters.filter { state.waiting[$0]?.isHeldBack == true }) }
        resume(waiters.filter { !heldBack.contains($0) }, result)
        answer(heldBack.sorted(), with: result, lease: lease)
    }

    private func start(_ lease: Stamp, _ miss: Miss) {
        let load = miss.load
        let tasks = miss.tasks ?? tasks
        // Start the task under the lock. `finished` takes the same lock, so it cannot run before the task is in `state.tasks`.
        func startTask() -> Bool {
            state.withLock { state in
                let id = tasks.start(on: threads?.executor) {
                    var result = await load(lease)
                    if case .failed(is CancellationError) = result, tasks.isStopped {
                        result = .failed(Self.stopped)
                    }
                    self.finished(lease, result)
                }
                state.tasks[lease] = id.map { LoadTask(owner: tasks, id: $0) }
                return id != nil
            }
        }
        // A refresh must not delay the hit that has caused it.
        let isStarted = miss.startsAsRefresh ? startTask() : LibraryExecutor.runningNextJobHere(startTask)
        if !isStarted {
            finished(lease, tasks.isStopped ? .failed(Self.stopped) : .refused)
        }
    }

    private func outcome(of result: LoadResult) -> LoadCoalescer.Outcome {
        // A refusal says nothing about the key's loader, so it starts no backoff.
        if case .failed = result {
            return .failed
        }
        return result.isUnstoredValue ? .discarded : .succeeded
    }

    private func finished(_ lease: Stamp, _ result: LoadResult) {
        var effects: [LoadCoalescer.Effect] = []
        let input = LoadCoalescer.Input.finished(lease: lease, outcome: outcome(of: result))
        state.withLock { state in
            state.tasks[lease] = nil
            step(&state, input, now: clock.nowForLoads(), into: &effects)
        }
        for case .resume(let waiters, _) in effects {
            answer(waiters, with: result, lease: lease)
        }
    }

    /// Gives waiters a load's result. A waiter for which it is too old moves to a newer load instead.
    func answer(_ waiters: [WaiterID], with result: LoadResult, lease: Stamp) {
        var moved: Set<WaiterID> = []
        for id in waiters {
            if let miss = newerLoad(for: id, after: result, lease: lease) {
                move(id, to: miss)
                moved.insert(id)
            }
        }
        resume(moved.isEmpty ? waiters : waiters.filter { !moved.contains($0) }, result)
    }

    private func newerLoad(for id: WaiterID, after result: LoadResult, lease: Stamp) -> Miss? {
        guard let retryIfStale = state.withLock({ $0.waiting[id]?.retryIfStale }) else { return nil }
        switch result {
        case .value(let loaded):
            return retryIfStale(loaded.stamp, loaded.tags)
        // An error can be out of date too, because loaders often throw for a missing row.
        case .absent, .failed:
            return retryIfStale(lease, nil)
        case .lease, .tooLarge, .notServing, .refused:
            return nil
        }
    }

    /// Moves a waiter to another load. The waiter keeps its ID, so it can still cancel.
    private func move(_ id: WaiterID, to miss: Miss) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { state in
            guard state.waiting[id] != nil else { return }
            // No waiter has to move twice.
            state.waiting[id]?.isHeldBack = false
            state.waiting[id]?.retryIfStale = nil
            step(&state, miss.input(for: id), now: now, into: &effects)
        }
        perform(effects, starting: miss)
    }

    /// Cancels a load's task.
    func cancel(_ lease: Stamp) {
        if let task = state.withLock({ $0.tasks.removeValue(forKey: lease) }) {
            task.owner.cancel(task.id)
        }
    }

    func resume(_ waiters: [WaiterID], _ result: LoadResult) {
        let waiting = state.withLock { state in
            waiters.compactMap { state.waiting.removeValue(forKey: $0) }
        }
        notify(waiting, result)
    }

    private func notify(_ waiters: [Waiting], _ result: LoadResult) {
        for waiting in waiters {
            if let timer = waiting.timer {
                timers.cancel(timer)
            }
            waiting.waiter(result)
        }
    }
}

extension SingleFlight.Miss {
    fileprivate var refreshInput: LoadCoalescer.Input { .refresh(key, lease: lease, latestKnownStamp: latestKnownStamp) }

    /// Returns how this miss's waiter finds its next load. A waiter that is held back always needs one.
    fileprivate func makeRetry(isHeldBack: Bool) -> Retry? {
        guard isHeldBack || retryIfStale != nil else { return nil }
        return { stamp, tags in
            guard var newer = isHeldBack ? renew?() : retryIfStale?(stamp, tags) else { return nil }
            newer.runner = runner
            newer.tasks = tasks
            newer.continuesWithoutWaiters = continuesWithoutWaiters
            if isHeldBack {
                // Changes after the waiter's arrival do not concern it.
                newer.latestKnownStamp = latestKnownStamp
            }
            return newer
        }
    }

    fileprivate func input(for waiter: WaiterID) -> LoadCoalescer.Input {
        .miss(
            key,
            waiter: waiter,
            lease: lease,
            latestKnownStamp: latestKnownStamp,
            continuesWithoutWaiters: continuesWithoutWaiters,
            runner: runner
        )
    }
}

extension WaiterID {
    /// The ID of a waiter that got its result without waiting. No registered waiter has this ID.
    static var noWaiter: WaiterID { 0 }
}
