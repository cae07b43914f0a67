internal import PeerCacheCore

/// Manages suspicions. The more peers confirm a suspicion, the sooner it times out. The suspected member can refute the suspicion at any
/// time. Before the member is declared dead, it is sent challenges, which are pings that tell it about the suspicion.
extension GossipMachine {
    /// Suspects a member, either because this peer's probe failed or because a full sync listed the member as dead (`deathReport`).
    mutating func suspect(_ member: Member, deathReport: Member? = nil) {
        let peer = member.record.id
        switch member.status {
        case .alive:
            put(Member(member.record, status: .suspect), over: member)
            startSuspicion(of: peer, incarnation: member.record.incarnation, accuser: me.id.originTag)
            enqueueUpdate(peer, withRecord: false, accuser: me.id.originTag, urgently: true)
        case .suspect:
            recordSuspicion(of: peer, member.record.incarnation, by: me.id.originTag)
        case .leaving:
            // A leaving member owns no slots, so the suspicion is not gossiped. The suspicion still times out, so that a member that hangs
            // does not stay `leaving` forever.
            if links.change(peer, { $0.suspicion == nil }) == true {
                startSuspicion(of: peer, incarnation: member.record.incarnation, accuser: me.id.originTag)
            }
        case .left, .dead:
            return
        }
        if let deathReport {
            links.change(peer) { $0.suspicion?.deathReport = deathReport }
        }
        if let suspicion = links[peer]?.suspicion, suspicion.periodicChallenges == 0 {
            sendPeriodicChallenge(peer, suspicion.generation)
        }
    }

    mutating func startSuspicion(of peer: PeerID, incarnation: UInt32, accuser: UInt32) {
        let count = memberCount
        let logarithm = max(1 << 16, IntegerLogarithm.base10(count))
        let shortest = scaled(configuration.period * configuration.suspicionFactor) * logarithm / (1 << 16)
        // Start at the minimum timeout if there are too few members to confirm the suspicion.
        let longest = count - 2 < configuration.confirmations ? shortest : shortest * configuration.suspicionMaxFactor
        let suspicion = Suspicion(
            incarnation: incarnation,
            startedAt: now,
            accusers: accuser == 0 ? [] : [accuser],
            minTimeout: shortest,
            maxTimeout: longest,
            generation: nextGeneration()
        )
        guard links.change(peer, { $0.suspicion = suspicion }) != nil else { return }
        scheduleTimeout(of: suspicion, about: peer)
    }

    /// Shortens the suspicion timeout because another peer has also found the member unresponsive.
    mutating func confirmSuspicion(_ peer: PeerID, by accuser: UInt32) {
        guard var suspicion = links[peer]?.suspicion, case .running = suspicion.phase, accuser != 0,
            suspicion.accusers.count <= configuration.confirmations, !suspicion.accusers.contains(accuser)
        else { return }
        suspicion.accusers.append(accuser)
        links.change(peer) { $0.suspicion = suspicion }
        scheduleTimeout(of: suspicion, about: peer)
        if members[peer]?.status == .suspect {
            enqueueUpdate(peer, withRecord: false, accuser: accuser, urgently: false)
        }
    }

    private mutating func scheduleTimeout(of suspicion: Suspicion, about peer: PeerID) {
        let at = max(deadline(of: suspicion), now)
        timers.add(.suspicion(peer, generation: suspicion.generation), at: at.nanoseconds)
    }

    private func deadline(of suspicion: Suspicion) -> Instant {
        let confirmed = max(0, suspicion.accusers.count - 1)
        var wait = suspicion.maxTimeout
        if confirmed > 0, configuration.confirmations > 0 {
            let timeoutRange = suspicion.maxTimeout - suspicion.minTimeout
            wait -= timeoutRange * IntegerLogarithm.base2(confirmed + 1) / max(1, IntegerLogarithm.base2(configuration.confirmations + 1))
        }
        return suspicion.startedAt + max(wait, suspicion.minTimeout)
    }

    mutating func suspicionTimedOut(_ peer: PeerID, _ generation: UInt64) {
        guard let member = members[peer], member.status.isPresent, var suspicion = links[peer]?.suspicion,
            suspicion.generation == generation, case .running = suspicion.phase, deadline(of: suspicion) <= now
        else { return }
        if now < suspicionsResumeAt {
            return timers.add(.suspicion(peer, generation: generation), at: suspicionsResumeAt.nanoseconds)
        }
        suspicion.phase = .verifying(deathReport: nil)
        startVerifying(peer, suspicion)
    }

    // MARK: Challenges

