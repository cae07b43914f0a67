internal import CoreMetrics

/// A locally stored result that may be served instead of the loader's result.
package enum CachedFallback: Sendable {
    /// A stored value. If it has expired, its remaining TTL is zero.
    case value(FoundValue)
    /// A cached absence, which means that the loader recently found no value.
    case absence(ttlMilliseconds: UInt64)
}

/// The error that a load fails with if the loaded value has a lower source version than the stored value.
struct OutdatedSource: Error, CustomStringConvertible {
    var description: String { "The loader returned a lower source version than the cached one." }
}

/// Handles load results that cannot be stored, serves stale values when a load fails, and refreshes values.
extension UntypedCache {
    package var loadsRunning: Int { loads.count + fallbackLoads.count }

    /// Removes the stored value. Call this if a newer value was loaded but cannot be stored, so that reads stop returning the old value.
    package func replace(_ key: HashedKey, by removal: Content, _ fill: (Content) async -> Bool) async {
        if key.withView(storedInfo)?.isTombstone == false {
            _ = await fill(removal)
        }
    }

    /// Counts an oversized value and warns once. Local waiters still receive such a value, but remote callers must load it themselves.
    func warnOfOversizedValue(_ byteCount: Int) {
        counters.add(.valuesTooLarge)
        guard !hasWarnedOfSize.exchange(true, ordering: .relaxed) else { return }
        cluster.logger.warning(
            "Loaded value is too large to store; every read will load it again",
            metadata: [
                LogKey.cache.rawValue: "\(name)", LogKey.reason.rawValue: "\(byteCount) bytes encoded; \(cluster.valueLimitDescription)",
            ]
        )
    }

    /// Returns the content to store when the loader finds no value, or `nil` if nothing needs to be stored.
    /// - Parameter ttl: How long to cache the absence, or `nil` to use the cache's `absentFor`.
    func absence(of key: HashedKey, ttl: Duration?) -> Content? {
        let ttl = ttl ?? options.absentFor
        if ttl > .zero {
            return .absence(ttl: ttl)
        }
        // Write a tombstone only if a value is stored. Tombstones for all unknown keys would evict the tombstones of real removals.
        return key.withView(storedInfo)?.isTombstone == false ? .tombstone() : nil
    }

    func isOutdated(_ loaded: LoadedValue, _ key: HashedKey) -> Bool {
        guard types.isVersioned, let stored = storedValue(key, orExpired: true) else { return false }
        return version(of: stored) > loaded.bytes.withUnsafeReadableBytes { SourceVersion.read($0) ?? 0 }
    }

    // MARK: Serving stale values

    /// Returns a cached result to serve instead of a load's result. An expired value is marked as not stored, so it is not near-cached.
    package func cachedFallback(_ key: HashedKey, known: Stamp) -> LoadResult? {
        switch keyHolder.cachedFallback(key, known: known) {
        case .value(let found):
            var value = LoadedValue(found)
            value.isStored = found.ttlMilliseconds != 0
            return .value(value)
        case .absence(let ttl):
            return .absent(ttlMilliseconds: ttl)
        case nil:
            return nil
        }
    }

    /// Returns the cached absence or the value in the local store, even if the value has expired.
    package func cachedFallback(_ key: HashedKey) -> CachedFallback? {
        if let ttl = cachedAbsenceTTL(key) {
            return .absence(ttlMilliseconds: ttl)
        }
        return storedValue(key, orExpired: true).map { .value($0) }
    }

    /// Returns the remaining TTL of the key's cached absence in milliseconds, or `nil` if no absence is cached.
    func cachedAbsenceTTL(_ key: HashedKey) -> UInt64? {
        guard let info = key.withView(storedInfo), info.isAbsence, !cluster.hasExpired(info.expiry) else { return nil }
        return cluster.millisecondsLeft(info.expiry)
    }

    // MARK: Refreshing

    package func isRefreshDue(_ hash: UInt64, _ info: EntryInfo) -> Bool {
        isRefreshDue(hash, info.stamp) { millisecondsLeft(info) }
    }

    package func isDue(_ hash: UInt64, _ found: FoundValue) -> Bool {
        isRefreshDue(hash, found.stamp) { found.ttlMilliseconds }
    }

