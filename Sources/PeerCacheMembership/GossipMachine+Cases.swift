internal import PeerCacheCore

/// Crash votes. The kernel closes a killed process's connections and refuses new ones. A member is declared crashed when a majority of its
/// watchers observe this and no peer gets a response from it. See Membership.md, "Crashes".
extension GossipMachine {
    /// The state of a crash vote on one member.
    struct Case: Sendable {
        var incarnation: UInt32
        var openedAt: Instant
        var generation: UInt64
        /// The sequence number of the pings to the member, and to the three other members that verify this peer's own connectivity.
        var sequence: UInt64
        /// Whether this peer is one of the member's watchers, which must dial it and may vote.
        var isWatched: Bool
        var firstRejection: Instant?
        var rejections = 0
        /// Whether this peer has sent or received an accusation in this crash vote.
        var isPublic = false
        /// The first other members that sent a frame after the crash vote opened. Only as many as are needed for voting are kept.
        var heard: [PeerID] = []
        /// The time of each voter's latest vote.
        var votes = SortedMap<PeerID, Instant>()
    }

    private static let selfCheckMembers = 3
    /// How long a crash vote stays open. If it has no result by then, the decision is left to the probes.
    private static let caseLimit = Duration.seconds(5)
    private static let voteAgainAfter = Duration.milliseconds(500)

    // MARK: Opening

    /// Opens a crash vote unless one is already open, and returns whether one is open now. No vote is opened if the member is not placed,
    /// was cleared recently, or `casesMax` has been reached.
    @discardableResult mutating func openCase(about member: Member) -> Bool {
        let peer = member.record.id
        if cases.contains(peer) { return true }
        guard !configuration.isObserver, member.status.isPlaced, rests[peer] == nil else { return false }
        guard cases.count < configuration.casesMax else {
            trace(.casesFull(peer))
            return false
        }
        sequence &+= 1
        let isWatched = watchers(of: peer).contains(me.id)
        let new = Case(
            incarnation: member.record.incarnation, openedAt: now, generation: nextGeneration(), sequence: sequence, isWatched: isWatched)
        cases[peer] = new
        trace(.caseOpened(peer))
        let request = GossipMessage.ping(sequence: new.sequence, placement: digest, claims: [])
        for open in links[peer]?.open ?? [] { send(request, to: peer, on: open.id) }
        after(Self.caseLimit, .caseReview(peer, generation: new.generation))
        guard isWatched else { return true }
        for other in randomMembers(Self.selfCheckMembers, except: cases.keys) { post(request, to: other) }
        after(random.duration(upTo: configuration.redialJitter), .caseDial(peer, generation: new.generation))
        return true
    }

    mutating func dialForCase(_ peer: PeerID, _ generation: UInt64) {
        guard let current = cases[peer], current.generation == generation, let member = members[peer], canDial(member.record.address) else {
            return
        }
        after(configuration.caseDialEvery, .caseDial(peer, generation: generation))
        guard dials.count < configuration.dialsMax else { return }
        startDial(to: member.record.address, .evidence(peer), expecting: peer, limit: configuration.caseDialLimit)
    }

    // MARK: Evidence

    /// Records that a dial to the member was refused, or that another cluster responded at its address.
    mutating func rejected(_ peer: PeerID) {
        guard let member = members[peer], member.status.isPlaced, openCase(about: member) else { return }
        let isFirst = cases.change(peer) { current in
            current.rejections += 1
            if current.firstRejection == nil { current.firstRejection = now }
            return current.isWatched && current.rejections == 1
        }
        if isFirst == true {
            cases.change(peer) { $0.isPublic = true }
            tell(.accuse, about: peer, member.record.incarnation)
            if member.status == .alive { suspect(member) }
        }
        vote(about: peer)
    }

    mutating func heardInCases(_ peer: PeerID) {
        for subject in cases.keys where subject != peer {
            let counts = cases.change(subject) { current in
                guard current.heard.count < 2, !current.heard.contains(peer) else { return false }
                current.heard.append(peer)
                return true
            }
            if counts == true { vote(about: subject) }
        }
    }

    /// Cancels the crash vote on `peer` if `sequence` acknowledges one of the vote's pings.
    mutating func answerOfCase(_ peer: PeerID, _ sequence: UInt64) {
        if let current = cases[peer], current.sequence == sequence { answeredInCase(peer) }
    }

    /// Cancels the crash vote if the connection was dialled after the vote opened. Any other new connection is verified with a ping.
    mutating func connectedInCase(_ peer: PeerID, on connection: ConnectionID, dialledAt: Instant?) {
        guard let current = cases[peer] else { return }
        if let dialledAt, dialledAt >= current.openedAt { return answeredInCase(peer) }
        send(.ping(sequence: current.sequence, placement: digest, claims: []), to: peer, on: connection)
    }

