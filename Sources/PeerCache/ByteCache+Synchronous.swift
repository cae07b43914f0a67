package import PeerCacheEngine

/// Synchronous operations on keys that this peer stores. They are meant for code on an event loop, where starting a task would cost more than
/// the operation itself. Only primary-backup caches support them. Synchronous writes also require that this peer is the key's only replica
/// and that the cache has no tier (backing store), near cache or dependents.
extension ByteCache {
    /// Calls `body` with a key's value and returns true. Returns false if the key has no value. Returns nil if the read cannot be done
    /// synchronously, in which case the caller must use ``get(_:)``.
    /// - Parameter body: Receives the value. The closure may run under the store's lock, so it must not use the cache.
    package func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool? {
        guard let untyped = synchronousCache(key), !untyped.owner.updateQueue.blocksRead(of: key) else { return nil }
        let start = ClusterClock.monotonicNow
        let key = untyped.descriptor.key(key)
        let subscribers = untyped.nearCache.subscribers
        // The closure returns nil for a missing value, and false for a value that is too large to read in one piece or is not settled.
        let outcome = untyped.owner.read(key.hash, untyped.cluster.routing) {
            var isComplete = false
            let isCached = key.withView { key in
                untyped.entries.visitStored(key, upTo: WireLimits.chunkBytes) { info, value in
                    isComplete = value.byteCount == info.valueBytes && subscribers.isSettled(key.hash)
                    if isComplete {
                        value.withUnsafeBytes { body($0) }
                    }
                }
            }
            return isCached ? isComplete : nil
        }
        let isCached: Bool
        switch outcome {
        case .found(true):
            isCached = true
        case .absent:
            guard subscribers.isSettled(key.hash) else { return nil }
            isCached = false
        case .refused:
            let replicaReader = untyped.primaryBackup.replicaReader
            guard let found = replicaReader.read(key, freshness: .allWrites, sizes: .small, untyped.cluster.routing) else { return nil }
            found.bytes.withUnsafeReadableBytes(body)
            isCached = true
        case .found(false), .needsLoad, .takingOver:
            return nil
        }
        untyped.statistics.recordRead(key, isCached ? .own : .absent)
        untyped.operationDurations.record(.get, since: start)
        return isCached
    }

    /// Whether this peer is alone, and can normally write every key synchronously.
    package var writesSynchronously: Bool {
        guard let routing = synchronousCache(writing: [])?.cluster.routing else { return false }
        return routing.myIndex != nil && routing.placement.members.count == 1
    }

    /// Stores a value. If the write cannot be synchronous, changes nothing and returns false. Use ``set(_:_:ttl:)`` in that case.
    package func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool {
        guard let untyped = synchronousCache(writing: key), value.readableBytes <= untyped.cluster.valueBytesMax else { return false }
        let start = ClusterClock.monotonicNow
        let key = untyped.descriptor.key(key)
        guard untyped.replicaWriter.otherReplicas(key.hash).isEmpty else { return false }
        // Another peer may have just become a replica. `writeNow` still sends it the value, but we do not wait for an acknowledgement.
        switch untyped.owner.writeNow(KeyOwner.Write(content: .value(value, ttl: ttl ?? defaultTTL, isFill: false)), to: key).step {
        case .replicate, .superseded:
            break
        default:
            return false
        }
        untyped.derivedValues.startRemovingDerivedValues(of: .keys([key.hash]))
        untyped.otherVersions.queueInvalidation(of: [key.bytes])
        untyped.statistics.counters.add(.sets)
        untyped.operationDurations.record(.set, since: start)
        return true
    }

    /// Running `decide` on a larger value would block the event loop.
    private static let synchronousValueBytesMax = 16 * 1024
    /// The attempts are limited, because every attempt could conflict with another thread's write.
    private static let synchronousAttemptsMax = 8

    /// Updates a key atomically. If the update cannot be synchronous, changes nothing and returns nil. Use ``change(_:_:)`` in that case.
    package func changeNow<R: Sendable>(_ key: [UInt8], _ decide: (Entry?) -> (Change, R)) throws -> R? {
        guard let untyped = synchronousCache(writing: key) else { return nil }
        let start = ClusterClock.monotonicNow
        let key = untyped.descriptor.key(key)
        let owner = untyped.owner
        for _ in 0..<Self.synchronousAttemptsMax {
            // Skip the attempt if the key has queued updates.
            guard owner.updateQueue.isFree(key.bytes) else { continue }
            // Read the stamp before the value, so that a concurrent write causes a conflict below.
            let knownStamp = untyped.entries.knownStamp(key)
            // Give up if the key's slot is still being transferred to this peer, or if the key has other replicas.
            guard untyped.owner.replicator.isServing(key.hash), untyped.replicaWriter.otherReplicas(key.hash).isEmpty else { return nil }
            let found = untyped.entries.storedValue(key)
            if let found, found.bytes.readableBytes > Self.synchronousValueBytesMax {
                return nil
            }
            let (change, result) = decide(found.map(Entry.init))
            guard let content = content(for: change, replacing: found) else { return result }
            if case .value(let value, _, _, _) = content, value.readableBytes > untyped.cluster.valueBytesMax {
                return nil
            }
            let current = VersionedValue(found: found, latestKnownStamp: found?.stamp ?? knownStamp)
            switch owner.writeNow(KeyOwner.Write(content: content, versionedValue: current), to: key).step {
            case .replicate, .superseded:
                untyped.derivedValues.startRemovingDerivedValues(of: .keys([key.hash]))
                untyped.otherVersions.queueInvalidation(of: [key.bytes])
                untyped.statistics.counters.add(content.isRemoval ? .removes : .sets)
                untyped.operationDurations.record(.set, since: start)
                return result
            case .conflict:
                continue
            case .refuse, .tooLate:
                return nil
            }
        }
        return nil
    }

    /// Returns what a change writes, or nil if it writes nothing.
    private func content(for change: Change, replacing found: FoundValue?) -> Content? {
        switch change {
        case .keep:
            nil
        case .remove:
            .tombstone()
        case .store(let value, let ttl, let tags):
            .value(value, ttl: ttl ?? defaultTTL, isFill: false, tags: tags)
        case .replace(let value):
            .value(value, ttl: found?.ttl?.duration, isFill: false, tags: found?.tags ?? .empty)
        }
    }

    /// The cache can gain a dependent or a version during the write, so the caller must still start removals in those afterwards.
    private func synchronousCache(writing key: [UInt8]) -> UntypedCache? {
        guard let untyped = synchronousCache(key) else { return nil }
        guard untyped.owner.backingStore == nil, !untyped.inputs.dependencyNode.hasDependents else { return nil }
        guard untyped.nearCache.readerWait == nil else { return nil }
        return untyped.otherVersions.node.hasOtherVersions ? nil : untyped
    }

    /// Returns the cache, or nil if the operation cannot be synchronous. For example, strict and versioned caches always give nil.
    private func synchronousCache(_ key: [UInt8]) -> UntypedCache? {
        let untyped = cache
        guard untyped.descriptor.failure == nil, untyped.strictSupport == nil, !untyped.descriptor.types.isVersioned else { return nil }
        guard untyped.cluster.lifecycle.isRunning, untyped.fences.pendingRemovals.isIdle else { return nil }
        guard key.count <= WireLimits.keyBytesMax else { return nil }
        return untyped
    }
}
