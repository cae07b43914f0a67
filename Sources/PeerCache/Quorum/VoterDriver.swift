internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

/// Drives one ``VoterMachine`` for each scheme of strict caches: it passes them placements and answers, and carries out their effects.
///
/// The machines can compute for seconds if members change faster than the voters can follow, or if slots have lost their quorum. They
/// therefore have their own lock and run on their own queue, so that neither primary-backup caches nor the application's tasks wait
/// for them. Only a placement change waits for the step in progress. The lock is taken before the ``Replicator``'s, never after it.
final class VoterDriver: Sendable {
    /// The machine of one scheme.
    struct Voter: Sendable {
        let votes: Votes
        var machine: VoterMachine
        /// The slots that ``votes`` was given last.
        var published = SlotSet()
    }

    struct State: Sendable {
        var me: PeerID
        var voters: [Voter] = []
    }

    /// A summary of the machines, for callers that must not wait for them.
    private struct Summary {
        var votes: [Votes] = []
        var silentCount = 0
        var owedCount = 0
        var isBusy = false
    }

    /// The maximum number of schemes at one peer.
    static let schemesMax = 8
    /// The maximum number of seal requests that wait for the queue.
    static let maxQueuedSeals = 1_024

    let state: Lock<State>
    private let configuration: VoterConfiguration
    private let summary = Lock(Summary())
    private let executor = QueueExecutor(label: "peercache.voters")
    /// A transfer takes many round trips, and each would otherwise wait behind all queued seals.
    private let transferExecutor = QueueExecutor(label: "peercache.voters.transfers")
    private let queuedSeals = Atomic(0)
    private let isTickScheduled = Atomic(false)

    init(me: PeerID, configuration: VoterConfiguration) {
        self.configuration = configuration
        state = Lock(State(me: me))
    }

    // MARK: Schemes

    /// Returns the votes of a scheme, and adds the scheme if it is new. Returns `nil` if there are too many schemes.
    func votes(of scheme: QuorumScheme) -> Votes? { knownVotes(of: scheme) ?? state.withLock { add(scheme, to: &$0) } }

    /// Returns the votes of a scheme without waiting for the machines, or `nil` if the scheme has not been added.
    func knownVotes(of scheme: QuorumScheme) -> Votes? { summary.withLock { $0.votes.first { $0.scheme == scheme } } }

    private func add(_ scheme: QuorumScheme, to state: inout State) -> Votes? {
        if let known = knownVotes(of: scheme) { return known }
        guard state.voters.count < Self.schemesMax else { return nil }
        let votes = Votes(scheme)
        state.voters.append(Voter(votes: votes, machine: VoterMachine(configuration, scheme: scheme, me: state.me)))
        summarize(state)
        return votes
    }

    // MARK: Progress

    /// The number of slots on which this peer should vote but does not yet.
    var silentCount: Int { summary.withLock { $0.silentCount } }

    /// The number of slots that this peer keeps only until all of their new voters vote.
    var owedCount: Int { summary.withLock { $0.owedCount } }

    /// Whether the machines need a tick every few milliseconds.
    var isBusy: Bool { summary.withLock { $0.isBusy } }

    private func summarize(_ state: State) {
        let new = Summary(
            votes: state.voters.map(\.votes), silentCount: state.voters.reduce(0) { $0 + $1.machine.silentCount },
            owedCount: state.voters.reduce(0) { $0 + $1.machine.owedCount }, isBusy: state.voters.contains { $0.machine.isBusy })
        summary.withLock { $0 = new }
    }

    // MARK: Inputs

    /// Passes a placement to all machines. When this returns, the peer no longer votes under the previous placement.
    ///
    /// - Returns: The effects for the caller to pass to ``send(_:_:)``.
    func decide(_ placement: Placement, present: [PeerID], _ core: LocalPeer) -> [(QuorumScheme, [VoterMachine.Effect])] {
        state.withLock { state in
            state.voters.indices.map { position in
                (state.voters[position].votes.scheme, step(.placement(placement, present: present), position, &state, core))
            }
        }
    }

    func send(_ effects: [(QuorumScheme, [VoterMachine.Effect])], _ core: LocalPeer) {
        for (scheme, effects) in effects { send(effects, scheme, core) }
    }

    /// Schedules a tick of the machines, unless one is still waiting for the queue.
    func tick(_ core: LocalPeer) {
        let schemes = summary.withLock { $0.votes.map(\.scheme) }
        guard !schemes.isEmpty, !isTickScheduled.exchange(true, ordering: .relaxed) else { return }
        executor.execute {
            self.isTickScheduled.store(false, ordering: .relaxed)
            if core.tasks.isStopped { return }
            for scheme in schemes { self.handle(.tick, scheme, core) }
        }
    }

