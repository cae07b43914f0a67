internal import PeerCacheCore

extension GossipMachine {
    /// The delay before redialling a peer that sent a goodbye. Such a peer is either opening another connection or rejecting this peer.
    private static let pauseAfterGoodbye = Duration.seconds(1)
    /// This peer remembers this many connections after closing them, because messages may still arrive on those connections.
    private static let closedMax = 32
    /// A connection counts as stuck if nothing arrives on it for this long after a ping.
    private static let stuckAfter = Duration.milliseconds(300)

    mutating func handleEstablished(_ id: ConnectionID, _ record: MemberRecord) {
        let dial = dials[id]
        let peer = record.id
        if let dial {
            endDial(id, dial)
            if peer != me.id {
                recordSeedResponse(dial, answeredBy: peer)
            }
        }
        guard connections[id] == nil else { return }
        if peer.originTag == me.id.originTag {
            postponeSeedDial(dial, atLeast: Self.pauseAfterGoodbye)
            return handleDuplicateIdentity(record, on: id)
        }
        if let dial {
            challengeOtherMembers(peer, at: dial.address)
        }
        let isNewcomer = members[peer] == nil
        merge(Member(record, status: .alive), .firstHand)
        guard let member = members[peer] else {
            // The remote peer's record was rejected, possibly because an existing member has the same origin tag. In that case, send the
            // existing member's record, so that the remote peer notices the clash and generates a new ID.
            postponeSeedDial(dial, atLeast: Self.pauseAfterGoodbye)
            if let existing = originTags[peer.originTag].flatMap({ members[$0] }), record.problem == nil {
                send(.updates(placement: digest, [MemberUpdate(existing, withRecord: true)]), to: peer, on: id)
            }
            return effects.append(.close(id, .protocolError))
        }
        if member.status == .left {
            // An ID that has left cannot rejoin. Send the peer its `left` entry so that it generates a new ID.
            postponeSeedDial(dial, atLeast: Self.pauseAfterGoodbye)
            send(.updates(placement: digest, [MemberUpdate(member, withRecord: true)]), to: peer, on: id)
            return effects.append(.close(id, .replaced))
        }
        let isFirst = add(id, of: peer)
        if !hadContact {
            firstContactAt = now
        }
        sendInitialMessages(member, on: id, isFirst: isFirst, dialledAt: dial?.startedAt)
        // Two different records with the same incarnation mean that two processes have used this ID. Send the peer the stored record.
        if member.record.incarnation == record.incarnation, !member.record.hasSameContents(as: record) || member.record.hlc != record.hlc {
            send(.updates(placement: digest, [MemberUpdate(member, withRecord: true)]), to: peer, on: id)
        }
        closeDuplicates(
            of: peer,
            newest: id,
            replacesStuck: dial.map {
                if case .additional = $0.target {
                    true
                } else {
                    false
                }
            } ?? false
        )
        if dial == nil {
            verifyAddressOwners(record.address, peer)
            if isFirst, isNewcomer {
                dialBack(record)
            }
        }
    }

    /// Registers an open connection, and returns `true` if it is the only one to the peer.
    private mutating func add(_ id: ConnectionID, of peer: PeerID) -> Bool {
        var link = links[peer] ?? newLink()
        let isFirst = link.open.isEmpty
        link.open.append(Link.Connection(id: id, lastReceivedAt: now))
        link.lastReceivedAt = now
        link.backoff = configuration.backoffMin
        link.dialAt = nil
        links[peer] = link
        connections[id] = peer
        return isFirst
    }

