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
/// Time alone never ends the wait for a majority. Only evidence about the missing members does, or the ``Arbiter``.
///
/// This is a pure state machine.
package struct OwnershipLease: Sendable {
    package enum Status: Hashable, Sendable {
        case lapsed
        case held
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
        /// Whether the voter was serving at that renewal.
        var isServing = true
    }

    /// The maximum number of voters. It limits the renewal traffic in a large cluster. The members with the lowest IDs are the voters.
    package static let votersMax = 15
    private static let voteWeight = 2
    /// The voter with the lowest ID has half a vote more than the others, which breaks a tie.
    private static let tieBreakingVoteWeight = 3
    /// Longer durations and suspensions are clamped, so that a time in the distant past or future stays far from the present.
    private static let durationMax = TimeSpan.max / 4
    private static let suspensionMax = TimeSpan.max / 8
    /// How long a peer of 0.7.0 waits by default before it continues without its partner.
    private static let olderPeersPatience = TimeSpan.seconds(30)

    private let me: PeerID
    private let duration: TimeSpan
    private let writeDuration: TimeSpan
    /// How long this peer's own vote outlasts a pause, if that vote is a majority.
    private let ownVoteDuration: TimeSpan
    private var arbiter: Arbiter
    /// The members that count toward the majority. An unresponsive member is removed only while this peer holds the lease. Otherwise each
    /// side of a partition would keep removing the other side's members until it had a majority of its own.
    private var members = SortedMap<PeerID, Voter>()
    /// The members that are about to become voters, with the time at which this peer learned of them.
    private var candidates = SortedMap<PeerID, MonotonicTime>()
    /// The time at which this peer sent the latest request that each member has answered, even if it has abstained.
    private var answeredAt = SortedMap<PeerID, MonotonicTime>()
    /// The same for the latest request that a serving member has answered.
    private var admittedAt = MonotonicTime.distantPast
    /// Whether this peer has finished searching for its cluster. It cannot hold the lease before that.
    private var hasJoined = false
    /// Whether another group may have served since this peer last held the lease.
    private var wasMinority = false
    /// Whether the arbiter has let this peer resume, so that it cannot compare its values with that group's.
    private var isResumingAlone = false
    private var tickedAt = MonotonicTime.distantPast
    private var view: MembershipView?

    package private(set) var status = Status.lapsed
    /// A counter that increases with every change of ``status``, and after a long pause.
    package private(set) var generation: UInt64 = 0
    /// The time at which the votes for the lease expire unless they are renewed.
    private var expiry = MonotonicTime.distantPast
    /// The time at which reads must stop. It precedes `expiry` if voters are disconnected, or if the arbiter says so.
    private var readExpiry = MonotonicTime.distantPast
    /// The latest ``generation`` that the ``ReplicaMachine`` has handled (see ``acknowledge(_:)``).
    private var handledGeneration: UInt64 = 0
    /// The value of ``generation`` just after this peer last resumed from a long pause.
    private var resumedGeneration: UInt64 = 0
    /// The value of ``generation`` just after this peer last regained the lease as a minority.
    private var minorityGeneration: UInt64 = 0
    /// The same, if it did so by the arbiter's decision.
    private var aloneGeneration: UInt64 = 0

    /// - Parameters:
    ///   - duration: How long a renewal is valid after it was sent.
    ///   - writeDuration: How long a renewal is valid for writes. It must not exceed the time that it takes to confirm a crash.
    ///   - resumeDelay: How long a group that does not serve must have most of the listed addresses before it resumes.
    package init(me: PeerID, duration: Duration, writeDuration: Duration, resumeDelay: TimeSpan = Arbiter.standardResumeDelay) {
        self.me = me
        self.duration = min(TimeSpan(duration), Self.durationMax)
        self.writeDuration = min(TimeSpan(writeDuration), self.duration)
        ownVoteDuration = min(resumeDelay, Self.olderPeersPatience)
        arbiter = Arbiter(resumeDelay: resumeDelay)
        members[me] = Voter(renewedAt: .distantFuture)
    }

    /// Whether a voter should renew another peer's lease. `member` is that peer's entry in the voter's member table.
    package static func grantsRenewal(to member: Member?) -> Bool {
        member?.status != .dead
    }

    /// This peer's answer to a member for which ``grantsRenewal(to:)`` holds.
    package func answer(to peer: PeerID, now: MonotonicTime) -> RenewalAnswer {
        if now < validUntil {
            let isCounted = view?.member(peer)?.status.isPresent == true && !candidates.contains(peer)
            return isCounted ? .admits : .votes
        }
        let hasServed = generation > 0
        return hasServed && !members.contains(peer) ? .abstains : .votes
    }

    /// Whether a member that serves has just accepted this peer as part of its group.
    package func isAdmitted(now: MonotonicTime) -> Bool {
        now < admittedAt + duration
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
    /// duration. Stopping sooner would not help there, because either peer can confirm the other's crash by itself.
    private var crashSafeDuration: TimeSpan { members.count > 2 ? writeDuration : duration }

    /// Whether this peer knows that it is out of contact with the majority.
    package var isCutOff: Bool { status == .lapsed || tickedAt >= readExpiry }

    /// Whether the ``pendingChange`` continues without the former majority. Even if its members have restarted since, they may have
    /// served without this peer before that.
    package var isResumingAsMinority: Bool { minorityGeneration > handledGeneration }

    /// Whether this peer has declared a majority dead, and has not finished resuming.
    package var isWaitingAsMinority: Bool {
        if wasMinority || isResumingAsMinority {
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
        if aloneGeneration > handledGeneration {
            inputs.append(.continuedAlone)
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

    var hasCandidates: Bool { !candidates.isEmpty }

    /// The members that this peer asks for renewals although they are not voters. One of them may admit it to a group that serves.
    package var otherAskedMembers: [PeerID] {
        guard status == .lapsed, let view else { return [] }
        let others = view.members.lazy.filter { $0.status.isPresent && !members.contains($0.record.id) }
        return Array(others.map(\.record.id).prefix(Self.votersMax))
    }

    /// Whether the arbiter needs frequent lookups.
    package var needsLookups: Bool {
        hasJoined && (status == .lapsed || !arbiter.absentMembers.isEmpty || !silentMembers(now: tickedAt).isEmpty)
    }

    /// Whether the arbiter needs a census now and then, because discovery may list a member that was lost long ago.
    package var remembersLostMember: Bool { view?.members.contains { $0.cause == .silent } == true }

    /// The addresses of the instances that this peer misses, in order.
    package var missingAddresses: [PeerAddress] {
        let missingMembers = silentMembers(now: tickedAt) + arbiter.absentMembers
        let addresses = missingMembers.compactMap { view?.member($0)?.record.address }
        return Set(addresses + arbiter.missingAddresses).sorted()
    }

    /// Call this before ``join(now:)``, and regularly while ``needsLookups`` or ``remembersLostMember`` holds.
    package mutating func record(_ census: Census?, now: MonotonicTime) {
        arbiter.record(census, in: view, now: now)
    }

    /// Call this when the peer has finished searching for its cluster.
    package mutating func join(now: MonotonicTime) {
        hasJoined = true
        arbiter.start(now: now)
        followView(now: now)
        tick(now: now)
    }

    package mutating func update(_ view: MembershipView, now: MonotonicTime) {
        // Update the status first, because the members that may be added or removed depend on whether the lease is still held.
        tick(now: now)
        arbiter.follow(view, after: hasJoined ? self.view : nil, now: now)
        answeredAt.removeAll { peer, _ in view.member(peer)?.status.isPresent != true }
        self.view = view
        followView(now: now)
        tick(now: now)
    }

    /// Records a member's answer to the renewal that was sent at `sentAt`.
    package mutating func renew(by peer: PeerID, answer: RenewalAnswer = .admits, sentAt: MonotonicTime, now: MonotonicTime) {
        // Ignore a member that this peer still believes to be dead, because this peer's placement omits it. If the renewal counted, this
        // peer would regain its lease when a partition heals. It would then take over all slots without asking the majority.
        guard view?.member(peer)?.status.isPresent == true else { return }
        // Update the status first, so that a lapse is recorded even if this renewal restores the lease.
        tick(now: now)
        answeredAt.change(peer, default: sentAt) { $0 = max($0, sentAt) }
        if answer == .admits {
            admittedAt = max(admittedAt, sentAt)
        }
        if answer != .abstains {
            members.change(peer) { voter in
                voter.renewedAt = max(voter.renewedAt, sentAt)
                voter.wasDisconnected = false
                voter.isServing = answer == .admits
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
        arbiter.shiftBack(by: suspension)
        answeredAt = SortedMap()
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
        tickedAt = now

        renewOwnVote(now: now)
        updateExpiry(now: now)
        updateStatus(now: now)
        guard status == .lapsed || hasCandidates || hasLostMembers else { return }
        if status == .lapsed {
            resumeIfSafe(now: now)
        }
        followView(now: now)
        updateExpiry(now: now)
        updateStatus(now: now)
    }

    private mutating func updateExpiry(now: MonotonicTime) {
        expiry = majorityRenewedAt + duration
        arbiter.update(contact(now: now), now: now)
        wasMinority = wasMinority || arbiter.hasYielded
        readExpiry = expiry
        if hasDisconnectedVoter {
            readExpiry = majorityTime { voter in voter.renewedAt + (voter.wasDisconnected ? crashSafeDuration : duration) }
        }
        readExpiry = min(readExpiry, arbiter.validUntil)
    }

    private func contact(now: MonotonicTime) -> Arbiter.Contact {
        let allRespondedAt = members.keys.prefix(Self.votersMax).lazy.map(lastResponse).min() ?? .distantFuture
        let isAnySilent = status == .lapsed || now >= allRespondedAt + duration
        return Arbiter.Contact(
            memberCount: members.values.count { $0.lostAt == nil },
            hasVotes: now < expiry,
            allRespondedAt: allRespondedAt,
            silentMembers: isAnySilent ? silentMembers(now: now) : [],
            isAdmitted: isAdmitted(now: now)
        )
    }

    private func lastResponse(of peer: PeerID) -> MonotonicTime {
        guard peer != me else { return .distantFuture }
        return max(members[peer]?.renewedAt ?? .distantPast, answeredAt[peer] ?? .distantPast)
    }

    private func silentMembers(now: MonotonicTime) -> [PeerID] {
        (voters + otherAskedMembers).filter { now >= lastResponse(of: $0) + duration }
    }

    /// Stops counting the unresponsive members, if no other group can be serving.
    private mutating func resumeIfSafe(now: MonotonicTime) {
        if arbiter.mayResume(now: now) {
            arbiter.resume()
            isResumingAlone = true
        } else if !hasLostMembers || !haveAllMissingMembersEnded(now: now) {
            return
        }
        for peer in members.keys where peer != me && !isPlaced(peer) {
            members[peer] = nil
            wasMinority = true
        }
    }

    private var hasLostMembers: Bool { members.values.contains { $0.lostAt != nil } }

    /// Whether no known member can be serving behind a partition. A single one would be enough for that, because the majority may have
    /// shrunk its quorum before the others ended.
    private func haveAllMissingMembersEnded(now: MonotonicTime) -> Bool {
        guard !arbiter.findsSilentAddress else { return false }
        let silent = silentMembers(now: now)
        return members.allSatisfy { peer, member in
            if member.lostAt != nil {
                return hasRestarted(peer)
            }
            return !isPlaced(peer) || !silent.contains(peer)
        }
    }

    private func isPlaced(_ peer: PeerID) -> Bool {
        view?.member(peer)?.status.isPlaced ?? false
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
        let isHeld = now < min(expiry, arbiter.validUntil)
        guard isHeld != wasHeld else { return }

        generation += 1
        guard isHeld else {
            status = .lapsed
            arbiter.restartWait(now: now)
            return
        }
        if wasMinority {
            minorityGeneration = generation
        }
        if isResumingAlone {
            aloneGeneration = generation
        }
        status = .held
        wasMinority = false
        isResumingAlone = false
        followView(now: now)
        updateExpiry(now: now)
    }

    /// Renews this peer's vote for its own lease. That vote normally never expires. The exception is the peer with the lower ID in a
    /// cluster of two, which holds the lease with its own vote alone. That vote must expire during a long pause, because the other peer
    /// may have continued alone.
    private mutating func renewOwnVote(now: MonotonicTime) {
        if let own = members[me], now >= own.renewedAt + duration {
            generation += 1
            resumedGeneration = generation
        }

        let holdsLeaseAlone = members.count == 2 && members.keys.first == me
        members[me] = Voter(renewedAt: holdsLeaseAlone ? now + ownVoteDuration : .distantFuture)
    }

    // MARK: Changing the voters

    /// Adds and removes members according to the latest membership view.
    private mutating func followView(now: MonotonicTime) {
        guard let view else { return }
        // A new voter has had no time to respond, so assume that it acknowledged the same renewal as the majority. If this peer is just
        // starting, assume that the voter has responded now. That is safe because this peer has no data yet.
        let isStarting = generation == 0
        let inherited = isStarting ? now : min(now, majorityRenewedAt)
        members.updateAll { peer, voter in
            if view.member(peer)?.cause != .silent {
                voter.lostAt = nil
            } else if voter.lostAt == nil {
                voter.lostAt = now
            }
        }
        removeDepartedMembers(now: now)
        // Without the lease, add no new members. They could turn the smaller side of a partition into a majority.
        guard status != .lapsed || isStarting else {
            candidates = SortedMap()
            return
        }
        addNewMembers(of: view, renewedAt: inherited, now: now)
    }

    private mutating func removeDepartedMembers(now: MonotonicTime) {
        let departed = members.filter { peer, _ in peer != me && !isPlaced(peer) }
        guard !departed.isEmpty else { return }
        let isStarting = generation == 0
        let isServing = status != .lapsed
        // A voter that does not serve still counts the lost members, and could form another majority with them.
        let servingMajorityRenewedAt = majorityTime { $0.isServing ? $0.renewedAt : .distantPast }
        let removesLost = isStarting || (isServing && now < servingMajorityRenewedAt + duration)
        let removesEnded = isStarting || isServing || (!hasLostMembers && haveAllMissingMembersEnded(now: now))
        for (peer, voter) in departed where voter.lostAt == nil ? removesEnded : removesLost {
            members[peer] = nil
        }
    }

    /// A member becomes a voter once the majority has answered since it appeared. It may otherwise have joined a side that is cut off.
    private mutating func addNewMembers(of view: MembershipView, renewedAt inherited: MonotonicTime, now: MonotonicTime) {
        let confirmedAt = generation == 0 ? now : majorityRenewedAt
        let previous = candidates
        candidates = SortedMap()
        for member in view.potentialOwners where !members.contains(member.id) {
            let appearedAt = previous[member.id] ?? now
            let replacesVoter = voters.contains { view.member($0)?.record.address == member.address }
            if appearedAt <= confirmedAt || replacesVoter {
                members[member.id] = Voter(renewedAt: inherited)
            } else {
                candidates[member.id] = appearedAt
            }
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
