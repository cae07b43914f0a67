internal import PeerCacheEngine

/// The type-erased state behind an ``Everywhere`` handle. Its ``EverywhereMachine`` decides what to do, and this class performs the I/O.
///
/// `@unchecked Sendable` is safe because `currentObject` is only assigned in `init` and points to an atomic, and all other properties are
/// `Sendable` constants.
final class EverywhereValue: @unchecked Sendable {  // See above for why this is safe.
    /// A value in both its encoded and its decoded form.
    struct Content: Sendable {
        let bytes: ByteBuffer
        let object: any AnyObject & Sendable
        /// The ``ValueSchema`` fingerprint of the value that this instance decodes from `bytes`.
        let schema: UInt64
    }

    private struct State: Sendable {
        var machine: EverywhereMachine
        /// The newest known value, which this instance sends to other instances.
        var latest: Content?
        /// The ``ValueSchema`` fingerprint of `latest`, computed by the instance that loaded the value.
        var loadedSchema: UInt64 = 0
        /// The sequence number and the error of the last failed load.
        var failure: (number: UInt64, error: any Error)?
        var hasFailed = false
        /// The tasks of the running loads, by load number.
        var tasks: [UInt64: UInt64] = [:]
        /// The number of callers that need the first value now. They have given up waiting for this peer to join its cluster.
        var urgentWaiters = 0
        /// The deadline for this instance's first load, in monotonic nanoseconds. See `fallBackIfLocalLoadHangs()`.
        var fallbackAt: Int64?

        mutating func noteFailure(_ number: UInt64, _ error: any Error) {
            let lastFailedNumber = failure?.number ?? 0
            if number >= lastFailedNumber {
                failure = (number, error)
            }
        }

        /// Removes and returns the tasks of the loads that the state machine no longer waits for.
        mutating func takeObsoleteTasks() -> [UInt64] {
            let running = machine.running
            let obsoleteNumbers = tasks.keys.filter { !running.contains($0) }
            return obsoleteNumbers.compactMap { tasks.removeValue(forKey: $0) }
        }
    }

    let name: String
    /// The near store, which keeps replaced objects alive while they are being read.
    let near: NearStore
    /// A retained pointer to the object that readers see. It is only changed under the lock of `state`.
    let currentObject: EverywhereReader.ObjectPointer
    let typeFingerprint: UInt32
    private let cluster: Cluster
    private let loaders: TaskOwner
    /// The reason why the value is invalid and will never be loaded, or nil if it is valid.
    let failure: PeerCacheError?
    private let state: Lock<State>
    private let changes = ChangeSignal()
    private let hasWarnedOfType = Atomic(false)
    private let hasWarnedOfOverload = Atomic(false)
    private let hasLoggedSchema = Atomic(false)
    private let decodeFailureLog = DecodeFailureLog()
    private let decodeFailures = Atomic<UInt64>(0)
    private let load: @Sendable () async throws -> Content
    private let decode: @Sendable (ByteBuffer) throws -> Content

    private static let requestTimeout = RequestTimeout(.seconds(10))
    /// How long this instance's first load may take before readers get a value that may lack some properties.
    private static let fallbackNanoseconds: Int64 = 3_000_000_000
    /// How long a reload waits for the other instances to acknowledge the new value.
    private static let ackTimeoutNanoseconds: Int64 = 15_000_000_000
    private static let year = Duration.seconds(365 * 86_400)

    init(
        name: String,
        typeFingerprint: String,
        refreshEvery: Duration,
        initially: any AnyObject & Sendable,
        cluster: Cluster,
        near: NearStore,
        loaders: TaskOwner,
        failure: PeerCacheError?,
        load: @escaping @Sendable () async throws -> Content,
        decode: @escaping @Sendable (ByteBuffer) throws -> Content
    ) {
        self.name = name
        self.cluster = cluster
        self.near = near
        self.loaders = loaders
        self.load = load
        self.decode = decode
        self.typeFingerprint = UInt32(truncatingIfNeeded: publicHash(typeFingerprint))
        self.failure = failure ?? Self.validationError(name, refreshEvery)

        currentObject = .allocate(capacity: 1)
        currentObject.initialize(to: Atomic(Self.retainedPointer(to: initially)))
        let refreshMilliseconds = UInt64(max(0, refreshEvery.millisecondsRoundedUp))
        state = Lock(State(machine: EverywhereMachine(name: name, refreshMilliseconds: refreshMilliseconds)))
    }

