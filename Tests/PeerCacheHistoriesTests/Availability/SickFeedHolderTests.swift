import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// A holder that renews its lease but cannot poll must not stop the change feed for the other instances.
@Suite(.parallel) struct SickFeedHolderTests {
    enum Fault: Error, CaseIterable {
        case blockedPool
        case hungQuery
        case unreachableDatabase
    }

    private final class Table: Sendable {
        let rows = Lock<[ChangeFeed.Row]>([])
        /// The fault of each sick instance, by its port.
        let faults = Lock<[Int: Fault]>([:])

        func makeFeed(on instance: ServiceInstance) -> ChangeFeed {
            _ = instance.peer.cache("changed", key: Int.self, value: Int.self, options: ServiceInstance.rowOptions)
            return instance.peer.changeFeed("db") { [self] start, _ in
                while fault(of: instance) == .hungQuery {
                    // The unstructured task ignores the query's cancellation.
                    try await Task { try await ClusterClock.sleep(for: .seconds(1)) }.value
                }
                guard fault(of: instance) != .unreachableDatabase else { throw Fault.unreachableDatabase }
                return rows.withLock { $0 }.filter { $0.id > start }
            } acknowledge: { [self] ids in
                rows.withLock { rows in rows.removeAll { ids.contains($0.id) } }
            }
        }

        private func fault(of instance: ServiceInstance) -> Fault? {
            faults.withLock { $0[instance.port] }
        }
    }

    @Test(arguments: Fault.allCases) func holderThatCompletesNoPollGivesWay(fault: Fault) async throws {
        try await ServiceCluster.run { cluster in
            let table = Table()
            var feeds: [ChangeFeed] = []
            for instance in cluster.instances {
                feeds.append(try await instance.run { table.makeFeed(on: $0) })
            }
            let services = zip(cluster.instances, feeds).map { instance, feed in instance.start { _ in try await feed.run() } }
            try await cluster.wait(atMost: .seconds(20)) { feeds.contains { $0.status.isHolder } }
            try await ClusterClock.sleep(for: .seconds(1))
            let index = try #require(feeds.firstIndex { $0.status.isHolder })
            let holder = cluster.instances[index]

            table.faults.withLock { $0[holder.port] = fault }
            holder.process.setPool(fault == .blockedPool ? .blocked : .healthy)
            table.rows.withLock { $0 = [ChangeFeed.Row(id: 1, cache: "changed", kind: "all", value: nil)] }
            try await ClusterClock.sleep(for: .seconds(12))
            #expect(table.rows.withLock { $0.isEmpty })
            #expect(!feeds[index].status.isHolder)
            #expect(feeds[index].status.lag > .seconds(11))

            table.faults.withLock { $0 = [:] }
            holder.process.setPool(.healthy)
            try await cluster.wait(atMost: .seconds(10)) { feeds[index].status.lag == .zero }
            #expect(feeds.count { $0.status.isHolder } == 1)
            for service in services {
                service.cancel()
                try await service.value
            }
        }
    }
}
