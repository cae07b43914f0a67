internal import PeerCacheCore

extension GossipMachine {
    private static let placementSyncInterval = Duration.seconds(1)
    private static let deathReportInterval = Duration.milliseconds(400)

    mutating func receive(_ message: GossipMessage, from peer: PeerID, on connection: ConnectionID) {
        guard recordFrame(peer, on: connection) else { return }
        switch message {
        case .ping(let sequence, let placement, let updates):
            let isAccused = mergeUpdates(updates, from: peer, on: connection)
            var outgoing = takeUpdates()
            if isAccused {
                prependOwnUpdate(&outgoing)
            }
            send(.ack(sequence: sequence, placement: digest, updates: outgoing), to: peer, on: connection)
            comparePlacement(placement, with: peer)
        case .ack(let sequence, let placement, let updates):
            mergeAndRefute(updates, from: peer, on: connection)
            handleAck(sequence, by: peer)
            comparePlacement(placement, with: peer)
        case .nack(let sequence, let updates):
            mergeAndRefute(updates, from: peer, on: connection)
            handleNack(sequence)
        case .relay(let sequence, let target, let updates):
            mergeAndRefute(updates, from: peer, on: connection)
            relay(sequence, to: target, for: peer)
        case .updates(let placement, let updates):
            mergeAndRefute(updates, from: peer, on: connection)
            comparePlacement(placement, with: peer)
        case .accusation(let accusation):
            received(accusation, from: peer)
        case .digest(let digest):
            if configuration.isObserver {
                adoptCutoff(digest, of: peer)
            } else {
                compare(digest, with: peer, on: connection)
            }
        case .ranges(let cutoff, let sums):
            compare(sums, cutoff, with: peer, on: connection)
        case .summary(let summary):
            compare(summary, with: peer, on: connection)
        case .fetch(let ids):
            answerFetch(of: ids, from: peer, on: connection)
        case .sync(let remote):
            mergeSyncBatch(remote, from: peer, on: connection)
        case .unreachable(let address):
            if address == me.address, shouldWarn(.unreachable) {
                emit(.addressUnreachable(address))
            }
        }
    }

    /// Records that a frame arrived. Returns `false` if the frame must be dropped because the connection is closed or belongs to another
    /// peer. Frames on a connection that this peer has just closed are accepted, because the sender may not have seen the close yet.
    private mutating func recordFrame(_ peer: PeerID, on connection: ConnectionID) -> Bool {
        guard connections[connection] == peer || recentlyClosed.contains(where: { $0.id == connection && $0.peer == peer }) else {
            return false
        }
        let isKnown: Void? = links.change(peer) { link in
            for index in link.open.indices where link.open[index].id == connection {
                link.open[index].lastReceivedAt = now
                link.open[index].unansweredPingAt = nil
            }
            link.lastReceivedAt = now
            link.backoff = configuration.backoffMin
        }
        if isKnown == nil {
            return false
        }
        noteContact(with: peer)
        if !crashVotes.isEmpty {
            recordContactInCrashVotes(peer)
        }
        if members[peer]?.status == .dead {
            resendDeathReport(peer, on: connection)
        }
        return true
    }

    /// Records contact with a member. If no message has arrived for a long time, updates may have been missed, so a full sync starts.
    mutating func noteContact(with peer: PeerID) {
        if let last = lastMessageAt, now - last >= configuration.resyncAfterSilence {
            sendDigest(to: peer)
        }
        lastMessageAt = now
    }

    /// Tells a member that this peer considers it dead. Called when a dead member keeps sending messages.
    private mutating func resendDeathReport(_ peer: PeerID, on connection: ConnectionID) {
        guard let member = members[peer], let link = links[peer] else { return }
        if let last = link.deathReportSentAt, now - last < Self.deathReportInterval {
            return
        }
        links.change(peer) { $0.deathReportSentAt = now }
        send(.updates(placement: digest, [MemberUpdate(member, withRecord: false)]), to: peer, on: connection)
    }

    /// Compares a received placement digest with the local one, and starts a full sync if the digests have kept differing for a second. A
    /// brief difference is normal while an update is spreading. A lasting difference suggests that an update was missed.
    private mutating func comparePlacement(_ remote: UInt64, with peer: PeerID) {
        if remote == digest {
            placementDiffersSince = nil
        } else if let since = placementDiffersSince {
            if now - since < Self.placementSyncInterval {
                return
            }
            placementDiffersSince = now
            sendDigest(to: peer)
        } else {
            placementDiffersSince = now
        }
    }

    // MARK: Updates about this peer

    private mutating func prependOwnUpdate(_ updates: inout [MemberUpdate]) {
        updates.removeAll { $0.id == me.id }
        guard let member = members[me.id] else { return }
        updates.insert(MemberUpdate(member, withRecord: false), at: 0)
    }

    /// Merges gossip updates, and replies with this peer's own state if an update reports this peer as suspect or dead.
    private mutating func mergeAndRefute(_ received: [MemberUpdate], from peer: PeerID, on connection: ConnectionID) {
        guard mergeUpdates(received, from: peer, on: connection) else { return }
        var updates: [MemberUpdate] = []
        prependOwnUpdate(&updates)
        send(.updates(placement: digest, updates), to: peer, on: connection)
    }

    /// Handles an update about this peer. Returns `true` if the update says `suspect` or `dead`, in which case the sender needs a reply.
    @discardableResult mutating func handleUpdateAboutSelf(_ received: MemberUpdate) -> Bool {
        let incarnation = received.incarnation
        // `left` is final and cannot be refuted. The only remedy is a new ID.
        if received.status == .left {
            reportSuspectedDuplicate()
            return false
        }
        if indicatesDuplicate(received) {
            verifyDuplicate(received.record)
            // Other peers keep the first record they see for an incarnation. Only a higher incarnation can replace the duplicate's record.
            if received.recordTimestamp > me.hlc {
                raiseIncarnation(above: incarnation, withRecord: true)
            }
        }
        guard received.status == .dead || received.status == .suspect else { return false }
        // A death report matters even if this peer has already refuted the earlier suspicion. Other peers took over this peer's slots when
        // they declared it dead, so its stored entries may be stale.
        let isNewDeathReport = received.status == .dead && incarnation > deadIncarnation
        if incarnation >= me.incarnation {
            raiseIncarnation(above: incarnation)
            changeHealth(by: 1)
        } else if isNewDeathReport {
            raiseIncarnation(above: me.incarnation)  // Confirms that this peer has seen the death report.
        }
        if isNewDeathReport {
            deadIncarnation = incarnation
            emit(.selfRefuted)
        }
        return true
    }

    /// Announces this peer's record with an incarnation higher than both `received` and the current one.
    mutating func raiseIncarnation(above received: UInt32, withRecord: Bool = false) {
        let (next, overflow) = max(received, me.incarnation).addingReportingOverflow(1)
        // The maximum incarnation cannot be superseded. The only remedy is a new ID.
        if overflow {
            reportSuspectedDuplicate()
        }
        me.incarnation = overflow ? .max : next
        setOwnStatus(stage == .leaving ? .leaving : .alive, withRecord: withRecord)
    }

    /// Whether the update describes a state that this peer never issued, which means that another process uses the same ID.
    func indicatesDuplicate(_ received: MemberUpdate) -> Bool {
        if received.incarnation != me.incarnation {
            return received.incarnation > me.incarnation
        }
        return received.recordTimestamp != me.hlc || (received.status == .leaving && stage != .leaving)
    }
}