    /// Sends the messages that were waiting for a connection. If this peer dialled, the handshake also proves that the member was alive at
    /// `dialledAt`. An inbound handshake proves nothing, because the member may have died after sending its handshake messages.
    private mutating func sendInitialMessages(_ member: Member, on id: ConnectionID, isFirst: Bool, dialledAt: Instant?) {
        let peer = member.record.id
        noteContact(with: peer)
        if member.status != .dead, let suspicion = links[peer]?.suspicion {
            challengeOnNewConnection(peer, on: id)
            if let dialledAt, dialledAt >= suspicion.startedAt {
                clearSuspicion(peer)
            }
        } else if member.status == .dead || member.status == .suspect {
            // Tell the member that it is considered dead or suspect, so that it can refute the claim.
            send(.updates(placement: digest, [MemberUpdate(member, withRecord: false)]), to: peer, on: id)
        }
        if let report = links[peer]?.deathReport {
            send(.updates(placement: digest, [report]), to: peer, on: id)
        }
        if let current = probe, current.target == peer, let dialledAt, dialledAt >= current.startedAt {
            probeSucceeded(measured: false)
        }
        handleCrashVoteConnection(peer, on: id, dialledAt: dialledAt)
        let waiting = links.change(peer) { Swift.exchange(&$0.waiting, with: []) }
        for message in waiting ?? [] {
            send(message, to: peer, on: id)
        }
        if isFirst, !Self.isInbound(id) {
            sendDigest(to: peer)
        }
    }

    mutating func handleClosed(_ id: ConnectionID, _ outcome: ConnectionOutcome) {
        dropSyncs(on: id)
        guard let peer = connections[id], var link = links[peer] else {
            return handleLocalClose(id, outcome)
        }
        connections[id] = nil
        link.open.removeAll { $0.id == id }
        links[peer] = link
        if case .closedByPeer(.clockSkew) = outcome, let member = members[peer] {
            handleClockSkewClose(by: member)
        }
        guard let member = members[peer], member.status.isPresent else {
            if link.open.isEmpty {
                links[peer] = nil
            }
            return
        }
        // A `leaving` goodbye proves that the member has left. Do not wait for the `left` update, which may have been lost.
        if case .closedByPeer(.leaving) = outcome {
            return declareLeft(member)
        }
        var wait = random.duration(upTo: configuration.redialJitter)
        switch outcome {
        case .resetByPeer, .closedByPeer(nil):
            // A close without a goodbye may be a crash, so open a crash vote. Only rejected dials count as evidence in that vote.
            openCrashVote(about: member)
        case .timedOut:
            probeNext(peer)
            wait += link.backoff
        case .closedByPeer(.protocolError):
            wait += backoffAfterProtocolError(of: peer)
        case .closedByPeer:
            wait = Self.pauseAfterGoodbye
        default:
            break
        }
        if link.open.isEmpty, crashVotes[peer] == nil, keepsConnection(to: peer) {
            dial(peer, in: wait)
        }
    }

    /// Handles the end of a connection that this peer closed. The remote peer may have sent a `leaving` goodbye at the same moment. If so,
    /// the remote peer is still marked as `left`.
    private mutating func handleLocalClose(_ id: ConnectionID, _ outcome: ConnectionOutcome) {
        guard case .closedByPeer(.leaving) = outcome, let peer = recentlyClosed.last(where: { $0.id == id })?.peer,
            let member = members[peer],
            member.status.isPresent
        else { return }
        declareLeft(member)
    }

    /// Returns the reconnect delay after a protocol error. The delay doubles each time, because the error is likely to recur.
    private mutating func backoffAfterProtocolError(of peer: PeerID) -> Duration {
        let longest = configuration.foreignCooldown
        return links.change(peer) { link in
            let isRepeated = link.protocolErrorAt.map { now - $0 < longest * 2 } ?? false
            link.protocolErrorBackoff = isRepeated ? min(longest, link.protocolErrorBackoff * 2) : Self.pauseAfterGoodbye
            link.protocolErrorAt = now
            return link.protocolErrorBackoff
        } ?? Self.pauseAfterGoodbye
    }

    /// Makes `peer` the next probe target. Each round allows only a limited number of extra probes. Otherwise, a connection that keeps
    /// failing could prevent the other members from being probed. O(members).
    private mutating func probeNext(_ peer: PeerID) {
        if probe?.target == peer || configuration.isObserver {
            return
        }
        if let index = probeRound[probeRoundIndex...].firstIndex(of: peer) {
            probeRound.remove(at: index)
        } else if probeRound.count >= 2 * min(members.count, configuration.fullMeshMax) {
            return
        }
        probeRound.insert(peer, at: probeRoundIndex)
    }