    private func isRefreshDue(_ hash: UInt64, _ stamp: Stamp, left: () -> UInt64?) -> Bool {
        guard let refreshPoint else { return false }
        let remaining = left()
        let now = cluster.milliseconds
        return !isProvisional(stamp, left: remaining)
            && refreshPoint.isReached(hash: hash, stamp: stamp, leftMilliseconds: remaining, nowMilliseconds: now)
    }

    /// Returns whether the value may be outdated because the database had not yet received a write from another region. Such a value is
    /// left to expire, because a refresh would read the same lagging database. See ``KeyOwner/limitedBySourceLag(_:of:_:)``.
    private func isProvisional(_ stamp: Stamp, left: UInt64?) -> Bool {
        guard hasLaggingSource, let left else { return false }
        return cluster.milliseconds + left <= stamp.milliseconds + UInt64(options.sourceLag.millisecondsRoundedUp)
    }

    /// Gives a value that was just stored the TTL of its entry, which ``KeyOwner/limitedBySourceLag(_:of:_:)`` may have shortened.
    /// Otherwise, near-cache entries and derived values would outlive the entry.
    package func adoptStoredTTL(_ loaded: inout LoadedValue, of key: HashedKey) {
        guard hasLaggingSource, loaded.isStored else { return }
        let info = key.withView(storedInfo)
        loaded.ttlMilliseconds =
            if let info, info.stamp == loaded.stamp {
                millisecondsLeft(info)
            } else {
                0
            }
    }

    func refreshIfDue(_ key: HashedKey, _ found: FoundValue) {
        if isDue(key.hash, found) {
            refresh(key, above: found.stamp)
        }
    }

    /// Starts a background reload of a key that this peer owns. The key is not reloaded if its stored entry is newer than `stamp`.
    package func refresh(_ key: HashedKey, above stamp: Stamp) {
        guard case .none = loads.progress(of: loadKey(key), latestKnownStamp: stamp) else { return }
        loads.refresh(miss(key, known: stamp, replacing: stamp))
    }

    /// Like ``refresh(_:above:)``, but calls `waiter` when the reload has ended. If the stored entry does not have this stamp, or cannot be
    /// reloaded now, `waiter` is called immediately.
    /// - Parameter callerCanLoad: Whether the caller can load the key itself, in which case it may be granted the lease.
    /// - Returns: An ID that the caller can use to stop waiting.
    func joinReload(_ key: HashedKey, replacing stamp: Stamp, callerCanLoad: Bool, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
        guard loader != nil || callerCanLoad, mayReload(key, replacing: stamp) else {
            waiter(.notServing)
            return 0
        }
        var reload = miss(key, known: stamp, replacing: stamp)
        reload.canLoad = callerCanLoad
        reload.continuesWithoutWaiters = !callerCanLoad
        return loads.join(reload, waiter: waiter)
    }

    private func mayReload(_ key: HashedKey, replacing stamp: Stamp) -> Bool {
        guard cluster.routing.isOwned(key.hash), let info = key.withView(storedInfo), info.stamp == stamp else { return false }
        let left = millisecondsLeft(info)
        guard !isProvisional(stamp, left: left) else { return false }
        guard loads.progress(of: loadKey(key), latestKnownStamp: stamp) != .paused else { return false }
        // A value that may have been written with `set` is replaced only when an ordinary read would replace it too.
        return left == 0 || isRefreshDue(key.hash, info) || dependencyNode.loadedEntries.contains(key, stamp: stamp)
    }
}

extension KeyOwner {
    /// If a value was loaded within `sourceLag` after a removal, makes the value expire when that lag has passed. The value may be
    /// outdated, because the database may not yet have the write that caused the removal, especially if another region made that write.
    func limitedBySourceLag(_ content: Content, of key: HashedKey, _ lease: Stamp) -> Content {
        var removed = cache.store.clearWatermark(cache.index)
        if let info = key.withView(cache.storedInfo), info.isTombstone, !info.isAbsence {
            removed = max(removed, info.stamp)
        }
        guard removed > .zero else { return content }
        let end = removed.milliseconds + UInt64(cache.options.sourceLag.millisecondsRoundedUp)
        guard end > lease.milliseconds else { return content }
        let remaining = Duration(milliseconds: end - lease.milliseconds)
        return switch content {
        case .value(let bytes, let ttl, let isFill, let tags):
            .value(bytes, ttl: min(ttl ?? remaining, remaining), isFill: isFill, tags: tags)
        case .absence(let ttl):
            .absence(ttl: min(ttl, remaining))
        case .tombstone:
            content
        }
    }
}
