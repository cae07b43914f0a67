import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Tests batch loads, rate limits and channels while one instance's thread pool is blocked.
@Suite(.parallel) struct BlockedPoolTests {
    /// Calls `make` in each instance's process, and then blocks the victim's pool. The victim's result comes first.
    private func blockVictim<Value: Sendable>(
        of cluster: ServiceCluster,
        afterMaking make: @escaping @Sendable (ServiceInstance) -> Value
    ) async throws -> [Value] {
        var values: [Value] = []
        for instance in cluster.instances {
            values.append(try await instance.run(make))
        }
        // Let the instances announce what they have registered.
        try await ClusterClock.sleep(for: .seconds(1))
        try await cluster.wait(atMost: .seconds(5)) { cluster.isRecovered }
        cluster.victim.process.setPool(.blocked)
        return values
    }

    @Test func getManyStaysFastAndBatched() async throws {
        try await ServiceCluster.run { cluster in
            let batchCount = Lock(0)
            let rows = Dictionary(uniqueKeysWithValues: (0..<200).map { ($0, $0) })
            let options = ServiceInstance.rowOptions
            let caches = try await blockVictim(of: cluster) { instance in
                instance.peer.cache("batched", key: Int.self, value: Int.self, codec: .json, options: options, batch: rows.count) { keys in
                    batchCount.withLock { $0 += 1 }
                    return Dictionary(uniqueKeysWithValues: keys.map { ($0, Loaded($0)) })
                }
            }
            try await cluster.expectFast {
                let values = try await cluster.instances[1].run { _ in try await caches[1].getMany(0..<rows.count) }
                #expect(values == rows)
            }
            #expect(batchCount.withLock { $0 } <= 2 * cluster.instances.count)
        }
    }

    @Test func rateLimitsStayFastAndExact() async throws {
        try await ServiceCluster.run { cluster in
            let limiters = try await blockVictim(of: cluster) { $0.peer.rateLimiter("api", key: Int.self, limit: 2, per: .hours(1)) }
            try await cluster.repeating(for: .seconds(2)) {
                let key = cluster.makeKey()
                var decisions: [Bool] = []
                for (instance, limiter) in zip(cluster.healthy, limiters.dropFirst()) {
                    try await cluster.expectFast {
                        let decision = try await instance.run { _ in await limiter.take(key) }
                        decisions.append(decision.isAllowed)
                    }
                }
                #expect(decisions == [true, true, false])
            }
        }
    }

    @Test func blockedSubscriberDelaysNoOtherSubscriber() async throws {
        try await ServiceCluster.run { cluster in
            let endpoints = try await blockVictim(of: cluster) { instance in
                let channel = instance.peer.channel("numbers", message: Int.self)
                return (channel: channel, subscription: channel.subscribe(to: "all"))
            }
            let received = Lock<[Int]>([])
            let listener = cluster.instances[2].start { _ in
                for await case .message(let number) in endpoints[2].subscription {
                    received.withLock { $0.append(number) }
                }
            }
            defer { listener.cancel() }

            for number in 0..<20 {
                try await cluster.expectFast {
                    _ = try await cluster.instances[1].run { _ in await endpoints[1].channel.publish(number, to: "all") }
                    try await cluster.wait(atMost: .seconds(1)) { received.withLock { $0 } == Array(0...number) }
                }
            }
        }
    }
}
