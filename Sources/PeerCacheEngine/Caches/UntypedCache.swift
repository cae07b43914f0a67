internal import CoreMetrics

/// The type-erased implementation of a cache. Every operation begins here. Keys and values are bytes, and decoded values are objects.
package final class UntypedCache: Sendable {
    package let cluster: Cluster
    package let store: ByteStore
    package let near: NearStore
    package let coherence: NearCoherence
    let nearRenewer: NearRenewer
    package let replicator: Replicator
    package let writes: WriteTracking
    package let pendingRemovals: PendingRemovals
    package let links: CacheLinks
    package let dependencies: DependencyGraph
    package let dependencyNode: DependencyGraph.Node
    /// This is `nil` unless the cache has a loader and its audits are enabled.
    package let auditor: Auditor?
    let tagForwarder: TagRemovalForwarder
    package let hotKeys: HotKeys
    let lostSlots: LostSlotTracker

    package let name: String
    package let nameBytes: [UInt8]
    package let index: CacheIndex
    package let options: any CacheSettings
    /// Copied from `options`, because every request reads them and access through the existential is slow.
    package let copies: Int
    package let ackedBy: Int
    package let types: CacheTypes
    package let typeFingerprint: UInt32
    package let secret: HashSecret
    package let loader: ErasedLoader?
    /// The error that every operation throws if the cache's registration was invalid.
    package let failure: (any Error)?
    /// Whether the near cache is used. It is off after a failed registration, because existing entries may have a different value type.
    package let usesNear: Bool
    /// The cache's `nearFor`. It is capped so that it can be added to a time without overflowing.
    let nearMilliseconds: UInt64
    package let decodedSize = DecodedSize()
    let decodeFailureLog = DecodeFailureLog()
    /// Whether values are mutable objects, in which case each reader gets its own instance.
    package let copiesObjects: Bool
    /// The slots for which this peer is a voter. This is `nil` unless the cache is strict.
    package let votes: (any Votes)?
    package let counters = StripedCounters<CacheCounter>()
    /// Counts failed operations by error code. See ``recordFailure(_:)``.
    package let errors = StripedCounters<ErrorKind>()
    package let metrics: CacheMetrics
    package let history = ReadHistory()
    let sampler: NearSampler
    /// The stale window: how long a value is kept after it expires, in store ticks of 64 ms.
    package let staleWindow: UInt32
    /// The point in a value's lifetime after which a read triggers a refresh, or `nil` if values are not refreshed.
    let refreshPoint: RefreshPoint?
    package let jitter: Jitter
    /// Whether a stored result, such as a stale value or a cached absence, may be returned instead of the loader's result.
    let mayServeStale: Bool
    /// The timeout for requests that may run a loader on another peer.
    package let remoteLoadTimeout: RequestTimeout
    let hasWarnedOfSize = Atomic(false)
    let hasWarnedOfTags = Atomic(false)
    /// The number of reads that returned a miss because no replica of the key responded.
    package let unansweredReads = Atomic(0)
    /// Whether this peer has stored a loaded value. The loader may have run on any peer.
    let hasStoredLoadedValue = Atomic(false)
    /// These options are enabled if any registration enables them. See ``enableOptions(keysAreSecret:throwsIfUnreachable:)``.
    private let hasSecretKeys = Atomic(false)
    private let requiresResponse = Atomic(false)
    package var keysAreSecret: Bool { hasSecretKeys.load(ordering: .relaxed) }
    package var throwsIfUnreachable: Bool { requiresResponse.load(ordering: .relaxed) }
    /// `loads` coalesces the loads of keys that this peer owns. `fallbackLoads` coalesces loads whose results go only to local callers.
    package let loads: SingleFlight
    package let fallbackLoads: SingleFlight
    /// Orders competing updates of keys that this peer owns.
    package let updateQueue = UpdateQueue()
    package let backingStore: (any BackingStore)?
    package let observers: [any WriteObserver]
    package let hasLaggingSource: Bool

    init(
        _ definition: CacheDefinition,
        cluster: Cluster,
        store: ByteStore,
        coherence: NearCoherence,
        nearRenewer: NearRenewer,
        replicator: Replicator,
        writes: WriteTracking,
        pendingRemovals: PendingRemovals,
        links: CacheLinks,
        tagForwarder: TagRemovalForwarder,
        loaders: TaskOwner,
        loadsMax: Int,
        hotKeys: HotKeys,
        lostSlots: LostSlotTracker,
        dependencies: DependencyGraph
    ) {
        self.cluster = cluster
        self.store = store
        near = coherence.near
        self.coherence = coherence
        self.replicator = replicator
        self.writes = writes
        self.pendingRemovals = pendingRemovals
        self.links = links
        self.tagForwarder = tagForwarder
        self.hotKeys = hotKeys
        self.lostSlots = lostSlots
        self.nearRenewer = nearRenewer
        self.dependencies = dependencies
        dependencyNode = dependencies.node(definition.name)

        let options = definition.options
        name = definition.name
        nameBytes = Array(definition.name.utf8)
        index = definition.index
        self.options = options
        copies = options.copies
        ackedBy = options.ackedBy
        types = definition.types
        typeFingerprint = definition.types.fingerprint
        secret = definition.secret
        loader = definition.loader
        failure = definition.failure
        votes = definition.votes
        metrics = definition.metrics
        backingStore = definition.backingStore
        observers = definition.observers
        hasLaggingSource = definition.hasLaggingSource
        usesNear = failure == nil && options.effectiveNearFor > .zero
        nearMilliseconds = usesNear ? min(UInt64(options.effectiveNearFor.millisecondsRoundedUp), 1 << 47) : 0
        copiesObjects = types.hasObjects && !options.sharesObjects
        staleWindow = options.staleWindowTicks
        refreshPoint = loader == nil ? nil : options.refreshAt.map { RefreshPoint($0) }
        jitter = Jitter(options.ttlJitter)
        auditor = loader == nil ? nil : options.auditSchedule.map(Auditor.init)
        mayServeStale =
            loader.map { $0.returnsLoaded || options.staleWindowTicks > 0 || options.refreshAt != nil || options.absentFor > .zero }
            ?? false
        sampler = NearSampler(clock: cluster.clock, interval: usesNear ? options.nearSampling : 0)
        remoteLoadTimeout = RequestTimeout(max(cluster.requestTimeout, options.loadTimeout + .seconds(1)))
        let makeFlight = { [counters] in
            SingleFlight(
                cache: definition.name,
                timeout: options.loadTimeout,
                loadsMax: loadsMax,
                loaders: loaders,
                timers: cluster.tasks,
                clock: cluster.clock,
                counters: counters
            )
        }
        loads = makeFlight()
        fallbackLoads = makeFlight()
        enableOptions(keysAreSecret: options.keysAreSecret, throwsIfUnreachable: options.throwsIfUnreachable)
    }

    /// Enables the two options that session stores need for safety. They are the only options that an untyped registration can change on an
    /// existing cache. This also applies if only other peers have registered that cache.
    package func enableOptions(keysAreSecret: Bool, throwsIfUnreachable: Bool) {
        if keysAreSecret {
            hasSecretKeys.store(true, ordering: .relaxed)
            loads.hideKeys()
            fallbackLoads.hideKeys()
        }
        if throwsIfUnreachable {
            requiresResponse.store(true, ordering: .relaxed)
        }
    }

    /// Whether the cache's values come from a data source, through its own loader or through `getOrLoad`.
    var isReloadable: Bool { loader != nil || hasStoredLoadedValue.load(ordering: .relaxed) || counters.value(.loads) > 0 }

    /// Whether the loader or the backing store may have a value that no peer has.
    var hasDataSource: Bool { loader != nil || backingStore != nil }

    /// The quorum sizes of a strict cache, or `nil` for a primary-backup cache.
    package var quorumSizes: QuorumSizes? { votes?.quorumSizes }

    /// The strategy for reads and writes. Storing it would form a reference cycle, so each use creates it. That does not allocate.
    package var consistency: any Consistency {
        if let votes {
            votes.strategy(for: self)
        } else {
            PrimaryBackupCache(cache: self)
        }
    }

    package var owner: KeyOwner { KeyOwner(cache: self) }

    /// The owner-side operations that primary-backup and strict caches have in common.
    package var keyHolder: any KeyHolder {
        if let votes {
            votes.strategy(for: self)
        } else {
            owner
        }
    }

    package func hash(_ key: [UInt8]) -> UInt64 {
        key.withUnsafeBytes { secret.hash($0) }
    }

    package func key(_ bytes: [UInt8]) -> HashedKey {
        HashedKey(bytes: bytes, hash: hash(bytes))
    }

    /// Returns the TTL for a value that is stored now.
    /// - Parameter explicitTTL: The TTL that the call or the loader specified, or `nil` to use the cache's TTL with jitter.
    package func ttl(_ explicitTTL: Duration?, _ hash: UInt64) -> Duration? {
        explicitTTL ?? options.ttl.map { jitter.shorten($0, hash: hash, clock: cluster.clock.reading()) }
    }

    package func id(_ hash: UInt64) -> KeyID {
        KeyID(hash: hash, cache: index)
    }

    package func recordRead(_ key: HashedKey, _ source: ValueSource, _ reason: WireMiss? = nil) {
        hotKeys.read(key.bytes, index)
        sampleForAudit(key.hash)
        switch source {
        case .own:
            counters.add(.ownHits)
        case .peer, .fallback:
            counters.add(.peerHits)
        case .loaded, .absent, .near:
            return recordMiss(key, source, reason)
        }
        history.record(key.hash, source)
    }

    /// Makes a key that was read a candidate for the next audit, if this peer owns the key.
    package func sampleForAudit(_ hash: UInt64) {
        if let auditor, cluster.routing.isOwned(hash) {
            auditor.recordRead(hash)
        }
    }

    /// Called every 100 ms.
    package func tick() {
        loads.tick()
        fallbackLoads.tick()
        updateQueue.tick()
        compareSamples()
        auditor?.tick(self)
        decodedSize.tick()
        // If the store has no room to mark the cache as reloadable, the next tick tries again.
        if failure == nil, isReloadable {
            try? store.setReloadable(index)
        }
    }

    /// Fails all callers that are waiting for a load, because ``tick()`` will no longer time them out. It also disables the near cache
    /// permanently, because this peer will receive no more invalidations.
    package func stop() {
        near.raiseClearWatermark(index.value, to: Stamp(clock: .max, origin: 0))
        loads.stop()
        fallbackLoads.stop()
        updateQueue.stop()
    }
}

