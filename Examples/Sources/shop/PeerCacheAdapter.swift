import PeerCache
import ServiceLifecycle
import ShopAPI

// This file converts PeerCache's snapshots and key explanations into the shop's response types.

extension CachePeer {
    /// Returns the cluster members and the counters of one cache for `GET /stats`.
    func statistics(cache name: String, store: ProductStore) -> ShopStatistics {
        let snapshot = self.snapshot()
        var cache = ShopStatistics.Cache()
        if let counters = snapshot.caches[name] {
            cache.nearHits = Int(counters.nearHits)
            cache.ownHits = Int(counters.ownHits)
            cache.peerHits = Int(counters.peerHits)
            cache.misses = Int(counters.misses)
            cache.loads = Int(counters.loads)
            cache.loadErrors = Int(counters.loadErrors)
            cache.coalescedWaits = Int(counters.coalescedWaits)
        }

        let owners = snapshot.members.filter { $0.ownedSlots > 0 }
        var statistics = ShopStatistics(
            members: owners.map(\.address).sorted(),
            memberCount: snapshot.memberCount,
            isReady: readiness.isReady,
            cache: cache,
            databaseQueries: store.queryCount,
            productCount: store.productCount
        )
        statistics.staleRatings = Int(snapshot.caches[ProductPages.ratingsCacheName]?.staleValues ?? 0)
        return statistics
    }

    /// Waits until the peer is listening and returns the address that other peers connect to. Returns nil if the shop starts to shut
    /// down first. That includes a peer that fails to start, because the service group then shuts down the other services.
    func listeningAddress() async -> String? {
        let pollInterval = Duration.milliseconds(10)
        while !Task.isCancelled && !Task.isShuttingDownGracefully {
            if let address {
                return address
            }
            try? await Task.sleep(for: pollInterval)
        }
        return nil
    }
}

extension Cache where Key == Int {
    /// Describes where a product or its view counter is cached, in the format of `GET /cache/:id`.
    func explanation(of id: Int, members: [PeerSnapshot.Member]) async throws -> ShopExplanation {
        let found = try await explain(id)
        let addresses = Dictionary(members.map { ($0.id, $0.address) }, uniquingKeysWith: { first, _ in first })
        return ShopExplanation(
            owner: found.ownerAddress,
            replicas: found.replicas.map { addresses[$0] ?? $0 },
            isHeld: found.isHeld,
            stamp: found.stamp,
            ageSeconds: found.ageMilliseconds.map { Double($0) / 1_000 },
            timeToLiveSeconds: found.ttlLeftMilliseconds.map { Double($0) / 1_000 },
            lastRead: found.lastRead?.rawValue
        )
    }
}
