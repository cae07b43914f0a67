package import PeerCacheEngine

/// What this peer can do with keys that it owns, at once: for callers on event loops, to whom a task would cost more than the work. Fast caches
/// only. Writes also need that no other peer holds the key, as they would wait for it, and no tier.
extension ByteCache {
    /// Calls `body` with the value of a key. False: the key has none. Nil: only ``get(_:)`` can tell.
    /// - Parameter body: may run under the store's lock, and must not use the cache.
    package func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool? {
        guard let core = fastNow(key), !core.updateQueue.blocksRead(of: key) else { return nil }
        let began = ClusterClock.monotonicNanoseconds, key = core.key(key)
        let answer = core.owner.read(key.hash, core.cluster.routing) {
            var isWhole = false
            let isHeld = key.withView { key in
                core.visitHeld(key, upTo: WireLimits.chunkBytes) { info, value in
                    isWhole = value.byteCount == info.valueBytes
                    if isWhole { value.withUnsafeBytes { body($0) } }
                }
            }
            return isHeld ? isWhole : nil
        }
        let isHeld: Bool
        switch answer {
        case .found(true): isHeld = true
        case .absent: isHeld = false
        case .found(false), .later, .takingOver, .refused: return nil
        }
        core.count(key, isHeld ? .own : .absent)
        core.metrics.operations.record(.get, since: began)
        return isHeld
    }

    /// Stores a value. False: nothing happened, and ``set(_:_:ttl:)`` is needed.
    package func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool {
        guard let core = fastNow(key), core.backingStore == nil, value.readableBytes <= core.cluster.valueBytesMax else { return false }
        let began = ClusterClock.monotonicNanoseconds, key = core.key(key)
        guard core.owner.otherHolders(key.hash).isEmpty else { return false }
        // If another peer has come to hold the key at this moment, it gets the value, and nobody waits for that.
        switch core.owner.writeNow(KeyOwner.Write(content: .value(value, ttl: life(ttl), isFill: false)), to: key).step {
        case .copy, .superseded: break
        default: return false
        }
        core.counters.add(.sets)
        core.metrics.operations.record(.set, since: began)
        return true
    }

    private static let bytesNowMax = 16 << 10

    /// Changes a key. Nil: nothing happened, and ``change(_:_:)`` is needed.
    package func changeNow<R: Sendable>(_ key: [UInt8], _ decide: (Held?) -> (Change, R)) throws -> R? {
        guard let core = fastNow(key), core.backingStore == nil else { return nil }
        let began = ClusterClock.monotonicNanoseconds, key = core.key(key), owner = core.owner
        // Other threads may change it at the same time, again and again. Who was overtaken has the first turn.
        for _ in 0..<8 where core.updateQueue.isFree(key.bytes) {
            let guardStamp = core.guardStamp(key)
            // All that was stored in its slot has to be here.
            guard core.replicator.isServing(key.hash), owner.otherHolders(key.hash).isEmpty else { return nil }
            let found = core.held(key)
            // What `decide` does with a long value would hold up the event loop.
            if let found, found.bytes.readableBytes > Self.bytesNowMax { return nil }
            let (change, result) = decide(found.map(Held.init)), content: Content
            switch change {
            case .keep: return result
            case .remove: content = .tombstone()
            case .store(let value, let ttl, let tags): content = .value(value, ttl: life(ttl), isFill: false, tags: tags)
            case .replace(let value):
                content = .value(
                    value, ttl: found?.ttlMilliseconds.map(Duration.init(milliseconds:)), isFill: false, tags: found?.tags ?? .empty)
            }
            if case .value(let value, _, _, _) = content, value.readableBytes > core.cluster.valueBytesMax { return nil }
            let look = Look(found: found, guardStamp: found?.stamp ?? guardStamp)
            switch owner.writeNow(KeyOwner.Write(content: content, look: look), to: key).step {
            case .copy, .superseded:
                if case .remove = change { core.counters.add(.removes) } else { core.counters.add(.sets) }
                core.metrics.operations.record(.set, since: began)
                return result
            case .overtaken: continue
            case .refuse, .tooLate: return nil
            }
        }
        return nil
    }

    /// Nil: the peer does not take part in its cluster, the key is too long, or the cache is a strict one or has versions.
    private func fastNow(_ key: [UInt8]) -> UntypedCache? {
        let core = core
        guard core.failure == nil, core.votes == nil, !core.types.isVersioned, core.cluster.life.isRunning, core.pendingRemovals.isIdle,
            key.count <= WireLimits.keyBytesMax
        else { return nil }
        return core
    }
}
