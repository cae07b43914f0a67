/// Renews this peer's ``OwnershipLease``, and publishes the lease's state in atomics so that requests can check it without a lock.
package final class LeaseKeeper: Sendable {
    private struct State {
        var lease: OwnershipLease
        var schedule = RenewalSchedule()
        var isPermanent = false
        /// Whether this peer has finished its search, but may neither join nor found a group yet.
        var isAwaitingAdmission = false
        var nextLookupAt = MonotonicTime.distantPast
        /// For how long renewals have failed to restore contact with the majority. A pause of this process does not count.
        var cutOffTime = TimeSpan.zero
    }

    private let state: Lock<State>
    let duration: Duration
    private let writeDuration: Duration
    private let resumeDelay: TimeSpan
    /// The time at which reads must stop.
    private let validUntil = Atomic<MonotonicTime>(.zero)
    /// The time at which writes must stop.
    private let writableUntil = Atomic<MonotonicTime>(.zero)
    private let publishedGeneration = Atomic<UInt64>(0)
    private let publishedMemberCount = Atomic(1)
    private let generationStart = Lock(Stamp.zero)
    /// Whether ``allowsWrites`` has been consulted since the last renewals were sent.
    private let isWriting = Atomic(false)

    private let cluster: Cluster
    /// Called when the lease's status has changed. The ``Replicator`` sets it.
    let onChange = Lock<(@Sendable () -> Void)?>(nil)
    /// What the voters have said about this peer's health in their renewals.
    let sicknessReports = Lock(SicknessReports())

    init(cluster: Cluster, duration: Duration, writeDuration: Duration, resumeDelay: TimeSpan) {
        self.duration = duration
        self.writeDuration = min(writeDuration, duration)
        self.resumeDelay = resumeDelay
        self.cluster = cluster
        let lease = OwnershipLease(me: cluster.me, duration: duration, writeDuration: writeDuration, resumeDelay: resumeDelay)
        state = Lock(State(lease: lease))
    }

    /// Whether this peer holds its lease and may serve its data. This reads the clock, so it is correct even right after a pause.
    package var isHeld: Bool { ClusterClock.coarseNow < validUntil.load(ordering: .acquiring) }

    /// Whether the lease has been renewed recently enough for a write. Asking also raises the pace of the next renewals.
    package var allowsWrites: Bool {
        // Load first, so that concurrent writers do not contend for the cache line.
        if !isWriting.load(ordering: .relaxed) {
            isWriting.store(true, ordering: .relaxed)
        }
        return ClusterClock.coarseNow < writableUntil.load(ordering: .acquiring)
    }

    /// The time at which writes stop unless the lease is renewed. No other peer can replace this one before then.
    var endOfWrites: MonotonicTime { writableUntil.load(ordering: .acquiring) }

    /// The other members that renew this peer's lease.
    var voters: [PeerID] { state.withLock { $0.lease.voters } }

    var memberCount: Int { publishedMemberCount.load(ordering: .relaxed) }

    var majorityRenewedAt: MonotonicTime { state.withLock { $0.lease.majorityRenewedAt } }

    /// Changes whenever the lease lapses.
    var generation: UInt64 { publishedGeneration.load(ordering: .acquiring) }

    /// Whether the lease has been held without a lapse since this peer created `stamp`.
    package func isHeld(since stamp: Stamp) -> Bool {
        isHeld && generationStart.withLock { $0 < stamp }
    }

    /// Whether this peer is still searching for its cluster, or has lost contact with the majority.
    package var isOutOfContact: Bool { !isHeld && state.withLock { $0.lease.isCutOff } }

    var isWaitingAsMinority: Bool { state.withLock { $0.lease.isWaitingAsMinority } }

    var isResumingAsMinority: Bool { state.withLock { $0.lease.isResumingAsMinority } }

    /// Whether writes have stopped, but would resume without a takeover if a renewal arrived.
    var isAwaitingRenewal: Bool { !allowsWrites && state.withLock { $0.lease.status != .lapsed } }

    /// Whether this peer has finished its search, and is not part of a group that serves.
    package var hasLapsed: Bool {
        let hasJoined = cluster.lifecycle.hasJoined
        return state.withLock { !$0.isPermanent && (hasJoined ? $0.lease.status == .lapsed : $0.isAwaitingAdmission) }
    }

    func answer(to peer: PeerID) -> RenewalAnswer {
        state.withLock { $0.lease.answer(to: peer, now: ClusterClock.monotonicNow) }
    }

    /// Whether this peer is in a minority and `other` is unresponsive. In that case, writes to `other` are rejected instead of being sent.
    /// The caller can then be sure that they had no effect.
    func refusesWrites(to other: PeerID) -> Bool {
        !cluster.isObserver && isOutOfContact && !cluster.health[other].isAnswering
    }

    /// Whether this peer is out of contact with the majority, and `members` lacks a voter. That voter may be serving with the majority.
    func mayOmitMajority(_ members: [MemberRecord]) -> Bool {
        guard !cluster.isObserver, isOutOfContact else { return false }
        return !Set(voters).isSubset(of: members.map(\.id))
    }

    /// Lets this peer win ties again once it has fetched its slots. The caller must hold the replicator's lock.
    func finishCatchingUp(if hasFetchedSlots: () -> Bool) {
        guard state.withLock({ $0.lease.isCatchingUp }), hasFetchedSlots() else { return }
        state.withLock { $0.lease.finishCatchingUp() }
    }

    /// Makes the lease permanent, for a peer that runs without a network.
    package func holdForever() {
        state.withLock { state in
            state.isPermanent = true
            publish(state)
        }
    }

    package func startOver(as me: PeerID) {
        state.withLock { state in
            state = State(
                lease: OwnershipLease(me: me, duration: duration, writeDuration: writeDuration, resumeDelay: resumeDelay)
            )
            publish(state)
        }
    }

    /// Passes an event to the lease, and wakes the replicator if the status has changed. This may be called on an event loop.
    package func update(_ change: (inout OwnershipLease, _ now: MonotonicTime) -> Void) {
        let hasChanged = state.withLock { state in
            let before = state.lease.generation
            change(&state.lease, ClusterClock.monotonicNow)
            publish(state)
            return state.lease.generation != before
        }
        if hasChanged {
            let callback = onChange.withLock { $0 }
            callback?()
        }
    }

    /// Calls `handle` with the changes since the last call. The caller must hold the replicator's lock.
    func reportChanges(to handle: (ReplicaMachine.Input) -> Void) {
        let change = state.withLock { state in
            // Tick the lease first. If the process was paused, ``ReplicaMachine`` must learn of that before it handles any other input.
            state.lease.tick(now: ClusterClock.monotonicNow)
            publish(state)
            return state.lease.pendingChange
        }
        guard let change else { return }
        change.inputs.forEach(handle)
        state.withLock { state in
            state.lease.acknowledge(change)
            publish(state)
        }
    }

    private func publish(_ state: State) {
        // The limits are compared with the coarse clock, which counts whole milliseconds.
        func published(_ limit: MonotonicTime) -> MonotonicTime {
            state.isPermanent ? .distantFuture : limit.roundedDownToMilliseconds
        }
        if state.lease.generation != generation {
            let stamp = cluster.makeStamp(above: .zero)
            generationStart.withLock { $0 = stamp }
        }
        validUntil.store(published(state.lease.validUntil), ordering: .releasing)
        writableUntil.store(published(state.lease.writableUntil), ordering: .releasing)
        publishedGeneration.store(state.lease.generation, ordering: .releasing)
        publishedMemberCount.store(state.lease.memberCount, ordering: .relaxed)
        cluster.health.isCutOff = state.lease.isCutOff && state.cutOffTime > CutOffMembers.grace
    }

    // MARK: Admission

    /// Waits until this peer has finished its search, and may join or found a group (`one-group.md, "Starting"`).
    /// - Returns: `false` if the task was cancelled first.
    package func waitForAdmission(_ transport: PeerTransport) async -> Bool {
        guard !cluster.isObserver else { return true }
        defer { state.withLock { $0.isAwaitingAdmission = false } }
        return await cluster.changes.wait {
            // A peer that is stopped during its search must not found a group.
            guard case .discovering = cluster.lifecycle.currentPhase else { return false }
            let isSearching = transport.isSearching
            let mayStart = !isSearching && isAdmitted(transport)
            state.withLock { $0.isAwaitingAdmission = !isSearching && !mayStart }
            return mayStart
        }
    }

    private func isAdmitted(_ transport: PeerTransport) -> Bool {
        let hasServingMember = state.withLock { $0.lease.isAdmitted(now: ClusterClock.monotonicNow) }
        guard !hasServingMember, let census = transport.census else { return true }
        // An owner belongs to an existing group, which may be a minority.
        let knowsOwner = transport.view?.placed.contains { $0.id != cluster.me } ?? false
        return !knowsOwner && census.allowsFounding
    }

    // MARK: Renewals

    /// Sends renewals until the task is cancelled. It uses an event loop, so that busy application tasks cannot make the lease lapse.
    package func run(on group: any EventLoopGroup) async {
        if cluster.isObserver {
            return
        }
        let isCancelled = Lock(false)
        scheduleRenewals(on: group.next()) { isCancelled.withLock { $0 } }
        // This signal never fires, so the wait ends only when the task is cancelled.
        await ChangeSignal().wait { false }
        isCancelled.withLock { $0 = true }
    }

    /// The timer ends itself, because its event loop may have been shut down by the time that ``run(on:)`` is cancelled.
    private func scheduleRenewals(on loop: any EventLoop, until isCancelled: @escaping @Sendable () -> Bool) {
        // Use the loop's clock. By another clock, the timer could fire just before the tick, and then again at the tick.
        let period = UInt64(ClusterClock.tickInterval.nanoseconds)
        let elapsedPeriods = loop.now.uptimeNanoseconds / period
        loop.scheduleTask(deadline: .uptimeNanoseconds((elapsedPeriods + 1) * period)) { [weak self] in
            guard let self, !isCancelled() else { return }
            sendRenewals()
            scheduleRenewals(on: loop, until: isCancelled)
        }
    }

    private func sendRenewals() {
        followDiscovery()
        checkContact()

        let pace = takeWantedPace()
        let sentAt = ClusterClock.monotonicNow
        let round = state.withLock { $0.schedule.beginRound(for: $0.lease, at: pace, now: sentAt) }
        let otherMembers = state.withLock { $0.lease.otherAskedMembers }
        requestRenewals(from: round.voters + otherMembers, at: round.pace, sentAt: sentAt)
    }

    /// Asks the healthy voters for a renewal now, in addition to the regular rounds.
    func renewNow() {
        let healthyVoters = voters.filter { cluster.health[$0].isAnswering }
        requestRenewals(from: healthyVoters, at: .urgent, sentAt: ClusterClock.monotonicNow)
    }

    private func requestRenewals(from voters: [PeerID], at pace: RenewalSchedule.Pace, sentAt: MonotonicTime) {
        let message = Cluster.renewalMessage(at: pace)
        let deadline = sentAt + TimeSpan(duration)
        // Only the `writing` pace has time to spare, because it leaves 400 ms of the write lease.
        let timing: WriteTiming = pace == .writing ? .deferrable : .immediate
        for voter in voters {
            guard let connection = cluster.directory.connection(to: voter) else { continue }
            // Bypass the request limit, because reads that wait for a stalled data source could use it up. This is safe because each
            // renewal has a deadline, so renewals cannot pile up.
            connection.call(message, until: deadline, ignoresRequestLimit: true, timing: timing) { [weak self] response in
                self?.handle(response, from: voter, sentAt: sentAt)
            }
        }
    }

    /// Keeps the lookups and the census current while instances are missing.
    private func followDiscovery() {
        guard let transport = cluster.lifecycle.transport else { return }
        let now = ClusterClock.monotonicNow
        let (needsLookups, isDue, remembersLostMember) = state.withLock { state in
            let isDue = now >= state.nextLookupAt
            let needsLookups = state.isAwaitingAdmission || state.lease.needsLookups
            let remembersLostMember = isDue && state.lease.remembersLostMember
            if isDue, needsLookups || remembersLostMember {
                state.nextLookupAt = now + Arbiter.lookupInterval
            }
            return (needsLookups, isDue, remembersLostMember)
        }
        if needsLookups, isDue {
            transport.requestDiscovery()
        }
        if needsLookups || remembersLostMember {
            let census = transport.census
            state.withLock { $0.lease.record(census, now: now) }
        }
    }

    /// Ticks the lease, and reports every disconnected voter to it, including the voters that are not asked in this round.
    private func checkContact() {
        let hasJoined = cluster.lifecycle.hasJoined
        state.withLock { state in
            let isCutOff = hasJoined ? state.lease.isCutOff : state.isAwaitingAdmission
            state.cutOffTime = isCutOff ? state.cutOffTime + ClusterClock.tickInterval : .zero
            let outage = isCutOff ? state.lease.outage : Outage()
            cluster.health.outage.withLock { $0 = outage }
        }
        let disconnected = voters.filter { cluster.directory.connection(to: $0) == nil }
        update { lease, now in
            lease.tick(now: now)
            for voter in disconnected {
                lease.disconnect(from: voter, now: now)
            }
        }
    }

    private func takeWantedPace() -> RenewalSchedule.Pace {
        let wasWriting = isWriting.exchange(false, ordering: .relaxed)
        let delays = cluster.health.process.recentDelays
        if max(delays.timers, delays.pool) >= HealthDetector.delayMax {
            return .urgent
        }
        return wasWriting ? .writing : .idle
    }

    private func handle(_ response: Response, from voter: PeerID, sentAt: MonotonicTime) {
        guard case .renewed(let answer, let isCutOff, let sickTime) = response else { return }
        if isCutOff {
            cluster.health.cutOffMembers.withLock { $0.recordReport(by: voter, now: ClusterClock.monotonicNow) }
        }
        if sickTime > .zero {
            sicknessReports.withLock { $0.record(sickTime, from: voter, now: ClusterClock.monotonicNow) }
        }
        if !isCutOff, sickTime == .zero {
            state.withLock { $0.schedule.confirm(sentAt: sentAt) }
        }
        // A peer of 0.7.0 admits even while it is cut off.
        let effective = isCutOff && answer == .admits ? .votes : answer
        update { lease, now in lease.renew(by: voter, answer: effective, sentAt: sentAt, now: now) }
        if effective == .admits, !cluster.lifecycle.hasJoined {
            cluster.changes.notify()
        }
    }
}
