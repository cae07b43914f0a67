/// The components through which local callers read and write single keys.
///
/// ``UntypedCache`` creates its layers from the lowest to the highest, and keeps their components.
struct ClientLayer {
    let preconditions: CallPreconditions
    let primaryBackup: PrimaryBackupCache
    let consistency: any Consistency
    let leaseHolder: LeaseHolder
    let fencedReader: FencedReader
    let inputRenewer: InputRenewer
    let client: CacheClient

    init(_ definition: CacheDefinition, services: PeerServices, local: LocalLayer, loader: LoaderLayer, owner: OwnerLayer) {
        preconditions = CallPreconditions(cluster: local.cluster, cache: local.descriptor)
        primaryBackup = PrimaryBackupCache(
            cluster: local.cluster,
            cache: local.descriptor,
            store: services.store,
            coherence: services.coherence,
            replicator: services.replicator,
            writes: services.writes,
            entries: local.entries,
            statistics: local.statistics,
            nearCache: local.nearCache,
            inputs: local.inputs,
            primaryResolver: loader.primaryResolver,
            keyLoader: loader.keyLoader,
            fallbackLoader: loader.fallbackLoader,
            keyOwner: owner.owner
        )

        if let strictSupport = definition.strictSupport {
            consistency = strictSupport.makeConsistency(
                for: local.components,
                keyLoader: loader.keyLoader,
                fallbackLoader: loader.fallbackLoader
            )
        } else {
            consistency = primaryBackup
        }
        leaseHolder = LeaseHolder(
            cluster: local.cluster,
            cache: local.descriptor,
            pendingRemovals: services.pendingRemovals,
            entries: local.entries,
            fences: local.fences,
            keyLoader: loader.keyLoader,
            fallbackLoader: loader.fallbackLoader,
            consistency: consistency
        )

        fencedReader = FencedReader(
            cluster: local.cluster,
            cache: local.descriptor,
            pendingRemovals: services.pendingRemovals,
            statistics: local.statistics,
            inputs: local.inputs,
            fences: local.fences,
            keyLoader: loader.keyLoader,
            fallbackLoader: loader.fallbackLoader,
            consistency: consistency,
            leaseHolder: leaseHolder
        )

        inputRenewer = InputRenewer(
            cluster: local.cluster,
            cache: local.descriptor,
            keyLoader: loader.keyLoader,
            leaseHolder: leaseHolder,
            fencedReader: fencedReader
        )

        client = CacheClient(
            cluster: local.cluster,
            cache: local.descriptor,
            pendingRemovals: services.pendingRemovals,
            statistics: local.statistics,
            preconditions: preconditions,
            inputs: local.inputs,
            fences: local.fences,
            derivedValues: local.derivedValues,
            fallbackLoader: loader.fallbackLoader,
            consistency: consistency,
            leaseHolder: leaseHolder,
            fencedReader: fencedReader,
            inputRenewer: inputRenewer
        )
    }
}
