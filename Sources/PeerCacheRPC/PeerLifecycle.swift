/// Tracks a peer's lifecycle from creation to shutdown. Cache operations use it to wait until the peer has joined its cluster.
package final class PeerLifecycle: Sendable {
    package enum Phase: Sendable {
        /// `run()` has not been called.
        case idle
        /// The peer is not listening yet. Either `run()` has just been called, or the peer is restarting with a new ID.
        case starting
        /// The peer is listening, but is still looking for other peers. (An observer only needs to find one peer that holds slots.)
        /// Operations wait during this phase, because other peers would not see their writes. All waiting operations time out at
        /// `deadline`, which is one `requestTimeout` after the first operation began to wait.
        case discovering(PeerTransport, deadline: MonotonicTime?)
        /// The peer has joined its cluster.
        case running(PeerTransport)
        /// The peer has no network and owns all keys. This is used in unit tests.
        /// - Parameter isRun: Whether `run()` has been called, which is optional for such a peer.
        case alone(isRun: Bool)
        /// The peer is handing off its slots.
        /// - Parameter hadJoined: Whether the peer had joined its cluster before it began to stop.
        case stopping(PeerTransport, hadJoined: Bool)
        /// The peer has stopped and cannot be restarted.
        case stopped
    }

    private let phase = Lock(Phase.idle)
    /// Whether the phase is `running` or `alone`. This is an atomic so that operations can check it without taking the lock.
    private let isOpen = Atomic(false)
    private let neverRunLog = LogThrottle<SingleTopic>()
    private let hasBeenKilled = Atomic(false)
    private let isStopRequested = Atomic(false)
    private let hasRun = Atomic(false)
    /// Wakes `run()` when a stop is requested. It also wakes `stop()` when the shutdown is complete.
    private let stopSignal = ChangeSignal()
    private let changes: ChangeSignal
    private let startTimeout: Duration
    private let logger: Logger

    /// - Parameter startTimeout: How long an operation waits for the peer to start.
    init(changes: ChangeSignal, startTimeout: Duration, logger: Logger) {
        self.changes = changes
        self.startTimeout = startTimeout
        self.logger = logger
    }

    package var currentPhase: Phase { phase.withLock { $0 } }

    /// Whether the peer has joined its cluster or runs alone. This is cheap enough to check on every operation.
    package var isRunning: Bool { isOpen.load(ordering: .acquiring) }

    package var isAlone: Bool {
        if case .alone = currentPhase {
            true
        } else {
            false
        }
    }

    /// Whether a test is simulating a crash, in which case the peer stops without notifying the other members.
    package var isKilled: Bool { hasBeenKilled.load(ordering: .relaxed) }

    package func kill() {
        hasBeenKilled.store(true, ordering: .relaxed)
    }

    package var isStopped: Bool {
        if case .stopped = currentPhase {
            true
        } else {
            false
        }
    }

    /// The transport, or `nil` if the peer is not listening.
    package var transport: PeerTransport? {
        switch currentPhase {
        case .idle, .starting, .alone, .stopped:
            nil
        case .discovering(let transport, _), .running(let transport), .stopping(let transport, _):
            transport
        }
    }

    /// Whether the peer has joined its cluster. A peer has joined when its placement includes every peer that it knows of. Before that, its
    /// responses cannot be trusted, because it has no data but believes that it owns every key.
    package var hasJoined: Bool {
        if isOpen.load(ordering: .acquiring) {
            return true
        }
        return switch currentPhase {
        case .running, .alone:
            true
        case .stopping(_, let hadJoined):
            hadJoined
        case .idle, .starting, .discovering, .stopped:
            false
        }
    }

    // MARK: Transitions

    package func enter(_ next: Phase) {
        transition { _ in next }
    }

    /// Records the call to `run()`. Returns `false` if `run()` was called before, or if the peer has stopped (see `wasStoppedBeforeRun`).
    package func start() -> Bool {
        let didStart = transition { phase in
            switch phase {
            case .idle:
                .starting
            case .alone(isRun: false):
                .alone(isRun: true)
            default:
                nil
            }
        }
        if didStart {
            hasRun.store(true, ordering: .releasing)
        }
        return didStart
    }

    package var wasStoppedBeforeRun: Bool { isStopped && !hasRun.load(ordering: .acquiring) }

    /// Requests a shutdown. Returns `false` if `run()` has not been called yet, in which case the peer never starts.
    package func requestStop() -> Bool {
        isStopRequested.store(true, ordering: .releasing)
        let neverRuns = transition { phase in
            switch phase {
            case .idle, .alone(isRun: false):
                .stopped
            default:
                nil
            }
        }
        stopSignal.notify()
        return !neverRuns
    }

    /// Waits until a shutdown is requested or the task is cancelled.
    package func waitForStopRequest() async {
        await stopSignal.wait { isStopRequested.load(ordering: .acquiring) }
    }

    /// Wakes the callers of ``waitUntilStopped()``. Call this after entering the phase `stopped`.
    package func signalStopped() {
        stopSignal.notify()
    }

    /// Waits until the peer has stopped or the task is cancelled.
    package func waitUntilStopped() async {
        await stopSignal.wait { isStopped }
    }

    /// Moves from `discovering` to `running`, or back if `isJoined` is `false`. This has no effect after the peer has begun to stop.
    package func setJoined(_ isJoined: Bool) {
        transition { phase in
            switch phase {
            case .discovering(let transport, _) where isJoined:
                .running(transport)
            case .running(let transport) where !isJoined:
                .discovering(transport, deadline: nil)
            default:
                nil
            }
        }
    }

    /// Moves to `stopping`, and records whether the peer had joined its cluster.
    package func stop(_ transport: PeerTransport) {
        transition { phase in
            if case .running = phase {
                return .stopping(transport, hadJoined: true)
            }
            return .stopping(transport, hadJoined: false)
        }
    }

    /// Moves to the phase that `next` returns. If `next` returns `nil`, the phase stays the same and the result is `false`.
    @discardableResult
    private func transition(_ next: (Phase) -> Phase?) -> Bool {
        let hasChanged = phase.withLock { phase in
            guard let next = next(phase) else { return false }
            phase = next
            switch next {
            case .running, .alone:
                isOpen.store(true, ordering: .releasing)
            case .idle, .starting, .discovering, .stopping, .stopped:
                isOpen.store(false, ordering: .releasing)
            }
            return true
        }
        if hasChanged {
            changes.notify()
        }
        return hasChanged
    }

    // MARK: Waiting

    /// Waits until the peer has joined its cluster. If discovery times out, this returns anyway, so that the caller can use its loader.
    /// - Throws: `.notRunning`, `.shuttingDown` or `CancellationError`.
    package func waitUntilStarted() async throws {
        if isOpen.load(ordering: .acquiring) {
            return
        }
        let waitDeadline = ClusterClock.monotonicNow + TimeSpan(startTimeout)
        while true {
            switch currentPhase {
            case .running, .alone, .stopping:
                return
            case .stopped:
                throw EngineError(.shuttingDown, "The peer has stopped.")
            case .discovering:
                let hasFinishedDiscovery = await changes.wait(until: sharedDeadline(waitDeadline)) { !isDiscovering }
                guard hasFinishedDiscovery else {
                    try Task.checkCancellation()
                    return
                }
            case .idle, .starting:
                let hasStarted = await changes.wait(until: waitDeadline) { !isAboutToStart }
                guard hasStarted else {
                    try Task.checkCancellation()
                    warnIfIdle()
                    throw EngineError(.notRunning, "The peer is not running. Call `start()` or `run()`, or add it to a ServiceGroup.")
                }
            }
        }
    }

    private var isDiscovering: Bool {
        if case .discovering = currentPhase {
            true
        } else {
            false
        }
    }

    private var isAboutToStart: Bool {
        switch currentPhase {
        case .idle, .starting:
            true
        case .discovering, .running, .alone, .stopping, .stopped:
            false
        }
    }

    /// Returns the deadline that all waiting operations share. The first operation to wait sets it to `callerDeadline`.
    private func sharedDeadline(_ callerDeadline: MonotonicTime) -> MonotonicTime {
        phase.withLock { phase in
            guard case .discovering(let transport, let shared) = phase else { return callerDeadline }
            if let shared {
                return min(callerDeadline, shared)
            }
            phase = .discovering(transport, deadline: callerDeadline)
            return callerDeadline
        }
    }

    /// Logs a one-time warning if `run()` was never called. Operations also throw, but web frameworks often hide those errors.
    private func warnIfIdle() {
        guard case .idle = currentPhase else { return }
        guard neverRunLog.admits() else { return }
        logger.warning("A cache is in use, but its peer was never run; call `start()` or `run()`, or add the peer to a ServiceGroup")
    }
}
