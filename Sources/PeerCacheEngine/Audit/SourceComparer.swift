/// Compares cached entries with the data source, for the ``Auditor`` and for the test kit.
package final class SourceComparer: Sendable {
    /// About how many of the store's entries one call of `ownedKeys` may visit.
    private static let visitedEntriesMax = 65_536.0

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let replicator: Replicator
    private let pendingRemovals: PendingRemovals
    private let entries: CacheEntries
    private let inputs: InputTracker
    private let fallbackLoader: FallbackLoader
    private let consistency: any Consistency

    init(services: PeerServices, local: LocalLayer, loader: LoaderLayer, client: ClientLayer) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        replicator = services.replicator
        pendingRemovals = services.pendingRemovals
        entries = local.entries
        inputs = local.inputs
        fallbackLoader = loader.fallbackLoader
        consistency = client.consistency
    }

    /// Returns the key's fresh value or cached absence, if this peer serves the key.
    package func ownedEntry(_ key: HashedKey) async -> AuditedEntry? {
        guard cluster.routing.isOwned(key.hash), !pendingRemovals.covers(key, of: cache) else { return nil }
        // The owner of a key in a strict cache may have missed a write, so ask a quorum.
        if cache.isStrict {
            guard let found = try? await consistency.readCached(key) else { return nil }
            return AuditedEntry(bytes: found.bytes, stamp: found.stamp)
        }
        guard replicator.isServing(key.hash) else { return nil }
        if let found = entries.storedValue(key) {
            return AuditedEntry(bytes: found.bytes, stamp: found.stamp)
        }
        guard let info = key.withView(entries.storedInfo), info.isAbsence, !cluster.hasExpired(info.expiry) else { return nil }
        return AuditedEntry(bytes: nil, stamp: info.stamp)
    }

    /// Returns the next stored keys that this peer owns, in the order of their hashes, and advances `cursor` past them. The cursor wraps
    /// around. A call visits a limited number of the store's entries, so it may return fewer keys even if there are more.
    func ownedKeys(upTo count: Int, from cursor: inout UInt32) -> [HashedKey] {
        guard count > 0 else { return [] }
        // Estimate the share of the hash space that holds `count` owned keys, and the share that may be visited.
        let usage = store.usage(of: cache.index)
        let memory = store.memory
        let neededShare = Double(count * cache.copies) / Double(usage.entries + 1)
        let allowedShare = Self.visitedEntriesMax / Double(memory.entries + memory.tombstones + 1)
        let share = min(1, neededShare, allowedShare)
        let hashCount = UInt64(share * Double(UInt32.max))
        var lastHash = UInt32(clamping: UInt64(cursor) + hashCount)

        let routing = cluster.routing
        let stored = store.cachedKeys(of: cache.index, hashes: cursor...lastHash).map(cache.key)
        let owned = stored.filter { routing.isOwned($0.hash) }.sorted { $0.hash < $1.hash }
        let keys = Array(owned.prefix(count))
        // If some keys were left out, the next call continues after the last key that is returned.
        if owned.count > count {
            lastHash = StoredHash.of(keys[count - 1].hash)
        }
        cursor = lastHash &+ 1
        return keys
    }

    /// Runs the loader without storing or sharing its result. The call is subject to `loadTimeout` and `limits.loadsMax`, but does not
    /// count as a load in the metrics.
    /// - Returns: `nil` if the cache has no loader, or if the loader's result is not meant to be cached.
    package func readSource(_ key: HashedKey) async throws -> AuditedEntry? {
        guard let loader = cache.loader else { return nil }
        let stamp = cluster.makeStamp(above: .zero)
        // A `LoadResult` cannot carry an audited entry, so the load leaves it here. Only the load's errors are taken from its result.
        let source = Lock<AuditedEntry?>(nil)
        let loadKey = LoadKey(bytes: key.bytes, scope: .unshared(stamp.clock), hash: key.hash)
        let miss = SingleFlight.Miss(key: loadKey, lease: stamp, latestKnownStamp: .zero) { [cluster, name = cache.name] _ in
            do {
                let result = try await LoadContext(depth: 1).run {
                    try await cluster.traceLoad(cache: name) { try await loader.load(key.bytes, nil) }
                }
                guard let result else { return .refused }
                if result.isStored {
                    source.withLock { $0 = AuditedEntry(bytes: result.value?.bytes, stamp: stamp) }
                }
                return .absent()
            } catch {
                return .failed(error)
            }
        }
        _ = try inputs.readOutcome(of: await fallbackLoader.fallbackLoads.load(miss))
        return source.withLock { $0 }
    }

    package func differs(_ entry: AuditedEntry, from source: AuditedEntry) -> Bool {
        guard let cached = entry.bytes, let current = source.bytes, cached != current else {
            return entry.bytes != source.bytes
        }
        let cachedVersion = cached.withUnsafeReadableBytes { SourceVersion.read($0) ?? 0 }
        let currentVersion = current.withUnsafeReadableBytes { SourceVersion.read($0) ?? 0 }
        // If the cached value has the higher version, the loader has read a database replica that lags.
        if cache.types.isVersioned, cachedVersion > currentVersion {
            return false
        }
        return cache.loader?.areEqual(cached, current) == false
    }

    /// Runs the loader again, and returns whether it agrees with its `earlier` result and still differs from the entry. Call this some time
    /// after the earlier load. Otherwise, every value that contains the time of its load would be reported.
    package func isStale(_ entry: AuditedEntry, of key: HashedKey, earlier: AuditedEntry) async throws -> Bool {
        guard let source = try await readSource(key) else { return false }
        return !differs(earlier, from: source) && differs(entry, from: source)
    }

    /// Formats a key for a report, unless the cache's keys are secret.
    package func describe(_ key: HashedKey) -> String {
        if !cache.keysAreSecret, let description = cache.loader?.describeKey(key.bytes) {
            return description
        }
        return KeyText(key.bytes, isSecret: cache.keysAreSecret).description
    }
}

/// A cached value or absence, or the result of reading the data source.
package struct AuditedEntry: Sendable {
    /// The encoded value, or `nil` if the key has no value.
    let bytes: ByteBuffer?
    let stamp: Stamp
}
