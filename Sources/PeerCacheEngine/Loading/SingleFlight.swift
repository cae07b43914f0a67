/// Runs one load per key, and gives the result to all callers that are waiting for the key. ``LoadCoalescer`` makes the decisions. This
/// class carries them out, and manages the tasks, timeouts and load leases.
package final class SingleFlight: WaitQueue {
    package typealias Waiter = @Sendable (LoadResult) -> Void

    /// Describes the load of a key that is missing or needs to be refreshed.
    package struct Miss: Sendable {
        package let key: LoadKey
        /// The lease to use if a new load starts.
        package let lease: Stamp
        /// The waiter does not join a load that began at or before this stamp, because that load may return an outdated value.
        package let latestKnownStamp: Stamp
        /// Whether the load keeps running after its last waiter has left.
        var continuesWithoutWaiters = false
        /// Whether the waiter can load the key itself, and may therefore be granted the lease.
        var canLoad = false
        /// Finds or loads the value, and stores it. For a key that this peer owns, this calls the ``MissResolver``.
        package let load: @Sendable (_ lease: Stamp) async -> LoadResult
        /// Returns a newer load to join if a load's result is too old for the waiter, or `nil` if the result is acceptable. It receives the
        /// result's stamp and tags. The tags are `nil` if the key has no value.
        var retryIfStale: (@Sendable (Stamp, ValueTags?) -> Miss?)?
    }

    /// A registered waiter. The fields that it takes from its ``Miss`` are needed only to move it to a newer load.
    private struct Waiting {
        let waiter: Waiter
        /// The ID of the task that enforces the waiter's soft timeout.
        var timer: UInt64?
        var retryIfStale: (@Sendable (Stamp, ValueTags?) -> Miss?)?
        var continuesWithoutWaiters = false
        var canLoad = false
    }

    /// A load that is suspended until the caller that holds its lease reports a result.
    private struct GrantedLease {
        let old: FoundValue?
        let load: CheckedContinuation<LoadLease.Outcome?, Never>
    }

    /// Lets a task's cancellation handler find its waiter. The task may be cancelled before the waiter has an ID.
    private struct WaitTicket {
        var id: WaiterID?
        var isCancelled = false
    }

    private struct State {
        var coalescer: LoadCoalescer
        var waiting: [WaiterID: Waiting] = [:]
        /// The loads that wait for a lease holder's outcome, by the stamp of their lease.
        var grants: [Stamp: GrantedLease] = [:]
        /// The ID of each running load's task, by the stamp of its lease.
        var tasks: [Stamp: UInt64] = [:]
        /// The last waiter ID. Waiter IDs also serve as lease numbers. The IDs start at the current time, because a caller may still hold a
        /// lease from before the cache was re-registered. That lease's number must not be reused.
        var lastWaiterID = WaiterID(ClusterClock.monotonicNow.nanoseconds)
        var isStopped = false

        mutating func enter(_ waiter: @escaping Waiter) -> WaiterID {
            lastWaiterID += 1
            waiting[lastWaiterID] = Waiting(waiter: waiter)
            return lastWaiterID
        }
    }

    private let state: Lock<State>
    /// A copy of the coalescer's count, which every write reads.
    private let loadCount = Atomic(0)
    private let cache: CacheDescriptor
    private let tasks: TaskOwner
    private let timers: TaskOwner
    private let clock: ClusterClock
    private let process: ProcessMonitor
    private let counters: StripedCounters<CacheCounter>

    init(cache: CacheDescriptor, services: PeerServices, counters: StripedCounters<CacheCounter>) {
        self.cache = cache
        tasks = services.loaders
        timers = services.cluster.tasks
        clock = services.cluster.clock
        process = services.cluster.health.process
        self.counters = counters
        let timeout = max(.milliseconds(1), cache.options.loadTimeout)
        state = Lock(State(coalescer: LoadCoalescer(timeout: timeout, loadsMax: services.loadsMax)))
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
            let id = state.enter(waiter)
            if let retry = miss.retryIfStale {
                state.waiting[id] = Waiting(
                    waiter: waiter,
                    retryIfStale: retry,
                    continuesWithoutWaiters: miss.continuesWithoutWaiters,
                    canLoad: miss.canLoad
                )
            }
            step(
                &state,
                .miss(
                    miss.key,
                    waiter: id,
                    lease: miss.lease,
                    latestKnownStamp: miss.latestKnownStamp,
                    continuesWithoutWaiters: miss.continuesWithoutWaiters,
                    canLoad: miss.canLoad
                ),
                now: now,
                into: &effects
            )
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
        perform(effects, load: miss.load)
        return id
    }

    /// Reloads a stored key in the background, without a waiter.
    package func refresh(_ miss: Miss) {
        if state.withLock({ $0.isStopped }) {
            return
        }
        handle(.refresh(miss.key, lease: miss.lease, latestKnownStamp: miss.latestKnownStamp), load: miss.load)
    }

    func progress(of key: LoadKey, latestKnownStamp latestStamp: Stamp) -> LoadCoalescer.Progress {
        let now = clock.nowForLoads()
        return state.withLock { $0.coalescer.progress(of: key, latestKnownStamp: latestStamp, now: now) }
    }

    package func load(_ miss: Miss) async -> LoadResult {
        await wait { join(miss, waiter: $0) }
    }

    /// Calls `join` with a waiter, and suspends until that waiter gets a result. Cancelling the task does not affect other waiters.
    /// - Parameter join: Registers the waiter and returns its ID.
    package func wait(_ join: (@escaping Waiter) -> WaiterID) async -> LoadResult {
        let ticket = Lock(WaitTicket())
        return await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<LoadResult, Never>) in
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

    private func leave(_ id: WaiterID, with result: LoadResult, releasesLease: Bool) {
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

    // MARK: Leases

    /// Returns whether one of the load's waiters can load the key itself.
    func canGrantLease(_ lease: Stamp) -> Bool {
        state.withLock { $0.coalescer.canGrant(lease) }
    }

    /// Takes a lease from a holder on a sick peer, if a reader on another peer could get its value without it.
    /// - Parameter sickWaiters: The other waiters on the holder's peer. They are turned away, so that none of them gets the lease next.
    func passOn(leaseOf holder: WaiterID, skipping sickWaiters: Set<WaiterID>) {
        let skipped = state.withLock { state -> [WaiterID]? in
            guard let lease = state.coalescer.lease(of: holder) else { return nil }
            let beneficiaries = state.coalescer.waiters(for: lease, onlyIfAbleToLoad: !cache.hasLoader)
            guard !sickWaiters.isSuperset(of: beneficiaries) else { return nil }
            return state.coalescer.waiters(for: lease, onlyIfAbleToLoad: true).filter(sickWaiters.contains)
        }
        guard let skipped else { return }
        for waiter in skipped {
            leave(waiter, with: .notServing, releasesLease: false)
        }
        abandon(holder)
    }

    /// Offers a load's lease to the waiters that can load the key, one waiter at a time.
    /// - Parameters:
    ///   - old: The value that the load will replace.
    ///   - hasLoader: Whether the cache's loader takes over if no waiter loads the key.
    /// - Returns: The outcome that a waiter reported, or `nil` if no waiter that can load the key remains.
    func grantLease(_ lease: Stamp, replacing old: FoundValue?, hasLoader: Bool) async -> LoadLease.Outcome? {
        await withTaskCancellationHandler {
            await withCheckedContinuation { load in
                let isStopped = state.withLock { state in
                    state.grants[lease] = GrantedLease(old: old, load: load)
                    return state.isStopped
                }
                if isStopped || Task.isCancelled {
                    revokeLease(lease)
                } else {
                    handle(.needsDataSource(lease: lease, hasLoader: hasLoader))
                }
            }
        } onCancel: {
            revokeLease(lease)
        }
    }

    private func revokeLease(_ lease: Stamp) {
        let granted = state.withLock { $0.grants.removeValue(forKey: lease) }
        granted?.load.resume(returning: nil)
    }

    /// Resumes a load with the outcome that the holder of its lease has reported.
    /// - Parameter completion: Receives the final result of the load, or `nil` if another holder reported first or the load has timed out.
    ///   It is called exactly once.
    func deliver(_ outcome: LoadLease.Outcome, by holder: WaiterID, completion: @escaping @Sendable (LoadResult?) -> Void) {
        let now = clock.nowForLoads()
        let load = state.withLock { state -> CheckedContinuation<LoadLease.Outcome?, Never>? in
            guard let lease = state.coalescer.lease(of: holder), let granted = state.grants.removeValue(forKey: lease) else { return nil }
            var effects: [LoadCoalescer.Effect] = []  // This input has no effects.
            let waiterID = state.enter { result in completion(result) }
            step(&state, .delivered(by: holder, waiter: waiterID), now: now, into: &effects)
            return granted.load
        }
        guard let load else {
            completion(nil)
            return
        }
        load.resume(returning: outcome)
    }

    // MARK: Timeouts

    /// Fails loads that take too long. Called every 100 ms.
    package func tick() {
        handle(.tick)
    }

    /// Fails all current and future waiters, because ``tick()`` will no longer be called to time them out.
    package func stop() {
        let (waiting, grants) = state.withLock { state in
            state.isStopped = true
            let waiting = exchange(&state.waiting, with: [:])
            let grants = exchange(&state.grants, with: [:])
            return (waiting, grants)
        }
        for granted in grants.values {
            granted.load.resume(returning: nil)
        }
        let oldestFirst = waiting.sorted { $0.key < $1.key }.map(\.value)
        notify(oldestFirst, .failed(Self.stopped))
    }

    var isShuttingDown: Bool { tasks.isStopped }

    package var count: Int { loadCount.load(ordering: .sequentiallyConsistent) }

    private static var stopped: EngineError { EngineError(.shuttingDown, "The peer has stopped.") }

    // MARK: Effects

    /// Passes an input to the coalescer, and publishes the number of loads before any effect can start a loader.
    private func step(_ state: inout State, _ input: LoadCoalescer.Input, now: Instant, into effects: inout [LoadCoalescer.Effect]) {
        state.coalescer.handle(input, now: now, into: &effects)
        loadCount.store(state.coalescer.count, ordering: .sequentiallyConsistent)
    }

    private func handle(_ input: LoadCoalescer.Input, load: (@Sendable (Stamp) async -> LoadResult)? = nil) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { step(&$0, input, now: now, into: &effects) }
        perform(effects, load: load)
    }

    private func perform(_ effects: [LoadCoalescer.Effect], load: (@Sendable (Stamp) async -> LoadResult)? = nil) {
        for effect in effects {
            switch effect {
            case .startLoader(_, let lease):
                if let load {
                    start(lease, load)
                }
            case .resume:
                break  // This occurs only in response to `.finished`, which is handled below.
            case .grant(let waiter, let lease):
                let old = state.withLock { $0.grants[lease]?.old }
                resume([waiter], .lease(LoadLease(grantor: .local, number: waiter, old: old)))
            case .noWaiterCanLoad(let lease):
                revokeLease(lease)
            case .timeOut(let waiters, let key, let lease):
                cancel(lease)
                resume(waiters, .failed(cache.loadTimeoutError(for: key.bytes, poolDelay: process.recentDelays.pool)))
            case .cancelLoader(let lease):
                cancel(lease)
            case .reject(let waiter):
                resume([waiter], .refused)
            }
        }
    }

    private func start(_ lease: Stamp, _ load: @escaping @Sendable (Stamp) async -> LoadResult) {
        // Readers without a loader have no fallback, so their lookup in the tier must not need more than the tier's own threads.
        let threads = cache.hasLoader ? nil : cache.backingStoreThreads
        // Start the task under the lock. `finished` takes the same lock, so it cannot run before the task is in `state.tasks`.
        let isStarted = state.withLock { state in
            state.tasks[lease] = tasks.start(on: threads?.executor) {
                var result = await load(lease)
                if case .failed(is CancellationError) = result, self.tasks.isStopped {
                    result = .failed(Self.stopped)
                }
                self.finished(lease, result)
            }
            return state.tasks[lease] != nil
        }
        if !isStarted {
            finished(lease, tasks.isStopped ? .failed(Self.stopped) : .refused)
        }
    }

    private func outcome(of result: LoadResult) -> LoadCoalescer.Outcome {
        if result.isLoaderFailure {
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
            // A waiter for which the result is too old moves to a newer load, and gets that load's result instead.
            var remaining: [WaiterID] = []
            remaining.reserveCapacity(waiters.count)
            for id in waiters {
                if let (waiting, miss) = newerLoad(for: id, after: result, lease: lease) {
                    move(id, waiting, to: miss)
                } else {
                    remaining.append(id)
                }
            }
            resume(remaining, result)
        }
    }

    /// Returns the load that a waiter must join because the result is too old for it, or `nil` if the waiter accepts the result.
    private func newerLoad(for id: WaiterID, after result: LoadResult, lease: Stamp) -> (Waiting, Miss)? {
        let stamp: Stamp
        let tags: ValueTags?
        switch result {
        case .value(let loaded):
            stamp = loaded.stamp
            tags = loaded.tags
        case .absent:
            stamp = lease
            tags = nil
        default:
            return nil
        }
        guard let waiting = state.withLock({ $0.waiting[id] }) else { return nil }
        guard let miss = waiting.retryIfStale?(stamp, tags) else { return nil }
        return (waiting, miss)
    }

    /// Moves a waiter to another load. The waiter keeps its ID, so it can still cancel.
    private func move(_ id: WaiterID, _ waiting: Waiting, to miss: Miss) {
        let now = clock.nowForLoads()
        var effects: [LoadCoalescer.Effect] = []
        state.withLock { state in
            guard state.waiting[id] != nil else { return }
            state.waiting[id]?.retryIfStale = nil
            step(
                &state,
                .miss(
                    miss.key,
                    waiter: id,
                    lease: miss.lease,
                    latestKnownStamp: miss.latestKnownStamp,
                    continuesWithoutWaiters: waiting.continuesWithoutWaiters,
                    canLoad: waiting.canLoad
                ),
                now: now,
                into: &effects
            )
        }
        perform(effects, load: miss.load)
    }

    private func cancel(_ lease: Stamp) {
        if let task = state.withLock({ $0.tasks.removeValue(forKey: lease) }) {
            tasks.cancel(task)
        }
    }

    private func resume(_ waiters: [WaiterID], _ result: LoadResult) {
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

extension WaiterID {
    /// The ID of a waiter that got its result without waiting. No registered waiter has this ID.
    static var noWaiter: WaiterID { 0 }
}
