internal import PeerCacheCore

/// Defends this peer's own entry. It refutes false reports about this peer, and detects other processes that use its ID or origin tag.
extension GossipMachine {
    private static let duplicateCheckInterval = Duration.seconds(1)

    // MARK: Refutation

    /// Handles an update about this peer. Returns `true` if the update says `suspect` or `dead`, in which case the sender needs a reply.
    @discardableResult
    mutating func handleUpdateAboutSelf(_ update: MemberUpdate) -> Bool {
        // `left` is final and cannot be refuted. The only remedy is a new ID.
        if update.status == .left {
            reportSuspectedDuplicate()
            return false
        }
        if indicatesDuplicate(update) {
            verifyDuplicate(update.record)
            // Other peers keep the first record they see for an incarnation. Only a higher incarnation can replace the duplicate's record.
            if update.recordTimestamp > me.hlc {
                raiseIncarnation(above: update.incarnation, withRecord: true)
            }
        }

        guard update.status == .dead || update.status == .suspect else { return false }
        refute(update)
        return true
    }

    private mutating func refute(_ update: MemberUpdate) {
        // A death report matters even if this peer has already refuted the earlier suspicion. Other peers took over this peer's slots when
        // they declared it dead, so its stored entries may be stale.
        let isNewDeathReport = update.status == .dead && update.incarnation > deadIncarnation
        if update.incarnation >= me.incarnation {
            raiseIncarnation(above: update.incarnation)
            changeHealth(by: 1)
        } else if isNewDeathReport {
            // The new incarnation confirms that this peer has seen the death report.
            raiseIncarnation(above: me.incarnation)
        }
        if isNewDeathReport {
            deadIncarnation = update.incarnation
            emit(.selfRefuted)
        }
    }

    /// Announces this peer's record with an incarnation higher than both `received` and the current one.
    mutating func raiseIncarnation(above received: UInt32, withRecord: Bool = false) {
        let highest = max(received, me.incarnation)
        if highest == .max {
            // The maximum incarnation cannot be superseded. The only remedy is a new ID.
            reportSuspectedDuplicate()
            me.incarnation = .max
        } else {
            me.incarnation = highest + 1
        }
        let status: MemberStatus = stage == .leaving ? .leaving : .alive
        setOwnStatus(status, withRecord: withRecord)
    }

    // MARK: Duplicates

    /// Whether the update describes a state that this peer never issued, which means that another process uses the same ID.
    func indicatesDuplicate(_ update: MemberUpdate) -> Bool {
        if update.incarnation != me.incarnation {
            return update.incarnation > me.incarnation
        }
        if update.recordTimestamp != me.hlc {
            return true
        }
        return update.status == .leaving && stage != .leaving
    }

    var canVerifyDuplicate: Bool { !isRecent(duplicateCheckedAt, within: Self.duplicateCheckInterval) }

    /// Dials a process that reportedly has this peer's origin tag, because only a handshake can prove a duplicate.
    mutating func verifyDuplicate(_ record: MemberRecord?) {
        reportSuspectedDuplicate()
        guard stage == .joined, canVerifyDuplicate, hasDialCapacity else { return }
        guard let record, canDial(record.address) else { return }
        duplicateCheckedAt = now
        startDial(to: record.address, for: .duplicate, expecting: record.id, limit: configuration.dialTimeout)
    }

    /// Handles a handshake with another process that has this peer's origin tag. Usually the two processes share the whole ID, because a
    /// machine was cloned or restored from a snapshot.
    mutating func handleDuplicateIdentity(_ record: MemberRecord, on connection: ConnectionID) {
        let canRejoin = stage == .idle || stage == .joined
        if canRejoin, mustGiveUpID(to: record, on: connection) {
            warn(.duplicate, with: .duplicateIdentity)
        }
        effects.append(.close(connection, .protocolError))
    }

    /// The process with the newer member record must generate a new ID. If the records are equally old, the process that dialled must.
    private func mustGiveUpID(to other: MemberRecord, on connection: ConnectionID) -> Bool {
        if other.hlc == me.hlc {
            return !Self.isInbound(connection)
        }
        return other.hlc < me.hlc
    }

    private mutating func reportSuspectedDuplicate() {
        warn(.duplicateSuspected, with: .duplicateSuspected)
    }
}
