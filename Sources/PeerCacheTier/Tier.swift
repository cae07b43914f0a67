package import PeerCacheEngine

/// A peer's way to the store behind the cluster (`Tier.md`): the connection, what runs there, and what it has not been told yet. Only this part
/// talks to the store. Reads are in `CacheTier.swift`, what the store is told in `Tier+Tell.swift`.
package final class Tier: Plugin {
    /// An operation of the store that is under way.
    fileprivate struct Call: Sendable {
        /// Monotonic nanoseconds.
        let end: Int64
        let fail: @Sendable () -> Void
        var task: UInt64?
    }

    package struct State: Sendable {
        var link = TierLink()
        var ledger: Outbox
        /// Of the store's data, as ``TierBackend/connect()`` named it.
        package var name = ""
        /// This peer has seen the store in another state before: nobody has used this one for long.
        var isNew = false
        /// Floors of the caches that are known to have one of this state. This peer hears of all that is cleared, so they can be written anew.
        var floors: [CacheIndex: TierFloor] = [:]
        /// When to look whether the store still has them, in monotonic nanoseconds.
        var looksAt = Int64.min
        /// The state of which the store has been told all that this peer holds.
        var filled = ""
        var isFilling = false
        fileprivate var calls: [UInt64: Call] = [:]
        fileprivate var lastCall: UInt64 = 0
        fileprivate var connecting: UInt64?
        fileprivate var isStopped = false
        var isTelling = false
        var isFounding = false
        /// By which this peer looked last for slots that have become its own.
        package var routing: Routing?
        /// Of the last failure that was logged as a warning.
        fileprivate var reason = ""
    }

    package let store: any TierBackend
    package let keepFor: Duration
    package let state: Lock<State>
    package let tasks = TaskOwner(countMax: 65_536)
    private let timeout: Int64
    private let logger: Logger
    private let linkChanges = ChangeSignal()

    /// The time limit for an attempt to connect, in nanoseconds. It is at least a second, because an attempt takes several round trips.
    private var connectTimeout: Int64 { max(timeout, 1_000_000_000) }
    /// Large values may take longer: bytes that must get through in a second.
    private static let bytesPerSecondMin: Int64 = 10_000_000

    package let cluster: Cluster
    package let caches: CacheRegistry
    package let replicator: Replicator

    package init(
        _ store: any TierBackend, keepFor: Duration, timeout: Duration, outboxBytes: Int, cluster: Cluster, caches: CacheRegistry,
        replicator: Replicator
    ) {
        (self.store, self.keepFor, self.timeout, logger) = (store, keepFor, timeout.nanosecondsSaturating, cluster.logger)
        (self.cluster, self.caches, self.replicator) = (cluster, caches, replicator)
        state = Lock(State(ledger: Outbox(bytesMax: outboxBytes)))
    }

    package func handle(_ event: PluginEvent) {
        if case .tick = event { tick() }
        if case .stopped = event { stop() }
    }

    /// Returns a cache's part of the tier, or nil if the cache does not use the tier.
    func part(of cache: UntypedCache?) -> CacheTier? { cache?.backingStore as? CacheTier }

    package var isUp: Bool { state.withLock { $0.link.isUp } }

    /// Changes that the store has not heard of.
    package var pendingCount: Int { state.withLock { $0.ledger.count } }

    // MARK: Operations

    /// Runs an operation of the store. Nil: it failed, took too long, or the store cannot be reached.
    /// - Parameter byteCount: what it sends.
    package func call<Output: Sendable>(
        sending byteCount: Int = 0, _ body: @escaping @Sendable (any TierBackend) async throws -> Output
    ) async -> Output? {
        let allowance = timeout + Int64(byteCount) * 1_000_000_000 / Self.bytesPerSecondMin
        return await withCheckedContinuation { (continuation: CheckedContinuation<Output?, Never>) in
            let answer = Answer(continuation)
            let id: UInt64? = state.withLock { state in
                guard state.link.isUp, !state.isStopped else { return nil }
                state.lastCall += 1
                state.calls[state.lastCall] = Call(end: ClusterClock.monotonicNanoseconds + allowance, fail: { answer.give(nil) })
                return state.lastCall
            }
            guard let id else { return answer.give(nil) }
            let task = tasks.start { [self] in
                do {
                    let output = try await body(store)
                    state.withLock { _ = $0.calls.removeValue(forKey: id) }
                    answer.give(output)
                } catch {
                    // One that was given up has been dealt with.
                    failed("\(error)") { $0.calls[id] != nil }
                }
            }
            guard let task else {
                state.withLock { _ = $0.calls.removeValue(forKey: id) }
                return answer.give(nil)
            }
            state.withLock { $0.calls[id]?.task = task }
        }
    }

    /// Resumes a caller once.
    private final class Answer<Output: Sendable>: Sendable {
        private let waiter: Lock<CheckedContinuation<Output?, Never>?>

        init(_ waiter: CheckedContinuation<Output?, Never>) { self.waiter = Lock(waiter) }

        func give(_ output: Output?) {
            let waiter = waiter.withLock { waiter in
                defer { waiter = nil }
                return waiter
            }
            waiter?.resume(returning: output)
        }
    }

    // MARK: The connection

    /// Begins the first attempt to connect, and waits for its result.
    ///
    /// A peer calls this before it listens, so that a slow store delays only this peer's start and not the requests of other peers.
    package func start() async {
        // Calls that are waiting for the peer to start fail after `requestTimeout`, so leave them half of it.
        let limit = min(connectTimeout, cluster.requestTimeout.nanosecondsSaturating / 2)
        tick()
        await waitUntilStarted(deadline: ClusterClock.monotonicNanoseconds + limit)
        // A slow attempt continues in the background, but calls no longer wait for it.
        let waiters = state.withLock { state in
            state.link.endStartup()
            return state.link.isUp ? [] : state.ledger.releaseWaiters()
        }
        linkChanges.notify()
        for waiter in waiters { waiter() }
    }

    /// Waits until the first attempt to connect has ended, or ``start()`` has stopped waiting for it.
    func waitUntilStarted(deadline: Int64 = .max) async {
        await linkChanges.wait(until: deadline) { !state.withLock { $0.link.isStarting } }
    }

    /// Called every 100 ms.
    package func tick() {
        let now = ClusterClock.monotonicNanoseconds
        let (isLate, connects) = state.withLock { state in
            let isLate =
                state.calls.contains { $0.value.end < now } || state.link.connectingSince.map { now - $0 > connectTimeout } == true
            return (isLate, !isLate && !state.isStopped && state.link.connects(at: now))
        }
        if isLate { return failed("it does not answer in time") }
        if connects {
            let task = tasks.start { await self.connect() }
            state.withLock { $0.connecting = task }
        }
        takeOver()
        found()
        fill()
        tell()
    }

    private func connect() async {
        do {
            let name = try await store.connect()
            let isConnected = state.withLock { state in
                guard state.link.connectingSince != nil, !state.isStopped else { return false }
                state.link.connected(at: ClusterClock.monotonicNanoseconds)
                state.isNew = !state.name.isEmpty && state.name != name
                if state.name != name { state.floors = [:] }
                state.name = name
                state.looksAt = .min
                return true
            }
            guard isConnected else { return }
            linkChanges.notify()
            logger.info("the tier is connected")
            found()
            tell()
        } catch {
            if !(error is CancellationError) { failed("\(error)") { $0.link.connectingSince != nil } }
        }
    }

    /// The store does not do what it should.
    package func refuse(_ reason: String) { failed(reason) { $0.link.isUp } }

    /// Whoever waits goes on without the store, until it has been connected again.
    /// - Parameter isFirst: whether this is news: of many operations that fail together one counts.
    private func failed(_ reason: String, if isFirst: (State) -> Bool = { _ in true }) {
        let (calls, connecting, waiters, isNews): ([Call], UInt64?, [Outbox.Waiter], Bool) = state.withLock { state in
            guard isFirst(state) else { return ([], nil, [], false) }
            let isNews = !state.isStopped && (state.link.isUp || state.reason != reason)
            state.reason = reason
            state.link.failed(at: ClusterClock.monotonicNanoseconds, jitter: .random(in: 0..<1))
            defer { (state.calls, state.connecting) = ([:], nil) }
            return (Array(state.calls.values), state.connecting, state.ledger.releaseWaiters(), isNews)
        }
        linkChanges.notify()
        for call in calls {
            if let task = call.task { tasks.cancel(task) }
            call.fail()
        }
        if let connecting { tasks.cancel(connecting) }
        for waiter in waiters { waiter() }
        let message: Logger.Message = "the tier does not work: the peers go on without it, and try again"
        logger.log(level: isNews ? .warning : .debug, message, metadata: [LogKey.reason.rawValue: "\(reason)"])
    }

    /// Waits until the store knows of all changes, or cannot be reached.
    package func drain() async {
        let deadline = ClusterClock.monotonicNanoseconds &+ 1_000_000_000
        while state.withLock({ $0.link.isUp && !$0.ledger.isEmpty }), ClusterClock.monotonicNanoseconds < deadline {
            guard (try? await ClusterClock.sleep(for: .milliseconds(5))) != nil else { return }
        }
    }

    package func stop() {
        state.withLock { $0.isStopped = true }
        failed("the peer has stopped")
        tasks.stop()
    }
}
