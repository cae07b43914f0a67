/// The components that write batches, and that list, invalidate and audit keys.
///
/// ``UntypedCache`` creates its layers from the lowest to the highest, and keeps their components.
struct MaintenanceLayer {
    let batchWriter: BatchWriter
    let keyLister: KeyLister
    let invalidator: Invalidator
    let comparer: SourceComparer
    let auditor: Auditor?

    init(
        _ definition: CacheDefinition,
        services: PeerServices,
        local: LocalLayer,
        loader: LoaderLayer,
        owner: OwnerLayer,
        client: ClientLayer
    ) {
        batchWriter = BatchWriter(
            cluster: local.cluster,
            cache: local.descriptor,
            replicator: services.replicator,
            writes: services.writes,
            pendingRemovals: services.pendingRemovals,
            statistics: local.statistics,
            nearCache: local.nearCache,
            derivedValues: local.derivedValues,
            keyOwner: owner.owner,
            primaryBackup: client.primaryBackup,
            client: client.client
        )

        keyLister = KeyLister(
            cluster: local.cluster,
            cache: local.descriptor,
            listingServer: owner.listingServer,
            consistency: client.consistency
        )

        invalidator = Invalidator(
            cluster: local.cluster,
            cache: local.descriptor,
            replicator: services.replicator,
            writes: services.writes,
            pendingRemovals: services.pendingRemovals,
            links: services.links,
            observers: definition.observers,
            entries: local.entries,
            statistics: local.statistics,
            preconditions: client.preconditions,
            nearCache: local.nearCache,
            bulkRemover: local.bulkRemover,
            derivedValues: local.derivedValues,
            client: client.client
        )

        comparer = SourceComparer(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            replicator: services.replicator,
            pendingRemovals: services.pendingRemovals,
            entries: local.entries,
            inputs: local.inputs,
            fallbackLoader: loader.fallbackLoader,
            consistency: client.consistency
        )

        if let auditSchedule = local.auditSchedule, let auditSampler = local.auditSampler {
            auditor = Auditor(
                schedule: auditSchedule,
                sampler: auditSampler,
                cluster: local.cluster,
                cache: local.descriptor,
                store: services.store,
                dependencyNode: local.dependencyNode,
                statistics: local.statistics,
                comparer: comparer,
                invalidator: invalidator
            )
        } else {
            auditor = nil
        }
    }
}
