/// Where a peer is between its making and its end. Operations wait here until it takes part in its cluster.
package final class PeerLife: Sendable {
    package enum Phase: Sendable {
        /// `run()` has not been called.
        case idle
        /// `run()` was called, or the peer has drawn a new id. It does not listen yet.
        case starting
        /// It listens, and other peers are looked for or being placed; an observer knows no peer that holds slots. Operations wait, as what is
        /// written alone is not with the others: all together for one `requestTimeout`, which ends at `waitingEnds` (monotonic nanoseconds; nil:
        /// none has waited yet).
        case searching(PeerTransport, waitingEnds: Int64?)
        /// It takes part.
        case running(PeerTransport)
        /// It has no network and holds everything, for unit tests.
        /// - Parameter isRun: `run()` was called, which such a peer does not need.
        case alone(isRun: Bool)
        /// It hands over what it holds.
        /// - Parameter speaksAsOwner: it took part before.
        case stopping(PeerTransport, speaksAsOwner: Bool)
        /// For good.
        case stopped
    }

    private let phase = Lock(Phase.idle)
    /// Whether the phase is `running`, for every operation to look at.
    private let isOpen = Atomic(false)
    private let hasWarned = Atomic(false)
    private let hasBeenKilled = Atomic(false)
    private let isToStop = Atomic(false)
    private let hasRun = Atomic(false)
    /// Wakes `run()` when it is to stop, and `stop()` when that is done.
    private let ends = ChangeSignal()
    private let changes: ChangeSignal
    private let patience: Duration
    private let logger: Logger

    /// - Parameter patience: for how long an operation waits.
    init(changes: ChangeSignal, patience: Duration, logger: Logger) {
        self.changes = changes
        self.patience = patience
        self.logger = logger
    }

    package var now: Phase { phase.withLock { $0 } }

    /// Whether the peer takes part. For every operation to look at.
    package var isRunning: Bool { isOpen.load(ordering: .acquiring) }

    package var isAlone: Bool { if case .alone = now { true } else { false } }

    /// A test plays the end of the process: the peer tells nobody that it goes.
    package var isKilled: Bool { hasBeenKilled.load(ordering: .relaxed) }

    package func kill() { hasBeenKilled.store(true, ordering: .relaxed) }

    package var isStopped: Bool { phase.withLock { if case .stopped = $0 { true } else { false } } }

    /// Nil while the peer does not listen.
    package var transport: PeerTransport? {
        switch now {
        case .idle, .starting, .alone, .stopped: nil
        case .searching(let transport, _), .running(let transport), .stopping(let transport, _): transport
        }
    }

    /// Whether others may take this peer's word for what it owns. As long as it has not placed those that it has found, or that have found it,
    /// it owns everything and holds nothing.
    package var speaksAsOwner: Bool {
        if isOpen.load(ordering: .acquiring) { return true }
        return switch now {
        case .running, .alone: true
        case .stopping(_, let speaksAsOwner): speaksAsOwner
        case .idle, .starting, .searching, .stopped: false
        }
    }

    // MARK: Steps

    package func enter(_ next: Phase) { step { _ in next } }

    /// False when another call of `run()` came first, or the peer was stopped before: then `isStoppedUnrun`.
    package func start() -> Bool {
        let starts = step { phase in
            switch phase {
            case .idle: .starting
            case .alone(isRun: false): .alone(isRun: true)
            default: nil
            }
        }
        if starts { hasRun.store(true, ordering: .releasing) }
        return starts
    }

    package var isStoppedUnrun: Bool { isStopped && !hasRun.load(ordering: .acquiring) }

    /// False: `run()` has not begun, and never will.
    package func askToStop() -> Bool {
        isToStop.store(true, ordering: .releasing)
        let neverRuns = step { phase in
            switch phase {
            case .idle, .alone(isRun: false): .stopped
            default: nil
            }
        }
        ends.notify()
        return !neverRuns
    }

    /// Returns when `run()` is to stop, or the task is cancelled.
    package func untilAskedToStop() async { await ends.wait { isToStop.load(ordering: .acquiring) } }

    /// Nothing of the peer runs any more.
    package func ended() { ends.notify() }

    /// Returns when the peer has stopped, or the task is cancelled.
    package func untilEnded() async { await ends.wait { isStopped } }

    /// From `searching` to `running`, or back: not when the peer has begun to stop.
    package func found(_ isFound: Bool) {
        step { phase in
            switch phase {
            case .searching(let transport, _) where isFound: .running(transport)
            case .running(let transport) where !isFound: .searching(transport, waitingEnds: nil)
            default: nil
            }
        }
    }

    package func stop(_ transport: PeerTransport) {
        step { phase in
            if case .running = phase { return .stopping(transport, speaksAsOwner: true) }
            return .stopping(transport, speaksAsOwner: false)
        }
    }

    /// - Parameter next: nil: the phase stays.
    @discardableResult
    private func step(_ next: (Phase) -> Phase?) -> Bool {
        let hasChanged = phase.withLock { phase in
            guard let next = next(phase) else { return false }
            phase = next
            switch next {
            case .running, .alone: isOpen.store(true, ordering: .releasing)
            case .idle, .starting, .searching, .stopping, .stopped: isOpen.store(false, ordering: .releasing)
            }
            return true
        }
        if hasChanged { changes.notify() }
        return hasChanged
    }

    // MARK: Waiting

    /// Returns when operations may go ahead: when the peer takes part, or others have been looked for long enough; then its loader may help.
    /// - Throws: `.notRunning`, `.shuttingDown`, `CancellationError`.
    package func started() async throws {
        if isOpen.load(ordering: .acquiring) { return }
        let ends = ClusterClock.monotonicNanoseconds &+ patience.nanosecondsSaturating
        while true {
            switch now {
            case .running, .alone, .stopping: return
            case .stopped: throw EngineError(.shuttingDown, "the peer has stopped")
            case .searching:
                guard await changes.wait(until: waitingEnds(ends), for: { !isSearching }) else { return try Task.checkCancellation() }
            case .idle, .starting:
                guard await changes.wait(until: ends, for: { !isAboutToStart }) else {
                    try Task.checkCancellation()
                    warnIfIdle()
                    throw EngineError(
                        .notRunning, "the peer does not run: call `run()` in a task, or give the peer to a ServiceGroup")
                }
            }
        }
    }

    private var isSearching: Bool { if case .searching = now { true } else { false } }

    private var isAboutToStart: Bool {
        switch now {
        case .idle, .starting: true
        case .searching, .running, .alone, .stopping, .stopped: false
        }
    }

    /// The end of the wait that all operations share; `own` when this is the first one.
    private func waitingEnds(_ own: Int64) -> Int64 {
        phase.withLock { phase in
            guard case .searching(let transport, let shared) = phase else { return own }
            if shared == nil { phase = .searching(transport, waitingEnds: own) }
            return min(own, shared ?? own)
        }
    }

    /// Once: web frameworks tend to hide the errors that the operations throw.
    private func warnIfIdle() {
        guard case .idle = now, !hasWarned.exchange(true, ordering: .relaxed) else { return }
        logger.warning("a cache is used, but its peer was never run: call `run()` in a task, or give the peer to a ServiceGroup")
    }
}