/// The checks that run before each of the application's operations.
extension UntypedCache {
    /// Waits until the peer has started. The wait counts against the call's timeout.
    /// - Returns: The deadline for the rest of the call, to be passed to ``Deadline/limit(to:_:)``, or `.max` if there was no need to wait.
    ///   Callers that already have a deadline ignore the result.
    @discardableResult @inline(__always)
    package func prepare() async throws -> Int64 {
        if let failure {
            throw failure
        }
        if cluster.lifecycle.isRunning {
            return .max
        }
        let deadline = cluster.makeDeadline().nanoseconds
        try await cluster.lifecycle.waitUntilStarted()
        // Leave the call at least 100 ms, because a peer that has just started needs a few round trips to take over the key's slot.
        return max(deadline, ClusterClock.monotonicNanoseconds + 100_000_000)
    }

    @discardableResult
    package func prepare(_ key: [UInt8]) async throws -> Int64 {
        let deadline = try await prepare()
        guard key.count <= WireLimits.keyBytesMax else {
            throw EngineError(.keyTooLong, "Cache \"\(name)\": the key has \(key.count) bytes; the limit is \(WireLimits.keyBytesMax).")
        }
        return deadline
    }

    func checkSize(_ value: ByteBuffer) throws {
        guard value.readableBytes <= cluster.valueBytesMax else {
            throw EngineError(
                .valueTooLarge,
                "Cache \"\(name)\": the encoded value has \(value.readableBytes) bytes; \(cluster.valueLimitDescription)"
            )
        }
    }