    // No read can be in progress, because readers keep this object alive.
    deinit {
        Unmanaged<AnyObject>.fromOpaque(currentObject.pointee.load(ordering: .acquiring)).release()
        currentObject.deallocate()
    }

    private static func retainedPointer(to object: AnyObject) -> UnsafeRawPointer {
        UnsafeRawPointer(Unmanaged.passRetained(object).toOpaque())
    }

    private static func validationError(_ name: String, _ refreshEvery: Duration) -> PeerCacheError? {
        guard 1...WireLimits.cacheNameBytesMax ~= name.utf8.count else {
            return PeerCacheError(
                .invalidConfiguration,
                "an everywhere value's name has \(name.utf8.count) bytes; use 1...\(WireLimits.cacheNameBytesMax)"
            )
        }
        guard refreshEvery >= .milliseconds(100), refreshEvery <= year else {
            return PeerCacheError(.invalidConfiguration, "value \"\(name)\": refreshEvery is \(refreshEvery); use 100 ms...365 days")
        }
        return nil
    }

    /// The stamp of the value that readers see, or zero if they still see the initial value.
    var stamp: Stamp { state.withLock { $0.machine.visibleStamp } }

    /// The age of the value that readers see, or nil if they still see the initial value.
    var ageMilliseconds: UInt64? {
        let stamp = stamp
        return stamp > .zero ? cluster.ageMilliseconds(of: stamp) : nil
    }

    /// Returns the current object, retained. This is the slow path for a reader that cannot pin the object (see ``EverywhereReader``).
    func retainCurrentObject() -> UnsafeRawPointer {
        state.withLock { _ in
            let object = Unmanaged<AnyObject>.fromOpaque(currentObject.pointee.load(ordering: .acquiring))
            return UnsafeRawPointer(object.retain().toOpaque())
        }
    }

    func reset() {
        state.withLock { state in
            if let running = state.machine.running.last {
                state.failure = (running, PeerCacheError(.indeterminate, "This peer's clock was ahead, so \"\(name)\" is being reloaded."))
            }
            state.machine.reset()
        }
    }

    /// Wakes the waiting callers after the peer's tasks have stopped.
    func wakeWaiters() {
        changes.notify()
    }

    // MARK: Steps

    /// Advances the state machine and performs its effects. Called ten times per second and after every change.
    func step() {
        fallBackIfLocalLoadHangs()
        let (effects, obsoleteTasks) = state.withLock { state in
            let effects = advanceMachine(in: &state)
            return (effects, state.takeObsoleteTasks())
        }
        changes.notify()

        for task in obsoleteTasks {
            loaders.cancel(task)
        }
        for effect in effects {
            switch effect {
            case .compare(let other):
                startComparison(with: other)
            case .load(let number):
                startLoad(number)
            case .timeOut:
                fallBackAndWarn()
            }
        }
    }

    private func advanceMachine(in state: inout State) -> [EverywhereMachine.Effect] {
        guard cluster.lifecycle.isRunning || state.machine.hasWaitingReloads || state.urgentWaiters > 0 else { return [] }
        Self.updateMembership(cluster.routing, &state.machine)
        let effects = state.machine.step(now: cluster.clock.now())
        for case .timeOut(let number) in effects {
            state.noteFailure(number, PeerCacheError(.loadTimedOut, "The loader of \"\(name)\" did not finish within 60 s."))
        }
        return effects
    }

