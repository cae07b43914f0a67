internal import PeerCacheCore

/// Crash votes detect killed processes quickly. When a process is killed, the kernel closes its connections and refuses new ones. Each
/// member is monitored by several peers, called its watchers. The member is declared crashed if it refuses connections from a majority of
/// its watchers and responds to no peer. See membership.md, "Crashes".
extension GossipMachine {
    /// The state of a crash vote on one member.
    struct CrashVote: Sendable {
        /// The accused member's incarnation when the vote opened. A higher one shows that the member is alive.
        var incarnation: UInt32
        var openedAt: Instant
        /// The vote's timers carry this number, so that timers left over from an earlier vote are ignored.
        var generation: UInt64
        /// The sequence number of this vote's pings. This peer pings the accused member, and pings three others to test its own network.
        var sequence: UInt64
        /// Whether this peer is a watcher of the accused member. Only watchers keep dialling the member and cast votes.
        var isWatcher: Bool
        /// When a dial to the member was first rejected during this vote.
        var firstRejection: Instant?
        var rejections = 0
        /// Whether this peer has sent or received an accusation in this crash vote.
        var isAnnounced = false
        /// Up to two other members that have sent a frame since the vote opened. Their frames prove that this peer's own network works.
        var contacts: [PeerID] = []
        /// The time of each voter's latest vote.
        var votes = SortedMap<PeerID, Instant>()
    }

    /// The number of other members that a watcher pings to test its own network.
    private static let selfCheckMembers = 3
    /// A watcher votes only after this many other members have responded, if the cluster has that many.
    private static let contactsRequired = 2
    /// A watcher with a worse health score does not vote, because the fault may be its own.
    private static let voterHealthScoreMax = 1
    /// How long a crash vote stays open. If the vote has no result by then, the regular probes decide whether the member is dead.
    private static let crashVoteTimeout = Duration.seconds(5)
    /// The minimum interval at which a watcher repeats its vote.
    private static let voteAgainAfter = Duration.milliseconds(500)

    // MARK: Opening

    /// Opens a crash vote on the member unless one is already open. No vote is opened if the member is outside the placement, if a recent
    /// vote found it alive, or if `crashVotesMax` votes are open.
    mutating func openCrashVote(about member: Member) {
        let peer = member.record.id
        guard !configuration.isObserver, member.status.isPlaced else { return }
        guard !crashVotes.contains(peer), !crashVoteCooldowns.contains(peer) else { return }
        guard crashVotes.count < configuration.crashVotesMax else {
            trace(.casesFull(peer))
            return
        }

        let crashVote = CrashVote(
            incarnation: member.record.incarnation,
            openedAt: now,
            generation: nextGeneration(),
            sequence: nextSequence(),
            isWatcher: watchers(of: peer).contains(me.id)
        )
        crashVotes[peer] = crashVote
        trace(.caseOpened(peer))

        let ping = GossipMessage.ping(sequence: crashVote.sequence, placement: placementDigest, updates: [])
        for connection in links[peer]?.open ?? [] {
            send(ping, to: peer, on: connection.id)
        }
        schedule(.crashVoteExpiry(peer, generation: crashVote.generation), after: Self.crashVoteTimeout)

        guard crashVote.isWatcher else { return }
        for other in randomMembers(Self.selfCheckMembers, except: crashVotes.keys) {
            sendOrQueue(ping, to: other)
        }
        let jitter = random.duration(upTo: configuration.redialJitter)
        schedule(.crashVoteDial(peer, generation: crashVote.generation), after: jitter)
    }

    mutating func dialForCrashVote(_ peer: PeerID, generation: UInt64) {
        guard crashVotes[peer]?.generation == generation else { return }
        guard let address = members[peer]?.record.address, canDial(address) else { return }
        schedule(.crashVoteDial(peer, generation: generation), after: configuration.crashVoteDialInterval)
        guard hasDialCapacity else { return }
        startDial(to: address, for: .crashVote(peer), expecting: peer, limit: configuration.crashVoteDialTimeout)
    }

    // MARK: Evidence

