internal import PeerCacheCore

/// Crash votes. The kernel closes a killed process's connections and refuses new ones. A member is declared crashed when a majority of its
/// watchers observe this and no peer gets a response from it. See Membership.md, "Crashes".
extension GossipMachine {
    /// The state of a crash vote on one member.
    struct CrashVote: Sendable {
        var incarnation: UInt32
        var openedAt: Instant
        var generation: UInt64
        /// The sequence number of this vote's pings. They go to the member, and to three other members to check this peer's connectivity.
        var sequence: UInt64
        /// Whether this peer is one of the member's watchers, which must dial it and may vote.
        var isWatcher: Bool
        var firstRejection: Instant?
        var rejections = 0
        /// Whether this peer has sent or received an accusation in this crash vote.
        var isAnnounced = false
        /// Other members heard from since the vote opened, as evidence that this peer is connected. Keeps only as many as voting needs.
        var received: [PeerID] = []
        /// The time of each voter's latest vote.
        var votes = SortedMap<PeerID, Instant>()
    }

    private static let selfCheckMembers = 3
    /// How long a crash vote stays open. If it has no result by then, the decision is left to the probes.
    private static let crashVoteTimeout = Duration.seconds(5)
    private static let voteAgainAfter = Duration.milliseconds(500)

    // MARK: Opening

    /// Opens a crash vote on the member unless one is already open, and returns whether a vote is now open. No vote is opened if the member
    /// is outside the placement, if a recent vote found it alive, or if `crashVotesMax` votes are open.
    @discardableResult mutating func openCrashVote(about member: Member) -> Bool {
        let peer = member.record.id
        if crashVotes.contains(peer) { return true }
        guard !configuration.isObserver, member.status.isPlaced, crashVoteCooldowns[peer] == nil else { return false }
        guard crashVotes.count < configuration.crashVotesMax else {
            trace(.casesFull(peer))
            return false
        }
        sequence &+= 1
        let isWatched = watchers(of: peer).contains(me.id)
        let new = CrashVote(
            incarnation: member.record.incarnation, openedAt: now, generation: nextGeneration(), sequence: sequence, isWatcher: isWatched)
        crashVotes[peer] = new
        trace(.caseOpened(peer))
        let request = GossipMessage.ping(sequence: new.sequence, placement: digest, updates: [])
        for open in links[peer]?.open ?? [] { send(request, to: peer, on: open.id) }
        schedule(Self.crashVoteTimeout, .crashVoteExpiry(peer, generation: new.generation))
        guard isWatched else { return true }
        for other in randomMembers(Self.selfCheckMembers, except: crashVotes.keys) { sendOrQueue(request, to: other) }
        schedule(random.duration(upTo: configuration.redialJitter), .crashVoteDial(peer, generation: new.generation))
        return true
    }

    mutating func dialForCrashVote(_ peer: PeerID, _ generation: UInt64) {
        guard let current = crashVotes[peer], current.generation == generation, let member = members[peer], canDial(member.record.address)
        else { return }
        schedule(configuration.crashVoteDialInterval, .crashVoteDial(peer, generation: generation))
        guard dials.count < configuration.dialsMax else { return }
        startDial(to: member.record.address, .crashVote(peer), expecting: peer, limit: configuration.crashVoteDialTimeout)
    }

    // MARK: Evidence

    /// Records that a dial to the member was refused, or that another cluster responded at its address.
    mutating func recordRejectedDial(_ peer: PeerID) {
        guard let member = members[peer], member.status.isPlaced, openCrashVote(about: member) else { return }
        let isFirst = crashVotes.change(peer) { current in
            current.rejections += 1
            if current.firstRejection == nil { current.firstRejection = now }
            return current.isWatcher && current.rejections == 1
        }
        if isFirst == true {
            crashVotes.change(peer) { $0.isAnnounced = true }
            sendToWatchers(.accuse, about: peer, member.record.incarnation)
            if member.status == .alive { suspect(member) }
        }
        vote(about: peer)
    }

    mutating func recordContactInCrashVotes(_ peer: PeerID) {
        for subject in crashVotes.keys where subject != peer {
            let isNewContact = crashVotes.change(subject) { current in
                guard current.received.count < 2, !current.received.contains(peer) else { return false }
                current.received.append(peer)
                return true
            }
            if isNewContact == true { vote(about: subject) }
        }
    }

    /// Cancels the crash vote on `peer` if `sequence` acknowledges one of the vote's pings.
    mutating func handleCrashVoteAck(_ peer: PeerID, _ sequence: UInt64) {
        if let current = crashVotes[peer], current.sequence == sequence { cancelCrashVote(peer) }
    }

    /// Handles a new connection to `peer`. If it was dialled after the crash vote opened, cancels the vote. Otherwise, pings `peer` on it.
    mutating func handleCrashVoteConnection(_ peer: PeerID, on connection: ConnectionID, dialledAt: Instant?) {
        guard let current = crashVotes[peer] else { return }
        if let dialledAt, dialledAt >= current.openedAt { return cancelCrashVote(peer) }
        send(.ping(sequence: current.sequence, placement: digest, updates: []), to: peer, on: connection)
    }

