internal import PeerCacheEngine
internal import PeerCacheRegions
internal import PeerCacheQuorum

extension CachePeer {
    /// Returns this peer's current view of the cluster and its counters, for dashboards and tests. Takes O(members + slots) time.
    public func snapshot() -> PeerSnapshot {
        let routing = cluster.routing
        let memory = engine.store.memory
        let view = routing.view
        let owned = routing.placement.ownedSlotCounts
        let slots = engine.replicator.counts
        return PeerSnapshot(
            id: cluster.me.description,
            cluster: configuration.cluster,
            members: (view?.members ?? []).map { member in
                PeerSnapshot.Member(
                    id: member.record.id.description,
                    address: member.record.address.description,
                    name: member.record.name,
                    status: "\(member.status)",
                    ownedSlots: routing.placement.index(of: member.record.id).map { owned[$0] } ?? 0
                )
            },
            memberCount: view?.placed.count ?? 0,
            placementDigest: routing.digest,
            caches: Dictionary(uniqueKeysWithValues: engine.caches.onePerName.map { ($0.baseName, PeerSnapshot.Cache($0)) }),
            storeBytes: memory.usedBytes,
            storeBytesMax: memory.limit,
            entries: memory.entries,
            evictions: UInt64(memory.evictions),
            expiries: UInt64(memory.expiries),
            nearEntries: engine.coherence.near.usage.entries,
            invalidationsSent: cluster.counters.value(.invalidationsSent),
            invalidationsReceived: cluster.counters.value(.invalidationsReceived),
            invalidationGaps: cluster.counters.value(.invalidationGaps),
            sharersDisplaced: cluster.counters.value(.sharersDisplaced),
            journalEntries: engine.writes.journal.count,
            journalOverflows: cluster.counters.value(.journalOverflows),
            slotsUnsettled: slots.unsettled,
            slotsOwed: slots.pendingHandoffs,
            slotsDirty: slots.dirty,
            slotsSilent: voters.nonVotingSlotCount,
            loadersRunning: engine.loaders.count,
            regions: (regions?.links ?? []).map { PeerSnapshot.Region($0.status) },
            peerRequests: cluster.counters.value(.peerRequests),
            peerErrors: cluster.counters.value(.peerErrors),
            invalidationsWaiting: engine.pendingRemovals.pendingCount
        )
    }
}
