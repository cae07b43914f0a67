import PeerCache
import PeerCacheCore
import PeerCacheTestRuntime

/// One instance of the simulated application: a process that runs a peer, and clients that call the peer.
///
/// Other processes control it only through ``Phase``, which its own tasks poll. Waking one of its tasks directly would move that task into
/// the waker's process.
final class Instance: Sendable {
    enum Phase {
        case serving
        /// The instance serves, but its discovery fails, and no other instance knows of it.
        case searching
        /// The instance forms a cluster of its own, so its clients may only make the calls whose outcome a merge defines.
        case separated
        /// The instance is still separated, and its last calls are ending.
        case aboutToMerge
        /// The other instances can discover this one, and its clients only read.
        case merging
        /// The clients make no calls.
        case idle
        case stopping
        case ended
    }

    private struct State {
        var phase: Phase
        var peer: CachePeer?
        var clients: [Client] = []
        var failure: (any Error)?
        var queuedInvalidations: [Recorder.CallIndex] = []
        var redirectCount = 0
    }

    /// How many calls of one workload can be in flight on one instance.
    private static let tasksPerClient = 2
    private static let pollInterval = Duration.milliseconds(20)
    /// The longest time between two of a client's hot reads of one key. It is well below the duration of a read lease.
    private static let hotReadIntervalMax = Duration.milliseconds(150)
    /// A paused instance accepts only this many redirected calls.
    private static let redirectCountMax = 32

    let number: InstanceNumber
    let region: String
    let port: Int
    let process: SimulatedProcess
    private let recorder: Recorder
    private let state: Lock<State>

    init(number: InstanceNumber, region: String, port: Int, phase: Phase, process: SimulatedProcess, recorder: Recorder) {
        self.number = number
        self.region = region
        self.port = port
        self.process = process
        self.recorder = recorder
        state = Lock(State(phase: phase))
    }

    var phase: Phase { state.withLock { $0.phase } }
    var isSeparated: Bool { phase == .separated || phase == .aboutToMerge }
    var peer: CachePeer? { state.withLock { $0.peer } }
    /// The error with which the peer could not be created, or stopped by itself.
    var failure: (any Error)? { state.withLock { $0.failure } }

    func enter(_ phase: Phase) {
        recorder.trace("instance \(number) is \(phase)")
        state.withLock { $0.phase = phase }
    }

    func kill() {
        process.kill()
        enter(.ended)
        let now = recorder.now
        recorder.update { $0.lifetimes[number].endedAt = now }
    }

    /// Runs `action` with each workload's client, inside this instance's process. The process must not be killed meanwhile.
    func withEachClient(_ action: @escaping @Sendable (Client) async -> Void) async {
        await withTaskGroup(of: Void.self) { group in
            for client in state.withLock({ $0.clients }) {
                group.addTask(executorPreference: process) { await action(client) }
            }
        }
    }

    /// Starts a call in this instance's process, as a browser's next request would. It does nothing unless the instance is serving.
    ///
    /// The task ends with its call or its process, and the instance waits for it before it stops.
    func redirect(_ call: @escaping Client.Action) {
        let isAccepted = state.withLock { state in
            guard state.phase == .serving, state.redirectCount < Self.redirectCountMax else { return false }
            state.redirectCount += 1
            return true
        }
        guard isAccepted else { return }
        Task(executorPreference: process) {
            if self.phase == .serving {
                await call()
            }
            self.state.withLock { $0.redirectCount -= 1 }
        }
    }

    // MARK: Invalidations

    /// Records whether an invalidation that has just returned may be unconfirmed. Its duration does not show that, because it does not
    /// wait for a sick peer.
    func recordInvalidation(_ call: Recorder.CallIndex) {
        guard peer?.hasQueuedRemovals == true else { return }
        recorder.update { $0.calls[call].queuedUntil = .never }
        state.withLock { $0.queuedInvalidations.append(call) }
    }

    private func recordConfirmations() {
        guard peer?.hasQueuedRemovals == false else { return }
        let now = recorder.now
        let confirmed = state.withLock { exchange(&$0.queuedInvalidations, with: []) }
        for call in confirmed {
            recorder.update { $0.calls[call].queuedUntil = now }
        }
    }

    // MARK: The application

    /// Starts the process. Its task ends with the process, which is at the latest when the history ends.
    func start(_ configuration: CachePeerConfiguration, workloads: [any Workload], thinkTimeMax: Duration) {
        Task(executorPreference: process) {
            do {
                try await self.run(CachePeer(configuration: configuration), workloads: workloads, thinkTimeMax: thinkTimeMax)
            } catch {
                self.state.withLock { $0.failure = error }
            }
            self.kill()
        }
    }

    private func run(_ peer: CachePeer, workloads: [any Workload], thinkTimeMax: Duration) async throws {
        let clients = workloads.map { $0.makeClient(peer, on: self) }
        state.withLock { state in
            state.peer = peer
            state.clients = clients
        }
        try await peer.start { error in self.state.withLock { $0.failure = error } }
        await withDiscardingTaskGroup { services in
            services.addTask { await self.recordReadiness(of: peer) }
            for client in clients {
                services.addTask { await client.runService() }
            }
            await runClients(clients, thinkTimeMax: thinkTimeMax)
            services.cancelAll()
        }
        await peer.stop()
    }

    private func recordReadiness(of peer: CachePeer) async {
        while !peer.readiness.isReady {
            guard !Task.isCancelled else { return }
            await recorder.sleep(for: Self.pollInterval)
        }
        let now = recorder.now
        recorder.update { $0.lifetimes[number].readyAt = now }
    }

    /// Returns once the instance is stopping and its last call has ended, as a web server drains its requests before its peer stops.
    private func runClients(_ clients: [Client], thinkTimeMax: Duration) async {
        await withDiscardingTaskGroup { group in
            for client in clients {
                for _ in 0..<Self.tasksPerClient {
                    group.addTask { await self.makeCalls(client, thinkTimeMax: thinkTimeMax) }
                }
                for read in client.hotReads {
                    group.addTask { await self.repeatWhileServing(read) }
                }
            }
        }
        while state.withLock({ $0.redirectCount > 0 }) {
            await recorder.sleep(for: Self.pollInterval)
        }
    }

    private func repeatWhileServing(_ read: Client.Action) async {
        while phase != .stopping, phase != .ended {
            await recorder.sleep(upTo: Self.hotReadIntervalMax)
            if phase == .serving {
                await read()
            }
        }
    }

    private func makeCalls(_ client: Client, thinkTimeMax: Duration) async {
        while true {
            await recorder.sleep(upTo: thinkTimeMax)
            recordConfirmations()
            switch phase {
            case .serving, .searching:
                await client.makeCall()
            case .separated:
                await client.makeCallWhileSeparated()
            case .merging:
                await client.readWhileMerging()
            case .aboutToMerge, .idle:
                continue
            case .stopping, .ended:
                return
            }
        }
    }
}
