internal import PeerCacheCore

/// Manages suspicions. The more peers confirm a suspicion, the sooner it times out. The suspected member can refute the suspicion at any
/// time. Before the member is declared dead, it is sent challenges, which are pings that tell it about the suspicion.
extension GossipMachine {
    /// Suspects a member, either because this peer's probe failed or because a full sync listed the member as dead (`deathReport`).
    mutating func suspect(_ member: Member, deathReport: Member? = nil) {
        let peer = member.record.id
        let accuser = me.id.originTag
        switch member.status {
        case .alive:
            put(Member(member.record, status: .suspect), over: member)
            startSuspicion(of: member.record, by: accuser)
            enqueueUpdate(peer, withRecord: false, accuser: accuser, urgently: true)
        case .suspect:
            recordSuspicion(of: member.record, by: accuser)
        case .leaving:
            // A leaving member owns no slots, so the suspicion is not gossiped. The suspicion still times out, so that a member that hangs
            // does not stay `leaving` forever.
            if let link = links[peer], link.suspicion == nil {
                startSuspicion(of: member.record, by: accuser)
            }
        case .left, .dead:
            return
        }

        if let deathReport {
            links.change(peer) { $0.suspicion?.deathReport = deathReport }
        }
        // Start the periodic challenges, unless they are already running. Each one schedules the next.
        if let suspicion = links[peer]?.suspicion, suspicion.periodicChallenges == 0 {
            sendPeriodicChallenge(peer, generation: suspicion.generation)
        }
    }

    /// Starts a suspicion of a leaving member whose last connection has closed without a goodbye. It was probably killed at the end
    /// of its grace period, and takeovers are waiting for it. A crash vote would not do, because a container's address disappears with
    /// its process and refuses no dial. The timeout must outlast a lease, because the member may still be serving its slots.
    mutating func suspectDisconnectedLeaver(_ member: Member) {
        let peer = member.record.id
        guard !configuration.isObserver, links[peer]?.suspicion?.isRunning != false else { return }
        let timeout = scaled(configuration.period * configuration.suspicionFactor)
        let suspicion = Suspicion(
            incarnation: member.record.incarnation,
            startedAt: now,
            minTimeout: timeout,
            maxTimeout: timeout,
            generation: nextGeneration()
        )
        links.change(peer) { $0.suspicion = suspicion }
        scheduleTimeout(of: suspicion, about: peer)
        // Only a response to a new check shows that the member is still alive.
        linkChecks[peer] = nil
        checkLink(to: peer)
    }

    /// Starts a suspicion, or confirms the existing one. `accuser` is the origin tag of the peer that found the member unresponsive.
    mutating func recordSuspicion(of record: MemberRecord, by accuser: UInt32) {
        guard let link = links[record.id] else { return }
        if link.suspicion == nil {
            startSuspicion(of: record, by: accuser)
        } else {
            confirmSuspicion(of: record.id, by: accuser)
        }
    }

    private mutating func startSuspicion(of record: MemberRecord, by accuser: UInt32) {
        let sizeFactor = max(IntegerLogarithm.one, IntegerLogarithm.base10(memberCount))
        let baseTimeout = scaled(configuration.period * configuration.suspicionFactor)
        let minTimeout = baseTimeout * sizeFactor / IntegerLogarithm.one

        // Start at the minimum timeout if there are too few members to confirm the suspicion. The suspect and its accuser cannot.
        let canBeConfirmed = memberCount - 2 >= configuration.confirmations
        let maxTimeout = canBeConfirmed ? minTimeout * configuration.suspicionMaxFactor : minTimeout

        let suspicion = Suspicion(
            incarnation: record.incarnation,
            startedAt: now,
            accusers: accuser == MemberUpdate.noAccuser ? [] : [accuser],
            minTimeout: minTimeout,
            maxTimeout: maxTimeout,
            generation: nextGeneration()
        )
        guard links.contains(record.id) else { return }
        links.change(record.id) { $0.suspicion = suspicion }
        scheduleTimeout(of: suspicion, about: record.id)
    }

