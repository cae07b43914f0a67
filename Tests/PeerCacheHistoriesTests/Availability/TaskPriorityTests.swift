import PeerCache
import PeerCacheCore
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Tests an instance in which only the thread pool of one task priority is blocked.
///
/// The tests await a read only after it has been held up, because awaiting a task raises its priority.
@Suite(.parallel) struct TaskPriorityTests {
    enum Owner: CaseIterable {
        case victim
        case healthyInstance
    }

    private static let priorities: [TaskPriority] = [.high, .background]
    private static let latency = Duration.milliseconds(300)

    /// Starts a read on the victim, and blocks the pool of its priority during the query.
    private func startBlockedRead(
        _ key: Int,
        with method: ServiceInstance.ReadMethod,
        priority: TaskPriority,
        in cluster: ServiceCluster
    ) async throws -> Task<Int?, any Error> {
        let read = cluster.victim.startRead(key, with: method, priority: priority)
        try await cluster.wait(atMost: .seconds(1)) { !cluster.database.queries.isEmpty }
        cluster.victim.process.setPool(.blockedOnly(priority))
        return read
    }

    private func expectNoSickPeer(in cluster: ServiceCluster) async throws {
        try await cluster.repeating(for: .seconds(1)) {
            try await cluster.expectFastRead()
            try #require(cluster.instances.allSatisfy { $0.peer.findsAllMembersHealthy })
        }
    }

    @Test(arguments: priorities)
    func loaderDoesNotNeedThePoolOfItsFirstCaller(priority: TaskPriority) async throws {
        try await ServiceCluster.run(databaseLatency: Self.latency) { cluster in
            let key = try await cluster.victim.ownedKey()
            let first = try await startBlockedRead(key, with: .get, priority: priority, in: cluster)
            try await cluster.expectFast { _ = try await cluster.healthy[0].startRead(key).value }
            #expect(cluster.database.queries.count == 1)
            try await expectNoSickPeer(in: cluster)

            cluster.victim.process.setPool(.healthy)
            #expect(try await first.value == 0)
        }
    }

    @Test(arguments: zip(priorities, Owner.allCases))
    func blockedGetOrLoadDelaysNoOtherInstance(priority: TaskPriority, owner: Owner) async throws {
        try await ServiceCluster.run(databaseLatency: Self.latency) { cluster in
            let instance = owner == .victim ? cluster.victim : cluster.healthy[0]
            let key = try await instance.ownedKey(for: .getOrLoad)
            let first = try await startBlockedRead(key, with: .getOrLoad, priority: priority, in: cluster)
            try await cluster.expectFast { _ = try await cluster.healthy[1].startRead(key, with: .getOrLoad).value }

            cluster.victim.process.setPool(.healthy)
            #expect(try await first.value == 0)
        }
    }

    @Test func poolIsIgnoredOnceItsGetOrLoadHasReturned() async throws {
        try await ServiceCluster.run { cluster in
            let read = cluster.victim.startRead(0, with: .getOrLoad, priority: .background)
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(try await read.value == 0)
            cluster.victim.process.setPool(.blockedOnly(.background))
            try await expectNoSickPeer(in: cluster)
        }
    }

    @Test func poolIsIgnoredOnceItsLoadHasTimedOut() async throws {
        try await ServiceCluster.run(databaseLatency: Self.latency) { cluster in
            let read = try await startBlockedRead(0, with: .getOrLoad, priority: .background, in: cluster)
            try await ClusterClock.sleep(for: ServiceInstance.rowOptions.loadTimeout)
            try await cluster.wait(atMost: .seconds(30)) { cluster.isRecovered }
            try await expectNoSickPeer(in: cluster)

            cluster.victim.process.setPool(.healthy)
            #expect(try await read.value == 0)
        }
    }
}
