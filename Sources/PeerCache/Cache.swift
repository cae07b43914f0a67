public import PeerCacheEngine

/// A named, typed cache whose entries are distributed over the peers of a cluster.
///
/// Create one with `cache(_:key:value:)` on ``CachePeer``. The handle is cheap to copy and safe to use from any task. A read tries this
/// process's near cache first, then the key's owner, which is at most one request away. On a miss, the first reader's instance runs the
/// loader, and all waiting callers share its result.
public struct Cache<Key: CacheKey, Value: Sendable>: Sendable {
    package let untyped: UntypedCache
    @usableFromInline let codec: ValueCodec<Value>
    @usableFromInline let near: NearReader

    init(untyped: UntypedCache, codec: ValueCodec<Value>) {
        self.untyped = untyped
        self.codec = codec
        near = NearReader(untyped)
    }

    /// The cache's name.
    public var name: String { untyped.baseName }

    // MARK: Reading

    /// Returns the value of a key and loads it on a miss. A miss returns nil if the cache has no loader or the loader returns nil.
    ///
    /// A near-cache hit does not suspend, allocate or decode. Any other hit takes at most one request to the key's owner. On a miss, the
    /// first reader's instance runs the loader for all waiting peers. If the owner is slow or unreachable, another replica serves the read.
    /// If none has the value, the loader's value is returned but not stored (`docs/failures.md`).
    ///
    /// - Throws: The error of this process's loader. If this process has none, or the cache loads on the owner, `.loadFailed` describes the
    ///   error. Throws `.encodingFailed` if the loaded value cannot be encoded, and `.notRunning` if the peer does not start within the
    ///   request timeout. Also `.loadTimedOut`, `.overloaded`, `.keyTooLong`, `.incompatibleCache`, `.invalidConfiguration`,
    ///   `.peerUnreachable`, `.shuttingDown` and `CancellationError`. A strict cache without a loader can also throw `.quorumUnavailable`,
    ///   and a cache-only cache `.decodingFailed`.
    @inlinable
    public func get(_ key: Key) async throws -> Value? {
        if let value = nearValue(key) {
            return value
        }
        return try await find(key)
    }

    /// Returns the value of a key if the cluster or its tier has a fresh one.
    ///
    /// Unlike ``get(_:)``, this never runs or waits for a loader, so nil does not mean that the data source lacks the key. In a cache that
    /// has neither a loader nor a tier, both methods return the same result. This method checks the near cache first, but never adds an
    /// entry to it. On a near-cache miss, it asks the key's owner, or the voters in a strict cache.
    ///
    /// - Throws: `.keyTooLong`, `.overloaded`, `.incompatibleCache`, `.invalidConfiguration`, `.peerUnreachable`, `.notRunning`,
    ///   `.shuttingDown` or `CancellationError`. Strict caches can also throw `.quorumUnavailable`, and cache-only ones
    ///   `.decodingFailed`.
    @inlinable
    public func getIfPresent(_ key: Key) async throws -> Value? {
        if let value = nearValue(key) {
            return value
        }
        return try await findIfPresent(key.keyBytes)
    }

    /// Returns the value of a key from this process's near cache or local store. Never loads. Returns nil if the peer has stopped.
    ///
    /// If another peer owns the key, the local store can be out of date. Inside a loader, this method returns a value only if this peer
    /// owns the key and the cache is primary-backup. Otherwise the loader could build its result from a stale value, and that result would
    /// be cached.
    @inlinable
    public func peek(_ key: Key) -> Value? {
        if let value = nearValue(key) {
            return value
        }
        return peekLocalStore(key)
    }

    // MARK: Writing