    /// If this instance's first load hangs, falls back to a value that another version of the application has loaded. That value may lack
    /// some properties, but is better than the initial value.
    private func fallBackIfLocalLoadHangs() {
        let old: UnsafeRawPointer? = state.withLock { state in
            guard state.machine.visibleStamp == .zero, state.machine.latestStamp > .zero, let latest = state.latest else {
                state.fallbackAt = nil
                return nil
            }
            let now = ClusterClock.monotonicNanoseconds
            let fallbackAt = state.fallbackAt ?? now + Self.fallbackNanoseconds
            state.fallbackAt = fallbackAt
            guard now >= fallbackAt, state.machine.fallBackToIncomplete() else { return nil }
            return publish(latest.object)
        }
        retire(old)
    }

    private static func updateMembership(_ routing: Routing, _ machine: inout EverywhereMachine) {
        machine.updateMembers(digest: routing.digest) {
            let electable = (routing.view?.members ?? []).filter(\.status.isPlaced).map(\.record.id)
            return .init(me: routing.me, others: routing.reachableMembers, electable: electable, digest: routing.digest)
        }
    }

    private func startComparison(with other: PeerID) {
        let task = cluster.tasks.start {
            let response = await self.compare(with: other)
            self.record(response, from: other)
            self.step()
        }
        if task == nil {
            record(.none, from: other)
        }
    }

    private func record(_ response: EverywhereMachine.Response, from other: PeerID) {
        state.withLock { $0.machine.answered(by: other, response, now: cluster.clock.now()) }
    }

    private func startLoad(_ number: UInt64) {
        // Start the task under the lock, so that it cannot finish before it is registered.
        let isStarted = state.withLock { state in
            state.tasks[number] = loaders.start { [self] in
                // Take the stamp inside the task, because the task may start late. A stamp that was taken earlier could lose to another
                // load that read older data.
                // The stamp must also exceed the current value's stamp, or the result would be rejected.
                let localStamp = self.state.withLock { $0.machine.latestStamp }
                let stamp = cluster.makeStamp(above: localStamp)
                do {
                    let content = try await LoadContext().run { try await self.load() }
                    self.handleLoadResult(number, content, stamp)
                } catch {
                    self.handleLoadError(number, error)
                }
            }
            return state.tasks[number] != nil
        }
        if !isStarted {
            handleLoadError(number, PeerCacheError(.overloaded, "Too many loaders are running. See `limits.loadsMax`."))
        }
    }

    private func handleLoadResult(_ number: UInt64, _ content: Content, _ stamp: Stamp) {
        // Mark the load as finished and store its result under one lock. Otherwise a concurrent `step()` could see the old value with no
        // load running, and start another refresh.
        let (hadFailed, old): (Bool, UnsafeRawPointer?) = state.withLock { state in
            state.tasks[number] = nil
            let outcome = state.machine.loaded(number, under: stamp, now: cluster.clock.now())
            guard outcome != .obsolete else {
                return (false, nil)
            }
            let hadFailed = exchange(&state.hasFailed, with: false)
            if outcome == .local {
                return (hadFailed, publish(content.object))
            }
            return (hadFailed, adopt(content, stamp, schema: content.schema, &state))
        }
        retire(old)
        if hadFailed {
            cluster.logger.info("Loaded an everywhere value after earlier failures", metadata: [LogKey.cache.rawValue: "\(name)"])
        }
        step()
    }

    private func handleLoadError(_ number: UInt64, _ error: any Error) {
        let isCurrentFailure = state.withLock { state in
            state.tasks[number] = nil
            let outcome = state.machine.loaded(number, under: nil, now: cluster.clock.now())
            guard outcome == .failed else { return false }
            state.noteFailure(number, error)
            return true
        }
        if isCurrentFailure {
            fallBackAndWarn()
        }
        step()
    }

