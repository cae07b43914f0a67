/// The components that work on this peer's entries of one cache.
///
/// ``UntypedCache`` creates its layers from the lowest to the highest, and keeps their components.
struct LocalLayer {
    let cluster: Cluster
    let descriptor: CacheDescriptor
    let dependencyNode: DependencyGraph.Node
    let auditSchedule: AuditSchedule?
    let auditSampler: AuditSampler?
    let entries: CacheEntries
    let statistics: CacheStatistics
    let nearCache: NearEntries
    let sharing: NearSharing
    let hitChecker: NearHitChecker
    let inputs: InputTracker
    let fences: InvalidationFences
    let bulkRemover: BulkRemover
    let derivedValues: DerivedValueRemover
    let otherVersions: OtherVersions
    let requests: SharedRequests
    let components: LocalComponents

    init(_ definition: CacheDefinition, services: PeerServices) {
        cluster = services.cluster
        descriptor = CacheDescriptor(definition, cluster: cluster)
        dependencyNode = services.dependencies.node(definition.name)
        auditSchedule = definition.loader == nil ? nil : definition.options.auditSchedule
        auditSampler = auditSchedule == nil ? nil : AuditSampler()

        entries = CacheEntries(cluster: cluster, cache: descriptor, store: services.store)
        statistics = CacheStatistics(
            cluster: cluster,
            cache: descriptor,
            hotKeys: services.hotKeys,
            history: services.readHistory,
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
            subscribers: definition.replacedSubscribers ?? ReplicaSubscribers(coherence: services.coherence),
            nearRenewer: services.nearRenewer,
            validator: services.nearValidator
        )

        sharing = NearSharing(
            cache: descriptor,
            store: services.store,
            coherence: services.coherence,
            replicator: services.replicator,
            entries: entries
        )

        hitChecker = NearHitChecker(cluster: cluster, cache: descriptor, entries: entries, statistics: statistics, nearCache: nearCache)
        inputs = InputTracker(cluster: cluster, cache: descriptor, dependencies: services.dependencies, entries: entries)
        fences = InvalidationFences(
            cluster: cluster,
            cache: descriptor,
            store: services.store,
            pendingRemovals: services.pendingRemovals,
            inputs: inputs
        )

        bulkRemover = BulkRemover(cache: descriptor, services: services, nearCache: nearCache, backingStore: definition.backingStore)

        derivedValues = DerivedValueRemover(
            cluster: cluster,
            cache: descriptor,
            dependencies: services.dependencies,
            dependencyNode: dependencyNode,
            bulkRemover: bulkRemover
        )

        otherVersions = OtherVersions(cache: descriptor, services: services)
        requests = SharedRequests(cluster: cluster, cache: descriptor, counters: statistics.counters)
        components = LocalComponents(
            cluster: cluster,
            cache: descriptor,
            entries: entries,
            statistics: statistics,
            nearCache: nearCache,
            inputs: inputs,
            requests: requests
        )
    }
}
