internal import PeerCacheCore
internal import PeerCacheTransport

/// The other holders of an owner's keys: they get its writes, and they know what the owner does not have yet.
extension KeyOwner {
    // MARK: Copies

    /// Those that hold a key besides this peer.
    func otherHolders(_ hash: UInt64) -> [PeerID] {
        let routing = peer.table.routing
        return options.copies == 1 ? [] : routing.holders(hash, copies: options.copies).filter { $0 != routing.me }
    }

    /// Sends a write to the other holders without waiting.
    func send(_ content: Content, of key: HashedKey, stamp: Stamp, to holders: [PeerID]) {
        for holder in holders {
            let isSent = peer.directory.connection(to: holder)?.post(large: content.large) { id, frames in
                cache.withRequest(.apply, about: key.bytes, bringing: content) { request in
                    request.id = id
                    request.stamp = stamp
                    frames.append(request)
                }
            }
            peer.counters.add(isSent == true ? .copiesSent : .copiesDropped)
            if isSent != true { peer.replicator.missed(key.hash, by: holder) }
        }
    }

    /// As ``send(_:of:stamp:to:)``, and notes for ``CopyTracker`` when the copies have been sent.
    func sendCopies(_ content: Content, of key: HashedKey, _ stored: Stored, _ side: Int) {
        if content.large != nil {
            // Small messages overtake the chunks of a large value, so its holders must say themselves that they have it.
            let isStarted = peer.tasks.start {
                let patience = peer.configuration.requestTimeout, others = stored.others
                _ = await confirm(content, of: key, stamp: stored.stamp, by: others.count, of: others, within: patience)
                peer.copies.ended(side)
            }
            if isStarted != nil { return }
        }
        peer.copies.sends(side, key.hash, to: stored.others)
        send(content, of: key, stamp: stored.stamp, to: stored.others)
        peer.copies.ended(side)
    }

    /// Sends a write to the other holders and waits until `count` of them have it, or something newer. False: they did not say so in time.
    func confirm(
        _ content: Content, of key: HashedKey, stamp: Stamp, by count: Int, of holders: [PeerID], within patience: Duration
    ) async -> Bool {
        peer.counters.add(.copiesSent, UInt64(holders.count))
        if holders.count == 1 { return await confirms(content, of: key, stamp: stamp, holders[0], within: patience) }
        return await withTaskGroup(of: Bool.self) { group in
            for holder in holders { group.addTask { await confirms(content, of: key, stamp: stamp, holder, within: patience) } }
            var confirmed = 0
            for await isConfirmed in group {
                if isConfirmed { confirmed += 1 }
                if confirmed >= count { break }
            }
            // The copies are on their way: only the waiting is cancelled.
            group.cancelAll()
            return confirmed >= count
        }
    }

    private func confirms(_ content: Content, of key: HashedKey, stamp: Stamp, _ holder: PeerID, within patience: Duration) async -> Bool {
        switch await cache.send(.apply, content, of: key, stamp: stamp, to: holder, patience: patience) {
        case .success(let response):
            if response.status == .ok || response.status == .superseded { return true }
            // Of a removal the floor is enough.
            if response.status == .forgotten, content.isRemoval || isOver(content, stamp) { return true }
            // With these it holds nothing that the write would replace. An unknown cache is one that a deploy adds.
            if response.status != .forgotten, response.status != .noLoader { peer.replicator.missed(key.hash, by: holder) }
        case .failure(.cancelled), .failure(.timedOut):
            // It was sent, and small messages keep their order; chunks do not.
            if content.large == nil { peer.copies.sent(key.hash, to: holder) } else { peer.replicator.missed(key.hash, by: holder) }
        case .failure: peer.replicator.missed(key.hash, by: holder)
        }
        return false
    }

    /// The time to live of a value has passed, so nobody keeps it: by the ticks of the stores, up to 64 ms early, and one more as the peers' clocks
    /// differ a little.
    private func isOver(_ content: Content, _ stamp: Stamp) -> Bool {
        guard case .value(_, let ttl?, _, _) = content else { return false }
        return Lifetime.expiry(of: stamp, ttl: ttl, afterlife: cache.afterlife, now: peer.clock.tick().later(by: 1)) == nil
    }

