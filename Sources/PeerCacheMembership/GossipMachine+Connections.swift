internal import PeerCacheCore

/// Handles connections that open and close, and decides whether to reconnect.
extension GossipMachine {
    /// The delay before redialling a peer that sent a goodbye. Such a peer is either opening another connection or rejecting this peer.
    private static let pauseAfterGoodbye = Duration.seconds(1)

    // MARK: Opening

    /// Handles a completed handshake in either direction.
    mutating func handleEstablished(_ id: ConnectionID, with record: MemberRecord) {
        let peer = record.id
        let dial = dials[id]
        if let dial {
            endDial(dial, id: id)
            if peer != me.id {
                recordSeedResponse(dial, answeredBy: peer)
            }
        }
        guard !connections.contains(id) else { return }
        if peer.originTag == me.id.originTag {
            postponeSeedDial(dial, atLeast: Self.pauseAfterGoodbye)
            handleDuplicateIdentity(record, on: id)
            return
        }
        if let dial {
            challengeMembers(at: dial.address, replacedBy: peer)
        }

        let isNewcomer = !members.contains(peer)
        merge(Member(record, status: .alive), from: .firstHand)
        guard let member = members[peer], member.status != .left else {
            postponeSeedDial(dial, atLeast: Self.pauseAfterGoodbye)
            reject(id, of: record)
            return
        }

        let isFirstConnection = !isConnected(to: peer)
        accept(id, of: member, presenting: record, dial: dial)
        if dial == nil {
            dialMembers(sharingAddressWith: record)
            if isFirstConnection, isNewcomer {
                dialBack(record)
            }
        }
    }

    /// Closes a connection to a peer that cannot become a member. If a new ID would help, first sends the entry that shows this.
    private mutating func reject(_ id: ConnectionID, of record: MemberRecord) {
        let peer = record.id
        if let leftMember = members[peer] {
            // An ID that has left cannot rejoin.
            sendUpdate(MemberUpdate(leftMember, withRecord: true), to: peer, on: id)
            effects.append(.close(id, .replaced))
            return
        }

        // The record was rejected, possibly because an existing member has the same origin tag.
        if record.problem == nil, let holderID = originTags[peer.originTag], let holder = members[holderID] {
            sendUpdate(MemberUpdate(holder, withRecord: true), to: peer, on: id)
        }
        effects.append(.close(id, .protocolError))
    }

    /// Starts using a connection to a member.
    /// - Parameters:
    ///   - record: The record from the handshake, which may differ from the one in the table.
    ///   - dial: The dial that opened the connection, or `nil` if the member dialled.
    private mutating func accept(_ id: ConnectionID, of member: Member, presenting record: MemberRecord, dial: Dial?) {
        let peer = record.id
        let isFirstConnection = !isConnected(to: peer)
        register(id, of: peer)
        if !hadContact {
            firstContactAt = now
        }
        noteContact(with: peer)
        resolveDoubts(about: member, on: id, dialledAt: dial?.startedAt)
        sendWaitingMessages(to: peer, on: id)
        if isFirstConnection, !Self.isInbound(id) {
            sendDigest(to: peer)
        }

        // Two different records with the same incarnation mean that two processes have used this ID. Send the peer the stored record.
        if member.record.incarnation == record.incarnation, member.record != record {
            sendUpdate(MemberUpdate(member, withRecord: true), to: peer, on: id)
        }
        if let dial, dial.isAdditional {
            closeStuckConnections(to: peer, replacedBy: id)
        }
        closeDuplicateConnections(to: peer)
    }

    private mutating func register(_ id: ConnectionID, of peer: PeerID) {
        var link = links[peer] ?? newLink()
        link.open.append(Link.Connection(id: id, lastReceivedAt: now))
        link.lastReceivedAt = now
        link.backoff = configuration.backoffMin
        link.dialAt = nil
        links[peer] = link
        connections[id] = peer
    }