    /// Answers another peer's seal request on the queue.
    ///
    /// - Parameters:
    ///   - deadline: The monotonic time in nanoseconds at which the asker gives up and asks again. If expired requests were answered,
    ///     a backlog would never shrink.
    ///   - completion: Gets `nil` if the placements differ, the deadline has passed, or there is no room for the request.
    func answer(
        _ seal: Seal, _ scheme: QuorumScheme, until deadline: Int64, _ core: LocalPeer,
        completion: @escaping @Sendable (SealAnswer?) -> Void
    ) {
        guard queuedSeals.add(1, ordering: .relaxed).newValue <= Self.maxQueuedSeals else {
            queuedSeals.subtract(1, ordering: .relaxed)
            return completion(nil)
        }
        executor.execute {
            self.queuedSeals.subtract(1, ordering: .relaxed)
            completion(ClusterClock.monotonicNanoseconds < deadline ? self.answer(seal, scheme, core) : nil)
        }
    }

    private func answer(_ seal: Seal, _ scheme: QuorumScheme, _ core: LocalPeer) -> SealAnswer? {
        let (answer, isNew): (SealAnswer?, Bool) = state.withLock { state in
            guard let position = state.voters.firstIndex(where: { $0.votes.scheme == scheme }) else {
                return (nil, add(scheme, to: &state) != nil)
            }
            return (state.voters[position].machine.answer(seal), false)
        }
        // A peer without such caches votes too, because it holds their watermarks. It answers when it is asked again.
        if isNew { core.wantsPlacement() }
        return answer
    }

    /// Resets the machines for a new peer id.
    func startOver(as me: PeerID, _ core: LocalPeer) {
        state.withLock { state in
            state.me = me
            for position in state.voters.indices {
                state.voters[position].machine.startOver(as: me)
                publish(SlotSet(), &state.voters[position])
            }
            summarize(state)
            core.replicator.state.withLock { $0.voterSlots = [:] }
        }
    }

    private func handle(_ input: VoterMachine.Input, _ scheme: QuorumScheme, _ core: LocalPeer) {
        let effects = state.withLock { state in
            state.voters.firstIndex { $0.votes.scheme == scheme }.map { step(input, $0, &state, core) } ?? []
        }
        send(effects, scheme, core)
    }

    // MARK: Effects

    private func step(_ input: VoterMachine.Input, _ position: Int, _ state: inout State, _ core: LocalPeer) -> [VoterMachine.Effect] {
        var effects: [VoterMachine.Effect] = []
        state.voters[position].machine.handle(input, now: core.clock.now(), into: &effects)
        if case .placement = input { publish(SlotSet(), &state.voters[position]) }
        if !effects.isEmpty {
            // Both kinds of cache share the store's slots, so changes to those are serialized by the replicator's lock.
            core.replicator.state.withLock { carryOut(effects, &state.voters[position], &$0, core) }
        }
        summarize(state)
        return effects
    }

    private func carryOut(_ effects: [VoterMachine.Effect], _ voter: inout Voter, _ replicas: inout Replicator.State, _ core: LocalPeer) {
        let scheme = voter.votes.scheme
        replicas.voterSlots[scheme] = voter.machine.held
        for effect in effects {
            switch effect {
            case .adopt(let slot): core.store.enter(slot, core.caches.filter { $0.scheme == scheme }.map(\.index))
            case .forget(let slot): core.replicator.forget(slot, replicas, core) { $0.scheme == scheme }
            case .reset(let slot):
                // All earlier writes are below the new watermark, so reads of them are misses.
                let stamp = core.mint(above: .zero)
                let gone = Set(core.caches.filter { $0.scheme == scheme }.map(\.index))  // Used only for lookups.
                for bucket in BucketIndex.all(of: slot) {
                    let floor = { (cache: CacheIndex) in gone.contains(cache) ? stamp : .zero }
                    core.store.dropOutdated(bucket, now: core.clock.tick(), below: floor)
                    core.store.raiseFloor(of: bucket, to: stamp, gathered: floor)
                }
            case .votes(let slots):
                let caches = core.cachesByIndex
                var new = slots
                new.subtract(voter.published)
                for slot in new.slots { core.store.settle(slot) { caches[$0]?.scheme == scheme } }
                publish(slots, &voter)
            case .call, .synchronize: break
            }
        }
    }

    private func publish(_ slots: SlotSet, _ voter: inout Voter) {
        voter.votes.replace(voter.published, by: slots, placement: voter.machine.placement.digest)
        voter.published = slots
    }

    private func send(_ effects: [VoterMachine.Effect], _ scheme: QuorumScheme, _ core: LocalPeer) {
        for effect in effects {
            switch effect {
            case .call(let id, let question, let other):
                let executor = if case .pull = question { transferExecutor } else { executor }
                let task = core.tasks.start(on: executor) {
                    self.handle(.answered(id, await core.ask(question, scheme, of: other)), scheme, core)
                }
                // Too many tasks are running, so the machine has to ask again later.
                if task == nil { handle(.answered(id, .none), scheme, core) }
            case .synchronize(let other): core.synchronize(with: other)
            case .adopt, .forget, .votes, .reset: break
            }
        }
    }
}
