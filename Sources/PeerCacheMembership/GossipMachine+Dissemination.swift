internal import PeerCacheCore

/// Spreads updates in three ways: piggybacked on probes, in periodic gossip rounds, and in an immediate *flush* when a status changes.
extension GossipMachine {
    private static let updatesPerMessageMax = 1_024
    private static let flushMembers = 4
    private static let flushGap = Duration.milliseconds(20)
    private static let flushTokensMax = 10
    private static let flushTokenEvery = Duration.milliseconds(100)
    private static let secondFlushAfter = Duration.milliseconds(50)

    /// The number of alive or suspect members, including this peer. This is N in the protocol's formulas.
    var memberCount: Int { max(1, placedCount) }

    private var sendsMax: Int { configuration.retransmitFactor * max(1, IntegerLogarithm.base10RoundedUp(memberCount + 1)) }

    /// Queues an update with the member's current state. Set `withRecord` if other peers may not have the member's record yet.
    mutating func enqueueUpdate(_ id: PeerID, withRecord: Bool, accuser: UInt32 = 0, urgently: Bool) {
        guard let member = members[id], !configuration.isObserver else { return }
        queue.add(MemberUpdate(member, accuser: accuser, withRecord: withRecord), record: member.record)
        if urgently {
            isUrgent = true
        }
    }

    mutating func takeUpdates() -> [MemberUpdate] {
        if queue.isEmpty {
            return []
        }
        return queue.next(bytes: configuration.piggybackBytesMax, countMax: Self.updatesPerMessageMax, receivers: 1, sendsMax: sendsMax)
    }

    /// Sends the updates that are due and schedules the rest. Called after each input.
    mutating func sendDueUpdates() {
        if presentCount <= 1, !queue.isEmpty {
            queue = BroadcastQueue()
        }
        if queue.isEmpty {
            gossipAt = nil
            flushAt = nil
            secondFlushAt = nil
            isUrgent = false
            return
        }
        if isUrgent, flushAt == nil {
            flushAt = flushTime()
        }
        if let due = flushAt, due <= now {
            flush()
        }
        if let due = secondFlushAt, due <= now {
            secondFlushAt = nil
            sendUpdates(to: randomMembers(Self.flushMembers, except: lastFlushedTo), bytes: configuration.piggybackBytesMax)
        }
        guard let due = gossipAt else {
            gossipAt = now + configuration.gossipEvery
            return
        }
        guard due <= now else { return }
        gossipAt = queue.isEmpty ? nil : now + configuration.gossipEvery
        sendUpdates(to: randomMembers(configuration.gossipFanout), bytes: configuration.roundBytesMax)
    }

    /// Returns the earliest time for the next flush. Flushes are at least 20 ms apart, and limited to 10 per second on average.
    private mutating func flushTime() -> Instant {
        let newTokens = (now - flushTokensAt).nanosecondsSaturating / Self.flushTokenEvery.nanosecondsSaturating
        if newTokens > 0 {
            flushTokens = Int(min(Int64(Self.flushTokensMax), Int64(flushTokens) + min(newTokens, Int64(Self.flushTokensMax))))
            flushTokensAt = now
        }
        let next = flushTokens > 0 ? now : flushTokensAt + Self.flushTokenEvery
        return lastFlushAt.map { max(next, $0 + Self.flushGap) } ?? next
    }

    private mutating func flush() {
        flushAt = nil
        isUrgent = false
        flushTokens = max(0, flushTokens - 1)
        lastFlushAt = now
        lastFlushedTo = randomMembers(Self.flushMembers)
        secondFlushAt = now + Self.secondFlushAfter
        sendUpdates(to: lastFlushedTo, bytes: configuration.piggybackBytesMax)
    }

    private mutating func sendUpdates(to receivers: [PeerID], bytes: Int) {
        guard !receivers.isEmpty, !queue.isEmpty else { return }
        let updates = queue.next(bytes: bytes, countMax: Self.updatesPerMessageMax, receivers: receivers.count, sendsMax: sendsMax)
        for peer in receivers {
            sendOrQueue(.updates(placement: digest, updates), to: peer)
        }
    }

    /// Sends the member's state to every connected peer. These messages do not count towards the update's retransmit limit.
    mutating func broadcast(_ id: PeerID) {
        guard let member = members[id] else { return }
        let updates = [MemberUpdate(member, withRecord: true)]
        for (peer, link) in links where peer != id {
            if let connection = preferredConnection(link) {
                send(.updates(placement: digest, updates), to: peer, on: connection)
            }
        }
    }

    // MARK: Choosing members

    /// Returns up to `count` distinct random members other than this peer. They are sampled from `links` rather than the member table,
    /// because after many restarts the table consists mostly of departed members.
    mutating func randomMembers(
        _ count: Int,
        except excluded: [PeerID] = [],
        where isEligible: (Member) -> Bool = { $0.status.isPresent }
    ) -> [PeerID] {
        let ids = links.keys
        guard count > 0, !ids.isEmpty else { return [] }
        var chosen: [PeerID] = []
        if ids.count <= 4 * (count + excluded.count) + 16 {
            var all = ids.filter { id in id != me.id && !excluded.contains(id) && members[id].map(isEligible) ?? false }
            while chosen.count < count, !all.isEmpty {
                let index = random.below(all.count)
                chosen.append(all[index])
                all.swapAt(index, all.count - 1)
                all.removeLast()
            }
            return chosen
        }
        for _ in 0..<8 * (count + 2) where chosen.count < count {
            let id = ids[random.below(ids.count)]
            if id != me.id, !excluded.contains(id), !chosen.contains(id), members[id].map(isEligible) ?? false {
                chosen.append(id)
            }
        }
        return chosen
    }

    // MARK: Sending

    /// Sends a message on the preferred connection. If none is open, queues the message and dials the peer.
    mutating func sendOrQueue(_ message: GossipMessage, to peer: PeerID) {
        if let link = links[peer], let connection = preferredConnection(link) {
            return send(message, to: peer, on: connection)
        }
        guard members[peer]?.status.isPresent == true else { return }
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
            links.change(peer) { link in
                for index in link.open.indices where link.open[index].id == connection {
                    link.open[index].unansweredPingAt = link.open[index].unansweredPingAt ?? now
                }
            }
        }
        effects.append(.send(message, to: peer, on: connection))
    }
}
