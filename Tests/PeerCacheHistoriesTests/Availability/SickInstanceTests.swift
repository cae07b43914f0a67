import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// How calls behave while an instance is sick, or only seems to be.
@Suite(.parallel) struct SickInstanceTests {
    enum Fault: CaseIterable {
        case pause
        case blockedPool

        func inject(into instance: ServiceInstance) {
            switch self {
            case .pause:
                instance.process.pause()
            case .blockedPool:
                instance.process.setPool(.blocked)
            }
        }
    }

    @Test(arguments: ServiceInstance.ReadMethod.allCases)
    func slowLoaderRunsOncePerKeyAndMakesNoPeerSick(method: ServiceInstance.ReadMethod) async throws {
        try await ServiceCluster.run(databaseLatency: .seconds(3)) { cluster in
            let keys = Array(0..<16)
            let reads = cluster.instances.flatMap { instance in keys.map { instance.startRead($0, with: method) } }
            try await cluster.repeating(for: cluster.database.latency) {
                #expect(cluster.instances.allSatisfy { $0.peer.findsAllMembersHealthy })
            }
            for read in reads {
                #expect(try await read.value == 0)
            }
            #expect(cluster.database.queries.map(\.key).sorted() == keys)
        }
    }

    @Test(arguments: Fault.allCases, ServiceInstance.ReadMethod.allCases)
    func thousandReadersOfASickOwnerShareOneLoadPerInstance(fault: Fault, method: ServiceInstance.ReadMethod) async throws {
        // A local load stores nothing, so it must last until all readers have given up on the owner.
        try await ServiceCluster.run(databaseLatency: .seconds(1)) { cluster in
            let key = try await cluster.victim.ownedKey(for: method)
            let readers = cluster.healthy
            fault.inject(into: cluster.victim)
            try await cluster.expectFast {
                let reads = (0..<1_000).map { readers[$0 % readers.count].startRead(key, with: method) }
                for read in reads {
                    let version = try await read.value
                    #expect(version == 0)
                }
            }
            let ports = cluster.database.queries.map(\.port)
            #expect(ports.count == Set(ports).count)
        }
    }

    @Test(arguments: Fault.allCases)
    func sickLeaseHolderDoesNotDelayHealthyReaders(fault: Fault) async throws {
        try await ServiceCluster.run(databaseLatency: .milliseconds(300)) { cluster in
            let key = try await cluster.healthy[0].ownedKey(for: .getOrLoad)
            let holder = cluster.victim.startRead(key, with: .getOrLoad)
            try await cluster.wait(atMost: .seconds(1)) { !cluster.database.queries.isEmpty }
            // These readers are next in line for the lease.
            let queued = (0..<20).map { _ in cluster.victim.startRead(key, with: .getOrLoad) }
            defer {
                for read in queued {
                    read.cancel()
                }
            }
            try await ClusterClock.sleep(for: .milliseconds(20))
            fault.inject(into: cluster.victim)
            try await cluster.expectFast {
                for read in cluster.healthy.map({ $0.startRead(key, with: .getOrLoad) }) {
                    let version = try await read.value
                    #expect(version == 0)
                }
            }
            #expect(cluster.database.queries.count == 2)
            cluster.victim.process.setPool(.healthy)
            cluster.victim.process.resume()
            #expect(try await holder.value == 0)
        }
    }

    @Test func strictCacheStoresLoadsWhileTheOwnersPoolIsBlocked() async throws {
        try await ServiceCluster.run { cluster in
            var caches: [Cache<Int, Int>] = []
            for instance in cluster.instances {
                let cache = try await instance.run { instance in
                    instance.peer.cache("strict", key: Int.self, value: Int.self, options: .strict) { key in
                        try await cluster.database.query(key, from: instance.port)
                    }
                }
                caches.append(cache)
            }
            try await ClusterClock.sleep(for: .seconds(10))
            cluster.victim.process.setPool(.blocked)
            try await cluster.repeating(for: .seconds(2)) { try await cluster.expectFastRead() }

            let keys = 1_000..<1_040
            for (instance, cache) in zip(cluster.instances, caches).dropFirst() {
                for key in keys {
                    try await cluster.expectFast { _ = try await instance.run { _ in try await cache.get(key) } }
                }
            }
            #expect(cluster.database.queries.map(\.key).filter(keys.contains) == Array(keys))
        }
    }

