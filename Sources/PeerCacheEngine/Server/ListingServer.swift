/// Lists the keys of one cache that this peer stores. It serves the ``KeyLister`` of this peer and those of other peers.
final class ListingServer: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let replicator: Replicator
    private let strictSupport: (any StrictCacheSupport)?
    private let entries: CacheEntries

    init(definition: CacheDefinition, services: PeerServices, local: LocalLayer) {
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        replicator = services.replicator
        strictSupport = definition.strictSupport
        entries = local.entries
    }

    /// Lists the keys in the local store, or returns `nil` if this peer has a different placement.
    func listing(_ query: WireListing, placement: UInt64) -> WireListing? {
        let routing = cluster.routing
        guard routing.digest == placement else { return nil }
        let copies = cache.quorumSizes?.copies ?? 1
        let incomplete = Slot.all.filter { slot in
            guard routing.isReplica(slot, copies: copies) else { return false }
            if let strictSupport {
                return !strictSupport.isVoting(on: slot, placement: placement)
            }
            return replicator.availability(of: slot) != .owner
        }
        // A query without slots asks for the slots that this peer owns.
        func isWanted(_ slot: Slot) -> Bool {
            if query.slots.isEmpty {
                return routing.isReplica(slot, copies: 1)
            }
            return query.slots.contains(slot)
        }
        let listing = store.keys(
            of: cache.index,
            from: query.next,
            now: entries.freshnessCutoff(at: cluster.clock.tick()),
            isWanted: isWanted,
            incomplete: SlotSet(incomplete)
        )
        // Check again, because slots may have moved during the scan.
        return cluster.routing.digest == placement ? listing : nil
    }

    /// Serves a listing request off the event loop, because it may scan thousands of buckets. This peer must have the same placement as the
    /// caller. Otherwise, two peers could each think that the other owns a slot, and neither would list the slot's keys.
    func serve(_ request: CacheRequest, under placement: UInt64) {
        let reply = request.reply
        guard let query = try? WireListing(request.message.body) else {
            reply.reject(.malformed)
            return
        }
        request.callers.offload(reply.connection) { [self] in
            if let listing = listing(query, placement: placement) {
                reply.send(.body(ByteBuffer(bytes: listing.bytes)))
            } else {
                reply.send(cluster.notOwner)
            }
        }
    }
}
