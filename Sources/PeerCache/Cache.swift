public import PeerCacheEngine

/// A named, typed group of keys, spread over the peers of the cluster. Made by `cache(_:key:value:)` of ``CachePeer``;
/// cheap to copy and safe to use from everywhere.
///
/// The read path: a near copy in this process; else the key's owner, which is this peer or one request away; else, on the owner, the loader,
/// once for everybody who waits.
public struct Cache<Key: CacheKey, Value: Sendable>: Sendable {
    let core: UntypedCache
    @usableFromInline let codec: ValueCodec<Value>
    @usableFromInline let near: NearReader

    init(core: UntypedCache, codec: ValueCodec<Value>) {
        self.core = core
        self.codec = codec
        near = NearReader(core)
    }

    /// The cache's name.
    public var name: String { core.name }

    // MARK: Reading

    /// The value of a key, or nil when it has none: the loader returned nil, or there is no loader and nothing is held.
    ///
    /// A near hit neither suspends nor allocates nor decodes. Otherwise one request to the key's owner at most; a miss there runs the
    /// loader once for all peers that wait. If the owner does not answer, another holder does. If no holder answers, the loader runs here,
    /// and its value is returned but not stored.
    ///
    /// - Throws: the loader's own error when it ran in this process, `.loadFailed` with its description when it ran on another peer;
    ///   `.loadTimedOut`, `.overloaded`, `.keyTooLong`, `.encodingFailed` (of what the loader brought), `.incompatibleCache`,
    ///   `.invalidConfiguration`, `.peerUnreachable`, `.shuttingDown`; `.notRunning` when the peer has not started within the request timeout;
    ///   `CancellationError`.
    @inlinable
    public func get(_ key: Key) async throws -> Value? {
        if let value = nearValue(key) { return value }
        return try await find(key)
    }

    /// The value of a key if the cluster holds a fresh one. As ``get(_:)``, but it neither runs a loader nor waits for one, so nil does not
    /// mean that the data source lacks the key. The tier is asked, if there is one. In a cache without a loader and a tier, both methods
    /// return the same.
    ///
    /// If this process has a near copy, that is returned. Otherwise the key's owner is asked, or the voters of a strict cache. No near copy
    /// is made.
    ///
    /// - Throws: `.keyTooLong`, `.overloaded`, `.incompatibleCache`, `.invalidConfiguration`, `.peerUnreachable`, `.notRunning`, `.shuttingDown`; in
    ///   strict caches `.quorumUnavailable`; `CancellationError`.
    @inlinable
    public func getIfPresent(_ key: Key) async throws -> Value? {
        if let value = nearValue(key) { return value }
        return try await findHeld(key.keyBytes)
    }

    /// The value of a key if this process has it: a near copy, or the own store. Never loads, never suspends, never throws. Nil once the peer
    /// has stopped.
    ///
    /// A value from the own store may lag behind the key's owner when that is another peer. So inside a loader, whose result is stored,
    /// this returns nil unless the cache is fast and this peer owns the key.
    @inlinable
    public func peek(_ key: Key) -> Value? {
        if let value = nearValue(key) { return value }
        return peekOwn(key)
    }

    // MARK: Writing

