internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Replicates an owner's writes.
extension KeyOwner {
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
            var confirmations = WriteConfirmations(needed: count, replicas: holders.count)
            for await isConfirmed in group {
                confirmations.record(isConfirmed: isConfirmed)
                if confirmations.isFinished { break }
            }
            // The copies are on their way: only the waiting is cancelled.
            group.cancelAll()
            return confirmations.isConfirmed
        }
    }

    private func confirms(_ content: Content, of key: HashedKey, stamp: Stamp, _ holder: PeerID, within patience: Duration) async -> Bool {
        switch await cache.send(.apply, content, of: key, stamp: stamp, to: holder, patience: Patience(patience)) {
        case .success(let response):
            let response = WriteConfirmations.Response(response.status, needsEntry: !content.isRemoval && !isOver(content, stamp))
            if response == .missed { peer.replicator.missed(key.hash, by: holder) }
            return response == .confirmed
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
}
