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
    }

    package struct State: Sendable {
        package var me: PeerID
        package var voters: [Voter] = []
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
    static let maxQueuedSeals = 1_024

    package let state: Lock<State>
    private let configuration: VoterConfiguration
    private let summary = Lock(Summary())
    private let executor = QueueExecutor(label: "peercache.voters")
    /// Transfers have their own queue. A transfer takes many round trips, and on a shared queue each one would wait behind the seals.
    private let transferExecutor = QueueExecutor(label: "peercache.voters.transfers")
    private let queuedSeals = Atomic(0)
    private let isTickScheduled = Atomic(false)

    /// The effects that the machines produced for a new placement. They are held back until the placement has been published.
    private let placementEffects = Lock<[(QuorumSizes, [VoterMachine.Effect])]>([])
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
        knownVotes(of: sizes) ?? state.withLock { add(sizes, to: &$0) }
    }

    /// Returns the vote table for the given quorum sizes, or `nil` if there is none yet. This does not wait for the machines.
    func knownVotes(of sizes: QuorumSizes) -> VoteTable? {
        summary.withLock { $0.votes.first { $0.quorumSizes == sizes } }
    }

    private func add(_ sizes: QuorumSizes, to state: inout State) -> VoteTable? {
        if let known = knownVotes(of: sizes) {
            return known
        }
        guard state.voters.count < Self.quorumSizesMax else { return nil }
        let votes = VoteTable(sizes)
        state.voters.append(Voter(votes: votes, machine: VoterMachine(configuration, quorumSizes: sizes, me: state.me)))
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
        let new = Summary(
            votes: state.voters.map(\.votes),
            nonVotingSlotCount: state.voters.reduce(0) { $0 + $1.machine.nonVotingCount },
            pendingHandoffCount: state.voters.reduce(0) { $0 + $1.machine.pendingHandoffCount },
            isBusy: state.voters.contains { $0.machine.isBusy }
        )
        summary.withLock { $0 = new }
    }

    // MARK: Inputs

    package func handle(_ event: PluginEvent) {
        switch event {
        case .willChangePlacement(let routing):
            // When this returns, the peer no longer votes under the previous placement.
            let input = VoterMachine.Input.placement(routing.placement, present: routing.reachableMembers)
            let effects = state.withLock { state in
                state.voters.indices.map { (state.voters[$0].votes.quorumSizes, step(input, $0, &state)) }
            }
            placementEffects.withLock { $0 = effects }
        case .didChangePlacement:
            for (sizes, effects) in placementEffects.withLock({ exchange(&$0, with: []) }) {
                send(effects, sizes)
            }
        case .newIdentity(let me):
            startOver(as: me)
        default:
            break
        }
    }

    package func run() async {
        await voterAdded.wait { summary.withLock { !$0.votes.isEmpty } }
        while !Task.isCancelled {
            tick()
            try? await ClusterClock.sleep(for: isBusy ? .milliseconds(10) : ClusterClock.untilNextTick)
        }
    }

    /// Schedules a tick of the machines, unless a tick is already queued.
    package func tick() {
        let allSizes = summary.withLock { $0.votes.map(\.quorumSizes) }
        guard !allSizes.isEmpty, !isTickScheduled.exchange(true, ordering: .relaxed) else { return }
        executor.execute { [self] in
            self.isTickScheduled.store(false, ordering: .relaxed)
            if cluster.tasks.isStopped {
                return
            }
            for sizes in allSizes {
                self.handle(.tick, sizes)
            }
            self.cluster.changes.notify()  // Wake a leaving peer, which waits for `pendingHandoffCount` to reach zero.
        }
    }

    /// Answers a seal on the machines' queue. A slot's new voter sends a seal to stop this peer from voting under earlier placements.
    /// - Parameters:
    ///   - deadline: The monotonic time in nanoseconds at which the sender gives up and retries. Expired requests are skipped, because
    ///     otherwise a backlog would never shrink.
    ///   - completion: Gets `nil` if the placements differ, the deadline has passed, or there is no room for the request.
    package func respond(
        _ seal: Seal,
        _ sizes: QuorumSizes,
        until deadline: Int64,
        completion: @escaping @Sendable (SealResponse?) -> Void
    ) {
        guard queuedSeals.add(1, ordering: .relaxed).newValue <= Self.maxQueuedSeals else {
            queuedSeals.subtract(1, ordering: .relaxed)
            return completion(nil)
        }
        executor.execute {
            self.queuedSeals.subtract(1, ordering: .relaxed)
            completion(ClusterClock.monotonicNanoseconds < deadline ? self.respond(seal, sizes) : nil)
        }
    }

    private func respond(_ seal: Seal, _ sizes: QuorumSizes) -> SealResponse? {
        let (response, isNew): (SealResponse?, Bool) = state.withLock { state in
            guard let position = state.voters.firstIndex(where: { $0.votes.quorumSizes == sizes }) else {
                return (nil, add(sizes, to: &state) != nil)
            }
            return (state.voters[position].machine.answer(seal), false)
        }
        // No local cache has these quorum sizes, but this peer must still vote, using its eviction watermarks. The machine that was just
        // added for this purpose does not know the placement yet. Request the placement, and let the sender retry the seal.
        if isNew {
            cluster.tasks.start { self.requestPlacement() }
        }
        return response
    }

    package func startOver(as me: PeerID) {
        state.withLock { state in
            state.me = me
            for position in state.voters.indices {
                state.voters[position].machine.reset(as: me)
                publish(SlotSet(), &state.voters[position])
            }
            summarize(state)
            replicator.state.withLock { $0.voterSlots = [:] }
        }
    }

    private func handle(_ input: VoterMachine.Input, _ sizes: QuorumSizes) {
        let effects = state.withLock { state in
            state.voters.firstIndex { $0.votes.quorumSizes == sizes }.map { step(input, $0, &state) } ?? []
        }
        send(effects, sizes)
    }

    // MARK: Effects

    private func step(_ input: VoterMachine.Input, _ position: Int, _ state: inout State) -> [VoterMachine.Effect] {
        var effects: [VoterMachine.Effect] = []
        state.voters[position].machine.handle(input, now: cluster.clock.now(), into: &effects)
        if case .placement = input {
            publish(SlotSet(), &state.voters[position])
        }
        if !effects.isEmpty {
            // Strict and primary-backup caches share the store's slots, so the replicator's lock serializes all changes to slots.
            replicator.state.withLock { apply(effects, &state.voters[position], &$0) }
        }
        summarize(state)
        return effects
    }

    private func apply(_ effects: [VoterMachine.Effect], _ voter: inout Voter, _ replicas: inout Replicator.State) {
        let sizes = voter.votes.quorumSizes
        replicas.voterSlots[sizes] = voter.machine.storedSlots
        let indices = caches.all.filter { $0.descriptor.quorumSizes == sizes }.map(\.index)
        for effect in effects {
            switch effect {
            case .adopt(let slot):
                replicator.store.beginTransfer(slot, indices)
            case .discard(let slot):
                replicator.discard(slot, replicas, of: indices)
            case .reset(let slot):
                // Raise the slot's eviction watermarks above all earlier writes, so that no read returns an earlier value.
                let stamp = cluster.makeStamp(above: .zero)
                for bucket in BucketIndex.all(of: slot) {
                    let watermark = { (cache: CacheIndex) in indices.contains(cache) ? stamp : .zero }
                    replicator.store.dropStaleEntries(bucket, now: cluster.clock.tick(), below: watermark)
                    replicator.store.raiseWatermark(of: bucket, to: stamp, cacheWatermark: watermark)
                }
            case .votes(let slots):
                var new = slots
                new.subtract(voter.published)
                for slot in new.slots {
                    replicator.store.endTransfer(slot) { indices.contains($0) }
                }
                publish(slots, &voter)
            case .call, .synchronize:
                break
            }
        }
    }

    private func publish(_ slots: SlotSet, _ voter: inout Voter) {
        voter.votes.replace(voter.published, by: slots, placement: voter.machine.placement.digest)
        voter.published = slots
    }

    private func send(_ effects: [VoterMachine.Effect], _ sizes: QuorumSizes) {
        for effect in effects {
            switch effect {
            case .call(let id, let request, let other):
                let executor =
                    if case .pull = request {
                        transferExecutor
                    } else {
                        executor
                    }
                let task = cluster.tasks.start(on: executor) {
                    self.handle(.answered(id, await self.send(request, sizes, of: other)), sizes)
                }
                // Too many tasks are running, so the machine has to ask again later.
                if task == nil {
                    handle(.answered(id, .none), sizes)
                }
            case .synchronize(let other):
                cluster.synchronize(with: other)
            case .adopt, .discard, .votes, .reset:
                break
            }
        }
    }

    private func send(_ request: VoterMachine.Request, _ sizes: QuorumSizes, of other: PeerID) async -> VoterMachine.Response {
        switch request {
        case .seal(let seal):
            let message = Message(.seal(placement: seal.placement), body: PayloadEncoder.seal(seal, sizes))
            let response = await cluster.call(other, message, timeout: Replicator.transferTimeout)
            if case .notOwner = response {
                return .placementMismatch
            }
            guard case .body(let body) = response else { return .none }
            let decoded = body.withUnsafeReadableBytes { bytes in
                try? PayloadDecoder.sealAnswer(bytes, clearWatermark: replicator.clear)
            }
            return decoded.map { .sealed($0) } ?? .none
        case .pull(let pull):
            let message = Message(.pull(allowsExpired: true), body: PayloadEncoder.pull(pull))
            guard case .body(let body) = await cluster.call(other, message, timeout: Replicator.requestTimeout),
                let batch = body.withUnsafeReadableBytes({ replicator.slotExchange.apply($0, request: pull, quorumSizes: sizes) })
            else { return .none }
            let (result, _) = await replicator.finish(batch, from: other)
            return .pulled(slots: result.slots, next: result.next, bytes: result.bytes)
        }
    }
}
