import Foundation
import Hummingbird
import NIOCore
import NIOPosix
import PeerCache
import PeerCacheHummingbird
import PeerCacheRedis
import PeerCacheTesting
import ServiceLifecycle
import Testing
import PeerCacheTestTraits

/// A custom tier store like one that an application might use in its tests.
private struct OurStore: TierStore {
    let memory = MemoryTierStore()

    func connect() async throws -> String {
        try await memory.connect()
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        try await memory.read(keys)
    }

    func write(_ entries: [TierEntry]) async throws -> [Bool] {
        for entry in entries where entry.lifetime != nil {
            #expect(entry.version == TierEntry.version(of: entry.value))
        }
        return try await memory.write(entries)
    }
}

/// Checks the released API of the test support, tier, Redis and Hummingbird integrations.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedProductsTests {
    /// Uses a test cluster as an application's tests would, to check what a deploy does to its values.
    @Test func testClusterSupportsJoinStopAndClockAdvance() async throws {
        let values = try await withTestCluster(
            2,
            configure: { $0.memory = .megabytes(8) },
            prepare: { _ = $0.cache("c", key: Int.self, value: String.self) }
        ) { (cluster: TestCluster) -> [Int: String] in
            func cache(_ peer: CachePeer) -> Cache<Int, String> {
                peer.cache("c", key: Int.self, value: String.self)
            }
            for key in 0..<50 {
                try await cache(cluster.peers[0]).set(key, "value", ttl: .seconds(key < 10 ? 60 : 6_000))
            }
            let third = try await cluster.join()
            try await cluster.stop(cluster.peers[0])
            try await cluster.settle()
            cluster.clock.advance(by: .seconds(60))
            #expect(cluster.peers.count == 2)
            #expect(cluster.peers.last === third)
            return try await cache(third).getMany(0..<50)
        }
        #expect(values.keys.sorted() == Array(10..<50))
        // The other faults take seconds to run, so only check that their methods exist.
        _ = (TestCluster.kill, TestCluster.pause, TestCluster.resume, TestCluster.divide, TestCluster.heal)
        let error = await #expect(throws: TestClusterError.self) { try await withTestCluster(0) { _ in } }
        #expect(error?.description.isEmpty == false)
    }

    @Test func customTierStoreKeepsValuesAcrossRestarts() async throws {
        try await checkTierStore(OurStore())
        let store = OurStore()
        for round in 0..<2 {
            try await withPeers(1, configure: { $0.tier = .store(store, keepFor: .seconds(3_600), timeout: .seconds(5)) }) { peers in
                let cache = peers[0].cache("kept", key: Int.self, value: String.self, options: .init(tier: true))
                if round == 0 {
                    try await cache.set(1, "kept")
                }
                #expect(try await cache.get(1) == "kept")
            }
        }
        #expect(store.memory.count > 0)
        _ = TierStoreProblem.self
        _ = try CachePeer(
            configuration: shopConfiguration { $0.tier = .redis("redis://user:password@127.0.0.1:6379/0", keepFor: .seconds(60)) }
        )
    }

    @Test func redisClientsShareTypedCaches() async throws {
        try await withPeers(1) { peers in
            let port = try RedisPort(
                peers[0],
                host: "127.0.0.1",
                port: 0,
                password: nil,
                databases: ["texts", .init(cache: "other", options: .init(copies: 1))],
                connectionsMax: 10
            )
            #expect(RedisPort.Database.standard.map(\.cache).first == "redis-0")
            #expect(port.address == nil)
            let service: any Service = port
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await service.run() }
                try await eventually("the port is open") { port.address != nil }
                let number = try #require(port.address?.split(separator: ":").last.flatMap { Int($0) })
                let replies = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .connect(host: "127.0.0.1", port: number) { channel in
                        channel.eventLoop.makeCompletedFuture {
                            try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                        }
                    }
                try await replies.executeThenClose { inbound, outbound in
                    try await outbound.write(ByteBuffer(string: "SET greeting hello\r\n"))
                    for try await reply in inbound {
                        #expect(String(buffer: reply) == "+OK\r\n")
                        break
                    }
                }
            }
            #expect(try await peers[0].cache("texts", key: String.self, value: String.self).get("greeting") == "hello")
        }
    }

    /// Registers sessions and a response cache as a website would.
    @Test func persistDriverAndResponseCacheAreUsable() async throws {
        let peer = try CachePeer.alone()
        let sessions: any PersistDriver = PeerCachePersistDriver(peer, name: "sessions")
        try await sessions.create(key: "id", value: "Ada", expires: .seconds(60))
        await #expect(throws: PersistError.self) { try await sessions.create(key: "id", value: "Grace", expires: nil) }
        #expect(try await sessions.get(key: "id", as: String.self) == "Ada")
        try await sessions.remove(key: "id")

        let pages = ResponseCache(peer, name: "pages", bodyBytesMax: 1 << 16, options: .init(staleFor: .seconds(600)))
        let router = Router()
        router.add(middleware: ResponseCacheMiddleware(pages))
        router.get("/") { _, _ in Response(status: .ok, headers: [.cacheControl: "max-age=60", .cacheTag: "home"]) }
        _ = router.buildResponder()
        try await pages.remove("/", host: "shop")
        try await pages.removeAll(tagged: "home")
        try await pages.removeAll()
        await pages.invalidate("/", host: "shop")
        await pages.invalidate(tagged: "home")
    }
}