    /// Stores a value under a key.
    ///
    /// When this returns, the key's owner has the value. So does a second replica in a cache-only cache, and a quorum in a strict one.
    /// No healthy instance reads the old value any more. One that is paused or cut off stops within ``CacheOptions/nearFor``.
    ///
    /// - Parameters:
    ///   - key: The key to write.
    ///   - value: The value to store.
    ///   - ttl: A time to live that overrides the cache's. With zero or less, the value expires immediately.
    /// - Throws: After `.keyTooLong`, `.encodingFailed`, `.overloaded`, `.peerUnreachable`, `.incompatibleCache`, `.invalidConfiguration`,
    ///   `.storeFull`, `.notRunning` or `.shuttingDown`, nothing has changed. After `.valueTooLarge`, only a reloadable value is gone.
    ///   After `.indeterminate`, the write may still take effect, so set or remove the key again. The same applies to `CancellationError`
    ///   if the write had already been sent. In a primary-backup cache, a write never takes effect more than one request timeout after it
    ///   was sent, even if the owner is suspended and then resumes.
    @inlinable
    public func set(_ key: Key, _ value: Value, ttl: Duration? = nil) async throws {
        try await set(bytes: key.keyBytes, value, ttl: ttl)
    }

    @usableFromInline
    func set(bytes: [UInt8], _ value: Value, ttl: Duration?) async throws {
        try await set(bytes: bytes, value, ttl: ttl, waiting: .untilTimeout)
    }

