/// Replicates an owner's writes.
extension KeyOwner {
    /// Those that hold a key besides this peer.
    package func otherHolders(_ hash: UInt64) -> [PeerID] {
        let routing = cluster.routing
        return cache.options.copies == 1 ? [] : routing.holders(hash, copies: cache.options.copies).filter { $0 != routing.me }
    }

    /// Sends a write to the other holders without waiting.
    package func send(_ content: Content, of key: HashedKey, stamp: Stamp, to holders: [PeerID]) {
        for holder in holders {
            let isSent = cluster.post(cache.message(.replicate(stamp), key: key.bytes, content: content), to: holder)
            cluster.counters.add(isSent ? .copiesSent : .copiesDropped)
            if !isSent { cache.replicator.missed(key.hash, by: holder) }
        }
    }

    /// As ``send(_:of:stamp:to:)``, and notes for ``CopyTracker`` when the copies have been sent.
    func sendCopies(_ content: Content, of key: HashedKey, _ stored: Stored, _ side: Int) {
        if content.large != nil {
            // Small messages overtake the chunks of a large value, so its holders must say themselves that they have it.
            let isStarted = cluster.tasks.start {
                let patience = cluster.requestTimeout, others = stored.others
                _ = await confirm(content, of: key, stamp: stored.stamp, by: others.count, of: others, within: patience)
                cache.writes.copies.ended(side)
            }
            if isStarted != nil { return }
        }
        cache.writes.copies.sends(side, key.hash, to: stored.others)
        send(content, of: key, stamp: stored.stamp, to: stored.others)
        cache.writes.copies.ended(side)
    }

    /// Sends a write to the other holders and waits until `count` of them have it, or something newer. False: they did not say so in time.
    func confirm(
        _ content: Content, of key: HashedKey, stamp: Stamp, by count: Int, of holders: [PeerID], within patience: Duration
    ) async -> Bool {
        cluster.counters.add(.copiesSent, UInt64(holders.count))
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
        let response = await cluster.call(
            holder, cache.message(.replicate(stamp), key: key.bytes, content: content), patience: Patience(patience))
        switch response {
        // The write was sent, and small messages keep their order. Chunks do not.
        case .unanswered(.cancelled) where content.large == nil, .unanswered(.timedOut) where content.large == nil:
            cache.writes.copies.sent(key.hash, to: holder)
        default:
            let result =
                response.status.map { WriteConfirmations.Response($0, needsEntry: !content.isRemoval && !isOver(content, stamp)) }
                ?? .missed
            if result == .missed { cache.replicator.missed(key.hash, by: holder) }
            return result == .confirmed
        }
        return false
    }

    /// The time to live of a value has passed, so nobody keeps it: by the ticks of the stores, up to 64 ms early, and one more as the peers' clocks
    /// differ a little.
    private func isOver(_ content: Content, _ stamp: Stamp) -> Bool {
        guard case .value(_, let ttl?, _, _) = content else { return false }
        return Lifetime.expiry(of: stamp, ttl: ttl, afterlife: cache.afterlife, now: cluster.clock.tick().later(by: 1)) == nil
    }

    // MARK: At the replica

    /// Stores a write that the key's owner has stamped, or an entry that a repair has sent.
    func applyAsReplica(_ request: CacheRequest, _ stamp: Stamp) {
        guard cluster.clock.accepts(stamp) else {
            cluster.counters.add(.clockSkew)
            return request.reply.refuse(.clockSkew)
        }
        let content = request.message.content, result = cache.apply(content, to: request.view, stamp: stamp)
        if case .value(_, _, .fill, _) = content {} else { for observer in cache.observers { observer.replicated(request.hash) } }
        let outdated = cache.nearLimit(request.hash, stamp)
        cache.dropNear(request.view, below: outdated)
        // Even the owner can receive a newer entry, from a repair or from the previous owner.
        if result == .stored, cache.keepsNear { cache.coherence.changed(request.hash, outdated) }
        request.reply.send(.applied(ResponseStatus(result)))
    }
}