    /// Records that a dial to the member was refused, or that another cluster responded at its address.
    ///
    /// A crash also closes the member's connections. If one is still open or has timed out, the rejection may come from a firewall.
    mutating func recordRejectedDial(_ peer: PeerID) {
        guard let member = members[peer], member.status.isPlaced else { return }
        guard !isConnected(to: peer), links[peer]?.hasTimedOut != true else { return }
        openCrashVote(about: member)
        guard var crashVote = crashVotes[peer] else { return }

        crashVote.rejections += 1
        if crashVote.firstRejection == nil {
            crashVote.firstRejection = now
        }
        crashVotes[peer] = crashVote

        if crashVote.isWatcher, crashVote.rejections == 1 {
            accuse(member)
        }
        voteIfJustified(about: peer)
    }

    /// Asks the other watchers to check the member, and suspects it.
    private mutating func accuse(_ member: Member) {
        let peer = member.record.id
        crashVotes.change(peer) { $0.isAnnounced = true }
        sendToWatchers(Accusation(.accuse, peer, incarnation: member.record.incarnation))
        if member.status == .alive {
            suspect(member)
        }
    }

    /// Counts a frame from `peer` as evidence that this peer's own network works, in the crash votes on all other members.
    mutating func recordContactInCrashVotes(_ peer: PeerID) {
        for subject in crashVotes.keys where subject != peer {
            guard let contacts = crashVotes[subject]?.contacts else { continue }
            guard contacts.count < Self.contactsRequired, !contacts.contains(peer) else { continue }
            crashVotes.change(subject) { $0.contacts.append(peer) }
            voteIfJustified(about: subject)
        }
    }

    mutating func handleCrashVoteAck(_ sequence: UInt64, by peer: PeerID) {
        if let crashVote = crashVotes[peer], crashVote.sequence == sequence {
            cancelCrashVote(peer)
        }
    }

    /// Handles a new connection to `peer`. If this peer started the dial after the crash vote opened, `peer` is alive and the vote is
    /// cancelled. Any other connection may date from before the crash, so this peer sends a ping on it to check.
    mutating func handleCrashVoteConnection(_ peer: PeerID, on connection: ConnectionID, dialledAt: Instant?) {
        guard let crashVote = crashVotes[peer] else { return }
        if let dialledAt, dialledAt >= crashVote.openedAt {
            cancelCrashVote(peer)
            return
        }
        send(.ping(sequence: crashVote.sequence, placement: placementDigest, updates: []), to: peer, on: connection)
    }

    /// Cancels the crash vote because the member is alive. If other peers know about the vote, this peer sends the watchers an objection.
    private mutating func cancelCrashVote(_ peer: PeerID) {
        guard let crashVote = crashVotes[peer] else { return }
        closeCrashVote(peer)
        guard crashVote.isAnnounced else { return }
        crashVoteCooldowns[peer] = now + configuration.objectionCooldown
        sendToWatchers(Accusation(.objection, peer, incarnation: crashVote.incarnation))
    }

    private mutating func closeCrashVote(_ peer: PeerID) {
        crashVotes[peer] = nil
        trace(.caseClosed(peer))
        if links[peer]?.open.isEmpty == true, keepsConnection(to: peer) {
            dialSoon(peer)
        }
    }

    /// Ends the crash vote on a member that is no longer placed, or that has announced a higher incarnation.
    mutating func updateCrashVote(of member: Member) {
        guard let crashVote = crashVotes[member.record.id] else { return }
        if !member.status.isPlaced {
            crashVotes[member.record.id] = nil
        } else if member.record.incarnation > crashVote.incarnation {
            closeCrashVote(member.record.id)
        }
    }

    // MARK: Votes

    private mutating func sendToWatchers(_ accusation: Accusation) {
        for watcher in watchers(of: accusation.subject) where watcher != me.id {
            sendOrQueue(.accusation(accusation), to: watcher)
        }
    }

    private mutating func voteIfJustified(about peer: PeerID) {
        guard let crashVote = crashVotes[peer], crashVote.isWatcher else { return }
        guard hasEnoughRejections(crashVote), isFitToVote(in: crashVote) else { return }
        guard !isRecent(crashVote.votes[me.id], within: Self.voteAgainAfter) else { return }

        crashVotes.change(peer) { $0.votes[me.id] = now }
        trace(.voted(peer))
        sendToWatchers(Accusation(.vote, peer, incarnation: crashVote.incarnation))
        countVotes(about: peer)
    }