    /// Cancels the crash vote because the member is alive, and sends an objection to the watchers if other peers know about the vote.
    private mutating func answeredInCase(_ peer: PeerID) {
        guard let current = cases[peer] else { return }
        closeCase(peer)
        guard current.isPublic else { return }
        rests[peer] = now + configuration.objectionRest
        tell(.objection, about: peer, current.incarnation)
    }

    private mutating func closeCase(_ peer: PeerID) {
        cases[peer] = nil
        trace(.caseClosed(peer))
        if links[peer]?.open.isEmpty == true, keepsConnection(to: peer) { dialSoon(peer) }
    }

    /// Ends the crash vote if the member is no longer placed or has announced a higher incarnation.
    mutating func settleCase(of member: Member) {
        guard let current = cases[member.record.id] else { return }
        if !member.status.isPlaced {
            cases[member.record.id] = nil
        } else if member.record.incarnation > current.incarnation {
            closeCase(member.record.id)
        }
    }

    // MARK: Votes

    private mutating func tell(_ step: Accusation.Step, about peer: PeerID, _ incarnation: UInt32) {
        let message = GossipMessage.accusation(Accusation(step, peer, incarnation: incarnation))
        for watcher in watchers(of: peer) where watcher != me.id { post(message, to: watcher) }
    }

    /// Casts this peer's vote if it has enough evidence, and then counts the votes.
    private mutating func vote(about peer: PeerID) {
        guard let current = cases[peer], current.isWatched, let first = current.firstRejection else { return }
        let span = memberCount <= 2 ? configuration.rejectionSpanOfTwo : configuration.rejectionSpan
        let others = max(0, min(2, memberCount - 2))
        guard current.rejections >= configuration.rejectionsMin, now - first >= span, current.heard.count >= others, healthScore <= 1,
            now >= votesAt
        else { return }
        if let last = current.votes[me.id], now - last < Self.voteAgainAfter { return }
        cases.change(peer) { $0.votes[me.id] = now }
        trace(.voted(peer))
        tell(.vote, about: peer, current.incarnation)
        count(votesAbout: peer)
    }

    /// Declares the crash if a majority of the unsuspected watchers have voted. With more than two members, this takes at least two votes.
    private mutating func count(votesAbout peer: PeerID) {
        guard let current = cases[peer], let member = members[peer] else { return }
        let eligible = watchers(of: peer).filter { id in id == me.id || members[id]?.status == .alive && cases[id] == nil }
        let votes = eligible.filter { id in current.votes[id].map { now - $0 <= configuration.voteValidFor } ?? false }
        guard votes.count >= max(eligible.count / 2 + 1, memberCount > 2 ? 2 : 1) else { return }
        trace(.crashProven(peer, by: votes.map(\.originTag)))
        cases[peer] = nil
        declareDead(member, .crashed)
    }

    /// Handles an accusation, vote or objection from another peer.
    mutating func heard(_ accusation: Accusation, from peer: PeerID) {
        let subject = accusation.subject
        guard subject != me.id else {
            // This peer is the accused. Announce a higher incarnation, which cancels the crash vote.
            if accusation.step != .objection, accusation.incarnation >= me.incarnation { raiseIncarnation(above: accusation.incarnation) }
            return
        }
        guard let member = members[subject], member.status.isPlaced, member.record.incarnation <= accusation.incarnation else { return }
        switch accusation.step {
        case .objection:
            guard cases[subject] != nil || rests[subject] == nil else { return }
            rests[subject] = now + configuration.objectionRest
            if cases[subject] != nil { closeCase(subject) }
        case .accuse, .vote:
            guard openCase(about: member) else { return }
            let isVote = accusation.step == .vote
            cases.change(subject) { current in
                current.isPublic = true
                if isVote { current.votes[peer] = now }
            }
            if isVote { count(votesAbout: subject) }
        }
    }

    /// Closes a crash vote that has timed out.
    mutating func reviewCase(_ peer: PeerID, _ generation: UInt64) {
        if let current = cases[peer], current.generation == generation { closeCase(peer) }
    }

    /// Discounts the rejections seen before a local pause, so that they do not add up with later ones.
    mutating func delayCases(by lateness: Duration) {
        cases.updateAll { _, current in
            current.rejections = min(current.rejections, 1)
            current.firstRejection = current.firstRejection.map { $0 + lateness }
        }
    }
}
