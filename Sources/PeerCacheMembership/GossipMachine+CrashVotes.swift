internal import PeerCacheCore

/// Crash votes detect killed processes quickly. When a process is killed, the kernel closes its connections and refuses new ones. Each
/// member is monitored by several peers, called its watchers. The member is declared crashed if it refuses connections from a majority of
/// its watchers and responds to no peer. See membership.md, "Crashes".
extension GossipMachine {
    /// The state of a crash vote on one member.
    struct CrashVote: Sendable {
        var incarnation: UInt32
        var openedAt: Instant
        var generation: UInt64
        /// The sequence number of this vote's pings. This peer pings the accused member, and pings three others to test its own network.
        var sequence: UInt64
        /// Whether this peer is a watcher of the accused member. Only watchers keep dialling the member and cast votes.
        var isWatcher: Bool
        var firstRejection: Instant?
        var rejections = 0
        /// Whether this peer has sent or received an accusation in this crash vote.
        var isAnnounced = false
        /// Up to two other members that have sent a frame since the vote opened. Their frames prove that this peer's own network works.
        var received: [PeerID] = []
        /// The time of each voter's latest vote.
        var votes = SortedMap<PeerID, Instant>()
    }

    private static let selfCheckMembers = 3
    /// How long a crash vote stays open. If the vote has no result by then, the regular probes decide whether the member is dead.
    private static let crashVoteTimeout = Duration.seconds(5)
    private static let voteAgainAfter = Duration.milliseconds(500)

    // MARK: Opening

