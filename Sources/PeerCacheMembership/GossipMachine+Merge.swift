internal import PeerCacheCore

extension GossipMachine {
    private static let fetchesPerMessage = 64

    /// Where a member entry came from. The source decides whether this peer verifies the entry first, and whether it gossips the entry.
    enum Source {
        /// This peer observed the member's state directly.
        case firstHand
        /// The entry arrived in a gossip update. For a suspicion, `accuser` is the origin tag of the suspecting peer.
        case gossip(PeerID, accuser: UInt32)
        /// The entry arrived in a full sync.
        case table(PeerID)
    }

    /// Merges gossip updates and fetches any missing records. Returns `true` if an update reports this peer as suspect or dead.
    mutating func mergeUpdates(_ updates: [MemberUpdate], from sender: PeerID, on connection: ConnectionID) -> Bool {
        guard updates.count <= configuration.membersMax else {
            trace(.messageTooLarge(from: sender, members: updates.count))
            return false
        }
        var missing: [PeerID] = []
        var isAccused = false
        for update in updates {
            if update.id == me.id {
                // Another process seems to be using this peer's ID. Fetch that process's record to learn its address.
                if update.record == nil, update.status != .left, indicatesDuplicate(update), canVerifyDuplicate {
                    missing.append(me.id)
                }
                if handleUpdateAboutSelf(update) {
                    isAccused = true
                }
            } else if let record = update.record ?? knownRecord(for: update) {
                let member = Member(record, status: update.status, cause: update.cause, since: update.since)
                merge(member, .gossip(sender, accuser: update.accuser))
            } else if isNewer(update), missing.count < Self.fetchesPerMessage {
                missing.append(update.id)
            }
        }
        if !missing.isEmpty {
            send(.fetch(missing), to: sender, on: connection)
        }
        return isAccused
    }

    /// Looks up the record that an update refers to, and returns a copy with the update's incarnation. Returns `nil` if it is unknown.
    private func knownRecord(for update: MemberUpdate) -> MemberRecord? {
        guard var record = members[update.id]?.record, record.hlc == update.recordTimestamp else { return nil }
        record.incarnation = update.incarnation
        return record
    }

    private func isNewer(_ update: MemberUpdate) -> Bool {
        if !update.status.isPresent, update.since < departedCutoff {
            return false
        }
        guard let known = members[update.id] else { return true }
        return known.status != .left && update.incarnation > known.record.incarnation
    }

    /// Merges an entry into the table if it supersedes the local one.
    mutating func merge(_ received: Member, _ source: Source) {
        let id = received.record.id
        if let problem = received.record.problem {
            return trace(.recordRefused(id, problem))
        }
        if id == me.id {
            handleUpdateAboutSelf(MemberUpdate(received, withRecord: true))
            return
        }
        let remote = normalized(received)
        // Departed members are purged every hour. Do not add one back from a peer that has not purged it yet.
        if !remote.status.isPresent, remote.since < departedCutoff {
            return
        }
        let local = members[id]
        let result = local?.merged(with: remote) ?? remote
        guard result != local else {
            if case .gossip(_, let accuser) = source, let local, remote.status == .suspect, local.status == .suspect,
                local.record.incarnation == remote.record.incarnation
            {
                recordSuspicion(of: id, local.record.incarnation, by: accuser)
            }
            return
        }
        if let local, local.status.isPresent, result.status == .dead, !configuration.isObserver {
            switch source {
            case .gossip(let sender, _):
                if hasRecentFrame(id) {
                    return startFinalChallenges(remote, from: sender)
                }
            case .table(let sender):
                if local.status == .alive || hasRecentFrame(id) {
                    return verifySyncedDeath(remote, local, from: sender)
                }
            case .firstHand:
                break
            }
        }
        if result.status.isPresent, local?.status.isPresent != true, let existing = originTags[id.originTag], existing != id {
            // The origin tag is already taken. The peer that started later must generate a new ID.
            if existing == me.id {
                verifyDuplicate(result.record)
            }
            return trace(.originTagTaken(id: id, holder: existing))
        }
        guard local != nil || makeRoom(for: remote) else { return }
        adopt(result, over: local, source)
    }

    /// Handles a death reported by a full sync. The report may date from a partition that has since healed, so the member may refute it.
    private mutating func verifySyncedDeath(_ report: Member, _ local: Member, from sender: PeerID) {
        if hasRecentFrame(report.record.id) {
            startFinalChallenges(report, from: sender)
        } else {
            suspect(local, deathReport: report)
        }
    }

    /// Applies a death report after the member has failed to respond to its challenges.
    mutating func apply(_ report: Member) {
        guard let local = members[report.record.id] else { return }
        let result = local.merged(with: report)
        if result != local {
            adopt(result, over: local, .gossip(me.id, accuser: 0))
        }
    }

    private mutating func adopt(_ result: Member, over local: Member?, _ source: Source) {
        let id = result.record.id
        put(result, over: local)
        let accuser: UInt32 =
            if case .gossip(_, let accuser) = source {
                accuser
            } else {
                0
            }
        if result.status == .suspect, !configuration.isObserver {
            recordSuspicion(of: id, result.record.incarnation, by: accuser)
        }
        if case .table = source, !gossipsSyncedEntries {
            return
        }
        let hasNewRecord = local?.record.hlc != result.record.hlc
        let isFirstHand =
            if case .firstHand = source {
                true
            } else {
                false
            }
        let isUrgent = local.map { $0.status != result.status } ?? isFirstHand
        let withRecord = hasNewRecord || local?.status.isPresent != true && result.status.isPresent
        enqueueUpdate(id, withRecord: withRecord, accuser: accuser, urgently: isUrgent)
    }

    /// Whether to gossip entries received in a full sync. A peer that has just joined does not, because the others already know them.
    private var gossipsSyncedEntries: Bool { firstContactAt.map { now - $0 > configuration.resyncAfterSilence } ?? false }

    mutating func recordSuspicion(of id: PeerID, _ incarnation: UInt32, by accuser: UInt32) {
        switch links.change(id, { $0.suspicion == nil }) {
        case true?:
            startSuspicion(of: id, incarnation: incarnation, accuser: accuser)
        case false?:
            confirmSuspicion(id, by: accuser)
        case nil:
            break
        }
    }

    /// Sanitizes a received entry, so that only `dead` members have a cause and no departure time is in the future.
    private func normalized(_ received: Member) -> Member {
        var member = received
        if received.status != .dead {
            member.cause = nil
        } else if received.cause == nil {
            member.cause = .silent
        }
        // Observers ignore suspicions, because observers are not notified when a suspicion is lifted.
        if configuration.isObserver, received.status == .suspect {
            member.status = .alive
        }
        member.since = received.status.isPresent ? 0 : min(received.since, now.hlc)
        return member
    }

    private mutating func makeRoom(for newcomer: Member) -> Bool {
        if members.count < configuration.membersMax {
            return true
        }
        if newcomer.status.isPresent, let oldest = oldestDeparted() {
            purge(oldest)
            return true
        }
        trace(.tableFull(newcomer.record.id))
        return false
    }
}
