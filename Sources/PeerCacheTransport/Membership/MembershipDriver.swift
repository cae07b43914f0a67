internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership

/// Drives the transport's `GossipMachine` on one event loop. It delivers inputs, executes effects in order and manages the timer.
final class MembershipDriver: Sendable {
    private struct State {
        var machine: GossipMachine
        var timer: Scheduled<Void>?
        /// The deadline for which `timer` was set.
        var deadline: Instant?
        /// The version of the last member list that was passed to the transport.
        var publishedVersion: UInt64?
        var isStopped = false
    }

    private let loop: any EventLoop
    private let transport: PeerTransport
    private let state: Lock<State>

    init(machine: GossipMachine, loop: any EventLoop, transport: PeerTransport) {
        self.loop = loop
        self.transport = transport
        state = Lock(State(machine: machine))
    }

    /// Submits an input from any thread, and calls `done` once it has been handled. Inputs from one thread are handled in order.
    func handle(_ input: GossipMachine.Input, done: @escaping @Sendable () -> Void = {}) {
        loop.execute {
            self.step(input)
            done()
        }
    }

    /// Starts the search for other members, and returns when it has started. Does nothing if the event loop has been shut down.
    func join() async {
        _ = await loop.perform { self.step(.command(.join)) }
    }

    /// Announces a new weight, and returns when ``view`` shows it. Does nothing if the event loop has been shut down.
    func setWeight(_ weight: UInt16) async {
        _ = await loop.perform { self.step(.command(.update(metadata: nil, weight: weight))) }
    }

    /// Stops the machine, so that no more events follow. If `isLeaving` is set, it first announces that this peer has left. Returns `false`
    /// if the event loop has been shut down.
    func finish(isLeaving: Bool) async -> Bool {
        await loop.perform {
            if isLeaving {
                self.step(.command(.stopped))
            }
            self.state.withLock { state in
                state.isStopped = true
                state.timer?.cancel()
            }
        }
    }

    /// The machine's current member list. Takes one lock.
    var view: MembershipView { state.withLock { $0.machine.snapshot() } }

    var bootstrapStatus: BootstrapStatus? { state.withLock { $0.machine.bootstrapStatus } }
    var census: Census? { state.withLock { $0.machine.census } }
    var unreachedAddresses: [UnreachedAddress] { state.withLock { $0.machine.unreachedAddresses } }

    var isSearching: Bool { state.withLock { $0.machine.isSearching } }
    var expectsSuccessor: Bool { state.withLock { $0.machine.expectsSuccessor } }
    var needsUncachedDiscovery: Bool { state.withLock { $0.machine.needsUncachedDiscovery } }

    var healthScore: Int { state.withLock { $0.machine.healthScore } }

    var myRecord: MemberRecord { state.withLock { $0.machine.me } }

    /// Passes one input to the machine. Its effects are executed after the lock is released, because they may read the member list.
    private func step(_ input: GossipMachine.Input) {
        let now = transport.clock.now()
        var effects: [GossipMachine.Effect] = []
        let changedView: MembershipView? = state.withLock { state in
            guard !state.isStopped else { return nil }
            state.machine.handle(input, now: now, into: &effects)
            updateTimer(&state, now: now)
            let view = state.machine.snapshot()
            guard view.version != state.publishedVersion else { return nil }
            state.publishedVersion = view.version
            return view
        }
        for effect in effects {
            transport.perform(effect)
        }
        transport.membershipDidStep(changedView)
    }

    /// Sets the timer to the machine's next deadline, unless it is already running for that deadline.
    private func updateTimer(_ state: inout State, now: Instant) {
        let deadline = state.machine.nextDeadline
        guard deadline != state.deadline || state.timer == nil else { return }
        state.timer?.cancel()
        state.deadline = deadline
        guard let deadline else {
            state.timer = nil
            return
        }

        let wait = max(.zero, deadline.monotonic - now.monotonic)
        state.timer = loop.scheduleTask(in: .nanoseconds(wait.nanoseconds)) {
            self.state.withLock { $0.timer = nil }
            self.step(.tick)
        }
    }
}
