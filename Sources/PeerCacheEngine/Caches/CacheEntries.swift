/// Reads and writes one cache's entries in the local store. It is the lowest layer of the engine, and does not check who owns a key.
package final class CacheEntries: Sendable {
    /// The values that a read copies.
    package enum Sizes {
        case all
        /// A value that would be sent in chunks counts as missing.
        case small
    }

    /// How often to try to copy a large value that keeps being replaced by a larger one.
    private static let copyAttemptsMax = 3

    private let cluster: Cluster
    private let clock: ClusterClock
    private let cache: CacheDescriptor
    package let store: ByteStore

    /// This is `nil` unless the cache has source versions.
    let knownVersions: KnownVersions?

    init(cluster: Cluster, cache: CacheDescriptor, store: ByteStore) {
        self.cluster = cluster
        clock = cluster.clock
        self.cache = cache
        self.store = store
        knownVersions = cache.types.isVersioned ? KnownVersions() : nil
    }

    /// Returns the TTL for a value that is stored now.
    /// - Parameter explicitTTL: The TTL that the call or the loader specified, or `nil` to use the cache's TTL with jitter.
    package func ttl(_ explicitTTL: Duration?, _ hash: UInt64) -> Duration? {
        if let explicitTTL {
            return explicitTTL
        }
        guard let cacheTTL = cache.ttl else { return nil }
        return cache.jitter.shorten(cacheTTL, hash: hash, clock: clock.reading())
    }

    /// Returns how long a writer may near-cache its value. The owner shortens the TTL if it knows a higher source version.
    package func assuredTTL(ofWriteWith ttl: Duration?) -> Duration? {
        guard knownVersions != nil else { return ttl }
        let shortest = KnownVersions.shortestLifetime.duration
        return min(ttl ?? shortest, shortest)
    }

    /// Returns `now` plus the stale window. The store keeps a value until its stale window ends, so a lookup with this later time finds
    /// only fresh values.
    func freshnessCutoff(at now: Tick) -> Tick {
        now.later(by: cache.staleWindow)
    }

    /// Calls `body` with the key's entry, or returns `false` if the local store has no fresh value. `body` must not call the store, because
    /// the store may be locked. This method is not generic, because a generic version is four times slower.
    package func visitStored(
        _ key: KeyView,
        upTo limit: Int = .max,
        orExpired: Bool = false,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        let now = orExpired ? clock.tick() : freshnessCutoff(at: clock.tick())
        return store.visit(cache.id(key.hash), key.bytes.bytes, now: now, upTo: limit, withTags: withTags, body)
    }

    /// Returns a copy of the value in the local store.
    /// - Parameter orExpired: Whether to also return an expired value that is still in its stale window. Its remaining TTL is zero.
    package func storedValue(_ key: HashedKey, orExpired: Bool = false, sizes: Sizes = .all) -> FoundValue? {
        var found: FoundValue?
        var largeByteCount = 0
        _ = key.withView { key in
            visitStored(key, upTo: WireLimits.chunkBytes, orExpired: orExpired, withTags: true) { info, content in
                // The store withholds a value that exceeds the limit. Such a value is copied separately below.
                guard content.byteCount == info.tagBytes + info.valueBytes else {
                    largeByteCount = info.valueBytes
                    return
                }
                content.withUnsafeBytes { content in
                    let (tags, value) = info.split(content)
                    found = makeFoundValue(ByteBuffer(bytes: value), tags: ValueTags(tags) ?? .empty, info: info)
                }
            }
        }
        if largeByteCount > 0, sizes == .all {
            return storedLargeValue(key, byteCount: largeByteCount, orExpired: orExpired)
        }
        return found
    }

    func makeFoundValue(_ bytes: ByteBuffer, tags: ValueTags, info: EntryInfo) -> FoundValue {
        let ttl = timeLeft(info)
        return FoundValue(bytes: bytes, stamp: info.stamp, ttl: ttl, source: .own, isExpired: ttl == .zero, tags: tags)
    }

    /// Returns the entry's remaining TTL, rounded down, or `nil` if it does not expire.
    package func timeLeft(_ info: EntryInfo) -> TimeToLive? {
        cluster.timeLeft(until: info.withoutStaleWindow(cache.staleWindow).expiry)
    }

    /// Like ``storedValue(_:)``, but copies a large value directly into its final buffer.
    /// - Parameter byteCount: The size of the value when it was last seen.
    func storedLargeValue(_ key: HashedKey, byteCount: Int, orExpired: Bool = false) -> FoundValue? {
        var byteCount = byteCount
        // Retry if a larger value replaces this one before it is copied.
        for _ in 0..<Self.copyAttemptsMax {
            var bytes = ByteBuffer()
            var result = ReadResult.miss
            bytes.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { target in
                let now = clock.tick()
                let cutoff = orExpired ? now : freshnessCutoff(at: now)
                result = key.withView { view in
                    store.copy(cache.id(key.hash), view.bytes.bytes, into: target, now: cutoff, withTags: true)
                }
                guard case .hit(let info) = result else { return 0 }
                return info.tagBytes + info.valueBytes
            }
            switch result {
            case .hit(let info):
                let tags = bytes.readSlice(length: info.tagBytes)?.withUnsafeReadableBytes { ValueTags($0) }
                return makeFoundValue(bytes, tags: tags ?? .empty, info: info)
            case .tooSmall(let info):
                byteCount = info.tagBytes + info.valueBytes
            case .miss:
                return nil
            }
        }
        return nil
    }

    package func storedInfo(_ key: KeyView) -> EntryInfo? {
        store.entryInfo(cache.id(key.hash), key.bytes.bytes)
    }

    /// Returns the key's latest known stamp, which is the stamp of its entry, or the eviction watermark if it has none.
    package func latestKnownStamp(_ key: KeyView) -> Stamp {
        store.latestKnownStamp(cache.id(key.hash), key.bytes.bytes)
    }

    package func knownStamp(_ key: HashedKey) -> Stamp {
        key.withView(latestKnownStamp)
    }

    /// Stores content under a new stamp. `makeStamp` receives the key's latest known stamp, and can return `nil` to cancel the write.
    package func write(_ content: ContentView, to key: KeyView, makeStamp: (Stamp) -> Stamp?) -> (WriteResult, Stamp) {
        let id = cache.id(key.hash)
        let now = clock.tick()
        return switch trackingVersion(of: content, for: key) {
        case .value(let value, let ttl, _, let tags):
            store.set(id, key.bytes.bytes, value: value.bytes, tags: tags, ttl: ttl, now: now, makeStamp: makeStamp)
        case .tombstone(let version):
            store.remove(id, key.bytes.bytes, version: version, keepUntil: cluster.tombstoneExpiry(), now: now, makeStamp: makeStamp)
        // An absence is not expected here. Only loads produce absences, and loads store their results with `apply`.
        case .absence:
            store.remove(id, key.bytes.bytes, keepUntil: cluster.tombstoneExpiry(), now: now, makeStamp: makeStamp)
        }
    }

    /// Returns the error with which this peer refuses a caller's value of this size, or `nil` if it has room.
    package func refusal(ofValueBytes bytes: Int, for key: KeyView) -> EngineError? {
        guard let limit = store.limitExceeded(byWriting: bytes, to: cache.id(key.hash), key.bytes.bytes) else { return nil }
        return storeFullError(limit)
    }

    func storeFullError(_ limit: MemoryLimit) -> EngineError {
        let event = "Cache \"\(cache.baseName)\": a peer that stores the key (\(cluster.describe(cluster.me))) has no room."
        let remedy: String
        switch limit {
        case .store:
            let largest = store.largestReservedCache ?? cache.baseName
            remedy =
                "Values without another source are never evicted, and cache \"\(largest)\" holds the most. "
                + "Keep fewer values there, give it a `memoryMax`, or raise `memory` on all instances."
        case .quota:
            remedy = "Values without another source are never evicted. Raise this cache's `memoryMax`, or shorten its `ttl`."
        }
        return EngineError(.storeFull, "\(event) Nothing was changed. \(remedy)")
    }

    /// Stores content that is already stamped, unless the key's latest known stamp is newer.
    package func apply(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        let id = cache.id(key.hash)
        let now = clock.tick()
        return switch trackingVersion(of: content, for: key) {
        case .value(let value, let ttl, let kind, let tags):
            store.apply(id, key.bytes.bytes, value: value.bytes, tags: tags, stamp: stamp, ttl: ttl, kind: kind, now: now)
        case .tombstone(let version):
            store.applyTombstone(id, key.bytes.bytes, version: version, stamp: stamp, keepUntil: cluster.tombstoneExpiry(), now: now)
        case .absence(let ttl, let tags):
            store.applyAbsence(id, key.bytes.bytes, tags: tags, stamp: stamp, ttl: ttl, now: now)
        }
    }

    /// Remembers the source version that a write brings or removes. Returns the content to store, whose TTL is short if a higher version
    /// is known. A loaded value is left alone, because ``ProvisionalLoads`` has limited it.
    private func trackingVersion(of content: ContentView, for key: KeyView) -> ContentView {
        guard let knownVersions else { return content }
        switch content {
        case .tombstone(nil), .absence:
            _ = rememberStoredVersion(key)
            return content
        case .tombstone(let version?):
            knownVersions.record(version, of: key.hash, at: cluster.time)
            return content
        case .value(let value, let ttl, let kind, let tags):
            let version = SourceVersion.read(value) ?? 0
            knownVersions.record(version, of: key.hash, at: cluster.time)
            // A value that cannot be loaded again must keep its TTL.
            guard kind != .fill, cache.isReloadable else { return content }
            guard let limit = knownVersions.lifetime(of: version, for: key.hash, at: cluster.time)?.duration else { return content }
            return .value(value, ttl: min(ttl ?? limit, limit), kind, tags: tags)
        }
    }

    /// Returns the key's entry, and remembers its source version, which may have come from a handoff.
    func rememberStoredVersion(_ key: KeyView) -> EntryInfo? {
        guard let info = store.entryInfoWithVersion(cache.id(key.hash), key.bytes.bytes) else { return nil }
        if info.sourceVersion > 0 {
            knownVersions?.record(info.sourceVersion, of: key.hash, at: info.stamp.time)
        }
        return info
    }

    /// Stores a value from another replica under its original stamp. Returns `false` if this peer has or had a newer entry.
    /// - Parameter ttl: The value's TTL, measured from its stamp.
    @discardableResult
    func applyReplicated(_ found: FoundValue, as key: HashedKey, ttl: Duration?, kind: WriteKind = .explicit) -> Bool {
        let result: WriteResult = key.withView { key in
            found.bytes.withUnsafeReadableBytes { value in
                found.tags.bytes.withUnsafeBytes { tags in
                    apply(.value(value, ttl: ttl, kind, tags: tags), to: key, stamp: found.stamp)
                }
            }
        }
        return result == .stored
    }

    /// Returns the value's full TTL, which is its age plus its remaining TTL.
    package func ttl(of found: FoundValue) -> Duration? {
        let age = TimeToLive(roundingDown: cluster.age(of: found.stamp))
        guard let remaining = found.ttl else { return nil }
        return (remaining + age).duration
    }

    /// Returns the content to store when the loader finds no value, or `nil` if nothing needs to be stored.
    /// - Parameter ttl: How long to cache the absence, or `nil` to use the cache's `absentFor`.
    func absence(of key: HashedKey, ttl: Duration?, tags: ValueTags) -> Content? {
        let ttl = ttl ?? cache.options.absentFor
        if ttl > .zero {
            return .absence(ttl: ttl, tags: tags)
        }
        // Write a tombstone only if a value is stored. Tombstones for all unknown keys would evict the tombstones of real removals.
        guard let info = key.withView(storedInfo), !info.isTombstone else { return nil }
        return .tombstone()
    }

    /// Returns whether the stored value has a higher source version than `loaded`.
    func isOutdated(_ loaded: FoundValue, _ key: HashedKey) -> Bool {
        guard cache.types.isVersioned, let stored = storedValue(key, orExpired: true) else { return false }
        return cache.version(of: stored) > cache.version(of: loaded)
    }

    /// Returns the cached absence or the value in the local store, even if the value has expired.
    package func cachedResult(_ key: HashedKey) -> LoadResult? {
        if let ttl = cachedAbsenceTTL(key) {
            return .absent(ttl: ttl)
        }
        return storedValue(key, orExpired: true).map { .value($0) }
    }

    /// Returns the remaining TTL of the key's cached absence, or `nil` if no absence is cached.
    func cachedAbsenceTTL(_ key: HashedKey) -> TimeToLive? {
        guard let info = key.withView(storedInfo), info.isAbsence, !cluster.hasExpired(info.expiry) else { return nil }
        return cluster.timeLeft(until: info.expiry)
    }

    /// Drops the key's cached absence if it is older than an invalidation that a reader knows of. The reader could not reject that
    /// absence itself, because a miss has neither a stamp nor tags.
    func dropAbsence(of key: HashedKey, below invalidation: Stamp) {
        guard invalidation > .zero, let info = key.withView(storedInfo), info.isAbsence, info.stamp < invalidation else { return }
        _ = key.withView { store.drop(cache.id(key.hash), $0.bytes.bytes, below: info.stamp.successor) }
    }

    /// Returns how and when the key's previous entry left the local store. This locks the store for a single lookup.
    func removalRecord(_ key: HashedKey) -> RemovalRecord? {
        let cutoff = freshnessCutoff(at: clock.tick())
        return key.withView { store.lastRemoval(cache.id(key.hash), $0.bytes.bytes, now: cutoff) }
    }
}
