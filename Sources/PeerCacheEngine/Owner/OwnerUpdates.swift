/// The owner's side of `update` and of transactions: a caller reads a key, and writes it if the key has not changed in between.
extension KeyOwner {
    func serveReadForUpdate(_ request: CacheRequest, isReadOnly: Bool, wantsUpdateLock: Bool) {
        let key = request.key
        let reply = request.reply
        let needsUpdateLock = !isReadOnly && (wantsUpdateLock || !cache.updateQueue.isIdle)
        let outcome = read(request.hash, cluster.routing) {
            !needsUpdateLock && request.respondWithStoredValue(else: .conflict) ? () : nil
        }
        switch outcome {
        case .takingOver:
            cache.replicator.prioritize(key.slot)
            fallthrough
        case .refused:
            return reply.send(cluster.notOwner)
        case .found, .absent, .needsLoad:
            cache.counters.add(.served)
        }
        if case .found = outcome {
            return
        }
        let deadline = ClusterClock.monotonicNanoseconds &+ (request.message.timeout ?? 0)
        request.callers.start(reply) {
            let lockToken = needsUpdateLock ? await cache.updateQueue.acquireUpdateLock(key.bytes, isWanted: wantsUpdateLock) : 0
            guard let versioned = await readForUpdate(at: key, updateLock: lockToken) else {
                return reply.send(cluster.notOwner)
            }
            // Release the update lock if the caller timed out while waiting for it.
            if ClusterClock.monotonicNanoseconds > deadline {
                cache.updateQueue.release(key.bytes, versioned.updateLock)
            }
            reply.send(.versionedValue(versioned))
        }
    }

    func serveCompareAndSet(
        _ request: CacheRequest,
        after versioned: VersionedValue,
        preserving preserved: UpdateAction.PreservedAttributes
    ) {
        let key = request.key
        let reply = request.reply
        let callers = request.callers
        let received = Content(request.message.content)
        guard let content = inheritAttributes(received, preserving: preserved, of: request.view, seen: versioned.latestKnownStamp) else {
            cache.updateQueue.release(key.bytes, versioned.updateLock)
            return reply.reject(.conflict)
        }
        let write = Write(content: content, deadlineMilliseconds: request.message.writeLimit, versionedValue: versioned)
        guard isWaitingForRenewal(key, lockedBy: versioned.updateLock) else {
            return serve(write, to: key, reply, callers)
        }
        callers.start(reply) {
            await waitForRenewal(key, lockedBy: versioned.updateLock)
            serve(write, to: key, reply, callers)
        }
    }

    /// Reads a key at the start of an update, without loading it. Returns `nil` if this peer does not serve the key's slot.
    /// - Parameter updateLock: The caller's lock from the ``UpdateQueue``, or 0 if it has none. The lock is released if the result is `nil`.
    package func readForUpdate(at key: HashedKey, updateLock: UInt64 = 0) async -> VersionedValue? {
        // Read the stamp before the value. If the stamp is unchanged when the update is written, no other write came in between.
        let latestStamp = cache.knownStamp(key)
        if cache.replicator.admitRequest(for: key.hash, cluster.routing) {
            if let found = cache.storedValue(key) {
                recordRead(key.hash)
                return VersionedValue(found: found, latestKnownStamp: found.stamp, updateLock: updateLock)
            }
            var versioned = await readThroughForUpdate(key, above: latestStamp) ?? VersionedValue(found: nil, latestKnownStamp: latestStamp)
            versioned.updateLock = updateLock
            // Check again that this peer serves the slot. If the slot was just released, the key may still have a value on the new owner.
            // Reporting a miss would make the update start from an empty value.
            if cache.replicator.isServing(key.hash) {
                return versioned
            }
        }
        cache.updateQueue.release(key.bytes, updateLock)
        return nil
    }

    /// Copies the attributes in `preserved` from the stored entry into `content`. Returns `nil` if that entry no longer has the stamp `seen`.
    package func inheritAttributes(
        _ content: Content,
        preserving preserved: UpdateAction.PreservedAttributes,
        of key: KeyView,
        seen: Stamp
    )
        -> Content?
    {
        guard !preserved.isEmpty, case .value(let bytes, var ttl, let isFill, var tags) = content else { return content }
        guard let info = cache.storedInfo(key), info.stamp == seen else { return nil }
        if preserved.contains(.expiry) {
            ttl = cache.millisecondsLeft(info).map(Duration.init(milliseconds:))
        }
        if preserved.contains(.tags), info.tagCount > 0 {
            tags = cache.store.tags(cache.id(key.hash), key.bytes.bytes)
        }
        return .value(bytes, ttl: ttl, isFill: isFill, tags: tags)
    }

    /// Reads a key from the backing store for an update, without running the loader. The update still detects a concurrent write, because
    /// that write changes the key's stamp.
    private func readThroughForUpdate(_ key: HashedKey, above latestStamp: Stamp) async -> VersionedValue? {
        guard cache.backingStore != nil else { return nil }
        let lease = LoadToken(stamp: cluster.makeStamp(above: latestStamp), placement: cluster.routing.digest)
        guard case .found(let loaded) = await readThrough(key, lease) else { return nil }
        return VersionedValue(
            found: FoundValue(bytes: loaded.bytes, stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, source: .own),
            latestKnownStamp: lease.stamp
        )
    }

    /// Whether the caller holds the key's lock, but cannot write yet because the renewal of this peer's ownership lease is late.
    func isWaitingForRenewal(_ key: HashedKey, lockedBy token: UInt64) -> Bool {
        !cache.replicator.lease.allowsWrites && cache.replicator.lease.isHeld && cache.updateQueue.isLocked(key.bytes, by: token)
    }

    /// Waits until the ownership lease is renewed. Refusing the write would release the key's lock in the middle of a transaction.
    package func waitForRenewal(_ key: HashedKey, lockedBy token: UInt64, until deadline: Int64 = .max) async {
        while isWaitingForRenewal(key, lockedBy: token), ClusterClock.monotonicNanoseconds < deadline {
            guard (try? await ClusterClock.sleep(for: .milliseconds(5))) != nil else { return }
        }
    }
}