    @Test func avoidedPeerServesNothingThatWasInvalidatedMeanwhile() async throws {
        try await ServiceCluster.run { cluster in
            let keys = [try await cluster.victim.ownedKey(), try await cluster.healthy[1].ownedKey()]
            let writer = cluster.healthy[0]
            try await expectVersion(0, of: keys, on: cluster.instances)

            cluster.victim.process.pause()
            cluster.database.version.withLock { $0 = 1 }
            for key in keys {
                try await cluster.expectFast { try await writer.run { await $0.rows.invalidate(key) } }
            }
            #expect(writer.peer.hasQueuedRemovals)
            try await expectVersion(1, of: keys, on: [writer])
            try await ClusterClock.sleep(for: .seconds(1))

            cluster.victim.process.resume()
            try await cluster.wait(atMost: .seconds(1)) { !writer.peer.hasQueuedRemovals }
            try await expectVersion(1, of: keys, on: cluster.instances)
        }
    }

    private func expectVersion(_ version: Int, of keys: [Int], on instances: [ServiceInstance]) async throws {
        for instance in instances {
            for key in keys {
                #expect(try await instance.startRead(key).value == version, "Key \(key) on port \(instance.port)")
            }
        }
    }

    @Test func blockedPoolStopsNeitherSessionsNorAJoin() async throws {
        try await ServiceCluster.run { cluster in
            var written: [Int] = []
            func logIn() async throws {
                let user = cluster.makeKey()
                try await cluster.healthy[0].run { try await $0.sessions.set("session-\(user)", user) }
                written.append(user)
                try await expectSession(of: user, on: cluster.healthy[1])
                try await cluster.expectFastRead()
            }

            cluster.victim.process.setPool(.blocked)
            try await cluster.repeating(for: .seconds(2), logIn)
            let newcomer = try await cluster.startInstance(port: ServiceCluster.sparePort)
            try await cluster.repeating(for: .seconds(8), logIn)
            #expect(newcomer.peer.readiness.isReady)
            #expect(newcomer.peer.ownsSlots)
            for user in written {
                try await expectSession(of: user, on: newcomer)
            }
        }
    }

    private func expectSession(of user: Int, on instance: ServiceInstance) async throws {
        let found: Int? = try await instance.run { try await $0.sessions.get("session-\(user)") }
        #expect(found == user)
    }

    @Test func singletonWithABlockedPoolRunsOnce() async throws {
        try await ServiceCluster.run { cluster in
            let services = cluster.instances.map { instance in
                instance.start { instance in
                    let singleton = instance.peer.singleton("report") { _ in
                        _ = try await cluster.database.query(0, from: instance.port)
                        try await ClusterClock.sleep(for: .hours(1))
                    }
                    try await singleton.run()
                }
            }
            try await cluster.wait(atMost: .seconds(20)) { !cluster.database.queries.isEmpty }
            let runner = try #require(cluster.instances.first { $0.port == cluster.database.queries[0].port })
            runner.process.setPool(.blocked)
            // If the renewals stopped, another instance would start within 15 seconds.
            try await ClusterClock.sleep(for: .seconds(20))
            runner.process.setPool(.healthy)
            try await ClusterClock.sleep(for: .seconds(2))
            #expect(cluster.database.queries.count == 1)

            for (instance, service) in zip(cluster.instances, services) {
                try await instance.run { _ in service.cancel() }
                _ = await service.result
            }
        }
    }
}
