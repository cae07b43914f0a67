/// The components that resolve a miss, and store and replicate the result.
///
/// ``UntypedCache`` creates its layers from the lowest to the highest, and keeps their components.
struct LoaderLayer {
    let replicaWriter: ReplicaWriter
    let sourceLoader: SourceLoader
    let primaryResolver: PrimaryBackupResolver
    let resolver: any MissResolver
    let keyLoader: KeyLoader
    let fallbackLoader: FallbackLoader

    init(_ definition: CacheDefinition, services: PeerServices, local: LocalLayer) {
        let loads = SingleFlight(cache: local.descriptor, services: services, counters: local.statistics.counters)
        let fallbackLoads = SingleFlight(cache: local.descriptor, services: services, counters: local.statistics.counters)
        replicaWriter = ReplicaWriter(
            cluster: local.cluster,
            cache: local.descriptor,
            replicator: services.replicator,
            writes: services.writes
        )
        sourceLoader = SourceLoader(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            dependencyNode: local.dependencyNode,
            loads: loads,
            entries: local.entries,
            statistics: local.statistics,
            inputs: local.inputs
        )

        primaryResolver = PrimaryBackupResolver(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            replicator: services.replicator,
            backingStore: definition.backingStore,
            loads: loads,
            entries: local.entries,
            statistics: local.statistics,
            nearCache: local.nearCache,
            replicaWriter: replicaWriter,
            sourceLoader: sourceLoader
        )

        let strictResolver = definition.strictSupport?.makeResolver(for: local.components, sourceLoader: sourceLoader)
        resolver = strictResolver ?? primaryResolver
        keyLoader = KeyLoader(
            cluster: local.cluster,
            cache: local.descriptor,
            replicator: services.replicator,
            dependencyNode: local.dependencyNode,
            loads: loads,
            entries: local.entries,
            statistics: local.statistics,
            inputs: local.inputs,
            fences: local.fences,
            resolver: resolver,
            provisionalLoads: sourceLoader.provisionalLoads
        )

        fallbackLoader = FallbackLoader(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            pendingRemovals: services.pendingRemovals,
            dependencyNode: local.dependencyNode,
            fallbackLoads: fallbackLoads,
            statistics: local.statistics,
            inputs: local.inputs,
            fences: local.fences,
            sourceLoader: sourceLoader
        )
    }
}
