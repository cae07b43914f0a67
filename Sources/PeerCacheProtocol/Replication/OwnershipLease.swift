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

    /// The ways in which the lease is regained. Each one includes the consequences of the one before.
    private enum Comeback: Comparable {
        case withMajority
        /// Another group may have served since this peer last held the lease.
        case asMinority
        /// The arbiter has let this peer resume, so it cannot compare its values with that group's.
        case alone
    }

    package static let votersMax = LeaseVoters.countMax
    /// Longer durations and suspensions are clamped, so that a time in the distant past or future stays far from the present.
    private static let durationMax = TimeSpan.max / 4
    private static let suspensionMax = TimeSpan.max / 8
    /// How long a peer of 0.7.0 waits by default before it continues without its partner.
    private static let olderPeersPatience = TimeSpan.seconds(30)

    private let duration: TimeSpan
    private let writeDuration: TimeSpan
    /// How long this peer's own vote outlasts a pause, if that vote is a majority.
    private let ownVoteDuration: TimeSpan
    private var arbiter: Arbiter
    private var votes: LeaseVoters
    /// Whether this peer has finished searching for its cluster. It cannot hold the lease before that.
    private var hasJoined = false
    /// How the lease will be regained, as far as is known.
    private var comeback = Comeback.withMajority
    private var tickedAt = MonotonicTime.distantPast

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
        self.duration = min(TimeSpan(duration), Self.durationMax)
        self.writeDuration = min(TimeSpan(writeDuration), self.duration)
        ownVoteDuration = min(resumeDelay, Self.olderPeersPatience)
        arbiter = Arbiter(resumeDelay: resumeDelay)
        votes = LeaseVoters(me: me, duration: self.duration)
    }

    /// Whether a voter should renew another peer's lease. `member` is that peer's entry in the voter's member table.
    package static func grantsRenewal(to member: Member?) -> Bool {
        member?.status != .dead
    }

    /// This peer's answer to a member for which ``grantsRenewal(to:)`` holds.
    package func answer(to peer: PeerID, now: MonotonicTime) -> RenewalAnswer {
        if now < validUntil {
            let isCounted = votes.isPresent(peer) && !votes.isCandidate(peer)
            return isCounted ? .admits : .abstains
        }
        let mayVote = votes.phase == .starting || votes.contains(peer) || votes.isAdmitted(by: peer, now: now)
        return mayVote ? .votes : .abstains
    }

    /// Whether a member that serves has just accepted this peer as part of its group.
    package func isAdmitted(now: MonotonicTime) -> Bool {
        votes.latestAdmission(now: now) != nil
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
    private var crashSafeDuration: TimeSpan { votes.count > 2 ? writeDuration : duration }

    /// Whether this peer knows that it is out of contact with the majority.
    package var isCutOff: Bool { status == .lapsed || tickedAt >= readExpiry }

    /// Whether the ``pendingChange`` continues without the former majority. Even if its members have restarted since, they may have
    /// served without this peer before that.
    package var isResumingAsMinority: Bool { minorityGeneration > handledGeneration }

    /// Whether this peer has declared a majority dead, and has not finished resuming.
    package var isWaitingAsMinority: Bool {
        if comeback >= .asMinority || isResumingAsMinority {
            return true
        }
        let bestCase = votes.majorityTime { voter in voter.isLost ? .distantPast : .distantFuture }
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

    /// Whether the driver must call ``finishCatchingUp()`` once the ``ReplicaMachine`` has no slot left to fetch.
    package var isCatchingUp: Bool { votes.isCatchingUp && !votes.withholdsWeight && validUntil > .distantPast }

    package mutating func finishCatchingUp() {
        if isCatchingUp {
            votes.isCatchingUp = false
        }
    }

    package var voters: [PeerID] { votes.others }

    /// The size of this peer's group, including the members that are about to become voters.
    package var memberCount: Int { votes.count + votes.candidateCount }

    /// The time at which this peer sent the latest renewal that a majority has acknowledged.
    package var majorityRenewedAt: MonotonicTime { votes.majorityRenewedAt }

    var votersByRenewalTime: [PeerID] { votes.othersByRenewalTime }

    var hasDisconnectedVoter: Bool { votes.hasDisconnectedVoter }

    var hasCandidates: Bool { votes.candidateCount > 0 }

    /// The members that this peer asks for renewals although they are not voters.
    package var otherAskedMembers: [PeerID] { votes.askedNonVoters }

    /// Whether the arbiter needs frequent lookups.
    package var needsLookups: Bool {
        hasJoined && (status == .lapsed || !arbiter.absentMembers.isEmpty || !votes.silentMembers(now: tickedAt).isEmpty)
    }

    /// Whether the arbiter needs a census now and then, because discovery may list a member that was lost long ago.
    package var remembersLostMember: Bool { votes.view?.members.contains { $0.cause == .silent } == true }

    /// This is meaningful only while ``isCutOff`` holds.
    package var outage: Outage {
        let missingMembers = votes.silentMembers(now: tickedAt) + arbiter.absentMembers
        let addresses = missingMembers.compactMap { votes.view?.member($0)?.record.address }
        var outage = Outage()
        outage.missingAddresses = Set(addresses + arbiter.missingAddresses).sorted()
        outage.prospect = arbiter.prospect
        return outage
    }

    /// Call this before ``join(now:)``, and regularly while ``needsLookups`` or ``remembersLostMember`` holds.
    package mutating func record(_ census: Census?, now: MonotonicTime) {
        arbiter.record(census, in: votes.view, now: now)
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
        arbiter.follow(view, after: hasJoined ? votes.view : nil, now: now)
        votes.record(view)
        followView(now: now)
        tick(now: now)
    }

    /// Records a member's answer to the renewal that was sent at `sentAt`.
    package mutating func renew(by peer: PeerID, answer: RenewalAnswer = .admits, sentAt: MonotonicTime, now: MonotonicTime) {
        // Ignore a member that this peer still believes to be dead, because this peer's placement omits it. If the renewal counted, this
        // peer would regain its lease when a partition heals. It would then take over all slots without asking the majority.
        guard votes.isPresent(peer) else { return }
        // Update the status first, so that a lapse is recorded even if this renewal restores the lease.
        tick(now: now)
        votes.record(answer, from: peer, sentAt: sentAt)
        tick(now: now)
    }

    /// Records that there is no connection to a voter. This can stop reads early, but never makes the lease lapse. If several voters have
    /// crashed, their replacements can therefore still become voters.
    package mutating func disconnect(from voter: PeerID, now: MonotonicTime) {
        votes.disconnect(from: voter)
        tick(now: now)
    }

    /// Call this after the host was suspended. The monotonic clock stopped during the suspension, so earlier renewals may have expired.
    package mutating func discardRenewals(suspendedFor suspension: TimeSpan = .zero, now: MonotonicTime) {
        let suspension = min(max(.zero, suspension), Self.suspensionMax)
        arbiter.shiftBack(by: suspension)
        votes.discardAnswers(suspendedFor: suspension)
        tick(now: now)
    }

    package mutating func tick(now: MonotonicTime) {
        guard hasJoined else { return }
        tickedAt = now

        let wasPaused = votes.renewOwnVote(lasting: ownVoteDuration, now: now)
        if wasPaused {
            generation += 1
            resumedGeneration = generation
        }
        updateExpiry(now: now)
        updateStatus(now: now)
        guard status == .lapsed || hasCandidates || votes.lostCount > 0 else { return }
        if status == .lapsed {
            resumeIfSafe(now: now)
        }
        followView(now: now)
        updateExpiry(now: now)
        updateStatus(now: now)
    }

    private mutating func followView(now: MonotonicTime) {
        votes.followView(findsSilentAddress: arbiter.findsSilentAddress, now: now)
    }

    private mutating func updateExpiry(now: MonotonicTime) {
        expiry = votes.majorityRenewedAt + duration
        arbiter.update(contact(now: now), now: now)
        if arbiter.hasYielded {
            comeback = max(comeback, .asMinority)
        }
        readExpiry = expiry
        if hasDisconnectedVoter {
            readExpiry = votes.majorityTime { voter in voter.renewedAt + (voter.wasDisconnected ? crashSafeDuration : duration) }
        }
        readExpiry = min(readExpiry, arbiter.validUntil)
    }

    private func contact(now: MonotonicTime) -> Arbiter.Contact {
        let allRespondedAt = votes.allRespondedAt
        let isAnySilent = status == .lapsed || now >= allRespondedAt + duration
        return Arbiter.Contact(
            memberCount: votes.count - votes.lostCount,
            hasVotes: now < expiry,
            allRespondedAt: allRespondedAt,
            silentMembers: isAnySilent ? votes.silentMembers(now: now) : [],
            admittedAt: votes.latestAdmission(now: now)
        )
    }

    /// Stops counting the unresponsive members, if no other group can be serving.
    private mutating func resumeIfSafe(now: MonotonicTime) {
        let isArbitrated = arbiter.mayResume(now: now)
        let haveAllEnded = votes.lostCount > 0 && !arbiter.findsSilentAddress && votes.haveAllMissingMembersEnded(now: now)
        guard isArbitrated || haveAllEnded else { return }
        let hasRemovedMembers = votes.removeAllDepartedMembers()
        if isArbitrated {
            arbiter.resume()
            comeback = .alone
        } else if hasRemovedMembers {
            comeback = max(comeback, .asMinority)
        }
    }

    /// Starts a new generation if the lease has just lapsed, or has just been regained.
    private mutating func updateStatus(now: MonotonicTime) {
        let wasHeld = status != .lapsed
        let isHeld = now < min(expiry, arbiter.validUntil)
        guard isHeld != wasHeld else { return }

        generation += 1
        guard isHeld else {
            status = .lapsed
            votes.phase = .lapsed
            arbiter.restartWait(now: now)
            return
        }
        if comeback >= .asMinority {
            minorityGeneration = generation
        }
        if comeback == .alone {
            aloneGeneration = generation
        }
        status = .held
        votes.isCatchingUp = votes.phase != .starting || votes.withholdsWeight
        votes.phase = .serving
        comeback = .withMajority
        followView(now: now)
        updateExpiry(now: now)
    }
}
