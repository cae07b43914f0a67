/// The components that serve the keys that this peer owns or replicates.
///
/// ``UntypedCache`` creates its layers from the lowest to the highest, and keeps their components.
struct OwnerLayer {
    let owner: KeyOwner
    let responder: CacheResponder
    let loadServer: LoadServer
    let replicaServer: ReplicaServer
    let listingServer: ListingServer
    let ownerServer: OwnerServer

    init(_ definition: CacheDefinition, services: PeerServices, local: LocalLayer, loader: LoaderLayer) {
        owner = KeyOwner(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            replicator: services.replicator,
            writes: services.writes,
            backingStore: definition.backingStore,
            observers: definition.observers,
            entries: local.entries,
            statistics: local.statistics,
            nearCache: local.nearCache,
            replicaWriter: loader.replicaWriter,
            primaryResolver: loader.primaryResolver,
            keyLoader: loader.keyLoader
        )

        responder = CacheResponder(
            cluster: local.cluster,
            replicator: services.replicator,
            entries: local.entries,
            statistics: local.statistics,
            sharing: local.sharing,
            resolver: loader.resolver,
            keyLoader: loader.keyLoader
        )

        loadServer = LoadServer(
            cluster: local.cluster,
            cache: local.descriptor,
            statistics: local.statistics,
            keyLoader: loader.keyLoader,
            responder: responder
        )
        replicaServer = ReplicaServer(
            cluster: local.cluster,
            cache: local.descriptor,
            replicator: services.replicator,
            coherence: services.coherence,
            observers: definition.observers,
            entries: local.entries,
            statistics: local.statistics,
            nearCache: local.nearCache,
            primaryResolver: loader.primaryResolver,
            responder: responder
        )

        listingServer = ListingServer(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            replicator: services.replicator,
            strictSupport: definition.strictSupport,
            entries: local.entries
        )

        ownerServer = OwnerServer(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            replicator: services.replicator,
            writes: services.writes,
            backingStore: definition.backingStore,
            entries: local.entries,
            statistics: local.statistics,
            sharing: local.sharing,
            keyLoader: loader.keyLoader,
            keyOwner: owner,
            responder: responder
        )
    }
}