    /// Opens a crash vote on the member unless one is already open, and returns whether a vote is now open. No vote is opened if the member
    /// is outside the placement, if a recent vote found it alive, or if `crashVotesMax` votes are open.
    @discardableResult mutating func openCrashVote(about member: Member) -> Bool {
        let peer = member.record.id
        if crashVotes.contains(peer) {
            return true
        }
        guard !configuration.isObserver, member.status.isPlaced, crashVoteCooldowns[peer] == nil else { return false }
        guard crashVotes.count < configuration.crashVotesMax else {
            trace(.casesFull(peer))
            return false
        }
        sequence &+= 1
        let isWatched = watchers(of: peer).contains(me.id)
        let new = CrashVote(
            incarnation: member.record.incarnation,
            openedAt: now,
            generation: nextGeneration(),
            sequence: sequence,
            isWatcher: isWatched
        )
        crashVotes[peer] = new
        trace(.caseOpened(peer))
        let request = GossipMessage.ping(sequence: new.sequence, placement: digest, updates: [])
        for open in links[peer]?.open ?? [] {
            send(request, to: peer, on: open.id)
        }
        schedule(Self.crashVoteTimeout, .crashVoteExpiry(peer, generation: new.generation))
        guard isWatched else { return true }
        for other in randomMembers(Self.selfCheckMembers, except: crashVotes.keys) {
            sendOrQueue(request, to: other)
        }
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
            if current.firstRejection == nil {
                current.firstRejection = now
            }
            return current.isWatcher && current.rejections == 1
        }
        if isFirst == true {
            crashVotes.change(peer) { $0.isAnnounced = true }
            sendToWatchers(.accuse, about: peer, member.record.incarnation)
            if member.status == .alive {
                suspect(member)
            }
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
            if isNewContact == true {
                vote(about: subject)
            }
        }
    }

    mutating func handleCrashVoteAck(_ peer: PeerID, _ sequence: UInt64) {
        if let current = crashVotes[peer], current.sequence == sequence {
            cancelCrashVote(peer)
        }
    }

    /// Handles a new connection to `peer`. If this peer started the dial after the crash vote opened, `peer` is alive and the vote is
    /// cancelled. Any other connection may date from before the crash, so this peer sends a ping on it to check.
    mutating func handleCrashVoteConnection(_ peer: PeerID, on connection: ConnectionID, dialledAt: Instant?) {
        guard let current = crashVotes[peer] else { return }
        if let dialledAt, dialledAt >= current.openedAt {
            return cancelCrashVote(peer)
        }
        send(.ping(sequence: current.sequence, placement: digest, updates: []), to: peer, on: connection)
    }

    /// Cancels the crash vote because the member is alive. If other peers know about the vote, this peer sends the watchers an objection.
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
        if links[peer]?.open.isEmpty == true, keepsConnection(to: peer) {
            dialSoon(peer)
        }
    }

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
        for watcher in watchers(of: peer) where watcher != me.id {
            sendOrQueue(message, to: watcher)
        }
    }

    private mutating func vote(about peer: PeerID) {
        guard let current = crashVotes[peer], current.isWatcher, let first = current.firstRejection else { return }
        let requiredSpan = memberCount <= 2 ? configuration.twoMemberRejectionSpan : configuration.rejectionSpan
        let requiredContacts = max(0, min(2, memberCount - 2))
        guard current.rejections >= configuration.rejectionsMin, now - first >= requiredSpan, current.received.count >= requiredContacts,
            healthScore <= 1, now >= votingResumesAt
        else { return }
        if let last = current.votes[me.id], now - last < Self.voteAgainAfter {
            return
        }
        crashVotes.change(peer) { $0.votes[me.id] = now }
        trace(.voted(peer))
        sendToWatchers(.vote, about: peer, current.incarnation)
        count(votesAbout: peer)
    }

    /// Declares the member crashed if a majority of its watchers have voted. Watchers that are themselves suspected do not count. In a
    /// cluster of more than two members, at least two votes are required.
    private mutating func count(votesAbout peer: PeerID) {
        guard let current = crashVotes[peer], let member = members[peer] else { return }
        let eligible = watchers(of: peer).filter { id in id == me.id || members[id]?.status == .alive && crashVotes[id] == nil }
        let votes = eligible.filter { id in current.votes[id].map { now - $0 <= configuration.voteValidFor } ?? false }
        guard votes.count >= max(eligible.count / 2 + 1, memberCount > 2 ? 2 : 1) else { return }
        trace(.crashProven(peer, by: votes.map(\.originTag)))
        crashVotes[peer] = nil
        declareDead(member, .crashed)
    }

    mutating func received(_ accusation: Accusation, from peer: PeerID) {
        let subject = accusation.subject
        guard subject != me.id else {
            // This peer is the accused. Announce a higher incarnation, which cancels the crash vote.
            if accusation.step != .objection, accusation.incarnation >= me.incarnation {
                raiseIncarnation(above: accusation.incarnation)
            }
            return
        }
        guard let member = members[subject], member.status.isPlaced, member.record.incarnation <= accusation.incarnation else { return }
        switch accusation.step {
        case .objection:
            guard crashVotes[subject] != nil || crashVoteCooldowns[subject] == nil else { return }
            crashVoteCooldowns[subject] = now + configuration.objectionCooldown
            if crashVotes[subject] != nil {
                closeCrashVote(subject)
            }
        case .accuse, .vote:
            guard openCrashVote(about: member) else { return }
            let isVote = accusation.step == .vote
            crashVotes.change(subject) { current in
                current.isAnnounced = true
                if isVote {
                    current.votes[peer] = now
                }
            }
            if isVote {
                count(votesAbout: subject)
            }
        }
    }

    mutating func expireCrashVote(_ peer: PeerID, _ generation: UInt64) {
        if let current = crashVotes[peer], current.generation == generation {
            closeCrashVote(peer)
        }
    }

    /// Called after this process was paused. Dials rejected before the pause must not combine with later ones to trigger a vote. Each crash
    /// vote therefore keeps at most one rejection, and the pause does not count towards `rejectionSpan`.
    mutating func delayCrashVotes(by lateness: Duration) {
        crashVotes.updateAll { _, current in
            current.rejections = min(current.rejections, 1)
            current.firstRejection = current.firstRejection.map { $0 + lateness }
        }
    }
}
