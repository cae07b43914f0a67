/// Adds one cache's values to the near cache of this process, and drops them when they change. Hits go through ``NearReader`` instead.
package final class NearEntries: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    package let near: NearStore
    package let coherence: NearCoherence
    package let subscribers: ReplicaSubscribers
    let nearRenewer: NearRenewer
    private let validator: NearValidator

    package let decodedSize = DecodedSize()
    package let copiedObjectsLog = CopiedObjectsLog()
    let sampler: NearSampler

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        store: ByteStore,
        near: NearStore,
        coherence: NearCoherence,
        subscribers: ReplicaSubscribers,
        nearRenewer: NearRenewer,
        validator: NearValidator
    ) {
        self.cluster = cluster
        self.cache = cache
        self.store = store
        self.near = near
        self.coherence = coherence
        self.subscribers = subscribers
        self.nearRenewer = nearRenewer
        self.validator = validator
        sampler = NearSampler(clock: cluster.clock, interval: cache.usesNear ? cache.options.nearSampling : 0)
    }

    /// How a change waits for its readers, or `nil` if it has none. A replica needs a read lease if the cache has no near cache.
    package var readerWait: ReaderWait? {
        cache.readerWait ?? (subscribers.isEmpty ? nil : .untilLeaseEnds)
    }

    /// - Parameter includesReplicas: Whether the replicas must stop reading their copies until the change has reached them.
    /// - Returns: The sharer mask of the readers that had the key in their near caches.
    @discardableResult
    func invalidateNearEntries(of key: HashedKey, below stamp: Stamp, includesReplicas: Bool = true) -> UInt64 {
        var notified: UInt64 = 0
        // Other peers can have entries from an earlier registration, even if this one has no near cache.
        if cache.usesNear || cache.readerWait != nil {
            dropNear(key, below: stamp)
            notified = coherence.changed(key.hash, stamp)
        }
        if includesReplicas, !subscribers.isEmpty {
            subscribers.changed(key.hash, stamp, except: notified)
        }
        return notified
    }

    /// Returns a token that detects concurrent invalidations, or `nil` if the near cache is off. Take it before a read or write begins.
    package func nearToken(_ hash: UInt64) -> NearStore.Token? {
        cache.usesNear ? near.token(hash: hash, cache: cache.index.value, now: ClusterClock.coarseNow) : nil
    }

    /// Returns whether a value may be passed to ``keepNear(_:of:for:bytes:token:isWrite:mayWait:)``. If it is not cacheable yet, it must
    /// come from a store or an owner, because only then does its stamp identify it to the owner.
    package func mayKeep(_ found: FoundValue) -> Bool {
        if found.isCacheable {
            return true
        }
        // An observer receives no invalidations, so no owner would validate its entries.
        guard cache.renewsNearEntries, !cluster.isObserver else { return false }
        return found.source == .own || found.source == .peer
    }

    /// Returns the object of the key's entry if it has this stamp, even if the entry could not serve a hit.
    package func object(for key: HashedKey, stamp: Stamp) -> AnyObject? {
        key.withView { near.object(hash: $0.hash, cache: cache.index.value, key: $0.bytes, stamp: stamp) }
    }

    /// Adds an entry to the near cache. Its lifetime counts from the `token`, because the response may have been delayed.
    ///
    /// If the value is not cacheable, as during a takeover, the entry is suspended until its owner has validated it.
    /// - Parameter mayWait: Whether the caller may block briefly. Pass `false` on an event loop.
    package func keepNear(
        _ object: AnyObject,
        of found: FoundValue,
        for key: HashedKey,
        bytes: Int,
        token: NearStore.Token,
        isWrite: Bool,
        mayWait: Bool = true
    ) {
        let renewableFor = cache.renewsNearEntries ? NearCoherence.renewableFor : .zero
        let longestLifetime = max(cache.nearFor, renewableFor)
        let lifetime = min(found.ttl?.timeSpan ?? .max, longestLifetime)
        let expires = found.isCacheable ? token.takenAt + min(cache.initialNearLifetime, lifetime) : NearStore.suspendedExpiry
        let insertion = key.withView { key in
            near.insert(
                object,
                hash: key.hash,
                cache: cache.index.value,
                key: key.bytes,
                encodedBytes: bytes,
                stamp: found.stamp,
                expires: expires,
                deadline: token.takenAt + lifetime,
                now: ClusterClock.coarseNow,
                token: token,
                isWrite: isWrite,
                mayWait: mayWait
            )
        }
        if insertion == .stored, !found.isCacheable {
            validator.add(NearStore.SuspendedEntry(hash: key.hash, cache: cache.index.value, key: key.bytes, stamp: found.stamp))
        }
    }

    /// Drops the key's near-cache entry if it is older than `stamp`, and rejects older values from now on. A `nil` stamp drops any entry.
    package func dropNear(_ key: HashedKey, below stamp: Stamp?) {
        if hasLocalReads {
            key.withView { dropNear($0, below: stamp ?? cluster.makeStamp(above: .zero)) }
        }
    }

    /// - Parameter isReplicated: Whether this peer's own store already has the change.
    package func dropNear(_ key: KeyView, below stamp: Stamp, isReplicated: Bool = false) {
        guard hasLocalReads else { return }
        _ = near.invalidate(hash: key.hash, cache: cache.index.value, key: key.bytes, upTo: stamp, isReplicated: isReplicated)
    }

    /// Whether reads can be answered by this peer although another one owns the key.
    private var hasLocalReads: Bool { cache.usesNear || nearRenewer.readsCopiesWithoutNearCache }

    /// Returns the stamp for invalidating near-cache entries after a write. Entries with a lower stamp are dropped. This is normally the
    /// write's own stamp. In a versioned cache, however, the replaced entry can have a higher stamp than the write. The eviction watermark
    /// is at least as high as the replaced entry's stamp, so the watermark is used if it is higher.
    package func nearInvalidationStamp(_ hash: UInt64, _ stamp: Stamp) -> Stamp {
        cache.types.isVersioned ? max(stamp, store.watermark(of: BucketIndex(hash: hash))) : stamp
    }

    var readLeaseNow: MonotonicTime { nearRenewer.readLeaseNow }

    /// Handles a read of an expired entry, and returns whether the entry has been extended.
    func extend(_ key: KeyView) -> Bool {
        nearRenewer.extend(key, in: cache)
    }
}
