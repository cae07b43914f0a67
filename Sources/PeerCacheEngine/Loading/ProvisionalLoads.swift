/// Decides how long the key's owner may keep a loaded result that may already be outdated (`protocol.md, "Provisional values"`).
///
/// The ``SourceLoader`` applies the limit as the result's TTL, so it also reaches replicas, near caches, the tier and derived values.
final class ProvisionalLoads: Sendable {
    /// A key's latest load on this peer. The store does not record whether a stamp belongs to a load or to a change.
    private struct Load {
        let stamp: Stamp
        /// When the key last changed before the load.
        let keyChange: WallTime
        /// When the data source will have every change to the key and to the value's tags.
        let lagEnd: WallTime
    }

    /// The most loads that fit in 320 KiB. A forgotten load is mistaken for a change, which only shortens the next value's lifetime.
    private static let generationCountMax = 6144

    private let cache: CacheDescriptor
    private let entries: CacheEntries
    private let inputs: InputTracker
    private let loads = Lock(RecentTable<Load>(generationCountMax: ProvisionalLoads.generationCountMax))

    init(cache: CacheDescriptor, entries: CacheEntries, inputs: InputTracker) {
        self.cache = cache
        self.entries = entries
        self.inputs = inputs
    }

    /// Records a load, and returns the longest TTL of its result. Zero means that the result must not be stored.
    /// - Parameter known: The key's latest stamp on other peers, if this peer's store may lack it.
    func admit(_ result: ErasedLoader.Result, of key: HashedKey, stamp: Stamp, known: Stamp) -> Duration? {
        if inputs.mayOverlapCycleRemoval(result.tags, loadedAt: stamp) {
            return .zero
        }
        guard cache.hasLaggingSource || cache.types.isVersioned else { return nil }
        let stored = key.withView(entries.rememberStoredVersion)
        let version = result.value.map { cache.version(of: $0.bytes) }
        if let version, let stored, version < stored.sourceVersion {
            return .zero
        }

        // An absence has no version, so it may predate any known one.
        let versionLimit = entries.knownVersions?.lifetime(of: version ?? 0, for: key.hash, at: stamp.time)
        var latest = max(known, entries.knownStamp(key))
        // A removal with a version needs no waiting time, because the version tells whether the result includes that change. An
        // earlier invalidation still counts, because it may stand for a later change.
        if !cache.hasLaggingSource, let stored, stored.isTombstone, stored.sourceVersion > 0, stored.stamp == latest {
            latest = entries.store.invalidationWatermark(of: cache.id(key.hash))
        }
        let lagEnd = recordLoad(of: key, stamp: stamp, tags: result.tags, after: latest)
        guard lagEnd > stamp.time else { return versionLimit?.duration }
        return min(lagEnd - stamp.time, versionLimit ?? .max).duration
    }

    /// Whether a loaded value expires at the end of the lag. A refresh could not extend its lifetime.
    func expiresWithLag(_ hash: UInt64, stamp: Stamp, at expiry: WallTime) -> Bool {
        guard let load = loads.withLock({ $0[hash] }), load.stamp == stamp else { return false }
        // The store rounds an expiry down to a tick.
        return expiry <= load.lagEnd && load.lagEnd - expiry <= Tick.length
    }

    /// Returns when the data source will have the changes that were made before a load.
    /// - Parameter latest: The key's latest known stamp. It outlasts evictions and handoffs, because it falls back to the watermark.
    private func recordLoad(of key: HashedKey, stamp: Stamp, tags: ValueTags, after latest: Stamp) -> WallTime {
        let lag = TimeSpan(cache.options.effectiveSourceLag).roundedUpToMilliseconds
        let tagLog = entries.store.tagLog
        let hasRemovedTag = tagLog.mayBeRemoved(tags, in: cache.index, loadedAt: stamp.clock.earlier(by: lag))
        let tagChange = hasRemovedTag ? tagLog.latestClock(in: cache.index) : .zero

        return loads.withLock { loads in
            var keyChange = latest.time
            if let previous = loads[key.hash], previous.stamp == latest {
                keyChange = previous.keyChange
            }
            let lagEnd = min(max(keyChange, tagChange.time), stamp.time) + lag
            loads.insert(Load(stamp: stamp, keyChange: keyChange, lagEnd: lagEnd), for: key.hash)
            return lagEnd
        }
    }
}
