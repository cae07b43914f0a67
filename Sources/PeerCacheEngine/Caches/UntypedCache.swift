/// Creates and holds the components of one cache, whose keys and values are bytes. It implements no operation itself.
///
/// The components are listed from the lowest layer to the highest. Each receives only earlier ones, and none refers to this class, so
/// calls go one way: from the client to the owner, then to the loader, and then to the store. There are three ways back up:
///
/// - The application's loader may read any cache. ``LoadContext`` tells such a read which load it belongs to.
/// - A ``CacheRequest`` refers to its cache, so the component that serves it can reach the others.
/// - The services of the whole peer find a cache in the ``CacheRegistry``, for example to remove derived values.
///
/// Any layer may queue a removal in ``PendingRemovals``. The ``RemovalRetrier``, which is above all layers, sends it later.
package final class UntypedCache: Sendable {
    package let cluster: Cluster
    package let descriptor: CacheDescriptor
    /// The quorum protocol's part of the cache. This is `nil` unless the cache is strict.
    package let strictSupport: (any StrictCacheSupport)?

    // MARK: Local state

    package let entries: CacheEntries
    package let statistics: CacheStatistics
    package let operationDurations: StripedHistograms<CacheMetrics.Operation>
    package let nearCache: NearEntries
    let sharing: NearSharing
    let hitChecker: NearHitChecker
    package let inputs: InputTracker
    package let fences: InvalidationFences
    package let bulkRemover: BulkRemover
    package let derivedValues: DerivedValueRemover
    package let otherVersions: OtherVersions
    package let fields: ValueFields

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
    let listingServer: ListingServer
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
    package var baseName: String { descriptor.baseName }
    package var index: CacheIndex { descriptor.index }
    package var loadsRunning: Int { keyLoader.loads.count + fallbackLoader.fallbackLoads.count }
    var queues: [any WaitQueue] { [keyLoader.loads, fallbackLoader.fallbackLoads, owner.updateQueue] }

    init(_ definition: CacheDefinition, services: PeerServices) {
        strictSupport = definition.strictSupport

        let localLayer = LocalLayer(definition, services: services)
        cluster = localLayer.cluster
        descriptor = localLayer.descriptor
        entries = localLayer.entries
        sharing = localLayer.sharing
        statistics = localLayer.statistics
        operationDurations = localLayer.statistics.metrics.operations
        nearCache = localLayer.nearCache
        hitChecker = localLayer.hitChecker
        inputs = localLayer.inputs
        fences = localLayer.fences
        bulkRemover = localLayer.bulkRemover
        derivedValues = localLayer.derivedValues
        otherVersions = localLayer.otherVersions
        fields = ValueFields(of: descriptor, isObserver: cluster.isObserver)

        let loaderLayer = LoaderLayer(definition, services: services, local: localLayer)
        replicaWriter = loaderLayer.replicaWriter
        sourceLoader = loaderLayer.sourceLoader
        resolver = loaderLayer.resolver
        keyLoader = loaderLayer.keyLoader
        fallbackLoader = loaderLayer.fallbackLoader

        let ownerLayer = OwnerLayer(definition, services: services, local: localLayer, loader: loaderLayer)
        owner = ownerLayer.owner
        responder = ownerLayer.responder
        loadServer = ownerLayer.loadServer
        replicaServer = ownerLayer.replicaServer
        listingServer = ownerLayer.listingServer
        ownerServer = ownerLayer.ownerServer

        let clientLayer = ClientLayer(definition, services: services, local: localLayer, loader: loaderLayer, owner: ownerLayer)
        preconditions = clientLayer.preconditions
        primaryBackup = clientLayer.primaryBackup
        consistency = clientLayer.consistency
        leaseHolder = clientLayer.leaseHolder
        fencedReader = clientLayer.fencedReader
        inputRenewer = clientLayer.inputRenewer
        client = clientLayer.client

        let maintenanceLayer = MaintenanceLayer(
            definition,
            services: services,
            local: localLayer,
            loader: loaderLayer,
            owner: ownerLayer,
            client: clientLayer
        )
        batchWriter = maintenanceLayer.batchWriter
        keyLister = maintenanceLayer.keyLister
        invalidator = maintenanceLayer.invalidator
        comparer = maintenanceLayer.comparer
        auditor = maintenanceLayer.auditor
    }
}
