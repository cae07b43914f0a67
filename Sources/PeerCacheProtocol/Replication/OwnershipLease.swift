package import PeerCacheCore
package import PeerCacheMembership

/// Decides whether this peer may serve the slots that it owns. It must be in contact with its cluster (`protocol.md, "Ownership lease"`).
///
/// The peer regularly asks a set of members, the *voters*, whether they still count it as a member. It holds the lease if a majority has
/// recently said yes. The lease expires sooner than the failure detector can declare an unresponsive peer dead. A paused or partitioned
/// owner therefore stops serving before another peer replaces it.
///
/// A peer is declared dead much sooner if its port refuses connections. That can happen to a live peer if a firewall rejects the
/// connections. Such an owner can be replaced while its lease is still valid, and any write that it accepted after that point could be
/// lost. Writes therefore need a more recent renewal than reads do. Reads need it too once the connections to the voters have closed.
///
/// This is a pure state machine.
package struct OwnershipLease: Sendable {
    package enum Status: Hashable, Sendable {
        case lapsed
        case held
        /// The peer has given up waiting for a majority, and continues with the members that it still reaches.
        case heldInIsolation
    }

    /// Changes of the lease that the ``ReplicaMachine`` has not handled yet.
    package struct Change: Sendable {
        package let inputs: [ReplicaMachine.Input]
        fileprivate let generation: UInt64
    }

    private struct Voter: Sendable {
        /// The time at which this peer sent the latest renewal that the voter has acknowledged.
        var renewedAt: MonotonicTime
        /// The time at which this peer learned of the voter's death. It is set only if the voter was declared dead for not responding.
        var lostAt: MonotonicTime?
        /// Whether this peer has been without a connection to the voter since that renewal. The voter may then be confirming a crash.
        var wasDisconnected = false
    }

    /// The maximum number of voters. It limits the renewal traffic in a large cluster. The members with the lowest IDs are the voters.
    package static let votersMax = 15
    private static let voteWeight = 2
    /// The voter with the lowest ID has half a vote more than the others, which breaks a tie.
    private static let tieBreakingVoteWeight = 3
    /// Longer durations and suspensions are clamped, so that a time in the distant past or future stays far from the present.
    private static let durationMax = TimeSpan.max / 4
    private static let suspensionMax = TimeSpan.max / 8

    private let me: PeerID
    private let duration: TimeSpan
    private let writeDuration: TimeSpan
    private let isolationTimeout: TimeSpan
    /// The members that count toward the majority. An unresponsive member is removed only while this peer holds the lease. Otherwise each
    /// side of a partition would keep removing the other side's members until it had a majority of its own.
    private var members = SortedMap<PeerID, Voter>()
    /// Whether this peer has finished searching for its cluster. It cannot hold the lease before that.
    private var hasJoined = false
    /// The status with which this peer next regains the lease, if it has dropped the unresponsive members.
    private var statusWithoutMajority: Status?
    private var tickedAt = MonotonicTime.distantPast
    /// The time of the first tick after the last pause or suspension.
    private var awakeSince = MonotonicTime.distantPast
    private var view: MembershipView?

    package private(set) var status = Status.lapsed
    /// A counter that increases with every change of ``status``, and after a long pause.
    package private(set) var generation: UInt64 = 0
    /// The time at which the lease lapses unless it is renewed.
    private var expiry = MonotonicTime.distantPast
    /// The time at which reads must stop. It precedes `expiry` only if voters are disconnected.
    private var readExpiry = MonotonicTime.distantPast
    /// The latest ``generation`` that the ``ReplicaMachine`` has handled (see ``acknowledge(_:)``).
    private var handledGeneration: UInt64 = 0
    /// The value of ``generation`` just after this peer last resumed from a long pause.
    private var resumedGeneration: UInt64 = 0
    /// The value of ``generation`` just after this peer last regained the lease by dropping members.
    private var minorityGeneration: UInt64 = 0

    /// - Parameters:
    ///   - duration: How long a renewal is valid after it was sent.
    ///   - writeDuration: How long a renewal is valid for writes. It must not exceed the time that it takes to confirm a crash.
    ///   - isolationTimeout: How long this peer waits before it continues without a majority. The wait starts over each time a member is
    ///     declared dead.
    package init(me: PeerID, duration: Duration, writeDuration: Duration, isolationTimeout: Duration) {
        self.me = me
        self.duration = min(TimeSpan(duration), Self.durationMax)
        self.writeDuration = min(TimeSpan(writeDuration), self.duration)
        self.isolationTimeout = min(TimeSpan(isolationTimeout), Self.durationMax)
        members[me] = Voter(renewedAt: .distantFuture)
    }

    /// Whether a voter should renew another peer's lease. `member` is that peer's entry in the voter's member table.
    package static func grantsRenewal(to member: Member?) -> Bool {
        member?.status != .dead
    }

    /// The time until which this peer may serve. If the lease has lapsed, a renewal alone does not make it valid again. The
    /// ``ReplicaMachine`` must first handle the lapse and mark the slots as unavailable.
    package var validUntil: MonotonicTime {
        guard status != .lapsed, generation == handledGeneration else { return .distantPast }
        return readExpiry
    }

    /// The time until which this peer may accept writes.
    package var writableUntil: MonotonicTime { min(validUntil, expiry - (duration - crashSafeDuration)) }

    /// How long after a renewal this peer cannot have been replaced, even if it seems to have crashed. A cluster of two uses the full
    /// duration. Stopping sooner would not help there, because either peer can declare the other dead and continue alone.
    private var crashSafeDuration: TimeSpan { members.count > 2 ? writeDuration : duration }

    /// Whether this peer knows that it is out of contact with the majority.
    package var isCutOff: Bool { status == .lapsed || tickedAt >= readExpiry }

    /// Whether the ``pendingChange`` continues without the former majority. Even if its members have restarted since, they may have
    /// served without this peer before that.
    package var isResumingAsMinority: Bool { minorityGeneration > handledGeneration }

    /// Whether this peer has declared a majority dead, and has not finished resuming.
    package var isWaitingAsMinority: Bool {
        if statusWithoutMajority != nil || isResumingAsMinority {
            return true
        }
        let bestCase = majorityTime { voter in voter.lostAt == nil ? .distantFuture : .distantPast }
        return bestCase == .distantPast
    }

    /// The unhandled change, if any. The driver passes the change's inputs to the `ReplicaMachine`, and then calls ``acknowledge(_:)``.
    package var pendingChange: Change? {
        guard generation != handledGeneration else { return nil }
        var inputs: [ReplicaMachine.Input] = []
        if resumedGeneration > handledGeneration {
            inputs.append(.resumed)
        }
        inputs.append(.leaseStatus(status))
        return Change(inputs: inputs, generation: generation)
    }

    package mutating func acknowledge(_ change: Change) {
        handledGeneration = change.generation
    }

    package var voters: [PeerID] { members.keys.prefix(Self.votersMax).filter { $0 != me } }

    /// The other voters, starting with the one whose latest renewal is the oldest.
    var votersByRenewalTime: [PeerID] {
        let renewals = voters.map { (voter: $0, time: members[$0]?.renewedAt ?? .distantPast) }
        return renewals.sorted { $0.time < $1.time }.map(\.voter)
    }

    var hasDisconnectedVoter: Bool { members.values.prefix(Self.votersMax).contains(where: \.wasDisconnected) }

    /// Returns the other voter of a cluster of two, if losing it has made the lease lapse. The duration counts only the time since this
    /// peer's last pause.
    package func lostPartner(now: MonotonicTime) -> (id: PeerID, unresponsiveFor: TimeSpan)? {
        guard hasJoined, status == .lapsed, members.count == 2 else { return nil }
        guard let id = voters.first, let voter = members[id] else { return nil }

        let wasJustPaused = now - tickedAt > duration
        if wasJustPaused {
            return (id, unresponsiveFor: .zero)
        }
        return (id, unresponsiveFor: now - max(voter.renewedAt, awakeSince))
    }

    /// If the lease has lapsed, returns the voters that have not renewed it, and the time until this peer continues without them. That
    /// time is a lower bound, because the wait starts only when a member is declared dead, and starts over with the next one.
    package func lapse(now: MonotonicTime) -> (missingVoters: [PeerID], timeUntilIsolation: TimeSpan)? {
        guard hasJoined, status == .lapsed else { return nil }
        let missingVoters = voters.filter { now >= (members[$0]?.renewedAt ?? .distantPast) + duration }
        let lastLoss = members.values.compactMap(\.lostAt).max() ?? now
        return (missingVoters, timeUntilIsolation: max(.zero, isolationTimeout - (now - lastLoss)))
    }

    /// Call this when the peer has finished searching for its cluster.
    package mutating func join(now: MonotonicTime) {
        hasJoined = true
        followView(now: now)
        tick(now: now)
    }

    package mutating func update(_ view: MembershipView, now: MonotonicTime) {
        // Update the status first, because the members that may be added or removed depend on whether the lease is still held.
        tick(now: now)
        self.view = view
        followView(now: now)
        tick(now: now)
    }

    /// Records that a voter has acknowledged the renewal that was sent at `sentAt`.
    package mutating func renew(by voter: PeerID, sentAt: MonotonicTime, now: MonotonicTime) {
        // Update the status first, so that a lapse is recorded even if this renewal restores the lease.
        tick(now: now)
        // Ignore a voter that this peer still believes to be dead, because this peer's placement omits that voter. If the renewal counted,
        // this peer would regain its lease when a partition heals. It would then take over all slots without asking the majority.
        members.change(voter) { state in
            if state.lostAt == nil {
                state.renewedAt = max(state.renewedAt, sentAt)
                state.wasDisconnected = false
            }
        }
        tick(now: now)
    }

    /// Records that there is no connection to a voter. This can stop reads early, but never makes the lease lapse. If several voters have
    /// crashed, their replacements can therefore still become voters.
    package mutating func disconnect(from voter: PeerID, now: MonotonicTime) {
        members.change(voter) { $0.wasDisconnected = true }
        tick(now: now)
    }

    /// Call this after the host was suspended. The monotonic clock stopped during the suspension, so earlier renewals may have expired.
    package mutating func discardRenewals(suspendedFor suspension: TimeSpan = .zero, now: MonotonicTime) {
        let suspension = min(max(.zero, suspension), Self.suspensionMax)
        awakeSince = now
        members.updateAll { peer, voter in
            if peer == me {
                voter.renewedAt = voter.renewedAt - suspension
            } else {
                voter.renewedAt = .distantPast
            }
        }
        tick(now: now)
    }

    package mutating func tick(now: MonotonicTime) {
        guard hasJoined else { return }
        if now - tickedAt > duration {
            awakeSince = now
        }
        tickedAt = now

        renewOwnVote(now: now)
        updateExpiry()
        if now >= expiry {
            dropLostMembersIfDue(now: now)
        }
        updateStatus(now: now)
    }

    private mutating func updateExpiry() {
        expiry = majorityRenewedAt + duration
        guard hasDisconnectedVoter else {
            readExpiry = expiry
            return
        }
        readExpiry = majorityTime { voter in voter.renewedAt + (voter.wasDisconnected ? crashSafeDuration : duration) }
    }

    /// Stops counting the unresponsive members, if `isolationTimeout` has passed since the last of them was declared dead, or if all of
    /// them have restarted.
    private mutating func dropLostMembersIfDue(now: MonotonicTime) {
        guard let lastLoss = members.values.compactMap(\.lostAt).max() else { return }
        let hasTimedOut = now - lastLoss >= isolationTimeout
        guard hasTimedOut || haveAllMissingMembersRestarted(now: now) else { return }
        members.removeAll { _, voter in voter.lostAt != nil }
        let isIsolated = hasTimedOut || statusWithoutMajority == .heldInIsolation
        statusWithoutMajority = isIsolated ? .heldInIsolation : .held
        updateExpiry()
    }

    /// Whether no known member can be serving behind a partition. A single one would be enough for that, because the majority may have
    /// shrunk its quorum before the others crashed.
    private func haveAllMissingMembersRestarted(now: MonotonicTime) -> Bool {
        members.allSatisfy { peer, member in
            if member.lostAt != nil {
                return hasRestarted(peer)
            }
            return peer == me || now < member.renewedAt + duration
        }
    }

    /// Whether a new member runs at the address of a dead one. An address that two voters have shared identifies neither of them.
    private func hasRestarted(_ peer: PeerID) -> Bool {
        guard let view, view.restarted.contains(peer), let address = view.member(peer)?.record.address else { return false }
        let others = view.members.filter { $0.record.address == address && $0.record.id != peer }
        let isShared = others.contains { members.contains($0.record.id) }
        return !isShared && others.contains { $0.status == .alive }
    }

    /// Starts a new generation if the lease has just lapsed, or has just been regained.
    private mutating func updateStatus(now: MonotonicTime) {
        let wasHeld = status != .lapsed
        let isHeld = now < expiry
        guard isHeld != wasHeld else { return }

        generation += 1
        guard isHeld else {
            status = .lapsed
            return
        }
        if statusWithoutMajority != nil {
            minorityGeneration = generation
        }
        status = statusWithoutMajority ?? .held
        statusWithoutMajority = nil
        followView(now: now)
        updateExpiry()
    }

    /// Renews this peer's vote for its own lease. That vote normally never expires. The exception is the peer with the lower ID in a
    /// cluster of two, which holds the lease with its own vote alone. That vote must expire during a long pause, because the other peer
    /// continues alone after `isolationTimeout`.
    private mutating func renewOwnVote(now: MonotonicTime) {
        if let own = members[me], now >= own.renewedAt + duration {
            generation += 1
            resumedGeneration = generation
            // Reset the status. Otherwise `ReplicaMachine` would treat the new generation as the start of another isolation.
            if status == .heldInIsolation {
                status = .held
            }
        }

        let holdsLeaseAlone = members.count == 2 && members.keys.first == me
        members[me] = Voter(renewedAt: holdsLeaseAlone ? now + isolationTimeout : .distantFuture)
    }

    /// Adds and removes members according to the latest membership view.
    private mutating func followView(now: MonotonicTime) {
        guard let view else { return }
        let hasLease = status != .lapsed
        // A new voter has had no time to respond, so assume that it acknowledged the same renewal as the majority. If this peer is just
        // starting, assume that the voter has responded now. That is safe because this peer has no data yet.
        let isStarting = generation == 0
        let inherited = isStarting ? now : min(now, majorityRenewedAt)
        members.updateAll { peer, voter in
            let member = view.member(peer)
            let isUnresponsive = member?.status == .dead && member?.cause == .silent
            if !isUnresponsive {
                voter.lostAt = nil
            } else if voter.lostAt == nil {
                voter.lostAt = now
            }
        }
        members.removeAll { peer, voter in
            guard peer != me else { return false }
            if voter.lostAt != nil {
                return hasLease
            }
            let isPlaced = view.member(peer)?.status.isPlaced ?? false
            return !isPlaced
        }
        // Without the lease, add no new members. They could turn the smaller side of a partition into a majority.
        guard hasLease || isStarting else { return }
        for member in view.potentialOwners where !members.contains(member.id) {
            members[member.id] = Voter(renewedAt: inherited)
        }
    }

    /// The time of the latest renewal that a majority has acknowledged.
    private var majorityRenewedAt: MonotonicTime { majorityTime(\.renewedAt) }

    /// Returns the latest time that a majority of the voters reach. Exactly half is enough if it includes the voter with the lowest ID.
    private func majorityTime(_ time: (Voter) -> MonotonicTime) -> MonotonicTime {
        let votes = members.values.prefix(Self.votersMax).enumerated().map { position, voter in
            (time: time(voter), weight: position == 0 ? Self.tieBreakingVoteWeight : Self.voteWeight)
        }
        let totalWeight = votes.reduce(0) { sum, vote in sum + vote.weight }

        var weight = 0
        for vote in votes.sorted(by: { $0.time > $1.time }) {
            weight += vote.weight
            if weight > totalWeight / 2 {
                return vote.time
            }
        }
        return .distantPast
    }
}