    /// Stores a value under a key. When this returns, ``CacheOptions/ackedBy`` holders have it, the key's owner among them; the other
    /// holders get it later. Other peers drop their near copies of the older value within milliseconds, after ``CacheOptions/nearFor`` at
    /// the latest.
    ///
    /// - Parameters:
    ///   - key: where to store it.
    ///   - value: what to store.
    ///   - ttl: time to live instead of the cache's; zero or less: expired at once.
    /// - Throws: `.keyTooLong`, `.encodingFailed`, `.overloaded`, `.peerUnreachable`, `.incompatibleCache`, `.invalidConfiguration`,
    ///   `.notRunning`, `.shuttingDown`: nothing happened. `.valueTooLarge`: an older value was removed. `.indeterminate`, or
    ///   `CancellationError` after the write was sent: it may take effect now, later or never, so set the value again or remove it. In fast
    ///   caches it cannot take effect later than the request timeout after it was sent, even if the owner was suspended and resumes.
    public func set(_ key: Key, _ value: Value, ttl: Duration? = nil) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.set, since: began) }
        do { try await write(key, value, ttl: ttl) } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    func write(_ key: Key, _ value: Value, ttl: Duration?, tags: ValueTags = .empty) async throws {
        let bytes = key.keyBytes, deadline = try await core.prepare(bytes)
        let encoded: ByteBuffer
        do { encoded = try codec.encode(value) } catch {
            throw encodingFailed(error)
        }
        let key = core.key(bytes), token = core.nearToken(key.hash), ttl = core.ttl(ttl, key.hash)
        let written = try await Deadline.limit(to: deadline) { try await core.set(encoded, ttl: ttl, tags: tags, under: key) }
        guard written.isCacheable else { return }
        let left = core.cluster.millisecondsLeft(of: ttl, since: written.stamp)
        keepNear(NearBox(value), key, encoded, stamp: written.stamp, ttlMilliseconds: left, tags: tags, token: token, isWrite: true)
    }

    func encodingFailed(_ error: any Error) -> PeerCacheError {
        PeerCacheError(.encodingFailed, "cache \"\(name)\": the codec \"\(codec.name)\" threw", underlying: error)
    }

    /// Removes a key. When this returns its owner no longer has it, and no load that began before can bring it back; near copies and further
    /// holders follow as with ``set(_:_:ttl:)``.
    ///
    /// Use it for values that only the cache has; after a change in the data source, call ``invalidate(_:)-7ybs5``. Throws as
    /// ``set(_:_:ttl:)``, and `.invalidConfiguration` if the cache has versions of its data source.
    public func remove(_ key: Key) async throws { try await remove(key, version: nil) }

    /// Removes a key of a cache whose codec is ``ValueCodec/versioned(by:)``, given the version of the change or deletion in the data
    /// source. The held value is removed only if its version is lower or equal. As long as the removal is remembered (10 minutes, if memory
    /// allows), no lower version is stored.
    ///
    /// Throws as ``remove(_:)``; `.invalidConfiguration` when the cache has no versions.
    public func remove(_ key: Key, sourceVersion: UInt64) async throws { try await remove(key, version: sourceVersion) }

    private func remove(_ key: Key, version: UInt64?) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.remove, since: began) }
        do {
            try checkVersion(version)
            let bytes = key.keyBytes, deadline = try await core.prepare(bytes)
            _ = try await Deadline.limit(to: deadline) { try await core.remove(core.key(bytes), version: version) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    func checkVersion(_ version: UInt64?) throws {
        guard core.types.isVersioned == (version != nil) else {
            throw PeerCacheError(
                .invalidConfiguration,
                version == nil
                    ? "cache \"\(name)\" has versions of its data source: call remove(_:sourceVersion:) with the version of the change"
                    : "cache \"\(name)\" has no versions of its data source: its codec must be versioned(by:)")
        }
    }

    /// Empties the whole cache on all peers: every entry older than this call is a miss from now on, and no running load stores its value.
    /// O(members) requests; memory is freed gradually.
    ///
    /// - Throws: `.indeterminate` when a member does not answer within the request timeout; call again. Otherwise as ``set(_:_:ttl:)``.
    public func removeAll() async throws {
        let deadline = core.cluster.removalDeadline
        do {
            try await core.prepare()
            try await core.invalidateWithLinkedCaches { try await $0.removeAll(until: deadline) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    // MARK: Looking

    /// Where a key lives and how fresh it is. If another peer owns the key, this takes one request to it; if it does not answer, the other
    /// holders are asked. Loads nothing.
    ///
    /// - Throws: `.keyTooLong`, `.incompatibleCache`, `.invalidConfiguration`, `.notRunning`, `.shuttingDown`; `CancellationError`.
    public func explain(_ key: Key) async throws -> KeyExplanation {
        do {
            let bytes = key.keyBytes, deadline = try await core.prepare(bytes)
            return try await Deadline.limit(to: deadline) { try await KeyExplanation(of: core.key(bytes), in: core) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }
}

extension Cache {
    /// The near copy of a key, or nil inside a loader. No allocation, no lock. Inlinable, as a generic function that is not
    /// specialised in the caller's module costs some hundred nanoseconds.
    @inlinable
    @inline(__always)
    func nearValue(_ key: Key) -> Value? {
        guard !NearReader.isBypassed else { return nil }
        // Plain pointers; `self` keeps what they lead to, but the closure must not capture it: that would count three references.
        let near = near
        guard near.isOn else { return near.isEncoded ? decodedNearValue(key) : nil }
        return withExtendedLifetime(self) {
            // All of it within the key's closure: a key type of the user may call it twice or never.
            key.withKeyBytes { bytes in
                guard let hit = near.enter(bytes) else { return nil }
                // Only this cache's keys have its index, and only boxes of its value type are put under them. No reference is counted.
                let value = Unmanaged<NearBox<Value>>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.value }
                near.leave(hit)
                return value
            }
        }
    }

    /// The same where each reader gets an object of its own.
    @usableFromInline
    @inline(never)
    func decodedNearValue(_ key: Key) -> Value? {
        let bytes: ByteBuffer? = key.withKeyBytes { bytes in
            guard let hit = near.enter(bytes) else { return nil }
            defer { near.leave(hit) }
            return Unmanaged<NearBox<ByteBuffer>>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { $0.value }
        }
        return bytes.flatMap { try? codec.decode($0) }
    }

    @usableFromInline
    func peekOwn(_ key: Key) -> Value? {
        guard core.failure == nil, !core.cluster.life.isStopped else { return nil }
        let key = core.key(key.keyBytes)
        guard LoadContext.current == nil || core.cluster.routing.isOwned(key.hash) else { return nil }
        guard core.holder.mayUseHeld(key.hash), !core.pendingRemovals.covers(key, of: core), let found = core.held(key) else {
            return nil
        }
        return core.isInvalidated(found, of: key, by: core.invalidationFence(for: key)) ? nil : try? codec.decode(found.bytes)
    }

    /// Inlinable for the key's bytes, as ``nearValue(_:)``.
    @inlinable
    func find(_ key: Key) async throws -> Value? { try await find(key.keyBytes) }

    @usableFromInline
    func find(_ bytes: [UInt8]) async throws -> Value? {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.get, since: began) }
        do { return try await findUncounted(bytes, began: began) } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    @usableFromInline
    func findHeld(_ bytes: [UInt8]) async throws -> Value? {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.get, since: began) }
        do {
            let deadline = try await core.prepare(bytes), key = core.key(bytes)
            return try await Deadline.limit(to: deadline) { try await core.readHeld(key) }.flatMap { value(of: $0, key, token: nil) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    /// As ``find(_:)`` for one key of many.
    /// - Parameter began: The monotonic time at which the read began.
    func findUncounted(_ bytes: [UInt8], began: Int64 = ClusterClock.monotonicNanoseconds) async throws -> Value? {
        let limit = try await core.prepare(bytes), key = core.key(bytes), token = core.nearToken(key.hash)
        guard let found = try await Deadline.limit(to: core.loader == nil ? limit : .max, { try await core.read(key) }) else { return nil }
        if let value = value(of: found, key, token: token) { return value }
        // Stored bytes that cannot be decoded are a miss: drop them, load again.
        let deadline = core.loader == nil ? began + core.cluster.callTimeout : .max
        let stored = try await Deadline.limit(to: deadline) { try await core.replace(undecodable: found, key) }
        guard let stored else { return nil }
        if let value = value(of: stored, key, token: token) { return value }
        // The owner encodes in a form that this process cannot read: a deploy that changes the type is under way.
        guard case .found(let own?) = try await core.loadHere(key) else { return nil }
        return value(of: own, key, token: token)
    }

    /// Decodes what was found and keeps a near copy. Nil: the codec cannot decode it.
    /// - Parameter token: of the near store, from before the search began.
    func value(of found: Found, _ key: HashedKey, token: NearStore.Token?) -> Value? {
        let box = found.object.flatMap { $0 as? NearBox<Value> }
        let value: Value
        if let box, !core.copiesObjects {
            value = box.value
        } else {
            do { value = try codec.decode(found.bytes) } catch {
                // An object of a class that was loaded here just now. Nobody else could read it.
                if let box { return box.value }
                core.counters.add(.decodeFailures)
                core.cluster.logger.debug(
                    "stored value cannot be decoded",
                    metadata: [LogKey.cache.rawValue: "\(name)", LogKey.error.rawValue: "\(error)"])
                return nil
            }
        }
        if found.isCacheable {
            keepNear(
                box ?? NearBox(value), key, found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, tags: found.tags,
                token: token)
        }
        return value
    }

    private func keepNear(
        _ box: NearBox<Value>, _ key: HashedKey, _ encoded: ByteBuffer, stamp: Stamp, ttlMilliseconds: UInt64?, tags: ValueTags,
        token: NearStore.Token?, isWrite: Bool = false
    ) {
        guard core.keepsNear, let token else { return }
        let near = UInt64(core.options.nearLife.millisecondsRoundedUp)
        let life = min(near, ttlMilliseconds ?? .max)
        guard life > 0, !core.hasPendingInvalidation(of: key, tags: tags) else { return }
        var object: AnyObject = core.copiesObjects ? NearBox(encoded) : box
        if !tags.isEmpty {
            guard let tags = NearTags(tags, in: core.index, stamp: stamp, log: core.store.tagLog) else { return }
            object = core.copiesObjects ? NearBox(encoded, tags: tags) : NearBox(box.value, tags: tags)
        }
        key.withView { key in
            let now = ClusterClock.monotonicMilliseconds
            _ = core.near.insert(
                object, hash: key.hash, cache: core.index.value, key: key.bytes, encodedBytes: encoded.readableBytes, stamp: stamp,
                expires: now &+ min(life, 1 << 47), nowMilliseconds: now, token: token, isWrite: isWrite)
        }
    }

    func prepare(_ key: Key) async throws -> [UInt8] {
        let bytes = key.keyBytes
        try await core.prepare(bytes)
        return bytes
    }
}
