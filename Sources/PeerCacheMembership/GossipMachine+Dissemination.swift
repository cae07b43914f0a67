internal import PeerCacheCore

/// Spreads updates in three ways: piggybacked on probes, in periodic gossip rounds, and in an immediate *flush* when a status changes.
extension GossipMachine {
    private static let updatesPerMessageMax = 1_024
    /// The number of members that each flush is sent to. A second flush follows, and goes to as many other members.
    private static let flushFanout = 4
    private static let secondFlushAfter = Duration.milliseconds(50)

    /// The number of alive or suspect members, including this peer. This is N in the protocol's formulas.
    var memberCount: Int { max(1, placedCount) }

    /// The number of times that each update is sent.
    private var sendsMax: Int {
        let logarithm = IntegerLogarithm.base10RoundedUp(memberCount + 1)
        return configuration.retransmitFactor * max(1, logarithm)
    }

    /// Queues an update with the member's current state. Set `withRecord` if other peers may not have the member's record yet.
    mutating func enqueueUpdate(_ id: PeerID, withRecord: Bool, accuser: UInt32 = MemberUpdate.noAccuser, urgently: Bool) {
        guard let member = members[id], !configuration.isObserver else { return }
        queue.add(MemberUpdate(member, accuser: accuser, withRecord: withRecord), record: member.record)
        if urgently {
            hasUrgentUpdate = true
        }
    }

    /// Returns the updates to piggyback on a probe message, and counts them as sent.
    mutating func takeUpdates() -> [MemberUpdate] {
        if queue.isEmpty {
            return []
        }
        return queue.next(bytes: configuration.piggybackBytesMax, countMax: Self.updatesPerMessageMax, receivers: 1, sendsMax: sendsMax)
    }

    /// Sends the updates that are due and schedules the rest. Called after each input.
    mutating func sendDueUpdates() {
        // A peer that is alone has no receivers, so its updates would never reach their send count and leave the queue.
        if presentCount <= 1, !queue.isEmpty {
            queue = BroadcastQueue()
        }
        if queue.isEmpty {
            gossipAt = nil
            flushAt = nil
            secondFlushAt = nil
            hasUrgentUpdate = false
            return
        }
        flushIfDue()
        gossipIfDue()
    }

    private mutating func flushIfDue() {
        if hasUrgentUpdate, flushAt == nil {
            flushAt = flushLimiter.nextFlushTime(now: now)
        }
        if isDue(flushAt) {
            flush()
        }
        if isDue(secondFlushAt) {
            secondFlushAt = nil
            let receivers = randomMembers(Self.flushFanout, except: lastFlushedTo)
            sendUpdates(to: receivers, bytes: configuration.piggybackBytesMax)
        }
    }

    private mutating func gossipIfDue() {
        guard let due = gossipAt else {
            gossipAt = now + configuration.gossipEvery
            return
        }
        guard due <= now else { return }
        gossipAt = queue.isEmpty ? nil : now + configuration.gossipEvery
        let receivers = randomMembers(configuration.gossipFanout)
        sendUpdates(to: receivers, bytes: configuration.roundBytesMax)
    }

    private mutating func flush() {
        flushAt = nil
        hasUrgentUpdate = false
        flushLimiter.recordFlush(at: now)
        lastFlushedTo = randomMembers(Self.flushFanout)
        secondFlushAt = now + Self.secondFlushAfter
        sendUpdates(to: lastFlushedTo, bytes: configuration.piggybackBytesMax)
    }

    private mutating func sendUpdates(to receivers: [PeerID], bytes: Int) {
        guard !receivers.isEmpty, !queue.isEmpty else { return }
        let updates = queue.next(bytes: bytes, countMax: Self.updatesPerMessageMax, receivers: receivers.count, sendsMax: sendsMax)
        for peer in receivers {
            sendOrQueue(.updates(placement: placementDigest, updates), to: peer)
        }
    }

    /// Sends the member's state to every connected peer. These messages do not count towards the update's retransmit limit.
    mutating func broadcast(_ id: PeerID) {
        guard let member = members[id] else { return }
        let updates = [MemberUpdate(member, withRecord: true)]
        for (peer, link) in links where peer != id {
            if let connection = preferredConnection(link) {
                send(.updates(placement: placementDigest, updates), to: peer, on: connection)
            }
        }
    }

    // MARK: Sending

    /// Sends a single update, bypassing the broadcast queue.
    mutating func sendUpdate(_ update: MemberUpdate, to peer: PeerID, on connection: ConnectionID) {
        send(.updates(placement: placementDigest, [update]), to: peer, on: connection)
    }

    /// Sends a message on the preferred connection. If none is open, queues the message and dials the peer.
    mutating func sendOrQueue(_ message: GossipMessage, to peer: PeerID) {
        if let link = links[peer], let connection = preferredConnection(link) {
            send(message, to: peer, on: connection)
            return
        }
        guard isPresent(peer) else { return }
        links.change(peer) { link in
            if link.waiting.count >= Link.waitingMax {
                link.waiting.removeFirst()
            }
            link.waiting.append(message)
        }
        dialSoon(peer)
    }

    mutating func send(_ message: GossipMessage, to peer: PeerID, on connection: ConnectionID) {
        if configuration.isObserver, !Self.isAllowedFromObserver(message) {
            return
        }
        if case .ping = message {
            recordPing(to: peer, on: connection)
        }
        effects.append(.send(message, to: peer, on: connection))
    }

    /// Records when the connection's oldest unanswered ping was sent, which is how a stuck connection is recognized.
    private mutating func recordPing(to peer: PeerID, on connection: ConnectionID) {
        links.change(peer) { link in
            for index in link.open.indices where link.open[index].id == connection {
                if link.open[index].unansweredPingAt == nil {
                    link.open[index].unansweredPingAt = now
                }
            }
        }
    }
}
