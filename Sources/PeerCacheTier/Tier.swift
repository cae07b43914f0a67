package import PeerCacheEngine

/// The plug-in that makes all calls to the backing store (`tier.md`). It manages the connection, the operations in flight, and the outbox
/// of unsent changes. Reads are in `Tier+Read.swift`, writes in `Tier+Write.swift`, and watermarks in `Tier+Watermarks.swift`.
///
/// If a response takes longer than `timeout`, callers continue without the store. A cache that requires the tier has no such fallback. If the
/// peer has one, the link only counts as slow at first, and its operations keep running until `requestTimeout` has passed.
/// Such a cache also waits while the peer switches to a new primary.
package final class Tier: Plugin {
    /// A store operation that is in flight.
    fileprivate struct Call: Sendable {
        /// The time after which the response is overdue.
        let deadline: MonotonicTime
        /// The time until which the caller waits although the link is slow.
        let callerDeadline: MonotonicTime
        let fail: @Sendable () -> Void
        var task: UInt64?
    }

    /// The work that a failure ends. It is collected under the lock, and cancelled or resumed after the lock is released.
    private struct AbortedWork {
        var calls: [Call] = []
        var connectingTask: UInt64?
        var waiters: [Outbox.Waiter] = []
        /// Whether the failure differs from the previous one, and therefore deserves a warning.
        var isNewFailure = false
    }

    package struct State: Sendable {
        var link = TierLink()
        var outbox: Outbox
        /// The result of the latest ``TierBackend/connect()``.
        var dataset: TierDataset?
        /// Whether the last reconnect found that writes may be lost, which means that the dataset has only just come into use.
        var isNewDataset = false
        /// The watermark of each cache. Entries in the store are invalid if their stamp is at or below the watermark. This peer sees every
        /// `removeAll`, so it can restore a watermark that the store has lost.
        var watermarks: [CacheIndex: TierWatermark] = [:]
        /// The stamps of the watermarks that this peer has created because the store had none. That is normal for a new cache, so it is
        /// reported only when such a stamp rejects a value.
        var unreportedWatermarks: [CacheIndex: Stamp] = [:]
        /// The time of the next check that the watermarks are still in the store.
        var nextWatermarkCheck = MonotonicTime.distantPast
        /// Whether this peer has yet to begin a resend of all its entries.
        var needsResend = true
        var isResending = false
        /// The latest time at which this peer knew of all its cluster's changes.
        var lastContact = ClockReading.zero
        var startOutcome = StartOutcome.pending
        fileprivate var calls: [UInt64: Call] = [:]
        fileprivate var lastCallID: UInt64 = 0
        /// The task of the latest attempt to connect.
        fileprivate var connectingTask: UInt64?
        fileprivate var isStopped = false
        var isFlushing = false
        var hasUnreportedOverflow = false
        var isCreatingWatermarks = false
        /// The slots that this peer has taken over, and whose recent entries it has not queued yet.
        var takenOverSlots = SlotSet()
        /// The time of the oldest value that was withheld from the store since the last resend began. Its slot is in `takenOverSlots`.
        var oldestWithheldValue: WallTime?
        /// For each bucket, the latest change whose value was gone or withheld. Only caches that require the tier count.
        /// Recording buckets instead of keys bounds the table.
        var droppedValues: [BucketIndex: Stamp] = [:]
        /// The reason for the last failure. If the same failure repeats, it is not logged as a warning again.
        fileprivate var lastFailureReason = ""
    }

    package let store: any TierBackend
    package let keepFor: Duration
    /// Whether the entries of an earlier dataset stay valid.
    let isDurable: Bool
    package let state: Lock<State>
    /// Only a custom store's methods run on the application's pool. If that is blocked, they time out, which releases the waiting writes.
    package let tasks = TaskOwner(countMax: 65_536, threads: .library)
    private let timeout: TimeSpan
    private let logger: Logger
    /// Signals changes of the link and of the known watermarks.
    let linkChanges = ChangeSignal()
    private let slowLinkLog = LogThrottle<SingleTopic>(interval: .seconds(60))
    /// One event usually invalidates all caches, so each reason is logged once.
    private let invalidationLog = LogThrottle<String>(interval: .seconds(10))

    /// The time limit for an attempt to connect. It is at least a second, because an attempt takes several round trips.
    private var connectTimeout: TimeSpan { max(timeout, .seconds(1)) }
    /// The lowest throughput to expect from the store. It determines how much extra time an operation gets for large values.
    private static let bytesPerSecondMin = 10_000_000
    static let outboxPollInterval = Duration.milliseconds(5)

    package let cluster: Cluster
    package let caches: CacheRegistry
    package let replicator: Replicator

    package init(
        _ store: any TierBackend,
        keepFor: Duration,
        timeout: Duration,
        isDurable: Bool,
        outboxBytes: Int,
        cluster: Cluster,
        caches: CacheRegistry,
        replicator: Replicator
    ) {
        self.store = store
        self.keepFor = keepFor
        self.timeout = TimeSpan(timeout)
        self.isDurable = isDurable
        logger = cluster.logger
        self.cluster = cluster
        self.caches = caches
        self.replicator = replicator
        state = Lock(State(outbox: Outbox(bytesMax: outboxBytes)))
    }

    package func handle(_ event: PluginEvent) {
        switch event {
        case .tick:
            tick()
        case .didChangePlacement(let routing, let before, let moved) where !before.isEmpty:
            recordTakeovers(among: moved, in: routing)
        case .clockMovedBack:
            discardOldStamps()
        case .stopped:
            stop()
        default:
            break
        }
    }

    /// Stamps from before the clock moved backwards would also cover new writes.
    private func discardOldStamps() {
        let now = cluster.makeStamp(above: .zero)
        state.withLock { state in
            state.droppedValues = [:]
            if case .distrustsEntries = state.startOutcome {
                state.startOutcome = .failed(at: now)
            }
        }
    }

    func cacheTier(of cache: UntypedCache?) -> CacheTier? {
        cache?.owner.backingStore as? CacheTier
    }

    /// The time at which this peer's cluster was founded or resumed as a minority, or zero before this peer's first takeover.
    var clusterOrigin: ClockReading { replicator.state.withLock { $0.machine.origin } }

    package var isUp: Bool { state.withLock { $0.link.isUp && !$0.link.isSlow } }

    package var pendingCount: Int { state.withLock { $0.outbox.count } }

    // MARK: Operations

    /// Runs a store operation. Returns `nil` if it fails or times out, or if the store is unreachable.
    /// - Parameters:
    ///   - byteCount: The number of bytes that the operation sends. Larger operations get a longer timeout.
    ///   - callerDeadline: How long to wait if the link is slow. Background work passes `.distantFuture`.
    package func call<Output: Sendable>(
        sending byteCount: Int = 0,
        waitingUntil callerDeadline: MonotonicTime,
        _ body: @escaping @Sendable (any TierBackend) async throws -> Output
    ) async -> Output? {
        let transferTime = TimeSpan.seconds(1) * byteCount / Self.bytesPerSecondMin
        let timeLimit = timeout + transferTime
        return await withCheckedContinuation { (continuation: CheckedContinuation<Output?, Never>) in
            let waiter = OnceContinuation(continuation)
            let id: UInt64? = state.withLock { state in
                guard state.link.isUp, !state.isStopped else { return nil }
                let now = ClusterClock.monotonicNow
                guard !state.link.isSlow || now < callerDeadline else { return nil }
                state.lastCallID += 1
                state.calls[state.lastCallID] = Call(deadline: now + timeLimit, callerDeadline: callerDeadline) { waiter.resume(nil) }
                return state.lastCallID
            }
            guard let id else {
                waiter.resume(nil)
                return
            }

            let task = tasks.start(on: store.threads.executor) { [self] in
                do {
                    let output = try await body(store)
                    state.withLock { $0.calls[id] = nil }
                    waiter.resume(output)
                } catch {
                    let isServerChange = (error as? RedisTierStore.ServerError)?.isServerChange == true
                    // Ignore the error if an earlier failure has already aborted this call.
                    handleFailure("\(error)", isServerChange: isServerChange) { $0.calls[id] != nil }
                }
            }
            guard let task else {
                state.withLock { $0.calls[id] = nil }
                waiter.resume(nil)
                return
            }
            state.withLock { $0.calls[id]?.task = task }
        }
    }

    /// Returns the time until which an operation of this cache waits for a slow link. It has passed unless the cache requires the tier.
    func callerDeadline(for cache: CacheDescriptor?) -> MonotonicTime {
        cache?.requiresTier == true ? latestCallerDeadline : .distantPast
    }

    /// The time until which an operation that starts now can wait at most.
    var latestCallerDeadline: MonotonicTime {
        let now = ClusterClock.monotonicNow
        let callEnd = min(Deadline.limit, now + TimeSpan(cluster.requestTimeout))
        // A wait ends only at a tick, and a remote caller must then still get the response that says what happened.
        return max(callEnd - ClusterClock.tickInterval * 2, now + timeout)
    }

    /// Wraps a continuation so that it is resumed only once. An operation can complete while a failure is aborting it.
    private final class OnceContinuation<Output: Sendable>: Sendable {
        private let waiter: Lock<CheckedContinuation<Output?, Never>?>

        init(_ waiter: CheckedContinuation<Output?, Never>) {
            self.waiter = Lock(waiter)
        }

        func resume(_ output: Output?) {
            let continuation = waiter.withLock { $0.take() }
            continuation?.resume(returning: output)
        }
    }

    // MARK: The connection

    /// Begins the first attempt to connect, and waits for its result.
    ///
    /// A peer calls this before it starts listening. That way, a slow store delays this peer's start but no requests from other peers.
    package func start() async {
        // Cache calls may be waiting for the peer to start, and they fail after `requestTimeout`. Use at most half of that time here.
        let limit = min(connectTimeout, TimeSpan(cluster.requestTimeout) / 2)
        tick()
        await waitUntilStarted(deadline: ClusterClock.monotonicNow + limit)
        // A slow attempt continues in the background, but calls no longer wait for it.
        let waiters = state.withLock { state in
            state.link.endStartup()
            return state.link.isUp ? [] : state.outbox.releaseWaiters()
        }
        linkChanges.notify()
        for waiter in waiters {
            waiter()
        }
    }

    /// Waits for the first attempt to connect. The wait also ends if ``start()`` gives up on that attempt.
    func waitUntilStarted(deadline: MonotonicTime = .distantFuture) async {
        await linkChanges.wait(until: deadline) {
            state.withLock { !$0.link.isStarting }
        }
    }

    /// Enforces timeouts, reconnects to the store if necessary, and starts any pending work. Called every 100 ms.
    package func tick() {
        let requiringCaches = caches.all.filter { $0.descriptor.requiresTier }
        let protectedCaches = Set(requiringCaches.map { $0.index })
        state.withLock { $0.outbox.protectedCaches = protectedCaches }
        recordContact()
        reportOverflow()

        let now = ClusterClock.monotonicNow
        releaseCallersOfSwitch(at: now)
        switch state.withLock({ nextStep(&$0, at: now) }) {
        case .timeOut:
            handleFailure(timeoutReason)
            return
        case .connect:
            let task = tasks.start(on: store.threads.executor) { await self.connect() }
            state.withLock { $0.connectingTask = task }
        case .releaseCallers:
            releaseCallersOfSlowLink(at: now)
        case .proceed:
            break
        }

        resendAfterTakeover()
        ensureWatermarks()
        resendAll()
        flush()
    }

    private var timeoutReason: String {
        let isStalled = store.threads == .application && cluster.health.process.recentDelays.pool >= timeout
        return isStalled ? "the application's thread pool is blocked" : "the store did not respond in time"
    }

    /// Lets the callers continue whose time is up, but leaves their operations running. A write that has time left waits again.
    private func releaseCallersOfSlowLink(at now: MonotonicTime) {
        let (calls, waiters) = state.withLock { state in
            let calls = state.calls.values.filter { $0.callerDeadline <= now }
            return (calls, state.outbox.releaseWaiters())
        }
        for call in calls {
            call.fail()
        }
        for waiter in waiters {
            waiter()
        }
        guard slowLinkLog.admits() else { return }
        logger.warning(
            "Tier is slow; caches that require it, such as sessions, wait for it. Check the server's load, or raise the tier's timeout",
            metadata: [LogKey.reason.rawValue: "\(timeoutReason)"]
        )
    }

    /// Lets the writes continue whose time is up, or all of them if the switch has taken too long. The others wait again.
    private func releaseCallersOfSwitch(at now: MonotonicTime) {
        let waiters: [Outbox.Waiter]? = state.withLock { state in
            guard state.link.isSwitching else { return nil }
            state.link.expireSwitch(at: now)
            return state.outbox.releaseWaiters()
        }
        guard let waiters else { return }
        linkChanges.notify()
        for waiter in waiters {
            waiter()
        }
    }

    private func recordContact() {
        // Read the clock first, because the process may be paused after the check.
        let now = cluster.clock.reading()
        guard !caches.all.contains(where: { $0.owner.mayHaveMissedChanges }) else { return }
        state.withLock { $0.lastContact = now }
    }

    /// What a tick must do about the connection.
    private enum ConnectionStep {
        case timeOut
        case releaseCallers
        case connect
        case proceed
    }

    private func nextStep(_ state: inout State, at now: MonotonicTime) -> ConnectionStep {
        let earliestDeadline = state.calls.values.map(\.deadline).min() ?? .distantFuture
        let isOverdue = earliestDeadline < now
        if isOverdue {
            let isRequired = !state.outbox.protectedCaches.isEmpty
            let gracePeriod = isRequired ? TimeSpan(cluster.requestTimeout) - timeout : .zero
            guard now - earliestDeadline <= gracePeriod else { return .timeOut }
        }
        state.link.recordResponses(areOverdue: isOverdue, at: now)
        if state.link.isSlow {
            return .releaseCallers
        }
        if let since = state.link.connectingSince, now - since > connectTimeout {
            return .timeOut
        }
        guard !state.isStopped else { return .proceed }
        let hasBegun = state.link.beginConnecting(at: now)
        return hasBegun ? .connect : .proceed
    }

    private func connect() async {
        do {
            let dataset = try await store.connect()
            var possibleLoss: String?
            let isConnected = state.withLock { state in
                // Ignore the connection if the attempt has timed out or the peer has stopped in the meantime.
                guard state.link.connectingSince != nil, !state.isStopped else { return false }
                state.link.connected(at: ClusterClock.monotonicNow)
                if case .pending = state.startOutcome {
                    state.startOutcome = .connected
                }
                possibleLoss = state.dataset.flatMap { dataset.possibleLoss(since: $0) }
                state.isNewDataset = possibleLoss != nil
                if state.isNewDataset {
                    state.needsResend = true
                }
                if state.isNewDataset, !isDurable {
                    state.watermarks = [:]
                }
                state.dataset = dataset
                state.nextWatermarkCheck = .distantPast
                return true
            }
            guard isConnected else { return }
            linkChanges.notify()
            logger.info("Tier connected")
            if let possibleLoss, !isDurable {
                warnOfInvalidation(because: possibleLoss)
            }
            ensureWatermarks()
            flush()
        } catch {
            if !(error is CancellationError) {
                handleFailure("\(error)") { $0.link.connectingSince != nil }
            }
        }
    }

    /// Reports that values in the store have become invalid without a request from the application.
    func warnOfInvalidation(because reason: String) {
        guard invalidationLog.admits(reason) else { return }
        logger.warning(
            "Tier may have lost writes; ignoring its earlier values. Values in memory stay valid",
            metadata: [LogKey.reason.rawValue: "\(reason)"]
        )
    }

    /// Marks the connection as failed because the store has behaved unexpectedly.
    package func markFailed(_ reason: String, isServerChange: Bool = false) {
        handleFailure(reason, isServerChange: isServerChange) { $0.link.isUp }
    }

    /// Marks the store as down until it reconnects, aborts the running operations, and releases all waiters.
    /// - Parameters:
    ///   - isServerChange: Whether to switch to the new server, instead of beginning an outage.
    ///   - isUnhandled: Returns whether the failure still needs handling. If many operations fail together, only the first counts.
    private func handleFailure(_ reason: String, isServerChange: Bool = false, if isUnhandled: (State) -> Bool = { _ in true }) {
        let now = cluster.makeStamp(above: .zero)
        let aborted = state.withLock { state in
            var aborted = AbortedWork()
            guard isUnhandled(state) else { return aborted }

            if isServerChange {
                state.link.beginSwitch(at: ClusterClock.monotonicNow, limit: TimeSpan(cluster.requestTimeout))
            }
            let isRepeated = !state.link.isUp && state.lastFailureReason == reason
            aborted.isNewFailure = !state.isStopped && !isRepeated && !state.link.isSwitching
            // If a switch turns into an outage, its next failure must be logged as a warning.
            state.lastFailureReason = state.link.isSwitching ? "" : reason
            if case .pending = state.startOutcome {
                state.startOutcome = .failed(at: now)
            }
            state.link.failed(at: ClusterClock.monotonicNow, jitter: PeerRandom.fraction())

            aborted.calls = Array(state.calls.values)
            state.calls = [:]
            aborted.connectingTask = state.connectingTask.take()
            aborted.waiters = state.outbox.releaseWaiters()
            return aborted
        }

        linkChanges.notify()
        for call in aborted.calls {
            if let task = call.task {
                tasks.cancel(task)
            }
            call.fail()
        }
        if let task = aborted.connectingTask {
            tasks.cancel(task)
        }
        for waiter in aborted.waiters {
            waiter()
        }

        let message: Logger.Message = "Tier is unavailable; retrying. Writes and misses fail in caches that require it, such as sessions"
        logger.log(level: aborted.isNewFailure ? .warning : .debug, message, metadata: [LogKey.reason.rawValue: "\(reason)"])
    }

    /// The number of queued invalidations that no other peer could send, because no member remains to take over their keys.
    package var strandedInvalidationCount: Int {
        guard cluster.routing.placement.isEmpty else { return 0 }
        return state.withLock { $0.outbox.invalidationCount }
    }

    /// Waits for all changes to be written to the store. If the store is unreachable, it waits only for stranded invalidations.
    package func drain(until deadline: MonotonicTime) async {
        while ClusterClock.monotonicNow < deadline {
            let isSending = state.withLock { ($0.link.isUp || $0.link.isSwitching) && !$0.outbox.isEmpty }
            guard isSending || strandedInvalidationCount > 0 else { return }
            do {
                try await ClusterClock.sleep(for: isSending ? Self.outboxPollInterval : ClusterClock.tickInterval.duration)
            } catch {
                return
            }
        }
    }

    package func stop() {
        state.withLock { state in
            state.isStopped = true
            state.link.expireSwitch(at: .distantFuture)
        }
        handleFailure("the peer has stopped")
        tasks.stop()
        store.close()
    }
}