    private func hasEnoughRejections(_ crashVote: CrashVote) -> Bool {
        guard let firstRejection = crashVote.firstRejection else { return false }
        let requiredSpan = memberCount <= 2 ? configuration.twoMemberRejectionSpan : configuration.rejectionSpan
        let rejectionSpan = now - firstRejection
        return crashVote.rejections >= configuration.rejectionsMin && rejectionSpan >= requiredSpan
    }

    /// Whether this peer can rule out that the fault is on its own side.
    private func isFitToVote(in crashVote: CrashVote) -> Bool {
        // Neither this peer nor the accused member can serve as a contact.
        let possibleContacts = max(0, memberCount - 2)
        let hasEnoughContacts = crashVote.contacts.count >= min(Self.contactsRequired, possibleContacts)
        // In a pair, any silence of the partner raises the score. Without this peer's vote, the crash would count as a split.
        let isHealthy = memberCount <= 2 || healthScore <= Self.voterHealthScoreMax
        return hasEnoughContacts && isHealthy && now >= votingResumesAt
    }

    /// Declares the member crashed if a majority of its watchers have voted. Watchers that are themselves suspected do not count. In a
    /// cluster of more than two members, at least two votes are required.
    private mutating func countVotes(about peer: PeerID) {
        guard let crashVote = crashVotes[peer], let member = members[peer] else { return }
        let eligible = watchers(of: peer).filter(isEligibleVoter)
        let voters = eligible.filter { watcher in
            guard let votedAt = crashVote.votes[watcher] else { return false }
            return now - votedAt <= configuration.voteValidFor
        }
        let majority = eligible.count / 2 + 1
        let votersMin = memberCount > 2 ? 2 : 1
        guard voters.count >= max(majority, votersMin) else { return }

        trace(.crashProven(peer, by: voters.map(\.originTag)))
        crashVotes[peer] = nil
        declareDead(member, cause: .crashed)
    }

    private func isEligibleVoter(_ watcher: PeerID) -> Bool {
        if watcher == me.id {
            return true
        }
        return members[watcher]?.status == .alive && !crashVotes.contains(watcher)
    }

    mutating func handleAccusation(_ accusation: Accusation, from peer: PeerID) {
        let subject = accusation.subject
        guard subject != me.id else {
            // This peer is the accused. Announce a higher incarnation, which cancels the crash vote.
            if accusation.step != .objection, accusation.incarnation >= me.incarnation {
                raiseIncarnation(above: accusation.incarnation)
            }
            return
        }
        guard let member = members[subject], member.status.isPlaced else { return }
        // The member has already refuted an accusation of an earlier incarnation.
        guard member.record.incarnation <= accusation.incarnation else { return }

        switch accusation.step {
        case .objection:
            handleObjection(about: subject)
        case .accuse:
            joinCrashVote(about: member)
        case .vote:
            joinCrashVote(about: member)
            crashVotes.change(subject) { $0.votes[peer] = now }
            countVotes(about: subject)
        }
    }

    /// Takes part in a crash vote that another peer has announced.
    private mutating func joinCrashVote(about member: Member) {
        openCrashVote(about: member)
        crashVotes.change(member.record.id) { $0.isAnnounced = true }
    }

    /// Ends the crash vote and blocks new ones for a while. Further objections do not extend that cooldown.
    private mutating func handleObjection(about subject: PeerID) {
        let cooldownEnd = now + configuration.objectionCooldown
        if crashVotes.contains(subject) {
            crashVoteCooldowns[subject] = cooldownEnd
            closeCrashVote(subject)
        } else if !crashVoteCooldowns.contains(subject) {
            crashVoteCooldowns[subject] = cooldownEnd
        }
    }

    mutating func expireCrashVote(_ peer: PeerID, generation: UInt64) {
        if let crashVote = crashVotes[peer], crashVote.generation == generation {
            closeCrashVote(peer)
        }
    }

    /// Called after this process was paused. Dials rejected before the pause must not combine with later ones to trigger a vote. Each crash
    /// vote therefore keeps at most one rejection, and the pause does not count towards `rejectionSpan`.
    mutating func delayCrashVotes(by lateness: Duration) {
        crashVotes.updateAll { _, crashVote in
            crashVote.rejections = min(crashVote.rejections, 1)
            crashVote.firstRejection = crashVote.firstRejection.map { $0 + lateness }
        }
    }
}