    /// Closes extra connections to `peer`. If `replacesStuck` is set, stuck connections are closed first, because `newest` replaces them.
    ///
    /// Both peers must keep the same connection, so they apply the same rule: keep the oldest connection dialled by the peer with the lower
    /// ID. If there is no such connection, they keep the oldest one. Each peer closes only the duplicates that it dialled itself.
    private mutating func closeDuplicates(of peer: PeerID, newest: ConnectionID, replacesStuck: Bool) {
        guard let open = links[peer]?.open, open.count > 1 else { return }
        var retained: [Link.Connection] = []
        for connection in open {
            if replacesStuck, connection.id != newest, isStuck(connection) {
                close(connection.id, of: peer, .replaced)
            } else {
                retained.append(connection)
            }
        }
        let responsive = retained.filter { !isStuck($0) }
        if responsive.count > 1 {
            let isLower = me.id < peer
            let survivor = responsive.first { Self.isInbound($0.id) != isLower } ?? responsive[0]
            for connection in responsive where connection.id != survivor.id && !Self.isInbound(connection.id) {
                close(connection.id, of: peer, .duplicate)
            }
        }
        // The remote peer should close the duplicates that it dialled. In case it does not, limit the number of open connections.
        let remaining = links[peer]?.open ?? []
        for connection in remaining.dropLast(Link.openMax) {
            close(connection.id, of: peer, .replaced)
        }
    }

    private func isStuck(_ connection: Link.Connection) -> Bool {
        connection.unansweredPingAt.map { now - $0 >= Self.stuckAfter } ?? false
    }

    mutating func close(_ id: ConnectionID, of peer: PeerID, _ goodbye: Goodbye) {
        links.change(peer) { $0.open.removeAll { $0.id == id } }
        connections[id] = nil
        if recentlyClosed.count >= Self.closedMax {
            recentlyClosed.removeFirst()
        }
        recentlyClosed.append((id, peer))
        effects.append(.close(id, goodbye))
    }

    /// Returns the connection that most recently received a frame. A stuck connection is chosen only if all connections are stuck.
    func preferredConnection(_ link: Link) -> ConnectionID? {
        if link.open.count <= 1 {
            return link.open.first?.id
        }
        return link.open.max { isStuck($0) != isStuck($1) ? isStuck($0) : $0.lastReceivedAt < $1.lastReceivedAt }?.id
    }

    /// Whether the member sent a frame very recently. If so, a report of its death may be wrong, so this peer first pings the member.
    func hasRecentFrame(_ peer: PeerID) -> Bool {
        links[peer]?.open.contains { now - $0.lastReceivedAt < configuration.recentFrameWindow } ?? false
    }

    func newLink() -> Link {
        Link(lastReceivedAt: now, backoff: configuration.backoffMin)
    }

    /// Connects to a member that joined or returned. The peer with the higher ID waits longer, so that the two do not both dial at once.
    mutating func startLink(to peer: PeerID) {
        if links[peer] == nil {
            links[peer] = newLink()
        }
        guard links[peer]?.open.isEmpty == true, keepsConnection(to: peer) else { return }
        links.change(peer) {
            $0.backoff = configuration.backoffMin
            $0.dialAt = nil
        }
        dial(peer, in: random.duration(upTo: configuration.redialJitter) + (me.id < peer ? .zero : configuration.crashVoteDialInterval))
    }

    /// Clears the state for a departed member. Its connections stay open, so that it can use them to refute its death.
    mutating func dropLink(to peer: PeerID) {
        links.change(peer) { link in
            link.dialAt = nil
            link.suspicion = nil
            link.waiting = []
        }
        if links[peer]?.open.isEmpty == true {
            links[peer] = nil
        }
    }

    /// Closes idle connections that are not required. Called periodically. O(members).
    mutating func closeIdle() {
        for (peer, link) in links where !link.open.isEmpty {
            let isPresent = members[peer]?.status.isPresent == true
            let limit = isPresent ? configuration.idleAfter : Duration.seconds(10)
            guard !isPresent || !keepsConnection(to: peer), now - link.lastReceivedAt > limit else { continue }
            for connection in link.open {
                close(connection.id, of: peer, .idle)
            }
            if !isPresent {
                links[peer] = nil
            }
        }
    }
}
