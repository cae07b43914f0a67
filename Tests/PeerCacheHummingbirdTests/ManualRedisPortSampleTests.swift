#if Hummingbird
import Hummingbird
import PeerCache
import PeerCacheRedis
import PeerCacheTestTraits
import Testing

/// Runs the set-up of the guide to Redis clients in a Hummingbird server. The peer and both servers use free loopback ports.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ManualRedisPortSampleTests {
    @Test func redisPortServesClientsBesideTheWebServer() async throws {
        let process = try CacheProcess(cluster: "shop", mode: .server, environment: [:]) { $0 = loopbackConfiguration() }
        let texts = process.peer.cache("texts", key: String.self, value: String.self, options: .reloadable(ttl: .minutes(5)))
        let redis = try RedisPort(process.peer, port: 0, databases: ["texts", "counters"])
        process.add(redis)

        try await withServer(Application(router: Router(), services: process.services)) { _ in
            try await eventually("the Redis port is ready") { redis.address != nil && process.peer.readiness.isReady }
            let portText = redis.address?.trimmingPrefix("127.0.0.1:") ?? ""
            let port = try #require(Int(portText))
            try await withConnection(to: port, sending: "*3\r\n$3\r\nSET\r\n$8\r\ngreeting\r\n$5\r\nhello\r\n") { received in
                try await eventually("the value is stored") { received.text == "+OK\r\n" }
            }
            #expect(try await texts.get("greeting") == "hello")
        }
    }
}
#endif
