internal import PeerCacheCore

/// Merges member entries from handshakes, gossip and full syncs into the member table.
extension GossipMachine {
    /// The maximum number of unknown records that one gossip message can make this peer fetch.
    private static let fetchesPerMessage = 64

    /// Where a member entry came from. The source decides whether this peer verifies the entry first, and whether it gossips the entry.
    enum Source: Equatable {
        /// This peer observed the member's state directly.
        case firstHand
        /// The entry arrived in a gossip update. For a suspicion, `accuser` is the origin tag of the suspecting peer.
        case gossip(PeerID, accuser: UInt32)
        /// The entry arrived in a full sync.
        case table(PeerID)

        /// The peer that sent the entry, or `nil` if this peer observed the member itself.
        var sender: PeerID? {
            switch self {
            case .firstHand:
                nil
            case .gossip(let sender, _), .table(let sender):
                sender
            }
        }

        var accuser: UInt32 {
            guard case .gossip(_, let accuser) = self else { return MemberUpdate.noAccuser }
            return accuser
        }
    }

    /// Merges gossip updates and fetches any missing records. Returns `true` if an update reports this peer as suspect or dead.
    mutating func mergeUpdates(_ updates: [MemberUpdate], from sender: PeerID, on connection: ConnectionID) -> Bool {
        guard updates.count <= configuration.membersMax else {
            trace(.messageTooLarge(from: sender, members: updates.count))
            return false
        }
        var missingRecords: [PeerID] = []
        var isAccused = false
        for update in updates {
            if update.id == me.id {
                if needsRecordOfDuplicate(update) {
                    missingRecords.append(me.id)
                }
                let needsReply = handleUpdateAboutSelf(update)
                if needsReply {
                    isAccused = true
                }
            } else if let record = update.record ?? knownRecord(for: update) {
                let member = Member(record, status: update.status, cause: update.cause, since: update.since)
                merge(member, from: .gossip(sender, accuser: update.accuser))
            } else if isNewer(update), missingRecords.count < Self.fetchesPerMessage {
                missingRecords.append(update.id)
            }
        }
        if !missingRecords.isEmpty {
            send(.fetch(missingRecords), to: sender, on: connection)
        }
        return isAccused
    }

    /// Whether the update suggests that another process uses this peer's ID, but lacks the record with that process's address.
    private func needsRecordOfDuplicate(_ update: MemberUpdate) -> Bool {
        guard update.record == nil, update.status != .left else { return false }
        return indicatesDuplicate(update) && canVerifyDuplicate
    }

    /// Looks up the record that an update refers to, and returns a copy with the update's incarnation. Returns `nil` if it is unknown.
    private func knownRecord(for update: MemberUpdate) -> MemberRecord? {
        guard var record = members[update.id]?.record, record.hlc == update.recordTimestamp else { return nil }
        record.incarnation = update.incarnation
        return record
    }

    /// Whether an update whose record is unknown would change the table, so that the record is worth fetching.
    private func isNewer(_ update: MemberUpdate) -> Bool {
        if !update.status.isPresent, update.since < departedCutoff {
            return false
        }
        guard let known = members[update.id] else { return true }
        return known.status != .left && update.incarnation > known.record.incarnation
    }

    /// Merges an entry into the table if it supersedes the local one.
    mutating func merge(_ received: Member, from source: Source) {
        let id = received.record.id
        if let problem = received.record.problem {
            trace(.recordRefused(id, problem))
            return
        }
        if id == me.id {
            handleUpdateAboutSelf(MemberUpdate(received, withRecord: true))
            return
        }

        let remote = normalized(received)
        // Departed members are purged every hour. Do not add one back from a peer that has not purged it yet.
        guard remote.isListed(cutoff: departedCutoff) else { return }
        if let local = members[id] {
            merge(remote, into: local, from: source)
        } else {
            addUnknownMember(remote, from: source)
        }
    }