    /// Uses a new connection to settle any suspicion, death report, probe or crash vote that concerns the member.
    ///
    /// If this peer dialled, the handshake proves that the member was alive at `dialledAt`. An inbound handshake proves nothing, because
    /// the member may have died after sending its handshake messages.
    private mutating func resolveDoubts(about member: Member, on id: ConnectionID, dialledAt: Instant?) {
        let peer = member.record.id
        if member.status != .dead, let suspicion = links[peer]?.suspicion {
            challengeOnNewConnection(peer, on: id)
            if let dialledAt, dialledAt >= suspicion.startedAt {
                clearSuspicion(peer)
            }
        } else if member.status == .dead || member.status == .suspect {
            // Tell the member that it is considered dead or suspect, so that it can refute the claim.
            sendUpdate(MemberUpdate(member, withRecord: false), to: peer, on: id)
        }
        if let report = links[peer]?.deathReport {
            sendUpdate(report, to: peer, on: id)
        }
        if let dialledAt, let probe, probe.target == peer, dialledAt >= probe.startedAt {
            probeSucceeded()
        }
        handleCrashVoteConnection(peer, on: id, dialledAt: dialledAt)
    }

    private mutating func sendWaitingMessages(to peer: PeerID, on id: ConnectionID) {
        guard let waiting = links[peer]?.waiting else { return }
        links.change(peer) { $0.waiting = [] }
        for message in waiting {
            send(message, to: peer, on: id)
        }
    }

    // MARK: Closing

    mutating func handleClosed(_ id: ConnectionID, outcome: ConnectionOutcome) {
        dropSyncs(on: id)
        guard let peer = connections[id], var link = links[peer] else {
            handleLocalClose(id, outcome: outcome)
            return
        }
        connections[id] = nil
        link.open.removeAll { $0.id == id }
        links[peer] = link
        if outcome == .closedByPeer(.clockSkew), let member = members[peer] {
            handleClockSkewClose(by: member)
        }

        guard let member = presentMember(peer) else {
            if link.open.isEmpty {
                links[peer] = nil
            }
            return
        }
        if outcome == .closedByPeer(.leaving) {
            // A `leaving` goodbye proves that the member has left. Do not wait for the `left` update, which may have been lost.
            declareLeft(member)
        } else {
            handleLostConnection(to: member, link: link, outcome: outcome)
        }
    }

    /// Checks on a member that should still be running, and reconnects if no other connection to it is open.
    private mutating func handleLostConnection(to member: Member, link: Link, outcome: ConnectionOutcome) {
        let peer = member.record.id
        var wait = random.duration(upTo: configuration.redialJitter)
        switch outcome {
        case .resetByPeer, .closedByPeer(nil):
            // A close without a goodbye may be a crash, so open a crash vote. Only rejected dials count as evidence in that vote.
            openCrashVote(about: member)
        case .timedOut:
            probeNext(peer)
            wait += link.backoff
        case .closedByPeer(.protocolError):
            let backoff = backoffAfterProtocolError(on: link)
            links.change(peer) { link in
                link.protocolErrorBackoff = backoff
                link.protocolErrorAt = now
            }
            wait += backoff
        case .closedByPeer:
            wait = Self.pauseAfterGoodbye
        default:
            break
        }
        if link.open.isEmpty, !crashVotes.contains(peer), keepsConnection(to: peer) {
            dial(peer, in: wait)
        }
    }

    /// Returns the reconnect delay after a protocol error. The delay doubles each time, because the error is likely to recur.
    private func backoffAfterProtocolError(on link: Link) -> Duration {
        let backoffMax = configuration.foreignCooldown
        guard isRecent(link.protocolErrorAt, within: backoffMax * 2) else { return Self.pauseAfterGoodbye }
        return min(backoffMax, link.protocolErrorBackoff * 2)
    }

    /// Handles the end of a connection that this peer closed. The remote peer may have sent a `leaving` goodbye at the same moment. If so,
    /// the remote peer is still marked as `left`.
    private mutating func handleLocalClose(_ id: ConnectionID, outcome: ConnectionOutcome) {
        guard outcome == .closedByPeer(.leaving) else { return }
        guard let closed = recentlyClosed.last(where: { $0.id == id }), let member = presentMember(closed.peer) else { return }
        declareLeft(member)
    }
}
