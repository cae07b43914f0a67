/// Counts one cache's reads and failures, and works out why a key has missed. Metrics, `explain` and the admin page read the results.
package final class CacheStatistics: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    package let hotKeys: HotKeys
    private let lostSlots: LostSlotTracker
    package let metrics: CacheMetrics
    let auditSampler: AuditSampler?
    private let entries: CacheEntries

    package let counters: StripedCounters<CacheCounter>
    /// Counts failed operations by error code. See ``recordFailure(_:)``.
    package let errors: StripedCounters<ErrorKind>
    package let history: ReadHistory
    /// The number of reads that returned a miss because no replica of the key responded.
    package let unansweredReads = Atomic(0)
    private let decodeFailureLog = DecodeFailureLog()

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        hotKeys: HotKeys,
        history: ReadHistory,
        lostSlots: LostSlotTracker,
        metrics: CacheMetrics,
        auditSampler: AuditSampler?,
        entries: CacheEntries
    ) {
        self.cluster = cluster
        self.cache = cache
        self.hotKeys = hotKeys
        self.history = history
        self.lostSlots = lostSlots
        self.metrics = metrics
        self.auditSampler = auditSampler
        self.entries = entries
        counters = metrics.counters
        errors = metrics.errors
    }

    /// The entries and bytes of all versions of the cache in this peer's store.
    package var usage: (entries: Int, bytes: Int) {
        let parts = metrics.storeIndices.withLock(\.self).map { entries.store.usage(of: $0) }
        return (entries: parts.map(\.entries).reduce(0, +), bytes: parts.map(\.bytes).reduce(0, +))
    }

    /// The evictions from all versions of the cache, including retired ones.
    package var evictions: UInt64 {
        let counts = metrics.storeIndices.withLock(\.self).map { entries.store.evictions(of: $0) }
        return UInt64(max(0, counts.reduce(0, +)))
    }

    package func recordRead(_ key: HashedKey, _ source: ValueSource, _ reason: WireMiss? = nil) {
        hotKeys.read(key.bytes, cache.index)
        sampleForAudit(key.hash)
        switch source {
        case .own:
            counters.add(.ownHits)
        case .peer, .fallback:
            counters.add(.peerHits)
        case .loaded, .absent, .near:
            recordMiss(key, source, reason)
            return
        }
        history.record(key.hash, source)
    }

    /// Counts a stored value that a reader gets instead of a load's result, if it has expired.
    func recordStaleRead(_ found: FoundValue) {
        if found.ttl == .zero {
            counters.add(.expiredHits)
        }
    }

    /// Makes a key that was read a candidate for the next audit, if this peer owns the key.
    package func sampleForAudit(_ hash: UInt64) {
        if let auditSampler, cluster.routing.isOwned(hash) {
            auditSampler.recordRead(hash)
        }
    }

    /// Counts a failed operation by its error code, and returns the error for rethrowing. An error from the loader counts as `.loadFailed`,
    /// which is also the code that callers on other peers see. Cancellation of the caller is not counted.
    package func recordFailure(_ error: any Error) -> any Error {
        if error.coded?.underlying is TooManyLoads {
            counters.add(.loadsRefused)
        }
        let isCallerCancelled = error is CancellationError && Task.isCancelled
        if !isCallerCancelled {
            errors.add(error.coded?.kind ?? .loadFailed)
        }
        return error
    }

    /// Counts a call of the loader or of a `getOrLoad` closure, and returns its start.
    func beginLoad() -> MonotonicTime {
        counters.add(.loads)
        return ClusterClock.monotonicNow
    }

    func endLoad(since startedAt: MonotonicTime) {
        metrics.loadDuration.record(ClusterClock.monotonicNow - startedAt)
    }

    /// Counts the result of a load that ran in this process, if it cannot be cached.
    func recordIfUncached(_ result: ErasedLoader.Result) {
        guard result.isStored else {
            counters.add(.uncachedByRequest)
            return
        }
        guard let value = result.value else {
            if (result.ttl ?? cache.options.absentFor) <= .zero {
                counters.add(.uncachedNils)
            }
            return
        }
        if value.bytes.readableBytes > cluster.valueBytesMax {
            counters.add(.uncachedForSize)
        } else if result.tags == .tooMany {
            counters.add(.uncachedForTags)
        } else if let ttl = result.ttl, ttl <= .zero {
            counters.add(.uncachedByRequest)
        }
    }

    func recordLoadError(_ error: any Error) {
        counters.add(.loadErrors)
        metrics.loadError.withLock { $0 = error }
    }

    /// Returns the reason for a miss on a key that this peer owns.
    package func missReason(_ key: HashedKey) -> WireMiss {
        // A released value normally lives on at other peers, so the release does not explain why the value is gone.
        if let removal = entries.removalRecord(key), removal.cause != .released {
            return WireMiss(removal.cause)
        }
        let isLost = lostSlots.covers(key.slot, copies: cache.options.copies, now: cluster.time)
        return isLost ? .ownerLost : .neverHeld
    }

    /// Records a miss by a local caller.
    /// - Parameters:
    ///   - source: Either `loaded` or `absent`.
    ///   - reported: The reason that the owner or the codec gave. If `nil`, the reason is looked up in the local store or ``history``.
    func recordMiss(_ key: HashedKey, _ source: ValueSource, _ reported: WireMiss?) {
        let reason = reported ?? lookUpMissReason(key)
        counters.add(reason?.counter ?? .missedUntold)
        history.record(key.hash, source, reason)
    }

    private func lookUpMissReason(_ key: HashedKey) -> WireMiss? {
        cluster.routing.isOwned(key.hash) ? missReason(key) : history.lastMiss(key.hash)
    }

    /// Returns the key's local metadata, for `explain` and for checking sampled near-cache hits.
    package func inspect(_ key: HashedKey) -> Inspection {
        let info = unexpiredInfo(key)
        if let info, !info.isTombstone {
            return .stored(info.stamp, ttl: entries.timeLeft(info))
        }
        if let info, info.isAbsence {
            let tags = key.withView { entries.store.tags(cache.id(key.hash), $0.bytes.bytes) }
            return .absent(info.stamp, ttl: cluster.timeLeft(until: info.expiry), tags: tags)
        }
        let now = cluster.time
        let record = entries.removalRecord(key)
        let removedAgo = record.map { age(of: $0, now: now) }
        return .missing(missReason(key), removedAgo: removedAgo, removal: info?.stamp ?? .zero, cause: record?.cause)
    }

    private func unexpiredInfo(_ key: HashedKey) -> EntryInfo? {
        guard let info = key.withView(entries.storedInfo), !cluster.hasExpired(info.expiry) else { return nil }
        return info
    }

    /// Returns the age of a removal. Its stamp is preferred, because that is more precise than the store's ticks.
    private func age(of removal: RemovalRecord, now: WallTime) -> TimeSpan {
        if let stamp = removal.stamp {
            return max(.zero, now - stamp.time)
        }
        let ticks = removal.at.distance(to: Tick(at: now))
        return Tick.length * Int(max(0, ticks))
    }

    /// Counts and logs a codec's error.
    package func recordDecodeFailure(_ error: any Error) {
        counters.add(.decodeFailures)
        decodeFailureLog.warn(of: error, cache: cache.name, isSecret: cache.keysAreSecret, to: cluster.logger)
    }
}