    private mutating func merge(_ remote: Member, into local: Member, from source: Source) {
        let result = local.merged(with: remote)
        if result == local {
            countConfirmation(remote, of: local, from: source)
        } else if local.status.isPresent, result.status == .dead {
            handleDeathReport(remote, about: local, from: source)
        } else if !local.status.isPresent, let holder = originTagHolder(conflictingWith: result) {
            rejectForOriginTag(result.record, heldBy: holder)
        } else {
            adopt(result, over: local, from: source)
        }
    }

    private mutating func addUnknownMember(_ member: Member, from source: Source) {
        if let holder = originTagHolder(conflictingWith: member) {
            rejectForOriginTag(member.record, heldBy: holder)
            return
        }
        if members.count >= configuration.membersMax {
            guard member.status.isPresent, let oldest = oldestDeparted() else {
                trace(.tableFull(member.record.id))
                return
            }
            purge(oldest)
        }
        adopt(member, over: nil, from: source)
    }

    /// Counts a gossiped suspicion as a confirmation if the table already lists the same suspicion.
    private mutating func countConfirmation(_ remote: Member, of local: Member, from source: Source) {
        guard case .gossip(_, let accuser) = source else { return }
        guard remote.status == .suspect, local.status == .suspect else { return }
        guard remote.record.incarnation == local.record.incarnation else { return }
        recordSuspicion(of: local.record, by: accuser)
    }

    /// Returns the present member that already has the origin tag that `member` needs, if there is one.
    private func originTagHolder(conflictingWith member: Member) -> PeerID? {
        let id = member.record.id
        guard member.status.isPresent, let holder = originTags[id.originTag], holder != id else { return nil }
        return holder
    }

    /// Rejects a record whose origin tag is already taken. The peer that started later must generate a new ID.
    private mutating func rejectForOriginTag(_ record: MemberRecord, heldBy holder: PeerID) {
        if holder == me.id {
            verifyDuplicate(record)
        }
        trace(.originTagTaken(id: record.id, holder: holder))
    }

    /// Accepts a report that a present member is dead, unless the report is doubtful. In that case, the member may refute it first.
    private mutating func handleDeathReport(_ report: Member, about local: Member, from source: Source) {
        // An observer sends no challenges, so it has to believe every report.
        let canChallenge = !configuration.isObserver

        if canChallenge, hasRecentFrame(local.record.id), let sender = source.sender {
            startFinalChallenges(report, from: sender)
        } else if canChallenge, case .table = source, local.status == .alive {
            // A report in a full sync may date from a partition that has since healed.
            suspect(local, deathReport: report)
        } else {
            adopt(local.merged(with: report), over: local, from: source)
        }
    }

    /// Applies a death report after the member has failed to respond to its challenges.
    mutating func applyDeathReport(_ report: Member) {
        guard let local = members[report.record.id] else { return }
        let result = local.merged(with: report)
        if result != local {
            adopt(result, over: local, from: .gossip(me.id, accuser: MemberUpdate.noAccuser))
        }
    }

    /// Stores a merged entry and queues it for gossip.
    private mutating func adopt(_ result: Member, over local: Member?, from source: Source) {
        put(result, over: local)
        if result.status == .suspect, !configuration.isObserver {
            recordSuspicion(of: result.record, by: source.accuser)
        }
        if case .table = source, !gossipsSyncedEntries {
            return
        }

        let id = result.record.id
        guard let local else {
            enqueueUpdate(id, withRecord: true, accuser: source.accuser, urgently: source == .firstHand)
            return
        }
        let hasNewRecord = local.record.hlc != result.record.hlc
        let hasReturned = !local.status.isPresent && result.status.isPresent
        let hasNewStatus = local.status != result.status
        enqueueUpdate(id, withRecord: hasNewRecord || hasReturned, accuser: source.accuser, urgently: hasNewStatus)
    }

    /// Whether to gossip entries received in a full sync. A peer that has just joined does not, because the others already know them.
    private var gossipsSyncedEntries: Bool {
        guard let firstContactAt else { return false }
        return now - firstContactAt > configuration.resyncAfterSilence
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
        member.since = received.status.isPresent ? .zero : min(received.since, now.reading)
        return member
    }
}
