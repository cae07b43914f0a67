internal import PeerCacheCore

/// Handles connections that open and close, and decides whether to reconnect.
extension GossipMachine {
    /// The default delay before redialling a peer that sent a goodbye. It may be opening another connection, or rejecting this peer.
    private static let pauseAfterGoodbye = Duration.seconds(1)
    /// The minimum delay before redialling a seed whose peer was rejected. An immediate dial would only be rejected again.
    private static let pauseAfterRejection = Duration.seconds(1)
    /// The reconnect delay after the first protocol error.
    private static let protocolErrorBackoffMin = Duration.seconds(1)

    /// A member that keeps causing protocol errors is dialled as rarely as an incompatible peer.
    private var protocolErrorBackoffMax: Duration { configuration.foreignCooldown }

    /// The backoff starts over after this long without a protocol error. It is longer than the longest backoff, because otherwise the
    /// wait itself would reset the backoff.
    private var protocolErrorBackoffResetAfter: Duration { protocolErrorBackoffMax * 2 }

    // MARK: Opening

    /// Handles a completed handshake in either direction.
    mutating func handleEstablished(_ id: ConnectionID, with record: MemberRecord) {
        if let dial = dials[id] {
            handleCompletedDial(dial, id: id, with: record)
        } else {
            handleUnexpectedConnection(id, with: record)
        }
    }

    /// Handles a connection that a dial in flight has opened. The peer that responded need not be the one that was expected.
    private mutating func handleCompletedDial(_ dial: Dial, id: ConnectionID, with record: MemberRecord) {
        let peer = record.id
        // End the dial first, so that it stops counting against `dialsMax` even if the connection is rejected.
        endDial(dial, id: id)
        // A relay may reach another process at the address than this peer would.
        let isDirect = !Self.isTunnelled(id)
        if isDirect, peer != me.id {
            recordSeedResponse(dial, answeredBy: peer)
        }

        // A connection must not be registered twice.
        guard !connections.contains(id) else { return }

        // Check for a duplicate before merging, because the merge would take a record with this peer's ID for a report about this peer.
        if peer.originTag == me.id.originTag {
            postponeSeedDial(dial, atLeast: Self.pauseAfterRejection)
            handleDuplicateIdentity(record, on: id)
            return
        }

        // The dial shows who listens at the address now, even if that peer cannot become a member.
        if isDirect {
            challengeMembers(at: dial.address, replacedBy: peer)
        }

        guard let member = mergeHandshakeRecord(record) else {
            postponeSeedDial(dial, atLeast: Self.pauseAfterRejection)
            reject(id, of: record)
            return
        }
        accept(id, of: member, presenting: record, dial: dial)
    }

    /// Handles a connection that matches no dial in flight. Usually the remote peer dialled. It can also be this peer's own dial, if the
    /// transport reported it only after it was given up as overdue.
    private mutating func handleUnexpectedConnection(_ id: ConnectionID, with record: MemberRecord) {
        let peer = record.id
        guard !connections.contains(id) else { return }
        if peer.originTag == me.id.originTag {
            handleDuplicateIdentity(record, on: id)
            return
        }

        // Decide this first, because the following steps add both the member and the connection.
        let isNewcomer = !members.contains(peer) && !isConnected(to: peer)
        guard let member = mergeHandshakeRecord(record) else {
            reject(id, of: record)
            return
        }
        accept(id, of: member, presenting: record, dial: nil)

        // The peer only claims its address. Dials show whether it has replaced a member there, and whether it can be reached there.
        dialMembers(sharingAddressWith: record)
        if isNewcomer {
            dialBack(record)
        }
    }

    /// Merges the record from a handshake, and returns the peer's entry. Returns `nil` if the record was refused or the ID has left. A dead
    /// member is returned, because it needs the connection to refute its death.
    private mutating func mergeHandshakeRecord(_ record: MemberRecord) -> Member? {
        merge(Member(record, status: .alive), from: .firstHand)
        guard let member = members[record.id], member.status != .left else { return nil }
        return member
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
    ///   - dial: The dial that opened the connection, or `nil` if no dial was in flight for it.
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

        // Only the side that dialled starts the full sync, because one sync repairs both tables.
        let wasDialledByThisPeer = !Self.isInbound(id)
        if isFirstConnection, wasDialledByThisPeer {
            sendDigest(to: peer)
        }

        // Two different records with the same incarnation mean that two processes have used this ID. Send the peer the stored record.
        if member.record.incarnation == record.incarnation, member.record != record {
            sendUpdate(MemberUpdate(member, withRecord: true), to: peer, on: id)
        }
        if let dial, dial.isAdditional {
            closeStuckConnections(to: peer, replacedBy: id)
        }
        updateTunnels(to: peer, afterOpening: id)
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
        // If an ICMP error precedes the timeout, Linux reports that error instead.
        link.hasTimedOut = outcome == .timedOut || outcome == .refused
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
        } else if Self.isTunnelled(id), !outcome.hasGoodbye {
            handleLostTunnel(to: peer)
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
            if member.status == .leaving, link.open.isEmpty {
                suspectDisconnectedLeaver(member)
            }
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
        case .closedByPeer(.duplicate):
            // The member kept another connection, which this peer may have closed. Wait briefly in case it is still opening.
            wait += link.backoff
        case .closedByPeer:
            wait = Self.pauseAfterGoodbye
        default:
            break
        }
        // If a crash vote is open, `closeCrashVote` reconnects when the vote ends.
        if link.open.isEmpty, !crashVotes.contains(peer), keepsConnection(to: peer) {
            dial(peer, in: wait)
        }
    }

    /// Returns the reconnect delay after a protocol error. The delay doubles each time, because the error is likely to recur.
    private func backoffAfterProtocolError(on link: Link) -> Duration {
        guard isRecent(link.protocolErrorAt, within: protocolErrorBackoffResetAfter) else { return Self.protocolErrorBackoffMin }
        return min(protocolErrorBackoffMax, link.protocolErrorBackoff * 2)
    }

    /// Handles the end of a connection that this peer closed.
    private mutating func handleLocalClose(_ id: ConnectionID, outcome: ConnectionOutcome) {
        guard let closed = recentlyClosed.last(where: { $0.id == id }), let member = presentMember(closed.peer) else { return }
        if outcome == .closedByPeer(.leaving) {
            // The remote peer has sent its goodbye at the same moment.
            declareLeft(member)
        } else if isConnected(to: closed.peer) {
            // Closing the connection may have interrupted a sync. A joiner needs its first sync before it decides to take over its slots.
            sendDigest(to: closed.peer)
        }
    }
}