    func set(bytes: [UInt8], _ value: Value, ttl: Duration?, waiting policy: WaitPolicy) async throws {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.set, since: start) }
        do {
            try await write(bytes, value, ttl: ttl, waiting: policy)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    func write(
        _ bytes: [UInt8],
        _ value: Value,
        ttl: Duration?,
        tags: ValueTags = .empty,
        waiting policy: WaitPolicy = .untilTimeout
    ) async throws {
        let deadline = try await untyped.preconditions.prepare(bytes)
        let encoded = try encode(value)
        let key = untyped.descriptor.key(bytes)
        let token = untyped.nearCache.nearToken(key.hash)
        let ttl = untyped.entries.ttl(ttl, key.hash)
        let written = try await Deadline.limit(to: deadline) {
            try await untyped.client.set(encoded, ttl: ttl, tags: tags, under: key, waiting: policy)
        }
        guard written.isCacheable, let token else { return }
        let remaining = untyped.cluster.timeLeft(of: untyped.entries.assuredTTL(ofWriteWith: ttl), since: written.stamp)
        let stored = FoundValue(bytes: encoded.compacted(), stamp: written.stamp, ttl: remaining, source: .own, tags: tags)
        insertIntoNearCache(stored, key, token: token, isWrite: true) { decode(stored.bytes) }
    }

    func encode(_ value: Value) throws -> ByteBuffer {
        do {
            return try codec.encode(value)
        } catch {
            throw PeerCacheError(
                .encodingFailed,
                "Cache \"\(name)\": the codec \"\(codec.name)\" failed to encode the value.",
                underlying: error
            )
        }
    }

    /// Removes a key. Once this returns, the owner no longer has the value, and no load that started earlier can restore it. The removal
    /// reaches near caches and the other replicas as described for ``set(_:_:ttl:)``.
    ///
    /// Use this for cache-only values. After a change in the data source, call ``invalidate(_:)-(Key)`` instead.
    /// - Throws: The errors of ``set(_:_:ttl:)``, and `.invalidConfiguration` if the cache uses source versions.
    public func remove(_ key: Key) async throws {
        try await remove(key, version: nil)
    }

    /// Removes a key from a cache whose codec is ``ValueCodec/versioned(by:)``. Pass the version of the change or deletion in the data
    /// source. A cached value with a higher version is kept. The cache remembers the removal for 10 minutes, if memory allows, and rejects
    /// values with a lower version during that time.
    ///
    /// - Throws: The errors of ``remove(_:)``, and `.invalidConfiguration` if the cache does not use source versions.
    public func remove(_ key: Key, sourceVersion: UInt64) async throws {
        try await remove(key, version: sourceVersion)
    }

    func remove(_ key: Key, version: UInt64?, waiting policy: WaitPolicy = .untilTimeout) async throws {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.remove, since: start) }
        do {
            try checkVersion(version)
            let bytes = key.keyBytes
            let deadline = try await untyped.preconditions.prepare(bytes)
            _ = try await Deadline.limit(to: deadline) {
                try await untyped.client.remove(untyped.descriptor.key(bytes), version: version, waiting: policy)
            }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    func checkVersion(_ version: UInt64?) throws {
        guard untyped.descriptor.types.isVersioned == (version != nil) else {
            throw PeerCacheError(
                .invalidConfiguration,
                version == nil
                    ? "Cache \"\(name)\" uses source versions. Call remove(_:sourceVersion:) with the version of the change."
                    : "Cache \"\(name)\" does not use source versions. To enable them, create its codec with versioned(by:)."
            )
        }
    }

    /// Empties the cache on all peers. Every entry that predates this call becomes a miss, and no running load stores its value. The call
    /// takes O(members) requests, and memory is freed gradually.
    ///
    /// - Throws: The errors of ``set(_:_:ttl:)``. Retry after `.indeterminate`, which means that a request to a member timed out, or
    ///   that this peer is outside the group that serves.
    public func removeAll() async throws {
        let deadline = untyped.cluster.removalDeadline
        do {
            try await untyped.preconditions.prepare()
            try await untyped.invalidator.withLinkedCaches { try await $0.removeAllCheckingTier(until: deadline) }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    // MARK: Inspecting

    /// Reports where a key is stored and how fresh its value is, without loading it. If another peer owns the key, this takes one request.
    /// If the owner does not respond, the other replicas are tried.
    ///
    /// - Throws: `.keyTooLong`, `.incompatibleCache`, `.invalidConfiguration`, `.notRunning`, `.shuttingDown` or `CancellationError`.
    public func explain(_ key: Key) async throws -> KeyExplanation {
        try await explanation(of: key, tag: nil)
    }

    func explanation(of key: Key, tag: String?) async throws -> KeyExplanation {
        do {
            let bytes = key.keyBytes
            let deadline = try await untyped.preconditions.prepare(bytes)
            return try await Deadline.limit(to: deadline) {
                try await KeyExplanation(of: untyped.descriptor.key(bytes), in: untyped, tag: tag)
            }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }
}

extension Cache {
    /// Looks up a key in the near cache without allocating or locking. Inside a loader, it always returns nil. The method is inlinable so
    /// that the compiler can specialize it, which saves a few hundred nanoseconds per call.
    @inlinable
    func nearValue(_ key: Key) -> Value? {
        guard !NearReader.isBypassed else { return nil }
        // Copy `near` so that the closure does not capture `self`, which would cost three retains. The copy holds raw pointers, so
        // `withExtendedLifetime` below must keep `self` alive.
        let near = near
        guard near.isEnabled else { return nil }
        return withExtendedLifetime(self) {
            // Do the whole lookup inside the closure, because a custom key type may call the closure twice or not at all.
            key.withKeyBytes { bytes in
                guard let hit = near.enter(bytes) else { return nil }
                let isEncoded = Unmanaged<NearObject>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.isEncoded }
                guard !isEncoded else { return decodeAndLeave(hit) }
                // The cast is safe because every other entry of this cache is a `NearBox<Value>`. Do not retain the box.
                let value = Unmanaged<NearBox<Value>>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.value }
                near.leave(hit)
                return value
            }
        }
    }

    /// Decodes a near-cache entry whose value contains objects.
    @usableFromInline
    @inline(never)
    func decodeAndLeave(_ hit: NearReader.Hit) -> Value? {
        let bytes = Unmanaged<EncodedNearBox>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.bytes }
        near.leave(hit)
        return try? codec.decode(bytes)
    }

    @usableFromInline
    func peekLocalStore(_ key: Key) -> Value? {
        guard untyped.descriptor.failure == nil, !untyped.cluster.lifecycle.isStopped else { return nil }
        let key = untyped.descriptor.key(key.keyBytes)
        untyped.inputs.becomeInputOfCurrentLoad()
        let found = mayPeek(key) ? untyped.entries.storedValue(key) : nil
        if let recorder = untyped.inputs.activeRecorder {
            recorder.record(key.hash, in: untyped.inputs, found)
            recorder.limitToLocalAbsence(of: key, in: untyped.inputs)
        }
        guard let found else { return nil }
        let fence = untyped.fences.invalidationFence(for: key)
        guard !untyped.fences.isInvalidated(found, of: key, by: fence) else { return nil }
        return try? decodeWithoutReload(found, of: key)
    }

    /// Whether ``peek(_:)`` may return the value in this peer's store.
    private func mayPeek(_ key: HashedKey) -> Bool {
        let isInsideLoader = LoadContext.current != nil
        if isInsideLoader, !untyped.cluster.routing.isOwned(key.hash) {
            return false
        }
        guard untyped.resolver.isLocalReplicaUsable(key.hash) else { return false }
        return !untyped.fences.pendingRemovals.covers(key, of: untyped.descriptor)
    }

    /// Reads a key that missed the near cache. Like ``nearValue(_:)``, it is inlinable so that the key's encoding is specialized.
    @inlinable
    func find(_ key: Key) async throws -> Value? {
        try await find(key.keyBytes)
    }

    @usableFromInline
    func find(_ bytes: [UInt8]) async throws -> Value? {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.get, since: start) }
        do {
            return try await findWithoutMetrics(bytes)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    @usableFromInline
    func findIfPresent(_ bytes: [UInt8]) async throws -> Value? {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.get, since: start) }
        do {
            let deadline = try await untyped.preconditions.prepare(bytes)
            let key = untyped.descriptor.key(bytes)
            let found = try await Deadline.limit(to: deadline) { try await untyped.client.readStored(key) }
            return try decodeWithoutReload(found, of: key)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// Implements ``find(_:)`` without recording its duration, so that `getMany` can also use it.
    func findWithoutMetrics(_ bytes: [UInt8]) async throws -> Value? {
        let callDeadline = try await untyped.preconditions.prepare(bytes)
        let key = untyped.descriptor.key(bytes)
        let token = untyped.nearCache.nearToken(key.hash)
        // A load has its own timeout, so the call's deadline applies only without a loader.
        let deadline = untyped.descriptor.hasLoader ? .distantFuture : callDeadline
        let found = try await Deadline.limit(to: deadline) { try await untyped.client.read(key, intent: .get) }
        guard let found else { return nil }

        if let value = value(of: found, key, token: token) {
            return value
        }
        try checkMayIgnore(undecodable: found)
        guard untyped.descriptor.hasLoader else {
            untyped.client.recordUndecodableMiss(key)
            return nil
        }
        return try await reload(key, replacing: found, token: token)
    }

    /// Loads a key whose cached value cannot be decoded.
    private func reload(_ key: HashedKey, replacing undecodable: FoundValue, token: NearStore.Token?) async throws -> Value? {
        if undecodable.isReplaceable {
            guard let reloaded = try await untyped.client.read(key, replacing: undecodable.stamp) else { return nil }
            if let value = value(of: reloaded, key, token: token) {
                return value
            }
        }
        // The owner has no value that this process can decode, for example because it runs another release. Run the loader locally.
        guard case .found(let loaded?) = try await untyped.fallbackLoader.loadLocally(key) else { return nil }
        if let value = value(of: loaded, key, token: token) {
            return value
        }
        // The codec cannot decode its own output, and another reader has taken the original.
        guard case .found(let own?) = try await untyped.fallbackLoader.loadLocally(key, sharing: .nobody) else { return nil }
        return value(of: own, key, token: token)
    }

    func prepare(_ key: Key) async throws -> [UInt8] {
        let bytes = key.keyBytes
        try await untyped.preconditions.prepare(bytes)
        return bytes
    }
}
