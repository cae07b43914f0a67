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
        primaryBackup = PrimaryBackupCache(services: services, local: local, loader: loader, owner: owner)

        if let strictSupport = definition.strictSupport {
            consistency = strictSupport.makeConsistency(for: local.components, keyLoader: loader.keyLoader)
        } else {
            consistency = primaryBackup
        }
        leaseHolder = LeaseHolder(services: services, local: local, loader: loader, consistency: consistency)

        fencedReader = FencedReader(services: services, local: local, loader: loader, consistency: consistency, leaseHolder: leaseHolder)

        inputRenewer = InputRenewer(local: local, loader: loader, leaseHolder: leaseHolder, fencedReader: fencedReader)

        client = CacheClient(
            services: services,
            local: local,
            loader: loader,
            preconditions: preconditions,
            consistency: consistency,
            leaseHolder: leaseHolder,
            fencedReader: fencedReader,
            inputRenewer: inputRenewer
        )
    }
}
