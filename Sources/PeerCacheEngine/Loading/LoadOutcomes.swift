internal import CoreMetrics

/// What a peer holds that may stand in for the loader.
package enum Recalled: Sendable {
    /// Of an expired value nothing is left of its time to live.
    case value(Found)
    /// The loader found no value a short time ago.
    case absence
}

/// The loader brought something older than what is held, by the version of the data source. Counts as a failure.
struct OutdatedSource: Error, CustomStringConvertible {
    var description: String { "the loader brought a lower source version than the one that is held" }
}

/// The special cases of a load: results that cannot be stored, stale values that replace a failed load, and refreshes.
extension UntypedCache {
    /// Loads that run on this peer for this cache.
    package var loadsRunning: Int { loads.count + fallbackLoads.count }

    /// The data source has a value that cannot be stored: what is held would be read on as if it were current.
    package func replace(_ key: HashedKey, by removal: Content, _ fill: (Content) async -> Bool) async {
        if key.withView(heldInfo)?.isTombstone == false { _ = await fill(removal) }
    }

    /// Such a value reaches those who wait for it, and a caller on another peer only by a load of its own.
    func warnOfSize(_ byteCount: Int) {
        counters.add(.valuesTooLarge)
        guard !hasWarnedOfSize.exchange(true, ordering: .relaxed) else { return }
        cluster.logger.warning(
            "a loaded value is too large to be stored, so it is loaded for each read",
            metadata: [
                LogKey.cache.rawValue: "\(name)", LogKey.reason.rawValue: "\(byteCount) bytes encoded; \(cluster.valueLimit)",
            ])
    }

    /// What to store when the loader finds no value; nil: nothing.
    /// - Parameter ttl: so long it is remembered; nil: as long as the cache's options say.
    func absence(of key: HashedKey, ttl: Duration?) -> Content? {
        let ttl = ttl ?? options.absentFor
        if ttl > .zero { return .absence(ttl: ttl) }
        // A removal for each unknown key would displace those that are needed.
        return key.withView(heldInfo)?.isTombstone == false ? .tombstone() : nil
    }

    /// The source gave what is held a higher version than what the loader brought.
    func isOutdated(_ loaded: LoadedValue, _ key: HashedKey) -> Bool {
        guard types.isVersioned, let held = held(key, orExpired: true) else { return false }
        return version(of: held) > loaded.bytes.withUnsafeReadableBytes { SourceVersion.read($0) ?? 0 }
    }

    // MARK: What stands in

    /// For those who wait. An expired value is no stored one: near copies of it must not be made.
    package func recall(_ key: HashedKey, known: Stamp) -> LoadResult? {
        switch holder.recall(key, known: known) {
        case .value(let found):
            var value = LoadedValue(found)
            value.isStored = found.ttlMilliseconds != 0
            return .value(value)
        case .absence: return .absent
        case nil: return nil
        }
    }

    /// What the own store has.
    package func recall(_ key: HashedKey) -> Recalled? {
        if isKnownAbsent(key) { return .absence }
        return held(key, orExpired: true).map { .value($0) }
    }

    /// The loader found no value, and that is remembered.
    func isKnownAbsent(_ key: HashedKey) -> Bool {
        guard let info = key.withView(heldInfo) else { return false }
        return info.isAbsence && !cluster.isOver(info.expiry)
    }

    // MARK: Loading again

    package func isDue(_ hash: UInt64, _ info: EntryInfo) -> Bool { isDue(hash, info.stamp) { millisecondsLeft(info) } }

    package func isDue(_ hash: UInt64, _ found: Found) -> Bool { isDue(hash, found.stamp) { found.ttlMilliseconds } }

    private func isDue(_ hash: UInt64, _ stamp: Stamp, left: () -> UInt64?) -> Bool {
        guard let refreshPoint else { return false }
        let left = left(), now = cluster.milliseconds
        return !isProvisional(stamp, left: left)
            && refreshPoint.isReached(hash: hash, stamp: stamp, leftMilliseconds: left, nowMilliseconds: now)
    }

    /// The value may be one of a database that had not heard of a write in another region (``KeyOwner/limited(_:of:_:)``): it has to end, not to be
    /// loaded anew from there.
    private func isProvisional(_ stamp: Stamp, left: UInt64?) -> Bool {
        guard hasLaggingSource, let left else { return false }
        return cluster.milliseconds + left <= stamp.milliseconds + UInt64(options.sourceLag.millisecondsRoundedUp)
    }

    func refreshIfDue(_ key: HashedKey, _ found: Found) { if isDue(key.hash, found) { refresh(key, above: found.stamp) } }

    /// Loads a key that this peer owns again, unless something newer than the stamp is held. Nobody waits for it.
    package func refresh(_ key: HashedKey, above stamp: Stamp) {
        guard case .none = loads.progress(of: loadKey(key), guard: stamp) else { return }
        loads.refresh(miss(key, known: stamp, replacing: stamp))
    }
}

extension KeyOwner {
    /// What a load brings soon after a removal may be older: the database that it asked may not have heard of the write yet, least of all of one in
    /// another region. So it is loaded again when it must have.
    func limited(_ content: Content, of key: HashedKey, _ lease: Stamp) -> Content {

        var removed = cache.store.cacheFloor(cache.index)
        if let info = key.withView(cache.heldInfo), info.isTombstone, !info.isAbsence { removed = max(removed, info.stamp) }
        guard removed > .zero else { return content }
        let end = removed.milliseconds + UInt64(cache.options.sourceLag.millisecondsRoundedUp)
        guard end > lease.milliseconds else { return content }
        let left = Duration(milliseconds: end - lease.milliseconds)
        return switch content {
        case .value(let bytes, let ttl, let isFill, let tags): .value(bytes, ttl: min(ttl ?? left, left), isFill: isFill, tags: tags)
        case .absence(let ttl): .absence(ttl: min(ttl, left))
        case .tombstone: content
        }
    }
}
