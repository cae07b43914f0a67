internal import PeerCacheCore

/// Dispatches the messages that arrive from members, and records that their senders are responsive.
extension GossipMachine {
    /// A full sync starts if placement digests have differed for this long.
    private static let placementSyncInterval = Duration.seconds(1)
    /// The minimum interval between two reports that tell a member of its own death.
    private static let deathReportInterval = Duration.milliseconds(400)

    mutating func receive(_ message: GossipMessage, from peer: PeerID, on connection: ConnectionID) {
        guard acceptsFrame(from: peer, on: connection) else { return }
        recordFrame(from: peer, on: connection)

        switch message {
        case .ping(let sequence, let placement, let updates):
            answerPing(sequence, updates: updates, from: peer, on: connection)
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
            handleAccusation(accusation, from: peer)
        case .digest(let remote):
            if configuration.isObserver {
                adoptCutoff(remote, of: peer)
            } else {
                compare(remote, with: peer, on: connection)
            }
        case .ranges(let cutoff, let sums):
            compare(rangeSums: sums, cutoff: cutoff, with: peer, on: connection)
        case .summary(let summary):
            compare(summary, with: peer, on: connection)
        case .fetch(let ids):
            answerFetch(of: ids, from: peer, on: connection)
        case .sync(let remote):
            mergeSyncBatch(remote, from: peer, on: connection)
        case .unreachable(let address):
            if address == me.address {
                warn(.unreachable, with: .addressUnreachable(address))
            }
        }
    }

    private mutating func answerPing(_ sequence: UInt64, updates: [MemberUpdate], from peer: PeerID, on connection: ConnectionID) {
        let isAccused = mergeUpdates(updates, from: peer, on: connection)
        var outgoing = takeUpdates()
        if isAccused {
            prependOwnUpdate(&outgoing)
        }
        send(.ack(sequence: sequence, placement: placementDigest, updates: outgoing), to: peer, on: connection)
    }

    /// Returns `false` if a frame must be dropped because the connection is closed or belongs to another peer. Frames on a connection that
    /// this peer has just closed are accepted, because the sender may not have seen the close yet.
    private func acceptsFrame(from peer: PeerID, on connection: ConnectionID) -> Bool {
        guard links.contains(peer) else { return false }
        if connections[connection] == peer {
            return true
        }
        return recentlyClosed.contains { $0.id == connection && $0.peer == peer }
    }

    private mutating func recordFrame(from peer: PeerID, on connection: ConnectionID) {
        links.change(peer) { link in
            for index in link.open.indices where link.open[index].id == connection {
                link.open[index].lastReceivedAt = now
                link.open[index].unansweredPingAt = nil
            }
            link.lastReceivedAt = now
            link.backoff = configuration.backoffMin
        }
        noteContact(with: peer)
        if !crashVotes.isEmpty {
            recordContactInCrashVotes(peer)
        }
        if members[peer]?.status == .dead {
            resendDeathReport(peer, on: connection)
        }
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
        guard !isRecent(link.deathReportSentAt, within: Self.deathReportInterval) else { return }
        links.change(peer) { $0.deathReportSentAt = now }
        sendUpdate(MemberUpdate(member, withRecord: false), to: peer, on: connection)
    }

    /// Compares a received placement digest with the local one, and starts a full sync if the digests have kept differing for a second. A
    /// brief difference is normal while an update is spreading. A lasting difference suggests that an update was missed.
    private mutating func comparePlacement(_ remote: UInt64, with peer: PeerID) {
        guard remote != placementDigest else {
            placementDiffersSince = nil
            return
        }
        guard let since = placementDiffersSince else {
            placementDiffersSince = now
            return
        }
        if now - since >= Self.placementSyncInterval {
            placementDiffersSince = now
            sendDigest(to: peer)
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
        let isAccused = mergeUpdates(received, from: peer, on: connection)
        guard isAccused else { return }
        var updates: [MemberUpdate] = []
        prependOwnUpdate(&updates)
        send(.updates(placement: placementDigest, updates), to: peer, on: connection)
    }
}
