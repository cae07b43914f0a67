package import PeerCacheEngine

/// Drives the ``VoterMachine``s, which choose the slots that this peer may vote on. Strict caches with the same quorum sizes share a
/// machine. The driver feeds placements and responses into the machines, and carries out their effects.
///
/// A machine can compute for seconds if members change faster than the voters can follow, or if slots have lost their quorum. The machines
/// therefore have their own lock and queue, so that they do not hold up primary-backup caches or the application's tasks. Only a placement
/// change has to wait for a busy machine. To avoid deadlock, take the machines' lock before the ``Replicator``'s lock.
package final class VoterDriver: Plugin {
    /// The machine and vote table for one combination of quorum sizes.
    package struct Voter: Sendable {
        package let votes: VoteTable
        package var machine: VoterMachine
        /// The slots that were last published to ``votes``.
        var published = SlotSet()

        var quorumSizes: QuorumSizes { votes.quorumSizes }

        /// Makes requests see `slots` as the slots on which this peer votes, under the machine's placement.
        mutating func publish(_ slots: SlotSet) {
            votes.replace(published, by: slots, placement: machine.placement.digest)
            published = slots
        }

        mutating func stopVoting() {
            publish(SlotSet())
        }
    }

    package struct State: Sendable {
        package var me: PeerID
        package var voters: [Voter] = []

        func index(of sizes: QuorumSizes) -> Int? {
            voters.firstIndex { $0.quorumSizes == sizes }
        }
    }

    /// The effects of one machine whose requests have not been sent yet.
    private struct PendingEffects {
        let sizes: QuorumSizes
        let effects: [VoterMachine.Effect]
    }

    /// A summary of the machines, for callers that must not wait for them.
    private struct Summary {
        var votes: [VoteTable] = []
        var nonVotingSlotCount = 0
        var pendingHandoffCount = 0
        var isBusy = false
    }

    /// The maximum number of different quorum sizes that one peer supports.
    package static let quorumSizesMax = 8
    /// The maximum number of seals that wait for the machines' queue. Further seals are refused, and their senders retry.
    static let queuedSealsMax = 1_024
    private static let busyTickInterval = Duration.milliseconds(10)

    package let state: Lock<State>
    private let configuration: VoterConfiguration
    private let summary = Lock(Summary())
    private let executor = QueueExecutor(label: "peercache.voters")
    /// Transfers have their own queue. A transfer takes many round trips, and on a shared queue each one would wait behind the seals.
    private let transferExecutor = QueueExecutor(label: "peercache.voters.transfers")
    private let queuedSeals = Atomic(0)
    private let isTickScheduled = Atomic(false)

    /// The effects that the machines produced for a new placement. They are held back until the placement has been published.
    private let placementEffects = Lock<[PendingEffects]>([])
    private let voterAdded = ChangeSignal()
    package let cluster: Cluster
    package let caches: CacheRegistry
    package let replicator: Replicator
    private let requestPlacement: @Sendable () -> Void

    /// - Parameter requestPlacement: Asks the engine to deliver the current placement again. It is called in a separate task.
    package init(
        cluster: Cluster,
        caches: CacheRegistry,
        replicator: Replicator,
        configuration: VoterConfiguration,
        requestPlacement: @escaping @Sendable () -> Void
    ) {
        self.cluster = cluster
        self.caches = caches
        self.replicator = replicator
        self.configuration = configuration
        self.requestPlacement = requestPlacement
        state = Lock(State(me: cluster.me))
    }

    // MARK: Quorum sizes

    /// Returns the vote table for the given quorum sizes, and creates it if needed. Returns `nil` if there are too many tables.
    package func votes(of sizes: QuorumSizes) -> VoteTable? {
        if let known = knownVotes(of: sizes) {
            return known
        }
        return state.withLock { add(sizes, to: &$0) }
    }

    /// Returns the vote table for the given quorum sizes, or `nil` if there is none yet. This does not wait for the machines.
    package func knownVotes(of sizes: QuorumSizes) -> VoteTable? {
        summary.withLock { summary in
            summary.votes.first { $0.quorumSizes == sizes }
        }
    }

    /// Returns the vote table for the given quorum sizes. It looks again first, because another thread may have added the table.
    private func add(_ sizes: QuorumSizes, to state: inout State) -> VoteTable? {
        if let known = knownVotes(of: sizes) {
            return known
        }
        guard state.voters.count < Self.quorumSizesMax else { return nil }
        let votes = VoteTable(sizes)
        let machine = VoterMachine(configuration, quorumSizes: sizes, me: state.me)
        state.voters.append(Voter(votes: votes, machine: machine))
        summarize(state)
        voterAdded.notify()
        return votes
    }

    // MARK: Progress

    /// The number of slots on which this peer should vote but does not yet.
    package var nonVotingSlotCount: Int { summary.withLock { $0.nonVotingSlotCount } }

    /// The number of slots that have moved to other peers but are still stored here. They are kept until all their new voters are voting.
    package var pendingHandoffCount: Int { summary.withLock { $0.pendingHandoffCount } }

    /// Whether the machines need a tick every few milliseconds.
    var isBusy: Bool { summary.withLock { $0.isBusy } }

    private func summarize(_ state: State) {
        var new = Summary()
        for voter in state.voters {
            new.votes.append(voter.votes)
            new.nonVotingSlotCount += voter.machine.nonVotingCount
            new.pendingHandoffCount += voter.machine.pendingHandoffCount
            new.isBusy = new.isBusy || voter.machine.isBusy
        }
        summary.withLock { $0 = new }
    }

    // MARK: Inputs

    package func handle(_ event: PluginEvent) {
        switch event {
        case .willChangePlacement(let routing):
            adoptPlacement(of: routing)
        case .didChangePlacement:
            let held = placementEffects.withLock { exchange(&$0, with: []) }
            for pending in held {
                send(pending.effects, for: pending.sizes)
            }
        case .newIdentity(let me):
            startOver(as: me)
        default:
            break
        }
    }

    /// Passes a new placement to all machines. When this returns, the peer no longer votes under the previous placement.
    private func adoptPlacement(of routing: Routing) {
        let input = VoterMachine.Input.placement(routing.placement, present: routing.reachableMembers)
        let pending = state.withLock { state in
            var pending: [PendingEffects] = []
            for index in state.voters.indices {
                let effects = step(input, voterAt: index, in: &state)
                pending.append(PendingEffects(sizes: state.voters[index].quorumSizes, effects: effects))
            }
            return pending
        }
        placementEffects.withLock { $0 = pending }
    }

    package func run() async {
        await voterAdded.wait { summary.withLock { !$0.votes.isEmpty } }
        while !Task.isCancelled {
            tick()
            if isBusy {
                try? await ClusterClock.sleep(for: Self.busyTickInterval)
            } else {
                await ClusterClock.waitForNextTick()
            }
        }
    }

    /// Schedules a tick of the machines, unless a tick is already queued.
    package func tick() {
        let allSizes = summary.withLock { $0.votes.map(\.quorumSizes) }
        guard !allSizes.isEmpty else { return }
        let wasScheduled = isTickScheduled.exchange(true, ordering: .relaxed)
        guard !wasScheduled else { return }

        executor.execute { [self] in
            isTickScheduled.store(false, ordering: .relaxed)
            if cluster.tasks.isStopped {
                return
            }
            for sizes in allSizes {
                handle(.tick, for: sizes)
            }
            // Wake a leaving peer, which waits for `pendingHandoffCount` to reach zero.
            cluster.changes.notify()
        }
    }

    /// Answers a seal on the machines' queue. A slot's new voter sends a seal to stop this peer from voting under earlier placements.
    /// - Parameters:
    ///   - deadline: The time at which the sender gives up and retries. Expired requests are skipped, because
    ///     otherwise a backlog would never shrink.
    ///   - completion: Gets `nil` if the placements differ, the deadline has passed, or there is no room for the request.
    package func respond(
        _ seal: Seal,
        _ sizes: QuorumSizes,
        until deadline: MonotonicTime,
        completion: @escaping @Sendable (SealResponse?) -> Void
    ) {
        let queuedCount = queuedSeals.add(1, ordering: .relaxed).newValue
        guard queuedCount <= Self.queuedSealsMax else {
            queuedSeals.subtract(1, ordering: .relaxed)
            completion(nil)
            return
        }
        executor.execute { [self] in
            queuedSeals.subtract(1, ordering: .relaxed)
            guard ClusterClock.monotonicNow < deadline else {
                completion(nil)
                return
            }
            completion(answer(seal, for: sizes))
        }
    }

    private func answer(_ seal: Seal, for sizes: QuorumSizes) -> SealResponse? {
        var hasAddedMachine = false
        let response = state.withLock { state -> SealResponse? in
            guard let index = state.index(of: sizes) else {
                hasAddedMachine = add(sizes, to: &state) != nil
                return nil
            }
            return state.voters[index].machine.answer(seal)
        }
        // No local cache has these quorum sizes, but this peer must still vote, using its eviction watermarks. The machine that was just
        // added for this purpose does not know the placement yet. Request the placement, and let the sender retry the seal.
        if hasAddedMachine {
            cluster.tasks.start { self.requestPlacement() }
        }
        return response
    }

    /// Resets all machines, because the peer continues under a new ID with an empty store.
    package func startOver(as me: PeerID) {
        state.withLock { state in
            state.me = me
            for index in state.voters.indices {
                state.voters[index].machine.reset(as: me)
                state.voters[index].stopVoting()
            }
            summarize(state)
            replicator.state.withLock { $0.voterSlots = [:] }
        }
    }

    private func handle(_ input: VoterMachine.Input, for sizes: QuorumSizes) {
        let effects = state.withLock { state -> [VoterMachine.Effect] in
            guard let index = state.index(of: sizes) else { return [] }
            return step(input, voterAt: index, in: &state)
        }
        send(effects, for: sizes)
    }

    // MARK: Effects

    /// Passes an input to one machine, and applies its local effects. Pass the result to ``send(_:for:)`` after releasing the lock.
    private func step(_ input: VoterMachine.Input, voterAt index: Int, in state: inout State) -> [VoterMachine.Effect] {
        var effects: [VoterMachine.Effect] = []
        let awaitedSlots = state.voters[index].votes.takeAwaitedSlots()
        state.voters[index].machine.prioritize(awaitedSlots)
        state.voters[index].machine.handle(input, now: cluster.clock.now(), into: &effects)
        // Voting under the new placement begins only when the machine produces a `.votes` effect.
        if case .placement = input {
            state.voters[index].stopVoting()
        }
        if !effects.isEmpty {
            // Strict and primary-backup caches share the store's slots, so the replicator's lock serializes all changes to slots.
            replicator.state.withLock { replicatorState in
                apply(effects, to: &state.voters[index], replicatorState: &replicatorState)
            }
        }
        summarize(state)
        return effects
    }

    /// Carries out the effects that change the store or the vote table.
    private func apply(_ effects: [VoterMachine.Effect], to voter: inout Voter, replicatorState: inout Replicator.State) {
        let sizes = voter.quorumSizes
        replicatorState.voterSlots[sizes] = voter.machine.storedSlots
        let strictCaches = caches.strict
        let cacheIndices = strictCaches.filter { $0.descriptor.quorumSizes == sizes }.map(\.index)
        for effect in effects {
            switch effect {
            case .adopt(let slot):
                replicator.store.beginTransfer(slot, cacheIndices)
            case .discard(let slot):
                replicator.discard(slot, replicatorState, of: cacheIndices)
            case .reset(let slot):
                reset(slot, of: cacheIndices, registered: strictCaches.map(\.index))
            case .votes(let slots):
                var addedSlots = slots
                addedSlots.subtract(voter.published)
                for slot in addedSlots.slots {
                    replicator.store.endTransfer(slot) { cacheIndices.contains($0) }
                }
                voter.publish(slots)
            case .call, .synchronize:
                break
            }
        }
    }

    /// Raises the slot's eviction watermarks above all earlier writes, so that no read returns an earlier value.
    /// - Parameter registered: The strict caches of all quorum sizes. The reset also applies to any cache that is registered later.
    private func reset(_ slot: Slot, of cacheIndices: [CacheIndex], registered: [CacheIndex]) {
        let stamp = cluster.makeStamp(above: .zero)
        func watermark(of cache: CacheIndex) -> Stamp {
            cacheIndices.contains(cache) ? stamp : .zero
        }
        for bucket in BucketIndex.all(of: slot) {
            replicator.store.dropStaleEntries(bucket, now: cluster.clock.tick(), below: watermark)
            replicator.store.raiseUnregisteredWatermark(of: bucket, to: stamp) { registered.contains($0) }
            replicator.store.raiseWatermark(of: bucket, to: stamp, cacheWatermark: watermark)
        }
    }

    /// Carries out the effects that contact other peers.
    private func send(_ effects: [VoterMachine.Effect], for sizes: QuorumSizes) {
        for effect in effects {
            switch effect {
            case .call(let id, let request, let other):
                let task = cluster.tasks.start(on: executor(for: request)) { [self] in
                    let response = await call(other, with: request, for: sizes)
                    handle(.answered(id, response), for: sizes)
                }
                // Too many tasks are running, so the machine has to ask again later.
                if task == nil {
                    handle(.answered(id, .none), for: sizes)
                }
            case .synchronize(let other):
                cluster.synchronize(with: other)
            case .adopt, .discard, .votes, .reset:
                break
            }
        }
    }

    private func executor(for request: VoterMachine.Request) -> QueueExecutor {
        switch request {
        case .seal:
            executor
        case .pull:
            transferExecutor
        }
    }
}