    /// Shortens the suspicion timeout because another peer has also found the member unresponsive.
    private mutating func confirmSuspicion(of peer: PeerID, by accuser: UInt32) {
        guard var suspicion = links[peer]?.suspicion, suspicion.isRunning else { return }
        let isNewAccuser = accuser != MemberUpdate.noAccuser && !suspicion.accusers.contains(accuser)
        // The list holds the first accuser and up to `confirmations` others. More would not shorten the timeout any further.
        guard isNewAccuser, suspicion.accusers.count <= configuration.confirmations else { return }

        suspicion.accusers.append(accuser)
        links.change(peer) { $0.suspicion = suspicion }
        scheduleTimeout(of: suspicion, about: peer)
        if members[peer]?.status == .suspect {
            enqueueUpdate(peer, withRecord: false, accuser: accuser, urgently: false)
        }
    }

    private mutating func scheduleTimeout(of suspicion: Suspicion, about peer: PeerID) {
        let timeoutAt = max(deadline(of: suspicion), now)
        schedule(.suspicion(peer, generation: suspicion.generation), at: timeoutAt)
    }

    /// Returns when the suspicion times out. The timeout falls from its maximum to its minimum with the logarithm of the confirmations.
    private func deadline(of suspicion: Suspicion) -> Instant {
        // The first accuser started the suspicion, so it does not count as a confirmation.
        let confirmations = suspicion.accusers.count - 1
        var timeout = suspicion.maxTimeout
        if confirmations > 0, configuration.confirmations > 0 {
            let timeoutRange = suspicion.maxTimeout - suspicion.minTimeout
            let progress = IntegerLogarithm.base2(confirmations + 1)
            let fullProgress = max(1, IntegerLogarithm.base2(configuration.confirmations + 1))
            timeout -= timeoutRange * progress / fullProgress
        }
        return suspicion.startedAt + max(timeout, suspicion.minTimeout)
    }

    /// Returns the suspicion that a timer was set for, or `nil` if that suspicion or its phase has ended.
    private func currentSuspicion(of peer: PeerID, generation: UInt64) -> Suspicion? {
        guard let suspicion = links[peer]?.suspicion, suspicion.generation == generation else { return nil }
        return suspicion
    }

    mutating func suspicionTimedOut(_ peer: PeerID, generation: UInt64) {
        guard isPresent(peer), var suspicion = currentSuspicion(of: peer, generation: generation) else { return }
        guard suspicion.isRunning, deadline(of: suspicion) <= now else { return }
        if now < suspicionsResumeAt {
            schedule(.suspicion(peer, generation: generation), at: suspicionsResumeAt)
            return
        }
        suspicion.phase = .verifying(deathReport: nil)
        startVerifying(suspicion, about: peer)
    }

    // MARK: Challenges

    mutating func sendPeriodicChallenge(_ peer: PeerID, generation: UInt64) {
        guard let suspicion = currentSuspicion(of: peer, generation: generation), suspicion.isRunning else { return }
        guard suspicion.periodicChallenges < configuration.challengesMax else { return }
        links.change(peer) { $0.suspicion?.periodicChallenges += 1 }
        challenge(peer)
        schedule(.periodicChallenge(peer, generation: generation), after: configuration.challengeInterval)
    }

    private mutating func startVerifying(_ suspicion: Suspicion, about peer: PeerID) {
        var verifying = suspicion
        verifying.generation = nextGeneration()
        verifying.finalChallenges = 0
        links.change(peer) { $0.suspicion = verifying }
        sendFinalChallenge(peer, generation: verifying.generation)
    }

    /// Sends the next final challenge. If all of them have been sent and remain unanswered, declares the member dead instead.
    mutating func sendFinalChallenge(_ peer: PeerID, generation: UInt64) {
        guard let member = presentMember(peer) else { return }
        guard let suspicion = currentSuspicion(of: peer, generation: generation), !suspicion.isRunning else { return }
        guard suspicion.finalChallenges < configuration.finalChallenges else {
            handleUnansweredChallenges(of: suspicion, about: member)
            return
        }

        links.change(peer) { $0.suspicion?.finalChallenges += 1 }
        challenge(peer)
        let wait = waitAfterFinalChallenge(number: suspicion.finalChallenges + 1)
        schedule(.finalChallenge(peer, generation: generation), after: scaled(wait))
    }

    /// Returns the time until the next final challenge. After the last one, returns the remainder of `finalChallengeTimeout`.
    private func waitAfterFinalChallenge(number: Int) -> Duration {
        if number < configuration.finalChallenges {
            return configuration.finalChallengeInterval
        }
        let elapsed = configuration.finalChallengeInterval * (number - 1)
        return configuration.finalChallengeTimeout - elapsed
    }