    // MARK: Former holders

    /// For what a reader waits for before it loads.
    private static let patience = Patience(.milliseconds(300))

    /// What a former holder has of a key whose slot is not complete here, taken in; what has come in some other way, when the slot has become
    /// complete meanwhile.
    /// - Parameter forChange: what may be outdated will not do, whoever does not answer.
    func gather(_ key: HashedKey, forChange: Bool) async -> Search {
        var gathered = Search.absent
        let serving = peer.replicator.serving(key.hash)
        switch serving {
        case .warming, .doubtful, .orphaned:
            let own = cache.held(key)
            // What was written since this peer became the owner is the latest, whatever others have.
            if let own, let since = peer.replicator.ownedSince(key.slot), own.stamp.clock >= since { return .found(own) }
            var patience = Self.patience
            if serving == .orphaned {
                switch await isLatest(cache.guardStamp(key), of: key) {
                case true?: return cache.held(key).map { .found($0) } ?? .absent  // a page may have come meanwhile
                case nil:
                    if let own, !forChange { return .found(own) }
                    return .unknown
                // It is there, however long it takes.
                case false?: patience = peer.requestPatience
                }
            }
            gathered = await askFormerHolders(key, patience, forChange: forChange)
            if case .found = gathered { return gathered }
        case .open: break
        case .claiming, .kept: return .unknown
        }
        guard peer.replicator.serving(key.hash) == .open else { return gathered }
        return cache.held(key).map { .found($0) } ?? .absent
    }

    /// Whether no other holder has something newer of the key, or has removed it later; nil: one of them does not answer.
    private func isLatest(_ stamp: Stamp, of key: HashedKey) async -> Bool? {
        for holder in await formerHolders(of: key.slot).peers {
            let answer = await cache.call(holder, .inspect, about: key.bytes, patience: Self.patience)
            guard case .success(let response) = answer, response.status == .ok || response.status == .absent else { return nil }
            if response.stamp > stamp, peer.clock.accepts(response.stamp) { return false }
        }
        // One that has not been heard may have confirmed something newer.
        return options.ackedBy > 1 && peer.replicator.isUnheard(key.slot) ? nil : true
    }

    private func askFormerHolders(_ key: HashedKey, _ patience: Patience, forChange: Bool) async -> Search {
        // Before the wait: a write that comes meanwhile must not make what they have look removed.
        var copies = FormerCopies<Found>(known: cache.guardStamp(key))
        let (holders, hasWhole, areAll) = await formerHolders(of: key.slot)
        if forChange, !areAll { return .unknown }
        for holder in holders {
            switch await cache.fetch(key, from: holder, patience: patience) {
            case .held(let found): copies.add(found, stamp: found.stamp, version: cache.version(of: found))
            case .absent(let stamp): copies.add(droppedAt: stamp)
            case .unknown: return .unknown
            }
        }
        // A holder of all of the slot would know of anything that has replaced the value here.
        let own = cache.held(key)
        if let own, hasWhole { copies.add(own, stamp: own.stamp, version: cache.version(of: own)) }
        guard let latest = copies.latest?.value else {
            // Otherwise only the fetching of the slot shows whether the value here stays.
            let isUndecided = own.map { copies.mayStay($0.stamp) } ?? false
            return areAll && !isUndecided ? .absent : .unknown
        }
        peer.counters.add(.warmHits)
        // Refused: something newer has been written here meanwhile.
        return (cache.takeIn(latest, as: key) ? latest : cache.held(key)).map { .found($0) } ?? .absent
    }

    /// Who may have what is not here, once the former holders have said what they have. A slot is in doubt from the moment on that others are
    /// met: before they have been heard there is nobody to ask, and what is held here would be missed.
    private func formerHolders(of slot: Slot) async -> (peers: [PeerID], hasWhole: Bool, areAll: Bool) {
        let deadline = ClusterClock.monotonicNanoseconds &+ Self.patience.nanoseconds
        await peer.changes.wait(until: deadline) { !peer.replicator.isClaimed(slot) }
        return peer.replicator.holders(of: slot)
    }
}
