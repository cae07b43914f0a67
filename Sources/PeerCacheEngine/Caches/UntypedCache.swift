internal import CoreMetrics

/// One cache without its types: keys and values are bytes, decoded values are objects.
package final class UntypedCache: Sendable {
    package let cluster: Cluster
    package let store: ByteStore
    package let near: NearStore
    package let coherence: NearCoherence
    package let replicator: Replicator
    package let writes: WriteTracking
    package let pendingRemovals: PendingRemovals
    package let links: CacheLinks
    let tagForwarder: TagRemovalForwarder
    package let hotKeys: HotKeys
    let lostOwners: LostOwners

    package let name: String
    package let nameBytes: [UInt8]
    package let index: CacheIndex
    package let options: any CacheSettings
    package let types: CacheTypes
    package let typeFingerprint: UInt32
    package let secret: HashSecret
    package let loader: ErasedLoader?
    /// Why every operation of this handle throws.
    package let failure: (any Error)?
    /// Near copies are made. Never for a handle that failed: its values are of another type than those under its index.
    package let keepsNear: Bool
    /// Values are objects that the application may change, so no two readers get the same one.
    package let copiesObjects: Bool
    /// Of a strict cache: on which slots this peer votes. Nil: a fast one.
    package let votes: (any Votes)?
    package let counters = StripedCounters<CacheCounter>()
    /// Operations that failed, by the code of their error. See ``failed(_:)``.
    package let errors = StripedCounters<ErrorKind>()
    package let metrics: CacheMetrics
    package let trail = ReadTrail()
    let sampler: NearSampler
    /// Ticks for which values are held after their time to live.
    package let afterlife: UInt32
    /// When reads of fresh values have them loaded again; nil: never.
    let refreshPoint: RefreshPoint?
    package let jitter: Jitter
    /// Something may stand in for the loader.
    let recalls: Bool
    /// For what may load on another peer.
    package let loadPatience: Patience
    let hasWarnedOfSize = Atomic(false), hasWarnedOfTags = Atomic(false)
    /// The number of reads that returned a miss because no peer that could have the value answered.
    package let unansweredReads = Atomic(0)
    /// Whether this peer has stored a value that a loader produced, on this peer or on another one.
    let hasStoredLoadedValue = Atomic(false)
    /// Options that hold if any registration has set them: see ``adopt(keysAreSecret:throwsIfUnreachable:)``.
    private let hidesKeys = Atomic(false), throwsUnanswered = Atomic(false)
    package var keysAreSecret: Bool { hidesKeys.load(ordering: .relaxed) }
    package var throwsIfUnreachable: Bool { throwsUnanswered.load(ordering: .relaxed) }
    /// Loads of keys that this peer owns, and those for callers of this process alone.
    package let loads: SingleFlight, fallbackLoads: SingleFlight
    /// Of changes of keys that this peer owns.
    package let updateQueue = UpdateQueue()
    package let backingStore: (any BackingStore)?
    package let observers: [any WriteObserver]
    package let hasLaggingSource: Bool

    init(
        _ definition: CacheDefinition, cluster: Cluster, store: ByteStore, coherence: NearCoherence, replicator: Replicator,
        writes: WriteTracking,
        pendingRemovals: PendingRemovals, links: CacheLinks, tagForwarder: TagRemovalForwarder, loaders: TaskOwner, loadsMax: Int,
        hotKeys: HotKeys, lostOwners: LostOwners
    ) {
        (self.cluster, self.store, near, self.coherence, self.replicator) = (cluster, store, coherence.near, coherence, replicator)
        (self.writes, self.pendingRemovals, self.links, self.tagForwarder) = (writes, pendingRemovals, links, tagForwarder)
        (self.hotKeys, self.lostOwners) = (hotKeys, lostOwners)

        let options = definition.options
        (name, nameBytes, index, self.options) = (definition.name, Array(definition.name.utf8), definition.index, options)
        (types, typeFingerprint, secret) = (definition.types, definition.types.fingerprint, definition.secret)
        (loader, failure, votes, metrics) = (definition.loader, definition.failure, definition.votes, definition.metrics)
        (backingStore, observers, hasLaggingSource) = (definition.backingStore, definition.observers, definition.hasLaggingSource)
        keepsNear = failure == nil && options.nearLife > .zero
        copiesObjects = types.hasObjects && !options.sharesObjects
        afterlife = options.afterlife
        refreshPoint = loader == nil ? nil : options.refreshAt.map { RefreshPoint($0) }
        jitter = Jitter(options.ttlJitter)
        recalls = loader.map { $0.decides || options.afterlife > 0 || options.refreshAt != nil || options.absentFor > .zero } ?? false
        sampler = NearSampler(clock: cluster.clock)
        loadPatience = Patience(max(cluster.requestTimeout, options.loadTimeout + .seconds(1)))
        let makeFlight = { [counters] in
            SingleFlight(
                cache: definition.name, timeout: options.loadTimeout, loadsMax: loadsMax, loaders: loaders, timers: cluster.tasks,
                clock: cluster.clock, counters: counters)
        }
        (loads, fallbackLoads) = (makeFlight(), makeFlight())
        adopt(keysAreSecret: options.keysAreSecret, throwsIfUnreachable: options.throwsIfUnreachable)
    }

    /// Takes over the options that protect sessions. A registration without types leaves all others as they are, also if another peer has told
    /// of them.
    package func adopt(keysAreSecret: Bool, throwsIfUnreachable: Bool) {
        if keysAreSecret {
            hidesKeys.store(true, ordering: .relaxed)
            loads.hideKeys()
            fallbackLoads.hideKeys()
        }
        if throwsIfUnreachable { throwsUnanswered.store(true, ordering: .relaxed) }
    }

    /// Whether the cache's values come from a data source, through its own loader or through `getOrLoad`.
    var isReloadable: Bool { loader != nil || hasStoredLoadedValue.load(ordering: .relaxed) || counters.value(.loads) > 0 }

    /// Whether the loader or the backing store may have a value that no peer has.
    var maySupply: Bool { loader != nil || backingStore != nil }

    /// The numbers of a strict cache; nil: it is a fast one.
    package var scheme: QuorumScheme? { votes?.scheme }

    /// Made for each use, without allocating: it holds a reference to this cache.
    package var consistency: any Consistency { if let votes { votes.strategy(for: self) } else { FastCache(cache: self) } }

    /// What this peer does with keys that it owns, in fast caches.
    package var owner: KeyOwner { KeyOwner(cache: self) }

    /// The same in any cache, as far as both kinds have it.
    package var holder: any KeyHolder { if let votes { votes.strategy(for: self) } else { owner } }

    package func hash(_ key: [UInt8]) -> UInt64 { key.withUnsafeBytes { secret.hash($0) } }

    package func key(_ bytes: [UInt8]) -> HashedKey { HashedKey(bytes: bytes, hash: hash(bytes)) }

    /// How long a value lives that is stored now.
    /// - Parameter named: by the call or the loader; nil: nothing.
    package func ttl(_ named: Duration?, _ hash: UInt64) -> Duration? {
        named ?? options.ttl.map { jitter.shorten($0, hash: hash, clock: cluster.clock.reading()) }
    }

    package func id(_ hash: UInt64) -> KeyID { KeyID(hash: hash, cache: index) }

    package func count(_ key: HashedKey, _ source: ValueSource, _ reason: WireMiss? = nil) {
        hotKeys.read(key.bytes, index)
        switch source {
        case .own: counters.add(.ownHits)
        case .peer, .fallback: counters.add(.peerHits)
        case .loaded, .absent, .near: return missed(key, source, reason)
        }
        trail.note(key.hash, source)
    }

    /// Called every 100 ms.
    package func tick() {
        loads.tick()
        fallbackLoads.tick()
        updateQueue.tick()
        compareSamples()
        // If the store has no room for this now, the next tick tries again.
        if failure == nil, isReloadable { try? store.setReloadable(index) }
    }

    /// Fails everybody who waits for a load: nobody calls ``tick()`` any more. Near copies are misses from now on and none is made, as nobody
    /// tells any more which are outdated.
    package func stop() {
        near.raiseCacheFloor(index.value, to: Stamp(clock: .max, origin: 0))
        loads.stop()
        fallbackLoads.stop()
        updateQueue.stop()
    }
}

