internal import PeerCacheCore

/// Carries out the commands of the code that owns the machine.
extension GossipMachine {
    mutating func perform(_ command: Command) {
        switch command {
        case .join:
            join()
        case .leave:
            leave()
        case .update(let metadata, let weight):
            updateRecord { record in
                record.metadata = metadata ?? record.metadata
                record.weight = weight ?? record.weight
            }
        case .advertise(let address):
            updateRecord { $0.address = address }
            seedsChanged = true
        case .sync(let peer):
            requestSync(with: peer)
        case .connect(let peer):
            dialSoon(peer)
        case .checkLink(let peer):
            checkLink(to: peer)
        case .stopped:
            stop()
        }
    }

    private mutating func join() {
        guard stage == .idle else { return }
        stage = .joined
        joinedAt = now
        searchEndsAt = now + configuration.searchTimeout
        resolveAt = now
        retryAt = now + random.jittered(configuration.retryEvery)
        if configuration.expectsOwnAddressInDiscovery {
            predecessorWaitEndsAt = now + Self.predecessorWait
        }
    }

    private mutating func leave() {
        guard stage == .idle || stage == .joined else { return }
        if stage == .joined {
            beginSuccessorSearch()
        }
        stage = .leaving
        retryAt = nil
        raiseIncarnation(above: me.incarnation)
        broadcast(me.id)
    }

    /// Changes this peer's record and announces it, unless the result would be invalid.
    private mutating func updateRecord(_ change: (inout MemberRecord) -> Void) {
        var changed = me
        change(&changed)
        guard changed != me else { return }
        // The incarnation cannot go any higher. A peer that has changed its record four billion times needs a new ID.
        guard changed.incarnation < .max else {
            trace(.recordRefused(me.id, .identity))
            return
        }
        if let problem = changed.problem {
            trace(.recordRefused(me.id, problem))
            return
        }

        // Other peers recognize a changed record by its timestamp, so the timestamp must increase even if the clock has not.
        changed.hlc = max(now.reading, me.hlc.successor)
        me = changed
        raiseIncarnation(above: me.incarnation, withRecord: true)
    }

    private mutating func stop() {
        setOwnStatus(.left, withRecord: false)
        commitTableChanges()
        broadcast(me.id)
        for connection in connections.keys {
            effects.append(.close(connection, .leaving))
        }

        stage = .stopped
        links = SortedMap()
        connections = SortedMap()
        dials = SortedMap()
        seeds = SortedMap()
        crashVotes = SortedMap()
        queue = BroadcastQueue()
        timers = TimerQueue()
        probe = nil
        syncs = []
    }
}
