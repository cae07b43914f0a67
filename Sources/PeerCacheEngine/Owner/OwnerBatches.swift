/// Serves batch reads and batch writes from other peers.
extension KeyOwner {
    func serveGetMany(_ request: CacheRequest, usesNear: Bool) {
        guard let keys = WireKeys(request.message.body) else {
            return request.reply.reject(.malformed)
        }
        let routing = cluster.routing
        let now = cluster.clock.tick()
        let reader = usesNear ? request.reply.connection.peer : nil
        let hashes = keys.map { cache.secret.hash($0) }
        cache.counters.add(.served, UInt64(keys.count))
        var items = BatchItems(count: keys.count, withTags: usesNear)
        var missing: [(index: Int, key: HashedKey)] = []
        for (index, bytes) in keys.enumerated() {
            if index % ByteStore.prefetchBatchSize == 0 {
                cache.store.prefetch(hashes[index...].prefix(ByteStore.prefetchBatchSize))
            }
            let key = KeyView(bytes: bytes, hash: hashes[index])
            var refreshStamp: Stamp?
            let outcome = read(key.hash, routing) {
                let isStored = cache.visitStored(key, upTo: BatchItems.bytesMax, for: reader, now: now, withTags: true) {
                    info,
                    content,
                    near in
                    guard content.byteCount == info.tagBytes + info.valueBytes else { return }
                    if usesNear {
                        items.recordNearNumber(near: near)
                    }
                    if cache.isRefreshDue(key.hash, info) {
                        refreshStamp = info.stamp
                    }
                    var metadata =
                        usesNear ? WireItem.NearCacheMetadata(stamp: info.stamp, ttlMilliseconds: cache.millisecondsLeft(info)) : nil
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
                    cache.refresh(HashedKey(bytes: Array(bytes), hash: key.hash), above: refreshStamp)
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
        load(missing, items, request, usesNear: usesNear)
    }

    /// Loads the keys that a `getMany` missed, and then responds. If the next load might not finish before the caller's deadline, this
    /// responds without the remaining keys. The caller then requests those keys again.
    private func load(_ missing: [(index: Int, key: HashedKey)], _ storedItems: BatchItems, _ request: CacheRequest, usesNear: Bool) {
        let callers = request.callers
        let reply = request.reply
        // Reserve a tenth of the timeout for the network.
        let deadline = request.message.timeout.map { ClusterClock.monotonicNanoseconds &+ $0 / 10 * 9 } ?? .max
        let items = Lock(storedItems)
        guard let ticket = callers.addWaiter(cache, for: reply) else {
            return cache.respond(reply, with: .refused)
        }
        let isStarted = callers.start(reply, in: callers.batchTasks) {
            defer { callers.removeWaiter(ticket, for: reply) }
            do {
                _ = try await cache.loadMany(count: missing.count, until: deadline) { position in
                    let (index, key) = missing[position]
                    guard callers.isAwaited(ticket, for: reply) else { throw CancellationError() }
                    // Skip a key that has moved to another owner, so that the caller retries it there.
                    guard cluster.routing.isOwned(key.hash) else { return }
                    let result = await withCheckedContinuation { continuation in
                        callers.joinLoad(key, of: cache, for: reply) { continuation.resume(returning: $0) }
                    }
                    if case .refused = result {
                        throw EngineError(.overloaded, "\(TooManyLoads())", underlying: TooManyLoads())
                    }
                    // Fail the whole request. Otherwise, the caller would retry the key individually and run the loader again.
                    if case .failed(let error) = result, [.loadFailed, .timedOut].contains(Response(loadError: error).status) {
                        throw error
                    }
                    let near = usesNear ? cache.share(result, key, with: reply.connection.peer) : nil
                    items.withLock { $0.append(result, index, near: near, hasLoader: cache.loader != nil) }
                }
            } catch {
                let isRefused = error.coded?.kind == .overloaded
                guard isRefused, !items.withLock(\.isEmpty) else {
                    return cache.respond(reply, with: isRefused ? .refused : .failed(error))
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
        guard cache.ackedBy == 1, cache.backingStore == nil else {
            return request.reply.reject(.unsupported)
        }
        cache.writes.fence.raise(to: fence, cluster.clock)
        // Track the whole batch as one write. The caller journals all keys with the first key's stamp, and drops them from its journal when
        // that stamp is reported as replicated. The stamp must therefore not be reported before the whole batch is written.
        let bufferIndex = cache.writes.replication.beginWrite()
        defer { cache.writes.replication.endWrite(bufferIndex) }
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
            let write = Write(content: content, deadlineMilliseconds: request.message.writeLimit, start: start)
            let stored = writeNow(write, to: key)
            if first == .zero {
                first = stored.stamp
            }
            skipped.append(stored.status == .ok || stored.status == .superseded ? 0 : 1)
        }
        cache.counters.add(.served, UInt64(skipped.count))
        request.reply.send(.writtenMany(skipped: ByteBuffer(bytes: skipped), firstStamp: first))
    }
}

/// Builds the body of a `getMany` response. Keys that the caller must read individually are omitted.
private struct BatchItems: Sendable {
    /// The maximum size of the body. A body of this size is still small enough to be sent without chunking.
    static let bytesMax = 224 * 1024

    private var bytes: [UInt8] = []
    /// The lowest invalidation sequence number among the items. Zero forbids near-caching, so one zero forbids it for all items.
    private var near: UInt64?

    var isEmpty: Bool { bytes.isEmpty }

    private let withTags: Bool

    init(count: Int, withTags: Bool) {
        self.withTags = withTags
        bytes.reserveCapacity(count * 128)
    }

    mutating func append(unloaded index: Int) {
        WireItems.append(unloaded: index, to: &bytes)
    }

    mutating func append(_ index: Int, _ value: UnsafeRawBufferPointer, _ metadata: WireItem.NearCacheMetadata?) {
        if bytes.count + value.count + (metadata?.tags.bytes.count ?? 0) <= Self.bytesMax {
            WireItems.append(index, value, metadata, to: &bytes)
        }
    }

    /// Appends the result of a load.
    /// - Parameters:
    ///   - near: The invalidation sequence number, or `nil` if the caller does not use its near cache.
    ///   - hasLoader: Whether this peer has a loader. If not, a miss is reported as unloaded, so that the caller can try its own loader.
    mutating func append(_ result: LoadResult, _ index: Int, near: UInt64?, hasLoader: Bool) {
        if let near {
            recordNearNumber(near: near)
        }
        switch result {
        case .value(let loaded):
            let tags = withTags ? loaded.tags : .empty
            let metadata =
                near == nil ? nil : WireItem.NearCacheMetadata(stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, tags: tags)
            loaded.bytes.withUnsafeReadableBytes { append(index, $0, metadata) }
        case .absent:
            if hasLoader {
                WireItems.append(absent: index, to: &bytes)
            } else {
                append(unloaded: index)
            }
        case .lease, .tooLarge, .notServing, .refused, .failed:
            break
        }
    }

    mutating func recordNearNumber(near number: UInt64) {
        near = min(near ?? .max, number)
    }

    func send(_ reply: Reply) {
        bytes.withUnsafeBytes { reply.send(borrowed: $0, nearNumber: near ?? 0) }
    }
}