/// What an operation of the application needs before it begins.
extension UntypedCache {
    /// Waits until the peer has started. The wait spends the call's timeout.
    ///
    /// - Returns: The deadline for the rest of the call (``Deadline/limit(to:_:)``), or `.max` if there was no need to wait. A caller that
    ///   has already computed its deadline ignores it.
    @discardableResult
    package func prepare() async throws -> Int64 {
        if let failure { throw failure }
        if cluster.life.isRunning { return .max }
        let deadline = cluster.makeDeadline().nanoseconds
        try await cluster.life.started()
        // A peer that has only just started needs a few round trips to take over the key's slot.
        return max(deadline, ClusterClock.monotonicNanoseconds + 100_000_000)
    }

    @discardableResult
    package func prepare(_ key: [UInt8]) async throws -> Int64 {
        let deadline = try await prepare()
        guard key.count <= WireLimits.keyBytesMax else {
            throw EngineError(
                .keyTooLong, "cache \"\(name)\": the key has \(key.count) bytes; the limit is \(WireLimits.keyBytesMax)")
        }
        return deadline
    }

    func checkSize(_ value: ByteBuffer) throws {
        guard value.readableBytes <= cluster.valueBytesMax else {
            throw EngineError(
                .valueTooLarge, "cache \"\(name)\": the value has \(value.readableBytes) bytes encoded; \(cluster.valueLimit)")
        }
    }

    /// What takes the place of what is held when a newer value cannot be stored.
    package func removal(by value: ByteBuffer) -> Content {
        .tombstone(version: types.isVersioned ? value.withUnsafeReadableBytes { SourceVersion.read($0) } : nil)
    }

    /// Whether a request may be about this cache.
    /// - Parameter fingerprint: of the sender's types; 0: it has none.
    package func takes(types fingerprint: UInt32) -> Bool {
        fingerprint == 0 || typeFingerprint == 0 || fingerprint == typeFingerprint
    }
}

/// Why a load was refused. Whoever gives up counts it.
struct TooManyLoads: Error, CustomStringConvertible {
    var description: String { "too many loaders run (`limits.loadsMax`), or too many callers wait for the same one" }
}

/// Every operation of the application that throws does so through here.
extension UntypedCache {
    /// Counts a failed operation by the code of its error. A loader's own error counts as `.loadFailed`, as it does for callers on other peers;
    /// a caller that was cancelled has not failed.
    /// - Returns: what to throw.
    package func failed(_ error: any Error) -> any Error {
        if error.coded?.underlying is TooManyLoads { counters.add(.loadsRefused) }
        if !(error is CancellationError && Task.isCancelled) { errors.add(error.coded?.kind ?? .loadFailed) }
        return error
    }
}
