/// Drives the ``ReplicaMachine``, which decides which slots this peer holds for primary-backup caches. The replicator feeds new placements
/// and other peers' responses into the machine, and carries out the effects that the machine returns.
package final class Replicator: Sendable {
    package struct State: Sendable {
        package var machine: ReplicaMachine
        /// The slots that the store has to keep for strict caches, as set by the `VoterDriver`. Iteration order is irrelevant.
        package var voterSlots: [QuorumSizes: SlotSet] = [:]
        /// The timer for the machine's next deadline.
        var timer: (task: UInt64, firesAt: MonotonicTime)?
        /// The lease generation in which this peer last dropped the values that a majority may have changed.
        var droppedGeneration: UInt64?
    }

    /// Inputs from event loops, which must not wait for the machine's lock.
    private struct Inbox {
        /// For each replica, the slots in which it has missed a write. Iteration order is irrelevant.
        var misses: [PeerID: SlotSet] = [:]
        /// The slots that requests are waiting for, and that should therefore be transferred first.
        var demanded = SlotSet()
        /// Calls that could not be started because too many tasks were running.
        var failedCalls: [ReplicaMachine.CallID] = []
        var isWakeUpScheduled = false
    }

    /// The shortest delay of a timer. Deadlines that are closer together than this share a tick.
    private static let timerResolution = TimeSpan.milliseconds(10)

    package let state: Lock<State>
    /// The number of reads that were forwarded to another member during a takeover and are waiting for its response.
    let forwardedReads = Atomic(0)
    /// The total size of the large values whose callers are waiting for this owner to replicate them.
    let awaitedLargeBytes = Lock(0)
    /// Above this total, further values count against each connection's limit for queued values, like values without a waiting caller.
    static let awaitedLargeBytesMax = 48 << 20
    private let inbox = Lock(Inbox())
    /// The raw ``SlotAvailability`` of each slot.
    private let availabilities = SlotBytes(SlotAvailability.owner.rawValue)
    /// The slots whose availability is not `owner`.
    private let unservedSlots = Lock(SlotSet())
    /// How often this peer has begun to serve each slot. The counts wrap around, and are only compared within one request.
    let takeoverCounts = SlotBytes(0)
    /// One flag per slot, which is 1 if the ``ReplicaMachine`` holds the slot. The store may hold other slots for strict caches.
    private let replicaFlags = SlotBytes(0)
    /// One flag per slot, which is 1 if this peer is a replica that is in sync with the current owner.
    private let syncFlags = SlotBytes(0)
    /// A copy of ``ReplicaMachine/unfencedSlots`` for event loops, which must not wait for the machine's lock.
    private let unfencedSlots = Lock(SlotSet())
    /// The same for ``ReplicaMachine/provisionalSlots``.
    private let provisionalSlots = Lock(SlotSet())
    /// The same for ``ReplicaMachine/takeoverSources``.
    let takeoverSources = Lock(TakeoverSources())
    /// The same for the raw value of ``ReplicaMachine/origin``.
    let publishedOrigin = Atomic<UInt64>(0)

    let reloadableValues: ReloadableValues
    let resumption: Resumption
    let recentReads = RecentReads()
    package let cluster: Cluster
    package let store: ByteStore
    package let caches: CacheRegistry
    package let lease: LeaseKeeper
    package let coherence: NearCoherence
    let invalidationLog: InvalidationLog
    let failoverReads = Lock(FailoverReads())
    /// This is `nil` until the peer begins to leave.
    let handoffReceipts = Lock<HandoffReceipts?>(nil)

    init(
        cluster: Cluster,
        store: ByteStore,
        caches: CacheRegistry,
        lease: LeaseKeeper,
        coherence: NearCoherence,
        invalidationLog: InvalidationLog,
        configuration: ReplicaConfiguration
    ) {
        self.cluster = cluster
        self.store = store
        self.caches = caches
        self.lease = lease
        self.coherence = coherence
        self.invalidationLog = invalidationLog
        reloadableValues = ReloadableValues(store: store, caches: caches, coherence: coherence)
        resumption = Resumption(cluster: cluster, store: store, caches: caches, coherence: coherence)
        state = Lock(State(machine: ReplicaMachine(configuration, me: cluster.me)))
        lease.onChange.withLock { onChange in
            onChange = { [weak self] in self?.wake() }
        }
    }

    /// Returns the slot's availability without locking. This ignores the ownership lease, so requests use ``isServing(_:)`` instead.
    package func availability(of slot: Slot) -> SlotAvailability {
        SlotAvailability(rawValue: availabilities[slot]) ?? .unavailable
    }

    /// Whether this peer is a replica of the slot, and has verified that it is in sync with the current owner. Takes no lock.
    func isInSync(_ slot: Slot) -> Bool {
        syncFlags[slot] != 0 && availability(of: slot) == .replica
    }

    /// Whether this peer has finished taking over all of these slots.
    func servesAll(_ slots: SlotSet) -> Bool {
        slots.intersection(unservedSlots.withLock { $0 }).isEmpty
    }

    /// Whether this peer has a copy of the slot for its primary-backup caches. Takes no lock.
    func hasReplica(_ slot: Slot) -> Bool {
        replicaFlags[slot] != 0
    }

    /// The number of slots in three states. An `unsettled` slot is waiting for a transfer. A slot with a pending handoff is being kept for
    /// its new owner. A `dirty` slot has a write that a replica missed.
    package var counts: (unsettled: Int, pendingHandoffs: Int, dirty: Int) {
        state.withLock { state in
            markMisses(&state)
            let progress = state.machine.pollProgress()
            return (progress.unsettled, progress.pendingHandoffs, state.machine.dirtyCount)
        }
    }

    /// Whether a replica has missed a write and has not been notified yet.
    var hasUnreportedMisses: Bool {
        state.withLock { state in
            markMisses(&state)
            return state.machine.dirtyCount > 0
        }
    }

    /// Whether other peers still need data or notifications from this peer. A leaving peer polls this.
    package var isNeededByOthers: Bool { hasUnreportedMisses || state.withLock { $0.machine.hasPendingHandoffs } }

    /// The members whose reports or data this peer needs before it can serve all its slots. It is empty while the lease has lapsed.
    package var membersAwaitedByTakeover: [PeerID] { state.withLock { $0.machine.membersAwaitedByTakeover } }

    /// The reading before which another group may have changed values without this peer learning of it.
    package var completeSince: ClockReading { state.withLock { max($0.machine.origin, $0.machine.continuedAloneAt) } }

    // MARK: Copying ahead

    /// Copies the slots that this peer would own under `future` from their current owners (`protocol.md, "Copying ahead"`).
    /// - Parameter future: Pass `nil` to stop. That frees the copied entries, except in the slots that this peer owns by then.
    package func copyAhead(for future: Placement?) {
        handle(.copyAhead(future))
    }

    /// The number of slots that ``copyAhead(for:)`` still has to copy. It does not reach zero while one of their owners is not answering.
    package var slotsToCopyAhead: Int { state.withLock { $0.machine.slotsToCopyAhead } }

    /// Whether the slot's entries were only copied ahead, and may be discarded at any time.
    func isProvisional(_ slot: Slot) -> Bool {
        availability(of: slot) == .unavailable && provisionalSlots.withLock { $0.contains(slot) }
    }

    // MARK: Inputs from event loops

    func missed(_ hash: UInt64, by replica: PeerID) {
        inbox.withLock { $0.misses[replica, default: SlotSet()].insert(Slot(hash: hash)) }
    }

    func missed(_ slots: SlotSet, by replica: PeerID) {
        inbox.withLock { $0.misses[replica, default: SlotSet()].formUnion(slots) }
    }

    /// Moves a slot that is being taken over to the front of the transfer queue, because a request is waiting for it.
    func prioritize(_ slot: Slot) {
        inbox.withLock { $0.demanded.insert(slot) }
        wake()
    }

    /// Makes the machine process the inbox and any lease changes now, instead of at the next tick.
    func wake() {
        let wasScheduled = inbox.withLock { exchange(&$0.isWakeUpScheduled, with: true) }
        guard !wasScheduled else { return }
        cluster.tasks.start { self.tick() }
    }

    private func markMisses(_ state: inout State) {
        let misses = inbox.withLock { exchange(&$0.misses, with: [:]) }
        for (replica, slots) in misses {
            for slot in slots.slots {
                state.machine.markDirty(slot, at: replica)
            }
        }
    }

    // MARK: Inputs

    /// Handles an input. By the time this returns, the store and the slots' availability have been updated.
    package func handle(_ input: ReplicaMachine.Input) {
        send(decide(input))
    }

    /// Like ``handle(_:)``, but returns the effects for the caller to pass to ``send(_:)``.
    func decide(_ input: ReplicaMachine.Input) -> [ReplicaMachine.Effect] {
        let effects = state.withLock { state in
            markMisses(&state)
            var effects: [ReplicaMachine.Effect] = []
            lease.reportChanges { effects += step($0, &state) }
            effects += step(input, &state)
            armTimer(&state)
            return effects
        }
        cluster.changes.notify()
        return effects
    }

    /// Produces the response to another peer's request for a slot report.
    /// - Parameter deadline: The time at which the requester gives up.
    /// - Returns: `nil` if the placements differ or the deadline has passed. If a busy peer answered expired requests, it would have no
    ///   time left for current ones.
    package func respond(
        to slots: SlotSet,
        of requester: PeerID,
        placement: UInt64,
        unverified: [PeerID: SlotSet] = [:],
        until deadline: MonotonicTime
    ) -> SlotReport? {
        var calls: [ReplicaMachine.Effect] = []
        let report = state.withLock { state -> SlotReport? in
            guard state.machine.digest == placement, ClusterClock.monotonicNow < deadline else { return nil }
            markMisses(&state)
            lease.reportChanges { calls += step($0, &state) }
            var effects: [ReplicaMachine.Effect] = []
            let response = state.machine.answer(to: slots, of: requester, unverified: unverified, isEmpty: store.isEmpty, into: &effects)
            apply(effects, state)
            armTimer(&state)
            return response
        }
        send(calls)
        return report
    }

    package func run() async {
        while !Task.isCancelled {
            tick()
            await ClusterClock.waitForNextTick()
        }
    }

    /// Makes sure that the machine gets a tick at its next deadline. If no task can start, the periodic tick takes the timer's place.
    private func armTimer(_ state: inout State) {
        guard let deadline = state.machine.nextDeadline else { return }
        let now = ClusterClock.monotonicNow
        let firesAt = max(deadline.monotonic, now + Self.timerResolution)
        if let timer = state.timer {
            guard firesAt < timer.firesAt else { return }
            cluster.tasks.cancel(timer.task)
        }
        let task = cluster.tasks.start {
            try? await ClusterClock.sleep(for: (firesAt - now).duration)
            guard !Task.isCancelled else { return }
            self.state.withLock { $0.timer = nil }
            self.tick()
        }
        state.timer = task.map { ($0, firesAt) }
    }

    private func tick() {
        let (failedCalls, demanded) = inbox.withLock { inbox in
            inbox.isWakeUpScheduled = false
            let failedCalls = exchange(&inbox.failedCalls, with: [])
            let demanded = exchange(&inbox.demanded, with: SlotSet())
            return (failedCalls, demanded)
        }
        for id in failedCalls {
            handle(.answered(id, .none))
        }
        handle(demanded.isEmpty ? .tick : .demand(demanded))
        resumption.tick()
        state.withLock { state in
            lease.finishCatchingUp { state.machine.unsettledCount == 0 }
        }
    }

    /// Empties the store and continues under a new peer id. No requests may be routed to this peer meanwhile.
    package func startOver(as me: PeerID) {
        state.withLock { state in
            state.machine.reset(as: me)
            state.droppedGeneration = nil
            resumption.cancel()
            unfencedSlots.withLock { $0 = SlotSet() }
            provisionalSlots.withLock { $0 = SlotSet() }
            takeoverSources.withLock { $0 = TakeoverSources() }
            lease.startOver(as: me)
            unservedSlots.withLock { $0 = SlotSet() }
            for slot in Slot.all {
                store.release(slot)
                replicaFlags[slot] = 0
                syncFlags[slot] = 0
                availabilities[slot] = SlotAvailability.owner.rawValue
            }
        }
    }

    // MARK: Minorities

    /// Returns whether another member may copy this peer's slots now. That member may serve before this peer resumes, for example if
    /// this peer is leaving. A waiting minority therefore drops its old values first.
    func prepareToSendSlots() -> Bool {
        state.withLock { state in
            if lease.isWaitingAsMinority {
                dropOldValues(&state)
            }
            return !resumption.delaysTakeover
        }
    }

    private func dropOldValues(_ state: inout State) {
        let generation = lease.generation
        guard state.droppedGeneration != generation else { return }
        state.droppedGeneration = generation
        reloadableValues.discard()
        resumption.begin()
    }

    // MARK: Effects

    private func step(_ input: ReplicaMachine.Input, _ state: inout State) -> [ReplicaMachine.Effect] {
        var effects: [ReplicaMachine.Effect] = []
        if state.machine.isFetching {
            state.machine.hasCachesToRescue = !reloadableCaches.isEmpty && !cacheOnlyCaches.isEmpty
        }
        if case .leaseStatus = input, lease.isResumingAsMinority {
            dropOldValues(&state)
        }
        state.machine.isDroppingOldValues = resumption.delaysTakeover
        state.machine.handle(input, now: cluster.clock.now(), isEmpty: store.isEmpty, into: &effects)
        let isAwaitingOrigin = state.machine.isAwaitingOrigin
        cluster.health.cutOffMembers.withLock { $0.blocksAllOwners = isAwaitingOrigin }
        apply(effects, state)
        publishedOrigin.store(state.machine.origin.rawValue, ordering: .releasing)
        return effects
    }

    private func apply(_ effects: [ReplicaMachine.Effect], _ state: State) {
        unfencedSlots.withLock { $0 = state.machine.unfencedSlots }
        let sources = state.machine.takeoverSources
        takeoverSources.withLock { $0 = sources }
        if effects.isEmpty {
            return
        }
        // A slot counts as provisional from before the store adopts it until after its entries have been discarded.
        let provisional = state.machine.provisionalSlots
        if !provisional.isEmpty {
            provisionalSlots.withLock { $0.formUnion(provisional) }
        }
        defer { provisionalSlots.withLock { $0 = provisional } }

        let primaryBackupCaches = caches.all.filter { !$0.descriptor.isStrict }
        let cacheOptions = primaryBackupCaches.map { cache in
            (index: cache.index, copies: cache.descriptor.options.copies, ackedBy: caches.lowestAckedBy(of: cache))
        }
        let indices = cacheOptions.map(\.index)
        var lostSlots: [Slot] = []
        for effect in effects {
            switch effect {
            case .store(let slot, .discard):
                replicaFlags[slot] = 0
                discard(slot, state, of: indices)
            case .store(let slot, let change):
                replicaFlags[slot] = 1
                store.apply(change, to: slot, caches: cacheOptions)
            case .publish(let slot, let availability):
                if availability == .owner, self.availability(of: slot) != .owner {
                    takeoverCounts[slot] &+= 1
                }
                if availability != .owner, self.availability(of: slot) == .owner {
                    lostSlots.append(slot)
                }
                unservedSlots.withLock { availability == .owner ? $0.remove(slot) : $0.insert(slot) }
                availabilities[slot] = availability.rawValue
            case .publishSync(let slot, let isInSync):
                syncFlags[slot] = isInSync ? 1 : 0
            case .repeatInvalidations(let separation, let isYounger):
                invalidationLog.repeatInvalidations(since: separation, isYounger: isYounger)
            case .call, .synchronize:
                break
            }
        }
        if !lostSlots.isEmpty {
            coherence.stoppedServing(lostSlots)
        }
    }

    /// Discards the given caches' entries from a slot. If no primary-backup or strict cache needs the slot, frees the whole slot.
    package func discard(_ slot: Slot, _ state: State, of droppedCaches: [CacheIndex]) {
        guard hasReplica(slot) || state.voterSlots.values.contains(where: { $0.contains(slot) }) else {
            store.release(slot)
            return
        }
        if !droppedCaches.isEmpty {
            store.release(slot) { droppedCaches.contains($0) }
        }
    }

    package func send(_ effects: [ReplicaMachine.Effect]) {
        for effect in effects {
            switch effect {
            case .call(let id, let request, let other):
                let task = cluster.tasks.start {
                    let response = await self.send(request, of: other, call: id)
                    if case .report(let slots, _) = request, case .reported(let report) = response {
                        self.handoffReceipts.withLock { receipts -> Void in receipts?.record(report, about: slots, by: other) }
                    }
                    self.handle(.answered(id, response))
                }
                if task == nil {
                    inbox.withLock { $0.failedCalls.append(id) }
                }
            case .synchronize(let other):
                cluster.synchronize(with: other)
            case .store, .publish, .publishSync, .repeatInvalidations:
                break
            }
        }
    }

    // MARK: Serving keys

    func access(to hash: UInt64) -> SlotAccess {
        SlotAccess(availability(of: Slot(hash: hash)), holdsLease: lease.isHeld)
    }

    /// Whether this peer owns the key's slot, has all of the slot's data, and holds the ownership lease.
    package func isServing(_ hash: UInt64) -> Bool {
        access(to: hash).isServing
    }

    /// Whether this peer served the key's slot until it moved, still holds the lease, and has not been fenced by the new owner.
    func isUnfenced(_ hash: UInt64) -> Bool {
        lease.isHeld && unfencedSlots.withLock { $0.contains(Slot(hash: hash)) }
    }

    /// Like ``isUnfenced(_:)``, but `false` on a leaving peer. `removeAll` does not wait for such a peer, so its successor must check
    /// its values.
    func servesHitsAsPreviousOwner(_ hash: UInt64) -> Bool {
        guard isUnfenced(hash) else { return false }
        let routing = cluster.routing
        return routing.view?.member(routing.me)?.status.isPlaced ?? false
    }

    /// Like ``isServing(_:)``, but checks the shorter lease duration that applies to writes.
    func acceptsWrites(_ hash: UInt64) -> Bool {
        SlotAccess(availability(of: Slot(hash: hash)), holdsLease: lease.allowsWrites).isServing
    }

    /// Like ``isServing(_:)``. If this peer is still taking over the slot, this prioritizes its transfer, so that a retry can succeed.
    package func admitRequest(for hash: UInt64, _ routing: Routing) -> Bool {
        let admission = access(to: hash).admit(isOwner: routing.isOwned(hash))
        if admission == .takingOver {
            prioritize(Slot(hash: hash))
        }
        return admission == .admitted
    }

    /// Reports recently read keys to the replicas. A report that cannot be sent is dropped, because hot keys appear in the next report too.
    func reportRecentReads() {
        let routing = cluster.routing
        let caches = caches.byIndex
        let notices = recentReads.drain(routing.placement, me: routing.me, copies: { caches[$0]?.descriptor.options.copies ?? 1 })
        for notice in notices {
            guard let cache = caches[notice.cache] else { continue }
            guard let connection = cluster.directory.connection(to: notice.replica), !connection.isStalled else { continue }
            let body = notice.hashes.withUnsafeBytes { Array($0) }
            connection.post(cache.descriptor.message(.reportReads, body: body), timing: .deferrable)
        }
    }
}
