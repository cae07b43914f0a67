package import PeerCacheEngine

/// An untyped cache of byte keys and byte values, for protocol adapters and tools that cannot use the typed API.
///
/// A `ByteCache` shares its entries with the typed caches of the same name on all peers. It sees keys and values in encoded form, such as
/// UTF-8 or JSON. If the cache uses source versions (`ValueCodec.versioned(by:)`), operations on a key throw `.incompatibleCache`, because
/// each stored value is prefixed with its version.
///
/// Operations throw the same errors as those of ``Cache``.
package struct ByteCache: Sendable {
    /// A cached value and its metadata.
    package struct Entry: Sendable, Hashable {
        package var value: ByteBuffer
        /// The remaining time to live, or nil if the value does not expire.
        package var ttl: Duration?
        /// The stamp, which changes with every write to the key.
        package var stamp: Stamp
        /// The value's tags. They are always filled in for ``ByteCache/change(_:_:)`` and key locks. Other reads may leave them empty.
        package var tags = ValueTags.empty

        package init(value: ByteBuffer, ttl: Duration?, stamp: Stamp = .zero) {
            self.value = value
            self.ttl = ttl
            self.stamp = stamp
        }
    }

    /// The change that an atomic update makes to a key.
    package enum Change: Sendable {
        case keep
        case remove
        /// Stores a value. If `ttl` is nil, the handle's default applies.
        case store(ByteBuffer, ttl: Duration?, tags: ValueTags = .empty)
        /// Replaces the value and keeps its expiry. If the key has no value yet, the new value never expires.
        case replace(ByteBuffer)

        /// Returns the write that applies this change. `defaultTTL` is used for a value that is stored without a time to live.
        func resolved(exists: Bool, defaultTTL: Duration? = nil) -> PeerCacheRPC.UpdateAction {
            switch self {
            case .keep:
                .keep
            case .remove:
                .write(.tombstone())
            case .store(let value, let ttl, let tags):
                .write(.value(value, ttl: ttl ?? defaultTTL, isFill: false, tags: tags))
            case .replace(let value):
                .write(.value(value, ttl: nil, isFill: false), preserving: exists ? [.expiry, .tags] : [])
            }
        }
    }

    /// The registry in which a later declaration can replace `initialCache`, or nil if this handle has declared the cache itself.
    private let caches: CacheRegistry?
    private let initialCache: UntypedCache
    /// The time to live of values that are stored without one.
    package var defaultTTL: Duration?
    var cache: UntypedCache { caches?.ownCache(named: initialCache.baseName) ?? initialCache }

    /// Creates a handle for the cache with this name, whether the application declares it earlier or later. Until then, it is best-effort.
    package init(_ peer: CachePeer, _ name: String) {
        var options = CacheOptions.bestEffort()
        options.purpose = .store
        caches = peer.engine.caches
        initialCache = peer.register(peer.engine.caches.ownVersion(of: name), options: options, types: .undeclared, loader: nil)
    }

    /// Declares a cache of bytes. `options.ttl` becomes the handle's default time to live.
    /// - Parameter purpose: Only a cache for `.sessions` uses read leases, in ``getShared(_:)``.
    package init(_ peer: CachePeer, _ name: String, options: CacheOptions, purpose: CacheOptions.Purpose = .store) {
        var options = options
        options.purpose = purpose
        caches = nil
        defaultTTL = options.ttl
        initialCache = peer.registerOwnVersion(of: name, options: options, types: .untyped, loader: nil)
        if initialCache.descriptor.sharesEntries {
            _ = peer.engine.plugins.first { OfferReceiver(caches: peer.engine.caches) }
        }
    }

    // MARK: Reading

    /// Whether the cache was registered with a loader in this process.
    package var hasLoader: Bool { cache.descriptor.hasLoader }

    /// The number of reads in this process that returned a miss because the key's owner did not answer.
    package var unansweredReads: Int { cache.statistics.unansweredReads.load(ordering: .relaxed) }

    /// Returns the value of a key, and loads it if this peer or the key's owner has a loader.
    /// - Parameter othersMayLoad: If false, the read does not wait beyond its deadline for a load on another peer.
    package func get(_ key: [UInt8], othersMayLoad: Bool = true, freshness: ReadIntent.Freshness = .configured) async throws -> Entry? {
        try await read(key, othersMayLoad: othersMayLoad, freshness: freshness).map(Entry.init)
    }

    func read(_ key: [UInt8], othersMayLoad: Bool, freshness: ReadIntent.Freshness) async throws -> FoundValue? {
        try await measured(.get) { untyped in
            let deadline = try await untyped.preconditions.prepare(key)
            if untyped.owner.updateQueue.hasLocks {
                await untyped.owner.updateQueue.waitToRead(key)
            }
            let readDeadline = hasLoader ? .distantFuture : deadline
            let hashedKey = untyped.descriptor.key(key)
            let found = try await Deadline.limit(to: readDeadline) {
                try await untyped.client.read(hashedKey, othersMayLoad: othersMayLoad, freshness: freshness)
            }
            if let replicas = untyped.nearCache.subscribers.settle(hashedKey.hash) {
                try await Self.wait(for: replicas)
            }
            return found
        }
    }

    /// Waits until the keys that this peer has read as their owner are settled. Other owners wait before they respond.
    private static func wait(for replicas: PendingReaders) async throws {
        guard await replicas.wait() == .interrupted else { return }
        throw PeerCacheError(.peerUnreachable, "This peer stopped waiting for a sick replica, which may still return an older value.")
    }

    /// Returns the values in the order of `keys`, with nil for a miss. Each owner is sent one request for every 1,024 of its keys.
    /// - Parameter admit: Limits the memory of the values that are read one by one, which include all large ones. Before each such
    ///   read, it is called with the size of this peer's copy, or 0. Afterwards, it is called with the rest of the value's size. If it returns
    ///   false, the key is reported as a miss.
    package func getMany(
        _ keys: [[UInt8]],
        freshness: ReadIntent.Freshness = .configured,
        admit: (@Sendable (_ bytes: Int) -> Bool)? = nil
    ) async throws -> [ByteBuffer?] {
        try await measured(.getMany) { untyped in
            let deadline = untyped.client.readDeadline(keyCount: keys.count)
            for key in keys {
                try await untyped.preconditions.prepare(key)
            }
            if untyped.owner.updateQueue.hasLocks {
                for key in keys {
                    await untyped.owner.updateQueue.waitToRead(key)
                }
            }
            var list = KeyList(count: keys.count, untyped.descriptor.secret)
            let indices = keys.map { key in key.withUnsafeBytes { list.insert($0) } }
            let intent = ReadIntent(loadedBy: .cache, freshness: freshness)
            let values = try await Self.readValues(of: list, intent: intent, in: untyped, until: deadline, admit: admit)
            if let replicas = untyped.nearCache.subscribers.settle(all: list.hashes) {
                try await Self.wait(for: replicas)
            }
            return indices.map { values[$0] }
        }
    }

    /// Reads distinct keys in bulk, and then individually those that the bulk read has left unresolved.
    private static func readValues(
        of list: KeyList,
        intent: ReadIntent,
        in untyped: UntypedCache,
        until deadline: MonotonicTime,
        admit: (@Sendable (_ bytes: Int) -> Bool)?
    ) async throws -> [ByteBuffer?] {
        var values = [ByteBuffer?](repeating: nil, count: list.count)
        var unresolved: [Int] = []
        let batchResults = try await Deadline.limit(to: deadline) { try await untyped.client.readMany(list, intent: intent) }
        for (position, result) in batchResults.enumerated() {
            switch result {
            case .bytes(let bytes):
                values[position] = bytes
            case .cacheable(let value):
                values[position] = value.found.bytes
            case .absent:
                break
            case .unresolved:
                unresolved.append(position)
            }
        }
        guard !unresolved.isEmpty else { return values }

        let unresolvedKeys = unresolved.map { position in Array(list.bytes[list[position]]) }
        let results = try await Deadline.limit(to: deadline) {
            try await ConcurrentLoads(of: untyped.descriptor).read(unresolvedKeys) { key -> ByteBuffer? in
                let key = untyped.descriptor.key(key)
                // Copying values only to drop them would keep the threads busy, while values from other peers pile up uncounted.
                let storedBytes = key.withView(untyped.entries.storedInfo)?.valueBytes ?? 0
                guard admit?(storedBytes) != false else { return nil }
                guard let value = try await untyped.client.read(key, intent: intent)?.bytes else { return nil }
                let furtherBytes = max(0, value.readableBytes - storedBytes)
                guard admit?(furtherBytes) != false else { return nil }
                return value
            }
        }
        for (index, value) in results {
            values[unresolved[index]] = value
        }
        return values
    }

    /// Returns a page of keys and the next cursor, which is nil after the last page. See ``Cache/keys(from:)``.
    package func keys(from cursor: Int = 0) async throws -> (keys: [[UInt8]], next: Int?) {
        let untyped = cache
        do {
            return try await Deadline.limit(to: untyped.preconditions.prepare()) { try await untyped.keyLister.keys(from: cursor) }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// Waits until this peer has started, and returns the deadline that all steps of a call must share.
    func prepareSteps() async throws -> MonotonicTime {
        try await PeerCacheError.converting { try await cache.preconditions.prepareSteps() }
    }

    // MARK: Writing

    /// Stores a value. If `ttl` is nil, the handle's default applies.
    package func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?, tags: ValueTags = .empty) async throws {
        try await measured(.set) { untyped in
            let deadline = try await untyped.preconditions.prepare(key)
            _ = try await Deadline.limit(to: deadline) {
                try await untyped.client.set(value, ttl: ttl ?? defaultTTL, tags: tags, under: untyped.descriptor.key(key))
            }
        }
    }

    /// Stores several values with one request per owner. If a key occurs more than once, its last value wins.
    package func setMany(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async throws {
        try await measured(.set) { untyped in
            let start = ClusterClock.monotonicNow
            var seen: Set<[UInt8]> = []
            var pairs: [BatchWriter.Pair] = []
            for (key, value) in values.reversed() {
                let isLastOccurrence = seen.insert(key).inserted
                guard isLastOccurrence else { continue }
                try await untyped.preconditions.prepare(key)
                pairs.append(BatchWriter.Pair(key: untyped.descriptor.key(key), value: value))
            }
            try await untyped.batchWriter.writeMany(pairs, ttl: ttl ?? defaultTTL, since: start)
        }
    }

    /// Updates a key atomically at its owner, without loading it. Strict caches do not support this.
    /// - Parameters:
    ///   - assumed: The value that the key probably has. If that is right, the update takes one request instead of two.
    ///   - decide: Maps the cached value to a change and a result. It runs again if another write intervenes.
    package func change<R: Sendable>(
        _ key: [UInt8],
        assuming assumed: FoundValue? = nil,
        _ decide: (Entry?) throws -> (Change, R)
    ) async throws -> R {
        let untyped = cache
        try rejectIfVersioned(of: untyped)
        return try await PeerCacheError.converting {
            try await untyped.client.change(key, assuming: assumed) { found in
                let (change, result) = try decide(found.map(Entry.init))
                return (change.resolved(exists: found != nil, defaultTTL: defaultTTL), result)
            }
        }
    }

    /// Waits until no peer reads an older value than the key's owner has. Call this after a ``change(_:assuming:_:)`` that has kept the value.
    package func waitForReaders(of key: [UInt8]) async throws {
        let untyped = cache
        do {
            try await PeerCacheError.converting { try await untyped.primaryBackup.waitForReaders(of: untyped.descriptor.key(key)) }
        } catch let error as PeerCacheError where error.code == .indeterminate {
            throw PeerCacheError(.peerUnreachable, "The key's owner did not respond. Nothing was changed.", underlying: error)
        }
    }

    package func remove(_ key: [UInt8]) async throws {
        try await measured(.remove) { untyped in
            _ = try await Deadline.limit(to: untyped.preconditions.prepare(key)) {
                try await untyped.client.remove(untyped.descriptor.key(key))
            }
        }
    }

    /// Empties the cache on all peers.
    package func removeAll() async throws {
        let untyped = cache
        do {
            let callDeadline = try await untyped.preconditions.prepare()
            let deadline = min(callDeadline, untyped.cluster.removalDeadline)
            try await untyped.invalidator.withLinkedCaches { try await $0.removeAllCheckingTier(until: deadline) }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    private func measured<R>(_ operation: CacheMetrics.Operation, _ body: (UntypedCache) async throws -> R) async throws -> R {
        let untyped = cache
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(operation, since: start) }
        do {
            try rejectIfVersioned(of: untyped)
            return try await body(untyped)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    func rejectIfVersioned(of untyped: UntypedCache) throws {
        guard untyped.descriptor.types.isVersioned else { return }
        throw PeerCacheError(.incompatibleCache, "Cache \"\(untyped.name)\" uses source versions, so it cannot be accessed as plain bytes.")
    }
}

extension ByteCache.Entry {
    init(_ found: FoundValue) {
        self.init(value: found.bytes, ttl: found.ttl?.duration, stamp: found.stamp)
        tags = found.tags
    }
}
