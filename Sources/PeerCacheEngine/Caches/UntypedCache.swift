/// Creates and holds the components of one cache, whose keys and values are bytes. It implements no operation itself.
///
/// The components are listed from the lowest layer to the highest. Each receives only earlier ones, and none refers to this class, so
/// calls go one way: from the client to the owner, then to the loader, and then to the store. There are three ways back up:
///
/// - The application's loader may read any cache. ``LoadContext`` tells such a read which load it belongs to.
/// - A batch read passes its local misses to a ``KeyReader``.
/// - The services of the whole peer find a cache in the ``CacheRegistry``, for example to retry a removal or to remove derived values.
package final class UntypedCache: Sendable {
    package let cluster: Cluster
    package let descriptor: CacheDescriptor
    /// The slots for which this peer is a voter. This is `nil` unless the cache is strict.
    package let votes: (any Votes)?

    // MARK: Local state

    package let entries: CacheEntries
    package let statistics: CacheStatistics
    package let nearCache: NearEntries
    let hitChecker: NearHitChecker
    package let inputs: InputTracker
    package let fences: InvalidationFences
    package let bulkRemover: BulkRemover
    package let derivedValues: DerivedValueRemover

    // MARK: Loader

    package let replicaWriter: ReplicaWriter
    package let sourceLoader: SourceLoader
    package let resolver: any MissResolver
    package let keyLoader: KeyLoader
    package let fallbackLoader: FallbackLoader

    // MARK: Owner

    package let owner: KeyOwner
    package let responder: CacheResponder
    let loadServer: LoadServer
    let replicaServer: ReplicaServer
    let ownerServer: OwnerServer

    // MARK: Client

    package let preconditions: CallPreconditions
    /// A strict cache has this component too, because it may have to replay writes from before a deploy made it strict.
    package let primaryBackup: PrimaryBackupCache
    package let consistency: any Consistency
    package let leaseHolder: LeaseHolder
    package let fencedReader: FencedReader
    package let inputRenewer: InputRenewer
    package let client: CacheClient
    package let batchWriter: BatchWriter
    package let keyLister: KeyLister
    package let invalidator: Invalidator
    package let comparer: SourceComparer
    /// This is `nil` unless the cache has a loader and its audits are enabled.
    package let auditor: Auditor?

    package var name: String { descriptor.name }
    package var index: CacheIndex { descriptor.index }
    package var loadsRunning: Int { keyLoader.loads.count + fallbackLoader.fallbackLoads.count }
    var queues: [any WaitQueue] { [keyLoader.loads, fallbackLoader.fallbackLoads, owner.updateQueue] }

    init(_ definition: CacheDefinition, services: PeerServices) {
        cluster = services.cluster
        descriptor = CacheDescriptor(definition, requestTimeout: cluster.requestTimeout)
        votes = definition.votes
        let dependencyNode = services.dependencies.node(definition.name)
        let auditSchedule = definition.loader == nil ? nil : definition.options.auditSchedule
        let auditSampler = auditSchedule == nil ? nil : AuditSampler()

        // Local state
        entries = CacheEntries(cluster: cluster, cache: descriptor, store: services.store)
        statistics = CacheStatistics(
            cluster: cluster,
            cache: descriptor,
            hotKeys: services.hotKeys,
            lostSlots: services.lostSlots,
            metrics: definition.metrics,
            auditSampler: auditSampler,
            entries: entries
        )
        nearCache = NearEntries(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            near: services.coherence.near,
            coherence: services.coherence,
            nearRenewer: services.nearRenewer
        )
        let sharing = NearSharing(
            cache: descriptor,
            store: services.store,
            coherence: services.coherence,
            replicator: services.replicator,
            entries: entries
        )
        hitChecker = NearHitChecker(cluster: cluster, cache: descriptor, entries: entries, statistics: statistics, nearCache: nearCache)
        inputs = InputTracker(cluster: cluster, cache: descriptor, dependencyNode: dependencyNode, entries: entries)
        fences = InvalidationFences(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            pendingRemovals: services.pendingRemovals,
            dependencyNode: dependencyNode
        )
        bulkRemover = BulkRemover(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            near: services.coherence.near,
            coherence: services.coherence,
            pendingRemovals: services.pendingRemovals,
            tagForwarder: services.tagForwarder,
            backingStore: definition.backingStore
        )
        derivedValues = DerivedValueRemover(
            cluster: cluster,
            cache: descriptor,
            dependencies: services.dependencies,
            dependencyNode: dependencyNode
        )
        let local = LocalComponents(
            cluster: cluster,
            cache: descriptor,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            inputs: inputs
        )

        // Loader
        let loads = SingleFlight(cache: descriptor, services: services, counters: statistics.counters)
        let fallbackLoads = SingleFlight(cache: descriptor, services: services, counters: statistics.counters)
        replicaWriter = ReplicaWriter(cluster: cluster, cache: descriptor, replicator: services.replicator, writes: services.writes)
        sourceLoader = SourceLoader(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            dependencyNode: dependencyNode,
            loads: loads,
            entries: entries,
            statistics: statistics,
            inputs: inputs
        )
        let primaryResolver = PrimaryBackupResolver(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            replicator: services.replicator,
            backingStore: definition.backingStore,
            loads: loads,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            replicaWriter: replicaWriter,
            sourceLoader: sourceLoader
        )
        let strictResolver = votes?.makeResolver(for: local, sourceLoader: sourceLoader)
        resolver = strictResolver ?? primaryResolver
        keyLoader = KeyLoader(
            cluster: cluster,
            cache: descriptor,
            replicator: services.replicator,
            dependencyNode: dependencyNode,
            loads: loads,
            entries: entries,
            statistics: statistics,
            inputs: inputs,
            fences: fences,
            resolver: resolver
        )
        fallbackLoader = FallbackLoader(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            pendingRemovals: services.pendingRemovals,
            dependencyNode: dependencyNode,
            fallbackLoads: fallbackLoads,
            statistics: statistics,
            inputs: inputs,
            fences: fences,
            sourceLoader: sourceLoader
        )

        // Owner
        owner = KeyOwner(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            replicator: services.replicator,
            writes: services.writes,
            backingStore: definition.backingStore,
            observers: definition.observers,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            replicaWriter: replicaWriter,
            primaryResolver: primaryResolver,
            keyLoader: keyLoader
        )
        responder = CacheResponder(
            cluster: cluster,
            replicator: services.replicator,
            entries: entries,
            statistics: statistics,
            sharing: sharing,
            resolver: resolver,
            keyLoader: keyLoader
        )
        loadServer = LoadServer(cluster: cluster, cache: descriptor, statistics: statistics, keyLoader: keyLoader, responder: responder)
        replicaServer = ReplicaServer(
            cluster: cluster,
            cache: descriptor,
            coherence: services.coherence,
            observers: definition.observers,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            primaryResolver: primaryResolver,
            responder: responder
        )
        ownerServer = OwnerServer(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            replicator: services.replicator,
            writes: services.writes,
            backingStore: definition.backingStore,
            entries: entries,
            statistics: statistics,
            sharing: sharing,
            keyLoader: keyLoader,
            keyOwner: owner,
            responder: responder
        )

        // Client
        preconditions = CallPreconditions(cluster: cluster, cache: descriptor)
        primaryBackup = PrimaryBackupCache(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            coherence: services.coherence,
            replicator: services.replicator,
            writes: services.writes,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            inputs: inputs,
            primaryResolver: primaryResolver,
            keyLoader: keyLoader,
            fallbackLoader: fallbackLoader,
            keyOwner: owner
        )
        if let votes {
            consistency = votes.makeConsistency(for: local, keyLoader: keyLoader, fallbackLoader: fallbackLoader)
        } else {
            consistency = primaryBackup
        }
        leaseHolder = LeaseHolder(
            cluster: cluster,
            cache: descriptor,
            pendingRemovals: services.pendingRemovals,
            entries: entries,
            fences: fences,
            keyLoader: keyLoader,
            fallbackLoader: fallbackLoader,
            consistency: consistency
        )
        fencedReader = FencedReader(
            cluster: cluster,
            cache: descriptor,
            pendingRemovals: services.pendingRemovals,
            statistics: statistics,
            inputs: inputs,
            fences: fences,
            keyLoader: keyLoader,
            fallbackLoader: fallbackLoader,
            consistency: consistency,
            leaseHolder: leaseHolder
        )
        inputRenewer = InputRenewer(
            cluster: cluster,
            cache: descriptor,
            keyLoader: keyLoader,
            leaseHolder: leaseHolder,
            fencedReader: fencedReader
        )
        client = CacheClient(
            cluster: cluster,
            cache: descriptor,
            pendingRemovals: services.pendingRemovals,
            statistics: statistics,
            preconditions: preconditions,
            inputs: inputs,
            fences: fences,
            derivedValues: derivedValues,
            fallbackLoader: fallbackLoader,
            consistency: consistency,
            leaseHolder: leaseHolder,
            fencedReader: fencedReader,
            inputRenewer: inputRenewer
        )
        batchWriter = BatchWriter(
            cluster: cluster,
            cache: descriptor,
            replicator: services.replicator,
            writes: services.writes,
            pendingRemovals: services.pendingRemovals,
            statistics: statistics,
            nearCache: nearCache,
            derivedValues: derivedValues,
            keyOwner: owner,
            primaryBackup: primaryBackup,
            client: client
        )
        keyLister = KeyLister(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            replicator: services.replicator,
            votes: votes,
            entries: entries,
            consistency: consistency
        )
        invalidator = Invalidator(
            cluster: cluster,
            cache: descriptor,
            replicator: services.replicator,
            writes: services.writes,
            pendingRemovals: services.pendingRemovals,
            links: services.links,
            observers: definition.observers,
            entries: entries,
            statistics: statistics,
            preconditions: preconditions,
            nearCache: nearCache,
            bulkRemover: bulkRemover,
            derivedValues: derivedValues,
            client: client
        )
        comparer = SourceComparer(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            replicator: services.replicator,
            pendingRemovals: services.pendingRemovals,
            entries: entries,
            inputs: inputs,
            fallbackLoader: fallbackLoader,
            consistency: consistency
        )
        if let auditSchedule, let auditSampler {
            auditor = Auditor(
                schedule: auditSchedule,
                sampler: auditSampler,
                cluster: cluster,
                cache: descriptor,
                store: services.store,
                dependencyNode: dependencyNode,
                statistics: statistics,
                comparer: comparer,
                invalidator: invalidator
            )
        } else {
            auditor = nil
        }
    }
}
