import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Runs the samples in the tier's guide and reference. In a test, `CacheProcess` replaces the tier, so nothing connects to Redis.
@Suite(.parallel, .timeLimit(.minutes(2))) struct TierSampleTests {
    private struct OurStore: TierStore {
        private let database: MemoryTierStore

        init(_ database: MemoryTierStore) {
            self.database = database
        }

        func connect() async throws -> String {
            try await database.connect()
        }

        func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
            try await database.read(keys)
        }

        func write(_ entries: [TierEntry]) async throws -> [Bool] {
            try await database.write(entries)
        }
    }

    private let database = MemoryTierStore()

    @Test func redisURLIsValid() async throws {
        var serverConfiguration = CachePeerConfiguration(cluster: "shop")
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.tier = .redis("redis://user:password@cache.internal:6379/0")
            serverConfiguration = configuration
        }

        #expect(serverConfiguration.tier?.isDurable == false)
        // Creating a peer validates its settings, and opens no socket.
        #expect(throws: Never.self) { try CachePeer(configuration: serverConfiguration) }
        await process.stop()
    }

    @Test func cacheCanRequestTheTierOfACustomStore() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.tier = .store(OurStore(database))
        }
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.tier = true
        let names = process.peer.cache("names", key: Int.self, value: String.self, options: options) { _ in "Ada" }

        #expect(try await names.get(42) == "Ada")
        await process.stop()
    }

    @Test func ourStoreIsATier() async throws {
        try await checkTierStore(OurStore(database))
    }
}
