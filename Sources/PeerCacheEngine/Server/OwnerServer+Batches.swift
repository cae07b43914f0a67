/// Serves batch reads and batch writes from other peers.
extension OwnerServer {
    func serveGetMany(_ request: CacheRequest, usesNear: Bool) {
        guard let keys = WireKeys(request.message.body) else {
            return request.reply.reject(.malformed)
        }
        let routing = cluster.routing
        let now = cluster.clock.tick()
        let reader = usesNear ? request.reply.connection.peer : nil
        let hashes = keys.map { cache.secret.hash($0) }
        statistics.counters.add(.served, UInt64(keys.count))
        var items = BatchItems(count: keys.count, withTags: usesNear)
        var missing: [(index: Int, key: HashedKey)] = []
        for (index, bytes) in keys.enumerated() {
            if index % ByteStore.prefetchBatchSize == 0 {
                store.prefetch(hashes[index...].prefix(ByteStore.prefetchBatchSize))
            }
            let key = KeyView(bytes: bytes, hash: hashes[index])
            var refreshStamp: Stamp?
            let outcome = keyOwner.read(key.hash, routing) {
                let isStored = sharing.visitForReader(key, upTo: BatchItems.bytesMax, for: reader, now: now, withTags: true) {
                    info,
                    content,
                    near in
                    guard content.byteCount == info.tagBytes + info.valueBytes else { return }
                    if usesNear {
                        items.recordNearNumber(near: near)
                    }
                    if keyLoader.isRefreshDue(key.hash, info) {
                        refreshStamp = info.stamp
                    }
                    var metadata =
                        usesNear ? WireItem.NearCacheMetadata(stamp: info.stamp, ttlMilliseconds: entries.millisecondsLeft(info)) : nil
                    content.withUnsafeBytes { content in
                        let (tags, value) = info.split(content)
                        if usesNear, !tags.isEmpty {
                            metadata?.tags = ValueTags(tags) ?? .tooMany
                        }
                        items.append(index, value, metadata)
                    }
                }
                return isStored ? () : nil
            }
            switch outcome {
            case .found:
                if let refreshStamp {
                    keyLoader.refresh(HashedKey(bytes: Array(bytes), hash: key.hash), above: refreshStamp)
                }
            case .takingOver, .refused:
                break  // The caller will retry this key individually.
            case .needsLoad:
                missing.append((index, HashedKey(bytes: Array(bytes), hash: key.hash)))
            case .absent:
                items.append(unloaded: index)
            }
        }
        if missing.isEmpty {
            return items.send(request.reply)
        }
        loadMissing(missing, items, request, usesNear: usesNear)
    }

    /// Loads the keys that a `getMany` missed, and then responds. If the next load might not finish before the caller's deadline, this
    /// responds without the remaining keys. The caller then requests those keys again.
    private func loadMissing(_ missing: [(index: Int, key: HashedKey)], _ storedItems: BatchItems, _ request: CacheRequest, usesNear: Bool)
    {
        let callers = request.callers
        let reply = request.reply
        // Reserve a tenth of the timeout for the network.
        let deadline = request.message.timeout.map { ClusterClock.monotonicNanoseconds &+ $0 / 10 * 9 } ?? .max
        let items = Lock(storedItems)
        guard let ticket = callers.addWaiter(keyLoader, for: reply) else {
            return responder.respond(reply, with: .refused)
        }
        let isStarted = callers.start(reply, in: callers.batchTasks) { [self] in
            defer { callers.removeWaiter(ticket, for: reply) }
            do {
                _ = try await ConcurrentLoads(of: cache).run(count: missing.count, until: deadline) { [self] position in
                    let (index, key) = missing[position]
                    guard callers.isAwaited(ticket, for: reply) else { throw CancellationError() }
                    // Skip a key that has moved to another owner, so that the caller retries it there.
                    guard cluster.routing.isOwned(key.hash) else { return }
                    let result = await withCheckedContinuation { continuation in
                        callers.joinLoad(key, of: keyLoader, for: reply) { continuation.resume(returning: $0) }
                    }
                    if case .refused = result {
                        throw EngineError(.overloaded, "\(TooManyLoads())", underlying: TooManyLoads())
                    }
                    // Fail the whole request. Otherwise, the caller would retry the key individually and run the loader again.
                    if case .failed(let error) = result, [.loadFailed, .timedOut].contains(Response(loadError: error).status) {
                        throw error
                    }
                    let near = usesNear ? sharing.share(result, key, with: reply.connection.peer) : nil
                    items.withLock { $0.append(result, index, near: near, hasLoader: cache.loader != nil) }
                }
            } catch {
                let isRefused = error.coded?.kind == .overloaded
                guard isRefused, !items.withLock(\.isEmpty) else {
                    return responder.respond(reply, with: isRefused ? .refused : .failed(error))
                }
            }
            items.withLock(\.self).send(reply)
        }
        if !isStarted {
            callers.removeWaiter(ticket, for: reply)
        }
    }

    /// Serves a batch of writes. This is supported only if the writes need no acknowledgement from replicas or the tier.
    func serveWriteMany(_ request: CacheRequest, start: Stamp, fence: Stamp, ttl: Duration?, jitter: Jitter, isRemoval: Bool) {
        guard cache.ackedBy == 1, !cache.hasBackingStore else {
            return request.reply.reject(.unsupported)
        }
        writes.fence.raise(to: fence, cluster.clock)
        // Track the whole batch as one write. The caller journals all keys with the first key's stamp, and drops them from its journal when
        // that stamp is reported as replicated. The stamp must therefore not be reported before the whole batch is written.
        let bufferIndex = writes.replication.beginWrite()
        defer { writes.replication.endWrite(bufferIndex) }
        var first = Stamp.zero
        var skipped: [UInt8] = []
        for (key, value) in WirePairs(request.message.body) {
            guard value.count <= cluster.valueBytesMax else {
                skipped.append(1)  // The caller retries this pair individually, and gets the error then.
                continue
            }
            let key = HashedKey(bytes: Array(key), hash: cache.secret.hash(key))
            let pairTTL = ttl.map { jitter.shorten($0, hash: key.hash, clock: start.clock) }
            let content = isRemoval ? Content.tombstone() : .value(ByteBuffer(bytes: value), ttl: pairTTL, isFill: false)
            let write = KeyOwner.Write(content: content, deadlineMilliseconds: request.message.writeLimit, start: start)
            let stored = keyOwner.writeNow(write, to: key)
            if first == .zero {
                first = stored.stamp
            }
            skipped.append(stored.status == .ok || stored.status == .superseded ? 0 : 1)
        }
        statistics.counters.add(.served, UInt64(skipped.count))
        request.reply.send(.writtenMany(skipped: ByteBuffer(bytes: skipped), firstStamp: first))
    }
}
