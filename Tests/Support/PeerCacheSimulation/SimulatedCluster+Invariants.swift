internal import PeerCacheCore
internal import PeerCacheMembership

/// The membership invariants, which are checked after every input.
extension SimulatedCluster {
    // MARK: Events

    func record(_ event: MembershipEvent, by peer: SimulatedPeer) {
        switch event {
        case .joined(let record):
            counts.joined += 1
            if let subject = numbers[record.id], peers[subject].isForeign != peer.isForeign {
                recordViolation("peer \(peer.number) accepted peer \(subject) of another cluster as a member")
            }
        case .suspected:
            counts.suspected += 1
        case .refuted:
            counts.refuted += 1
        case .returned:
            counts.returned += 1
        case .left:
            counts.left += 1
        case .duplicateIdentity:
            restartWithNewIdentity(peer)
        case .addressUnreachable:
            counts.unreachable += 1
        case .dead(let id, let cause):
            counts.dead += 1
            recordDeath(id, cause, by: peer)
        default:
            break
        }
        onEvent?(peer.number, event)
    }

    /// Rejoins with a new identity and a new `GossipMachine`, as the library must when it detects a duplicate identity.
    private func restartWithNewIdentity(_ peer: SimulatedPeer) {
        if !cloned.contains(peer.id) {
            recordViolation("peer \(peer.number) wrongly detected a duplicate of its identity")
        }
        after(1_000_000) { cluster in
            guard peer.isUp else { return }
            cluster.counts.identityChanges += 1
            cluster.end(peer, isSilent: false)
            cluster.start(seat: peer.seat)
        }
    }

    private func recordDeath(_ id: PeerID, _ cause: DeathCause, by peer: SimulatedPeer) {
        guard let subject = numbers[id], !cloned.contains(id), peers[subject].isUp, !peers[subject].hasLeft else { return }
        let incarnation = peer.machine.snapshot().member(id)?.record.incarnation ?? 0
        if let last = reportedIncarnations[id], last >= incarnation {
            return
        }
        reportedIncarnations[id] = incarnation
        let isExcused = disturbedUntil[peers[subject].seat] > time
        falsePositives.append(
            FalsePositive(
                at: time,
                observer: peer.number,
                subject: subject,
                cause: cause,
                incarnation: incarnation,
                isExcused: isExcused
            )
        )
    }

    // MARK: Tables

    func checkTable(of peer: SimulatedPeer) {
        let view = peer.machine.snapshot()
        guard view.version != peer.version else { return }
        peer.version = view.version
        mix(.table, view.digest, view.version, peer)
        if checksEveryChange {
            compare(view, at: peer)
        }
    }

    /// Checks every member table now, even if ``checksEveryChange`` is off.
    package func checkTables() {
        for peer in peers where peer.isUp {
            compare(peer.machine.snapshot(), at: peer)
        }
    }

    /// Checks a peer's membership view against its previous view. Both member lists are sorted by ID.
    private func compare(_ view: MembershipView, at peer: SimulatedPeer) {
        var known: [KnownMember] = []
        known.reserveCapacity(view.members.count)
        var position = 0
        var present = 0
        for member in view.members {
            let now = KnownMember(id: member.record.id, incarnation: member.record.incarnation, status: member.status)
            if let last = known.last, last.id >= now.id {
                recordViolation("peer \(peer.number) has an unsorted member table")
            }
            known.append(now)
            if member.status.isPresent {
                present += 1
            }
            while position < peer.known.count, peer.known[position].id < now.id {
                position += 1
            }
            if position < peer.known.count, peer.known[position].id == now.id {
                checkTransition(from: peer.known[position], to: now, at: peer)
            }
            checkProvenance(member, at: peer)
        }
        if let ownMember = view.member(peer.id) {
            if ownMember.status == .dead || ownMember.status == .suspect {
                recordViolation("peer \(peer.number) considers itself \(ownMember.status)")
            }
        } else {
            recordViolation("peer \(peer.number) is not in its own table")
        }
        let departed = view.members.count - present
        if departed > max(scenario.configuration.departedMax, 4 * max(1, present)) {
            recordViolation("peer \(peer.number) keeps \(departed) departed members with only \(present) present")
        }
        peer.known = known
    }

    /// Checks that incarnations never decrease and that stale gossip does not revive a dead or departed member.
    private func checkTransition(from old: KnownMember, to new: KnownMember, at peer: SimulatedPeer) {
        let subject = { "of \(self.numbers[new.id].map(String.init) ?? new.id.description) at peer \(peer.number)" }
        if new.incarnation < old.incarnation {
            recordViolation("incarnation \(subject()) fell from \(old.incarnation) to \(new.incarnation)")
        }
        if old.status == .left, new.status != .left {
            recordViolation("a member that had left came back as \(new.status), \(subject())")
        }
        if old.status == .dead, new.status != .dead, new.status != .left, new.incarnation <= old.incarnation {
            recordViolation("dead became \(new.status) at incarnation \(new.incarnation), \(subject())")
        }
        if old.status == .leaving, new.status == .suspect || new.status == .alive, new.incarnation <= old.incarnation {
            recordViolation("leaving became \(new.status) at incarnation \(new.incarnation), \(subject())")
        }
    }

    /// Checks that no peer invents an announcement on behalf of another member. Only the member itself may raise its incarnation or set its
    /// status to `leaving` or `left`.
    private func checkProvenance(_ member: Member, at peer: SimulatedPeer) {
        guard let number = numbers[member.record.id] else {
            return recordViolation("peer \(peer.number) knows a member that never started")
        }
        let subject = peers[number]
        if !cloned.contains(member.record.id), member.record.incarnation > subject.machine.me.incarnation {
            recordViolation("peer \(peer.number) has \(number) at incarnation \(member.record.incarnation), which was never issued")
        }
        if member.status == .leaving || member.status == .left, !subject.hasLeft {
            recordViolation("peer \(peer.number) considers \(number) \(member.status), but that peer never announced it")
        }
    }

    // MARK: The end of a run

    /// Runs the scenario and the healing phase that follows. Returns the violations in chronological order.
    package func run() -> [String] {
        start()
        advance(to: scenario.length)
        heal()
        let healed = advance(upTo: scenario.healLimit, step: 250_000_000) { $0.agrees }
        if healed == nil {
            recordViolation("views differ \(scenario.healLimit / 1_000_000_000) s after the network healed")
        }
        // The last faults may have started timers. Let those timers fire, and check that no further member is declared dead.
        advance(by: 20_000_000_000)
        if healed != nil, !agrees {
            recordViolation("views diverged again after converging")
        }
        // Wait for pending suspicions to expire. A member that never hears that it is suspected cannot refute the suspicion, which then
        // lasts up to 18 s. It can last 8 times as long if the suspecting peer has poor local health.
        if present.contains(where: { !peers[$0].machine.isQuiescent }) {
            _ = advance(upTo: 150_000_000_000, step: 250_000_000) { cluster in
                cluster.present.allSatisfy { cluster.peers[$0].machine.isQuiescent }
            }
        }
        for number in present where !peers[number].machine.isQuiescent {
            recordViolation("peer \(number) is not quiescent long after the last fault")
        }
        checkTables()
        for death in falsePositives where !death.isExcused {
            recordViolation("peer \(death.observer) declared \(death.subject) dead (\(death.cause)) although no fault affected it")
        }
        if counts.messages == 0 || present.count > 1 && counts.joined == 0 {
            recordViolation("the run exercised nothing")
        }
        if !scenario.faults.isEmpty, counts.faultsApplied == 0 {
            recordViolation("no fault had a target")
        }
        return violations
    }
}