    private mutating func handleUnansweredChallenges(of suspicion: Suspicion, about member: Member) {
        let peer = member.record.id
        if now < suspicionsResumeAt {
            schedule(.finalChallenge(peer, generation: suspicion.generation), at: suspicionsResumeAt)
            return
        }

        links.change(peer) { $0.suspicion = nil }
        if let report = suspicion.reportBeingVerified {
            applyDeathReport(report)
        } else if suspicion.successor != nil {
            declareDead(member, cause: .replaced)
        } else if let lastMessageAt, lastMessageAt > suspicion.startedAt {
            declareDead(member, cause: .silent)
        } else {
            // This peer has heard nobody, so it may be able to send but not to receive. A healthy member would then get the report, and
            // distrust its data. The member gets it only when contact returns, as after a partition.
            markDead(member, cause: .silent)
        }
    }

    private mutating func challenge(_ peer: PeerID) {
        guard let link = links[peer], let ping = makeChallenge(for: peer) else { return }
        for connection in link.open {
            send(ping, to: peer, on: connection.id)
        }
        dialAdditional(peer)
    }

    /// Returns a ping that tells the member that it is suspected. All challenges of one suspicion share a sequence number.
    private mutating func makeChallenge(for peer: PeerID) -> GossipMessage? {
        guard var accused = members[peer], var suspicion = links[peer]?.suspicion else { return nil }
        if suspicion.sequence == 0 {
            suspicion.sequence = nextSequence()
            links.change(peer) { $0.suspicion = suspicion }
        }

        if let report = suspicion.reportBeingVerified ?? suspicion.deathReport {
            accused = report
        } else {
            accused.status = .suspect
        }
        let update = MemberUpdate(accused, accuser: me.id.originTag, withRecord: false)
        return .ping(sequence: suspicion.sequence, placement: placementDigest, updates: [update])
    }

    mutating func challengeOnNewConnection(_ peer: PeerID, on connection: ConnectionID) {
        if let ping = makeChallenge(for: peer) {
            send(ping, to: peer, on: connection)
        }
    }

    /// Challenges a member that was reported dead. The report is doubtful, because the member recently sent a frame to this peer.
    mutating func startFinalChallenges(_ report: Member, from sender: PeerID) {
        let peer = report.record.id
        guard let link = links[peer], link.suspicion?.reportBeingVerified == nil else { return }
        trace(.verdictChallenged(peer, by: sender))
        var suspicion = link.suspicion ?? Suspicion(incarnation: report.record.incarnation, startedAt: now)
        suspicion.phase = .verifying(deathReport: report)
        startVerifying(suspicion, about: peer)
    }

    /// Challenges a member because a different peer responded at the member's address. The challenge says `suspect` rather than `dead`,
    /// because no peer has declared the member dead yet. A false `dead` report would make the member stop trusting its stored data.
    mutating func startFinalChallenges(_ member: Member, replacedBy successor: PeerID) {
        let peer = member.record.id
        guard let link = links[peer], link.suspicion?.successor == nil else { return }
        var suspicion = link.suspicion ?? Suspicion(incarnation: member.record.incarnation, startedAt: now)
        suspicion.successor = successor
        if suspicion.isRunning {
            suspicion.phase = .verifying(deathReport: nil)
        }
        startVerifying(suspicion, about: peer)
    }

    /// Ends the suspicion because the member responded. The member's status in the table changes only when its refutation arrives.
    mutating func clearSuspicion(_ peer: PeerID) {
        if let suspicion = links[peer]?.suspicion, suspicion.isAddressReused, let member = members[peer] {
            noteConflict(of: member.record, with: suspicion.successor)
        }
        links.change(peer) { $0.suspicion = nil }
        trace(.suspicionLifted(peer))
    }

    // MARK: Departures

    mutating func declareDead(_ member: Member, cause: DeathCause) {
        markDead(member, cause: cause)
        enqueueUpdate(member.record.id, withRecord: false, urgently: true)
    }

    private mutating func markDead(_ member: Member, cause: DeathCause) {
        put(Member(member.record, status: .dead, cause: cause, since: now.reading), over: member)
    }

    mutating func declareLeft(_ member: Member) {
        put(Member(member.record, status: .left, since: now.reading), over: member)
        enqueueUpdate(member.record.id, withRecord: false, urgently: true)
    }
}