    /// Cancels the crash vote because the member is alive, and sends an objection to the watchers if other peers know about the vote.
    private mutating func cancelCrashVote(_ peer: PeerID) {
        guard let current = crashVotes[peer] else { return }
        closeCrashVote(peer)
        guard current.isAnnounced else { return }
        crashVoteCooldowns[peer] = now + configuration.objectionCooldown
        sendToWatchers(.objection, about: peer, current.incarnation)
    }

    private mutating func closeCrashVote(_ peer: PeerID) {
        crashVotes[peer] = nil
        trace(.caseClosed(peer))
        if links[peer]?.open.isEmpty == true, keepsConnection(to: peer) { dialSoon(peer) }
    }

    /// Ends the crash vote if the member is no longer placed or has announced a higher incarnation.
    mutating func updateCrashVote(of member: Member) {
        guard let current = crashVotes[member.record.id] else { return }
        if !member.status.isPlaced {
            crashVotes[member.record.id] = nil
        } else if member.record.incarnation > current.incarnation {
            closeCrashVote(member.record.id)
        }
    }

    // MARK: Votes

    private mutating func sendToWatchers(_ step: Accusation.Step, about peer: PeerID, _ incarnation: UInt32) {
        let message = GossipMessage.accusation(Accusation(step, peer, incarnation: incarnation))
        for watcher in watchers(of: peer) where watcher != me.id { sendOrQueue(message, to: watcher) }
    }

    /// Casts this peer's vote if it has enough evidence, and then counts the votes.
    private mutating func vote(about peer: PeerID) {
        guard let current = crashVotes[peer], current.isWatcher, let first = current.firstRejection else { return }
        let requiredSpan = memberCount <= 2 ? configuration.twoMemberRejectionSpan : configuration.rejectionSpan
        let requiredContacts = max(0, min(2, memberCount - 2))
        guard current.rejections >= configuration.rejectionsMin, now - first >= requiredSpan, current.received.count >= requiredContacts,
            healthScore <= 1, now >= votingResumesAt
        else { return }
        if let last = current.votes[me.id], now - last < Self.voteAgainAfter { return }
        crashVotes.change(peer) { $0.votes[me.id] = now }
        trace(.voted(peer))
        sendToWatchers(.vote, about: peer, current.incarnation)
        count(votesAbout: peer)
    }

    /// Declares the crash if a majority of the unsuspected watchers have voted. With more than two members, this takes at least two votes.
    private mutating func count(votesAbout peer: PeerID) {
        guard let current = crashVotes[peer], let member = members[peer] else { return }
        let eligible = watchers(of: peer).filter { id in id == me.id || members[id]?.status == .alive && crashVotes[id] == nil }
        let votes = eligible.filter { id in current.votes[id].map { now - $0 <= configuration.voteValidFor } ?? false }
        guard votes.count >= max(eligible.count / 2 + 1, memberCount > 2 ? 2 : 1) else { return }
        trace(.crashProven(peer, by: votes.map(\.originTag)))
        crashVotes[peer] = nil
        declareDead(member, .crashed)
    }

    /// Handles an accusation, vote or objection from another peer.
    mutating func received(_ accusation: Accusation, from peer: PeerID) {
        let subject = accusation.subject
        guard subject != me.id else {
            // This peer is the accused. Announce a higher incarnation, which cancels the crash vote.
            if accusation.step != .objection, accusation.incarnation >= me.incarnation { raiseIncarnation(above: accusation.incarnation) }
            return
        }
        guard let member = members[subject], member.status.isPlaced, member.record.incarnation <= accusation.incarnation else { return }
        switch accusation.step {
        case .objection:
            guard crashVotes[subject] != nil || crashVoteCooldowns[subject] == nil else { return }
            crashVoteCooldowns[subject] = now + configuration.objectionCooldown
            if crashVotes[subject] != nil { closeCrashVote(subject) }
        case .accuse, .vote:
            guard openCrashVote(about: member) else { return }
            let isVote = accusation.step == .vote
            crashVotes.change(subject) { current in
                current.isAnnounced = true
                if isVote { current.votes[peer] = now }
            }
            if isVote { count(votesAbout: subject) }
        }
    }

    /// Closes a crash vote that has timed out.
    mutating func expireCrashVote(_ peer: PeerID, _ generation: UInt64) {
        if let current = crashVotes[peer], current.generation == generation { closeCrashVote(peer) }
    }

    /// Discounts the rejected dials seen before this process was paused, so that they do not count towards a crash vote with later ones.
    mutating func delayCrashVotes(by lateness: Duration) {
        crashVotes.updateAll { _, current in
            current.rejections = min(current.rejections, 1)
            current.firstRejection = current.firstRejection.map { $0 + lateness }
        }
    }
}
