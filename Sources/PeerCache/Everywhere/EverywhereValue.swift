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
    }

    /// A reason why another instance's value cannot be used as it is. Each reason is logged once.
    enum FetchProblem: Sendable {
        case incompatibleType
        case otherRelease
        case overloaded
    }

    struct State: Sendable {
        var machine: EverywhereMachine
        /// The newest known value, which this instance sends to other instances.
        var latest: Content?
        /// The ``EverywhereValue/schema`` of the instance that loaded `latest`.
        var loadedSchema: UInt64 = 0
        /// The value that readers see, or nil if they still see the initial value.
        var visible: Content?
        /// How often the encoding of `visible` has changed.
        var changeCount: UInt64 = 0
        /// The sequence number and the error of the last failed load.
        var failure: (number: UInt64, error: any Error)?
        /// Whether loads have been failing since the last success. Only the first of these failures is logged.
        var hasFailed = false
        /// The tasks of the running loads, by load number.
        var tasks: [UInt64: UInt64] = [:]
        /// The number of callers that need the first value now. They have given up waiting for this peer to join its cluster.
        var urgentWaiters = 0
        /// The earliest time to ask the other instances for a value of this release. It is the distant future while they are asked.
        var borrowAt = MonotonicTime.distantPast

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
    /// A hash of the release and of the type's properties. Readers see only values that were loaded under the same hash.
    let schema: UInt64
    let cluster: Cluster
    private let loaders: TaskOwner
    /// The reason why the value is invalid and will never be loaded, or nil if it is valid.
    let failure: PeerCacheError?
    let state: Lock<State>
    let changes = ChangeSignal()
    let problemLog = LogThrottle<FetchProblem>()
    let decodeFailureLog = DecodeFailureLog()
    let decodeFailures = Atomic<UInt64>(0)
    private let load: @Sendable () async throws -> Content
    let decode: @Sendable (ByteBuffer) throws -> Content

    /// The longest refresh interval, and the longest wait for the first value.
    static let year = Duration.seconds(365 * 86_400)

    init(
        name: String,
        typeFingerprint: String,
        schema: UInt64,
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
        self.schema = schema
        self.cluster = cluster
        self.near = near
        self.loaders = loaders
        self.load = load
        self.decode = decode
        self.typeFingerprint = UInt32(truncatingIfNeeded: publicHash(typeFingerprint))
        self.failure = failure ?? Self.validationError(name, refreshEvery)

        currentObject = .allocate(capacity: 1)
        currentObject.initialize(to: Atomic(Self.retainedPointer(to: initially)))
        let refreshInterval = TimeSpan(refreshEvery).roundedUpToMilliseconds
        state = Lock(State(machine: EverywhereMachine(name: name, refreshInterval: refreshInterval)))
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
        let intervalMin = Duration.milliseconds(100)
        guard refreshEvery >= intervalMin, refreshEvery <= year else {
            return PeerCacheError(.invalidConfiguration, "value \"\(name)\": refreshEvery is \(refreshEvery); use 100 ms...365 days")
        }
        return nil
    }

    /// The stamp of the value that readers see, or zero if they still see the initial value.
    var stamp: Stamp { state.withLock { $0.machine.visibleStamp } }

    /// The age of the value that readers see, or nil if they still see the initial value.
    var age: TimeSpan? {
        let stamp = stamp
        return stamp > .zero ? cluster.age(of: stamp) : nil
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
        borrowIfDue()
        let refreshIntervalMax: TimeSpan? = cluster.isInDoubt || cluster.health.isCutOff ? DoubtClearer.interval : nil
        let (effects, obsoleteTasks) = state.withLock { state in
            state.machine.refreshIntervalMax = refreshIntervalMax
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
                warnOfFailedLoad()
            }
        }
    }

    private func advanceMachine(in state: inout State) -> [EverywhereMachine.Effect] {
        // While the peer is searching for its cluster, load only if a caller needs the value now.
        let hasSearched = cluster.lifecycle.isRunning || cluster.health.isCutOff
        guard hasSearched || state.machine.hasWaitingReloads || state.urgentWaiters > 0 else { return [] }
        Self.updateMembership(cluster.routing, &state.machine)
        let effects = state.machine.step(now: cluster.clock.now())
        for case .timeOut(let number) in effects {
            let seconds = EverywhereMachine.loadTimeout / .seconds(1)
            state.noteFailure(number, PeerCacheError(.loadTimedOut, "The loader of \"\(name)\" did not finish within \(seconds) s."))
        }
        return effects
    }

    static func updateMembership(_ routing: Routing, _ machine: inout EverywhereMachine) {
        machine.updateMembers(digest: routing.digest) {
            let electable = (routing.view?.members ?? []).filter(\.status.isPlaced).map(\.record.id)
            return .init(me: routing.me, others: routing.reachableMembers, electable: electable, digest: routing.digest)
        }
    }

    private func startComparison(with other: PeerID) {
        let task = cluster.applicationTasks.start {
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
                    self.handleLoadResult(number, content: content, stamp: stamp)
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

    private func handleLoadResult(_ number: UInt64, content: Content, stamp: Stamp) {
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
                return (hadFailed, publish(content, &state))
            }
            return (hadFailed, adopt(content, stamp, schema: schema, &state))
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
            warnOfFailedLoad()
        }
        step()
    }

    /// Logs a warning, unless the previous load also failed.
    private func warnOfFailedLoad() {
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
    /// - Parameter schema: The ``schema`` of the instance that loaded the value.
    /// - Returns: The object that readers saw before, if it was replaced. Pass it to ``retire(_:)`` after releasing the lock.
    func adopt(_ content: Content, _ stamp: Stamp, schema: UInt64, _ state: inout State) -> UnsafeRawPointer? {
        guard state.machine.accept(stamp, isForeign: schema != self.schema) else { return nil }
        state.latest = content
        state.loadedSchema = schema
        return state.machine.visibleStamp == stamp ? publish(content, &state) : nil
    }

    /// Replaces the object that readers see. Call this with the lock held. After unlocking, pass the result to ``retire(_:)``.
    func publish(_ content: Content, _ state: inout State) -> UnsafeRawPointer {
        if content.bytes != state.visible?.bytes {
            state.changeCount += 1
        }
        state.visible = content
        return currentObject.pointee.exchange(Self.retainedPointer(to: content.object), ordering: .acquiringAndReleasing)
    }

    func retire(_ old: UnsafeRawPointer?) {
        if let old {
            near.retire(object: .fromOpaque(old))
        }
    }
}