    mutating func sendPeriodicChallenge(_ peer: PeerID, _ generation: UInt64) {
        guard let suspicion = links[peer]?.suspicion, suspicion.generation == generation, case .running = suspicion.phase,
            suspicion.periodicChallenges < configuration.challengesMax
        else { return }
        links.change(peer) { $0.suspicion?.periodicChallenges += 1 }
        challenge(peer)
        schedule(configuration.challengeInterval, .periodicChallenge(peer, generation: generation))
    }

    private mutating func startVerifying(_ peer: PeerID, _ suspicion: Suspicion) {
        var verifying = suspicion
        verifying.generation = nextGeneration()
        verifying.finalChallenges = 0
        links.change(peer) { $0.suspicion = verifying }
        sendFinalChallenge(peer, verifying.generation)
    }

    mutating func sendFinalChallenge(_ peer: PeerID, _ generation: UInt64) {
        guard let member = members[peer], member.status.isPresent, let suspicion = links[peer]?.suspicion,
            suspicion.generation == generation, case .verifying(let report) = suspicion.phase
        else { return }
        let sentCount = suspicion.finalChallenges
        if sentCount >= configuration.finalChallenges {
            if now < suspicionsResumeAt {
                return timers.add(.finalChallenge(peer, generation: generation), at: suspicionsResumeAt.nanoseconds)
            }
            links.change(peer) { $0.suspicion = nil }
            guard let report else {
                return declareDead(member, suspicion.successor == nil ? .silent : .replaced)
            }
            return apply(report)
        }
        links.change(peer) { $0.suspicion?.finalChallenges += 1 }
        challenge(peer)
        let lastChallengeOffset = configuration.finalChallengeInterval * max(0, configuration.finalChallenges - 1)
        let wait =
            sentCount + 1 < configuration.finalChallenges
            ? configuration.finalChallengeInterval : configuration.finalChallengeTimeout - lastChallengeOffset
        schedule(scaled(wait), .finalChallenge(peer, generation: generation))
    }

    private mutating func challenge(_ peer: PeerID) {
        guard let link = links[peer], let ping = makeChallenge(for: peer) else { return }
        for open in link.open {
            send(ping, to: peer, on: open.id)
        }
        dialAdditional(peer)
    }

    /// Returns a ping that tells the member that it is suspected. All challenges of one suspicion share a sequence number.
    private mutating func makeChallenge(for peer: PeerID) -> GossipMessage? {
        guard var accused = members[peer], var suspicion = links[peer]?.suspicion else { return nil }
        if suspicion.sequence == 0 {
            sequence &+= 1
            suspicion.sequence = sequence
            links.change(peer) { $0.suspicion = suspicion }
        }
        accused.status = .suspect
        if let report = suspicion.deathReport {
            accused = report
        }
        if case .verifying(let report?) = suspicion.phase {
            accused = report
        }
        let update = MemberUpdate(accused, accuser: me.id.originTag, withRecord: false)
        return .ping(sequence: suspicion.sequence, placement: digest, updates: [update])
    }

    mutating func challengeOnNewConnection(_ peer: PeerID, on connection: ConnectionID) {
        if let ping = makeChallenge(for: peer) {
            send(ping, to: peer, on: connection)
        }
    }

    /// Challenges a member that was reported dead. The report is doubtful, because the member recently sent a frame to this peer.
    mutating func startFinalChallenges(_ report: Member, from sender: PeerID) {
        let peer = report.record.id
        guard let link = links[peer] else { return }
        if case .verifying(_?)? = link.suspicion?.phase {
            return
        }
        trace(.verdictChallenged(peer, by: sender))
        var suspicion = link.suspicion ?? Suspicion(incarnation: report.record.incarnation, startedAt: now)
        suspicion.phase = .verifying(deathReport: report)
        startVerifying(peer, suspicion)
    }

    /// Challenges a member because a different peer responded at the member's address. The challenge says `suspect` rather than `dead`,
    /// because no peer has declared the member dead yet. A false `dead` report would make the member stop trusting its stored data.
    mutating func startFinalChallenges(_ member: Member, replacedBy successor: PeerID) {
        let peer = member.record.id
        guard let link = links[peer], link.suspicion?.successor == nil else { return }
        var suspicion = link.suspicion ?? Suspicion(incarnation: member.record.incarnation, startedAt: now)
        suspicion.successor = successor
        if case .running = suspicion.phase {
            suspicion.phase = .verifying(deathReport: nil)
        }
        startVerifying(peer, suspicion)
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

    mutating func declareDead(_ member: Member, _ cause: DeathCause) {
        put(Member(member.record, status: .dead, cause: cause, since: now.hlc), over: member)
        enqueueUpdate(member.record.id, withRecord: false, urgently: true)
    }

    mutating func declareLeft(_ member: Member) {
        put(Member(member.record, status: .left, since: now.hlc), over: member)
        enqueueUpdate(member.record.id, withRecord: false, urgently: true)
    }
}
