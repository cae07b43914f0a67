internal import PeerCacheCore

/// Applies changes to the member table, updates the state derived from it, and enforces its size limits.
extension GossipMachine {
    /// Stores another member's entry. All changes to such entries go through this method.
    mutating func put(_ member: Member, over old: Member?) {
        let id = member.record.id
        members[id] = member
        updateCounts(old, -1)
        updateCounts(member, 1)
        tableChanged = true
        if old?.status.isPlaced == true, member.status == .dead {
            deathCount += 1
            deaths[id] = deathCount
        }
        if old?.status == .dead, member.status.isPlaced {
            deaths[id] = nil
        }
        if old?.status.isPlaced == true, member.status == .leaving || member.status == .left {
            leftCount += 1
        }
        endObsoleteSuspicion(of: member)
        if member.status.isPresent, old?.cause == .replaced {
            noteConflict(of: member.record, with: nil)
        }
        if let old, old.status.isPresent == member.status.isPresent {
            if old.record.address != member.record.address {
                seedsChanged = true
                dialSoon(id)
            }
        } else if member.status.isPresent {
            seedsChanged = true
            originTags[id.originTag] = id
            addToProbeRound(id)
            startLink(to: id)
        } else {
            seedsChanged = true
            if originTags[id.originTag] == id {
                originTags[id.originTag] = nil
            }
            dropLink(to: id)
            if member.status == .dead {
                retrySoon()
            }
        }
        updateCrashVote(of: member)
        notifyReturningMember(on: member, over: old)
        emitEvents(member, over: old)
    }

    private mutating func endObsoleteSuspicion(of member: Member) {
        let id = member.record.id
        guard let suspicion = links[id]?.suspicion else { return }
        if member.status.isPresent, member.record.incarnation <= suspicion.incarnation {
            return
        }
        links.change(id) { $0.suspicion = nil }
        if member.status.isPresent, suspicion.isAddressReused {
            noteConflict(of: member.record, with: suspicion.successor)
        }
    }

    /// Tells a member that has returned from `dead` that it was declared dead, because the member may not know. For example, a paused
    /// process may wake up and refute an old suspicion. That refutation also overrides the death report, which the process never saw. This
    /// peer sends the report now, and repeats it on every new connection until the member raises its incarnation again.
    private mutating func notifyReturningMember(on member: Member, over old: Member?) {
        let id = member.record.id
        guard member.status.isPresent, let old, old.record.incarnation < member.record.incarnation else { return }
        let report = old.status == .dead ? MemberUpdate(old, withRecord: false) : nil
        links.change(id) { $0.deathReport = report }
        guard let report, let link = links[id], let connection = preferredConnection(link) else { return }
        send(.updates(placement: digest, [report]), to: id, on: connection)
    }

    /// Adds the member to the counts and digests if `change` is 1, or removes it if `change` is -1.
    private mutating func updateCounts(_ member: Member?, _ change: Int) {
        guard let member else { return }
        if member.status.isPlaced {
            placedCount += change
        }
        if member.status == .suspect {
            suspectCount += change
        }
        if !member.status.isPresent {
            departedCount += change
        }
        digest = change > 0 ? digest &+ member.digestPart : digest &- member.digestPart
        secondDigest = change > 0 ? secondDigest &+ member.secondDigestPart : secondDigest &- member.secondDigestPart
    }

    private mutating func emitEvents(_ member: Member, over old: Member?) {
        guard member.status.isPresent || old?.status.isPresent == true else { return }  // Changes to departed members produce no events.
        let id = member.record.id
        switch old?.status {
        case nil:
            emit(.joined(member.record))
        case .dead:
            emit(.returned(member.record))
        default:
            if let old, member.status.isPresent, !old.record.hasSameContents(as: member.record) {
                emit(.updated(member.record))
            }
        }
        guard old?.status != member.status else { return }
        switch member.status {
        case .alive:
            if old?.status == .suspect {
                emit(.refuted(id))
            }
        case .suspect:
            emit(.suspected(id))
        case .leaving:
            emit(.leaving(id))
        case .left:
            emit(.left(id))
        case .dead:
            emit(.dead(id, cause: member.cause ?? .silent))
        }
    }

    mutating func setOwnStatus(_ status: MemberStatus, withRecord: Bool) {
        if configuration.isObserver {
            return
        }
        let old = members[me.id]
        let member = Member(me, status: status, since: status == .left ? now.hlc : 0)
        members[me.id] = member
        updateCounts(old, -1)
        updateCounts(member, 1)
        tableChanged = true
        enqueueUpdate(me.id, withRecord: withRecord, urgently: true)
    }

    /// Purges departed members if there are too many, and emits `placementChanged` if the digest changed. Called after each input.
    mutating func commitTableChanges() {
        if seedsChanged, seedsAt == nil, stage == .joined, !seeds.isEmpty {
            seedsAt = now + (seeds.count <= 64 ? Duration.milliseconds(50) : .milliseconds(500))
        }
        seedsChanged = false
        guard tableChanged else { return }
        version += 1
        let limit = max(configuration.departedMax, 4 * presentCount)
        if departedCount > limit {
            for member in departed().prefix(departedCount - limit) {
                purge(member)
            }
        }
        tableChanged = false
        if digest != announcedDigest {
            announcedDigest = digest
            emit(.placementChanged(digest: digest))
        }
    }

    /// Returns the `dead` and `left` members, oldest departure first.
    func departed() -> [Member] {
        members.values.filter { !$0.status.isPresent && $0.record.id != me.id }
            .sorted { ($0.since, $0.record.id) < ($1.since, $1.record.id) }
    }

    /// Returns the member that departed first. This avoids the sort in ``departed()``, because it runs on every join if the table is full.
    func oldestDeparted() -> Member? {
        if departedCount == 0 {
            return nil
        }
        let departed = members.keys.indices.lazy.filter { !members.values[$0].status.isPresent && members.keys[$0] != me.id }
        return departed.min { members.values[$0].since < members.values[$1].since }.map { members.values[$0] }
    }

    /// Purges a departed member because it is old or space is short. Advances `departedCutoff`, so that gossip cannot add the member back.
    mutating func purge(_ member: Member) {
        departedCutoff = max(departedCutoff, member.since == .max ? .max : member.since + 1)
        drop(member)
    }

    mutating func drop(_ member: Member) {
        let id = member.record.id
        updateCounts(members[id], -1)
        members[id] = nil
        deaths[id] = nil
        crashVoteCooldowns[id] = nil
        queue.remove(id)
        tableChanged = true
    }

    /// Purges old departed members. The cutoff advances in whole hours, so that peers purge the same members despite slight clock skew.
    mutating func advanceCutoff() {
        let hours = now.clusterMilliseconds / 3_600_000
        let cutoff = HybridLogicalClock.reading(atMilliseconds: (hours - min(hours, configuration.departedHours)) * 3_600_000)
        guard cutoff > departedCutoff else { return }
        departedCutoff = cutoff
        for member in departed() where member.since < cutoff {
            purge(member)
        }
    }
}