    /// Returns a tombstone to write in place of `value` if `value` cannot be stored. The tombstone removes the key's old entry.
    package func removal(by value: ByteBuffer) -> Content {
        .tombstone(version: types.isVersioned ? value.withUnsafeReadableBytes { SourceVersion.read($0) } : nil)
    }

    /// Returns whether the sender of a request uses the same types for this cache.
    /// - Parameter fingerprint: The fingerprint of the sender's types, or 0 if its cache is untyped.
    package func acceptsFingerprint(types fingerprint: UInt32) -> Bool {
        fingerprint == 0 || typeFingerprint == 0 || fingerprint == typeFingerprint
    }
}

/// The underlying error of a load that was rejected because of overload. Reads that fail with this error count as `loadsRefused`.
struct TooManyLoads: Error, CustomStringConvertible {
    var description: String { "Too many loaders are running (`limits.loadsMax`), or too many callers are waiting for one load." }
}

/// Error accounting. Every failure of an application's operation passes through here.
extension UntypedCache {
    /// Counts a failed operation by its error code, and returns the error for rethrowing. An error from the loader counts as `.loadFailed`,
    /// which is also the code that callers on other peers see. Cancellation of the caller is not counted.
    package func recordFailure(_ error: any Error) -> any Error {
        if error.coded?.underlying is TooManyLoads {
            counters.add(.loadsRefused)
        }
        if !(error is CancellationError && Task.isCancelled) {
            errors.add(error.coded?.kind ?? .loadFailed)
        }
        return error
    }
}
