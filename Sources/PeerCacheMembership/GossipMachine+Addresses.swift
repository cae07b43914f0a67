internal import PeerCacheCore

/// Detects address reuse, checks that advertised addresses are reachable, and retries dead members.
extension GossipMachine {
    /// The kinds of warnings that are rate-limited.
    enum Warning: Comparable, Sendable {
        case duplicate
        case duplicateSuspected
        case unreachable
        case conflict(PeerID)
    }

    private static let warningsMax = 1_024
    /// A member that has been dead for longer than this is retried only if discovery still lists its address.
    private static let unlistedRetryFor = Duration.seconds(3_600)
    /// When a member dies, this peer dials one dead member per second for this long.
    private static let recentDeathWindow = Duration.seconds(10)
    private static let dialBacksMax = 2

    private func hasWarned(_ warning: Warning) -> Bool {
        warnings[warning].map { now - $0 < configuration.warningEvery } ?? false
    }

    mutating func shouldWarn(_ warning: Warning) -> Bool {
        if hasWarned(warning) {
            return false
        }
        if warnings.count >= Self.warningsMax {
            warnings.removeAll { _, at in now - at >= configuration.warningEvery }
            if warnings.count >= Self.warningsMax {
                return false
            }
        }
        warnings[warning] = now
        return true
    }

    // MARK: Address reuse

    /// Called when `peer` has responded at `address`. If another member advertises the same address, `peer` has probably replaced it. This
    /// peer pings the old member and declares it dead if there is no response.
    mutating func challengeOtherMembers(_ peer: PeerID, at address: PeerAddress) {
        if configuration.isObserver {
            return
        }
        for member in members.values where member.record.address == address && member.status.isPresent {
            let id = member.record.id
            if id == peer || id == me.id || hasWarned(.conflict(id)) {
                continue
            }
            startFinalChallenges(member, replacedBy: peer)
        }
    }

    /// Dials any other member that advertises the same address as `peer`, to find out which process really listens there. The advertised
    /// address alone does not prove that `peer` has replaced the other member.
    mutating func verifyAddressOwners(_ address: PeerAddress, _ peer: PeerID) {
        for member in members.values where member.record.address == address && member.status.isPresent {
            if member.record.id != peer, member.record.id != me.id {
                dialAdditional(member.record.id)
            }
        }
    }

    /// Reports that two members respond at the same address. The conflict will not trigger another challenge of `old` for `warningEvery`.
    mutating func noteConflict(of old: MemberRecord, with successor: PeerID?) {
        let other =
            successor
            ?? members.values.first { $0.status.isPresent && $0.record.id != old.id && $0.record.address == old.address }?.record.id
        if let other, shouldWarn(.conflict(old.id)) {
            emit(.addressConflict(old.id, other))
        }
    }

    // MARK: Advertised address

    /// Connects back to a new member's advertised address to check that other peers can reach it.
    mutating func dialBack(_ record: MemberRecord) {
        guard dials.count < configuration.dialsMax, canDial(record.address) else { return }
        links.change(record.id) { $0.dialBacks += 1 }
        startDial(to: record.address, .dialBack(record.id), expecting: record.id, limit: configuration.dialTimeout)
    }

    mutating func dialBackFailed(_ peer: PeerID, _ address: PeerAddress) {
        guard let member = members[peer], member.status.isPresent, member.record.address == address, let link = links[peer],
            !link.open.isEmpty
        else { return }
        if link.dialBacks < Self.dialBacksMax {
            return dialBack(member.record)
        }
        sendOrQueue(.unreachable(address), to: peer)
    }

    // MARK: Dead members

    /// Dials a random dead member. This is the only way to heal a partition whose sides have declared each other dead. O(members).
    /// Most partitions are short, so retries slow down over time. They run every second just after a death, and later at `retryEvery`. A
    /// member that has been dead for 10 minutes is only retried at `retryEverySlow`.
    mutating func retryDeadMember() {
        let includesOld = slowRetryAt <= now
        if includesOld {
            slowRetryAt = now + (configuration.retryEverySlow - configuration.retryEvery / 2)
        }
        var usedAddresses: Set<PeerAddress> = []  // Never iterated, so its order cannot affect determinism.
        for member in members.values where member.status.isPresent {
            usedAddresses.insert(member.record.address)
        }
        var dead: [Member] = []
        var recent: [Member] = []
        for member in members.values where member.status == .dead && !usedAddresses.contains(member.record.address) {
            let diedAt = HybridLogicalClock.milliseconds(of: min(now.hlc, member.since))
            let age = Duration.milliseconds(Int64(clamping: now.clusterMilliseconds - diedAt))
            if age >= configuration.retryFastFor, !includesOld {
                continue
            }
            if age >= Self.unlistedRetryFor, !seeds.isEmpty, seeds[member.record.address] == nil {
                continue
            }
            guard links[member.record.id] == nil, canDial(member.record.address) else { continue }
            dead.append(member)
            if age < Self.recentDeathWindow {
                recent.append(member)
            }
        }
        retryAt = now + random.jittered(recent.isEmpty ? configuration.retryEvery : retryEveryRecent)
        // Prefer members that died recently. Every other retry chooses among all dead members, so that the rest are still dialled.
        retries &+= 1
        if recent.isEmpty || retries.isMultiple(of: 2) {
            recent = dead
        }
        guard dials.count < configuration.dialsMax, let member = recent.randomElement(using: &random) else { return }
        startDial(to: member.record.address, .deadMember, expecting: member.record.id, limit: configuration.dialTimeout)
    }

    mutating func retrySoon() {
        let nextRetry = now + random.jittered(retryEveryRecent)
        retryAt = retryAt.map { min($0, nextRetry) }
    }

    private var retryEveryRecent: Duration { min(.seconds(1), configuration.retryEvery) }
}
