import PeerCache
import PeerCacheRedis
import PeerCacheTestTraits
import Testing

/// Runs the sample in the guide to Redis clients. `ManualRedisPortSampleTests` also sends a command, to a free port.
@Suite(.parallel, .timeLimit(.minutes(2))) struct RedisPortSampleTests {
    @Test func redisPortRegistersItsCachesButStaysClosedInATest() async throws {
        let process = try CacheProcess(cluster: "shop")
        try #require(process.mode == .test)
        let redis = try RedisPort(process.peer, databases: ["texts", "counters"])  // Listens on 127.0.0.1:6379.
        process.add(redis)
        try await process.start()

        #expect(Set(process.peer.snapshot().caches.keys) == ["texts", "counters"])
        #expect(process.services.count == 1, "only the peer runs")
        await process.stop()
    }
}