    /// Handles a failed load. If readers still see the initial value, falls back to a value from another version of the application. Logs a
    /// warning, unless the previous load also failed.
    private func fallBackAndWarn() {
        let old: UnsafeRawPointer? = state.withLock { state in
            guard state.machine.fallBackToIncomplete(), let latest = state.latest else { return nil }
            return publish(latest.object)
        }
        retire(old)

        let error: (any Error)? = state.withLock { state in
            let hadFailed = exchange(&state.hasFailed, with: true)
            return hadFailed ? nil : state.failure?.error
        }
        guard let error else { return }
        cluster.logger.warning(
            "Failed to load an everywhere value; keeping the current value and retrying",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.error.rawValue: "\(error)"]
        )
    }

    /// Stores a value in `latest` if the state machine accepts it.
    /// - Parameter schema: The value's fingerprint, computed by the instance that loaded the value.
    /// - Returns: The object that readers saw before, if it was replaced. Pass it to ``retire(_:)`` after releasing the lock.
    private func adopt(_ content: Content, _ stamp: Stamp, schema: UInt64, _ state: inout State) -> UnsafeRawPointer? {
        guard state.machine.accept(stamp, isComplete: schema == content.schema) else { return nil }
        state.latest = content
        state.loadedSchema = schema
        return state.machine.visibleStamp == stamp ? publish(content.object) : nil
    }

    /// Replaces the object that readers see. Call this with the lock held. After unlocking, pass the result to ``retire(_:)``.
    private func publish(_ object: any AnyObject & Sendable) -> UnsafeRawPointer {
        currentObject.pointee.exchange(Self.retainedPointer(to: object), ordering: .acquiringAndReleasing)
    }

    private func retire(_ old: UnsafeRawPointer?) {
        if let old {
            near.retire(object: .fromOpaque(old))
        }
    }

    // MARK: Comparing

    /// Sends this instance's stamp to another instance, and adopts that instance's value if it is newer.
    private func compare(with other: PeerID) async -> EverywhereMachine.Response {
        let (localStamp, digest) = state.withLock { ($0.machine.latestStamp, $0.machine.digest) }
        let message = Message(.compareEverywhere(localStamp, placement: digest), cache: Array(name.utf8), fingerprint: typeFingerprint)
        switch await cluster.call(other, message, timeout: Self.requestTimeout) {
        case .everywhere(_, localStamp, _):
            return .has(localStamp)
        case .everywhere(let bytes, let stamp, let schema):
            return receive(bytes, stamp: stamp, schema: schema, from: other)
        case .notOwner:
            return .membersDiffer
        case .rejected(.abstained):
            return .unknownMember
        case .noLoader, .rejected(.unsupported):
            return .notRegistered
        case .rejected(.incompatible):
            return reportIncompatible(with: other)
        case .unanswered(.overloaded):
            warnOnceOfOverload(with: other)
            return .none
        default:
            return .none
        }
    }

    /// Decodes a value that another instance has sent, and adopts it if it is newer.
    private func receive(_ bytes: ByteBuffer, stamp: Stamp, schema: UInt64, from other: PeerID) -> EverywhereMachine.Response {
        guard cluster.clock.accepts(stamp) else { return .none }
        let content: Content
        do {
            content = try decode(bytes)
        } catch {
            recordDecodeFailure(error)
            return .incompatible
        }

        // Older PeerCache versions send no schema fingerprint. `adopt` then assumes that the value may lack some properties.
        let old = state.withLock { adopt(content, stamp, schema: schema, &$0) }
        retire(old)
        if schema != content.schema, !hasLoggedSchema.exchange(true, ordering: .relaxed) {
            cluster.logger.notice(
                "Received an everywhere value whose type may have other properties; loading it locally",
                metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
            )
        }
        return .noNewerValue
    }

    private func warnOnceOfOverload(with other: PeerID) {
        let hasWarned = hasWarnedOfOverload.exchange(true, ordering: .relaxed)
        guard !hasWarned else { return }
        cluster.logger.warning(
            "Failed to fetch an everywhere value from another peer; it exceeds the local size limit, or too much data is in flight",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
        )
    }

    var decodeFailureCount: UInt64 { decodeFailures.load(ordering: .relaxed) }

    private func recordDecodeFailure(_ error: any Error) {
        decodeFailures.add(1, ordering: .relaxed)
        decodeFailureLog.warn(of: error, cache: name, isSecret: false, to: cluster.logger)
    }

    /// Warns once that another instance uses a different type or codec. Until the deploy ends, old and new instances load separately.
    private func reportIncompatible(with other: PeerID) -> EverywhereMachine.Response {
        if !hasWarnedOfType.exchange(true, ordering: .relaxed) {
            cluster.logger.warning(
                "Another peer registered this everywhere value with a different type or codec; each peer loads it separately",
                metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
            )
        }
        return .incompatible
    }

    /// Handles a stamp from another instance, and fetches that instance's value if it is newer. Runs on the connection's event loop.
    func handleComparison(_ stamp: Stamp, under digest: UInt64, type: UInt32, _ reply: Reply, _ callers: RemoteCallers) {
        guard type == self.typeFingerprint, failure == nil else {
            reply.reject(.incompatible)
            return
        }
        guard cluster.clock.accepts(stamp) else {
            reply.reject(.clockSkew)
            return
        }
        if replyToComparison(stamp, digest, reply) {
            return
        }
        callers.start(reply) {
            if await self.compare(with: reply.connection.peer) == .incompatible {
                reply.reject(.incompatible)
                return
            }
            if !self.replyToComparison(stamp, digest, reply) {
                reply.reject(.timedOut)
            }
            // If the fetched value requires a local load, start that load now.
            self.step()
        }
    }

    /// Replies to a stamp comparison. Returns false without replying if this instance's value is older.
    private func replyToComparison(_ stamp: Stamp, _ digest: UInt64, _ reply: Reply) -> Bool {
        let (result, bytes, schema, localStamp) = state.withLock { state in
            Self.updateMembership(cluster.routing, &state.machine)
            let localStamp = state.machine.latestStamp
            let result: EverywhereMachine.ComparisonResult
            if reply.connection.role == .observer {
                // This instance cannot fetch from an observer, which accepts no requests, so a newer value there counts as equal.
                result = localStamp > stamp ? .newer : .same(isAcknowledged: true)
            } else {
                result = state.machine.handleComparison(by: reply.connection.peer, stamp, digest: digest)
            }
            return (result, state.latest?.bytes ?? ByteBuffer(), state.loadedSchema, localStamp)
        }
        switch result {
        case .newer:
            reply.send(.everywhere(bytes, localStamp, schema: schema))
        case .behind:
            return false
        case .same(let agrees):
            reply.send(agrees ? .everywhere(ByteBuffer(), stamp, schema: 0) : cluster.notOwner)
        case .unknownMember:
            reply.reject(.abstained)
        }
        return true
    }

    // MARK: Waiting for the first value

    func waitUntilLoaded(timeout: Duration) async throws {
        if let failure {
            throw failure
        }
        if stamp > .zero {
            return
        }
        func deadline(after duration: Duration) -> Int64 {
            let clamped = min(max(.zero, duration), Self.year)
            return ClusterClock.monotonicNanoseconds + clamped.nanosecondsSaturating
        }
        func isFinished() -> Bool {
            stamp > .zero || cluster.lifecycle.isStopped || cluster.tasks.isStopped
        }
        let loadDeadline = deadline(after: timeout)
        // Give the peer time to find its cluster first. It can then fetch the value instead of querying the data source.
        let joinDeadline = min(loadDeadline, deadline(after: cluster.requestTimeout))
        let isFinishedEarly = await changes.wait(until: joinDeadline, for: isFinished)
        if !isFinishedEarly {
            try Task.checkCancellation()
            if case .idle = cluster.lifecycle.currentPhase {
                throw PeerCacheError(.notRunning, "The peer is not running. Call `start()` or `run()`, or add it to a ServiceGroup.")
            }
            state.withLock { $0.urgentWaiters += 1 }
            defer { state.withLock { $0.urgentWaiters -= 1 } }
            await changes.wait(until: loadDeadline, for: isFinished)
        }
        if stamp > .zero {
            return
        }
        try Task.checkCancellation()
        if isFinished() {
            throw PeerCacheError(.shuttingDown, "The peer has stopped.")
        }
        throw PeerCacheError(
            .loadTimedOut,
            "The everywhere value \"\(name)\" was not loaded within \(timeout). Check its loader and the peer's discovery.",
            underlying: state.withLock { $0.failure?.error }
        )
    }

    // MARK: Reloading

    func reload() async throws {
        if let failure {
            throw failure
        }
        guard !cluster.isObserver else {
            throw PeerCacheError(.invalidConfiguration, "An observer cannot reload an everywhere value. Call reload() on a peer.")
        }
        try await cluster.lifecycle.waitUntilStarted()
        // A value from another instance may replace our result even though it was loaded earlier, because that instance's clock may be
        // ahead. In that case, load once more. The second result gets a higher stamp than that instance's value.
        var confirmationTime = Self.ackTimeoutNanoseconds
        let isSuperseded = try await loadClusterWide(within: &confirmationTime)
        if isSuperseded {
            _ = try await loadClusterWide(within: &confirmationTime)
        }
        guard !state.withLock({ $0.machine.hasIncompatible }) else {
            throw PeerCacheError(
                .indeterminate,
                "Some peers registered \"\(name)\" with a different type or codec. They will reload it at their next refresh."
            )
        }
    }

    /// Loads the value and waits until every instance has it or a newer one.
    /// - Parameter confirmationTime: The nanoseconds that the reload may still spend waiting for other instances.
    /// - Returns: Whether a value that another instance loaded has superseded this load's result.
    private func loadClusterWide(within confirmationTime: inout Int64) async throws -> Bool {
        let number = state.withLock { $0.machine.reload() }
        defer { state.withLock { $0.machine.endReload() } }
        step()
        try await waitForLoad(number)
        try await waitForAcknowledgements(of: number, within: &confirmationTime)
        return state.withLock { $0.machine.isSuperseded }
    }

    /// Waits until a load has finished, and throws if it has failed.
    private func waitForLoad(_ number: UInt64) async throws {
        await changes.wait {
            if cluster.tasks.isStopped {
                return true
            }
            return state.withLock { $0.machine.hasSucceeded(number) != nil }
        }
        try Task.checkCancellation()
        let (succeeded, failure) = state.withLock { ($0.machine.hasSucceeded(number), $0.failure) }
        guard let succeeded, !cluster.tasks.isStopped else {
            throw PeerCacheError(.shuttingDown, "The peer has stopped.")
        }
        guard succeeded else {
            // Report the error of this load. If a later load has also failed, report that load's error instead.
            if let failure, failure.number >= number {
                throw failure.error
            }
            throw PeerCacheError(.indeterminate, "The loader of \"\(name)\" did not produce a value.")
        }
    }

    /// Waits until every instance has the result of a load or a newer value. Subtracts the wait from `confirmationTime`.
    private func waitForAcknowledgements(of number: UInt64, within confirmationTime: inout Int64) async throws {
        let deadline = ClusterClock.monotonicNanoseconds &+ confirmationTime
        let isEverywhere = await changes.wait(until: deadline) {
            if cluster.tasks.isStopped {
                return true
            }
            // Until this peer has joined its cluster, it does not know which instances need the value.
            guard cluster.lifecycle.isRunning else { return false }
            return state.withLock { $0.machine.isEverywhere(number) }
        }
        confirmationTime = deadline - ClusterClock.monotonicNanoseconds

        try Task.checkCancellation()
        guard isEverywhere, !cluster.tasks.isStopped else {
            throw PeerCacheError(
                .indeterminate,
                "Some peers have not acknowledged the new value of \"\(name)\". They will receive it once reachable."
            )
        }
    }
}
