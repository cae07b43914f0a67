import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in the guide to sizing memory.
@Suite(.parallel, .timeLimit(.minutes(2))) struct MemorySampleTests {
    private struct Database {
        func productIDs(matching term: String) async throws -> [Int] {
            term == "lamp" ? [1, 2] : []
        }
    }

    private let database = Database()
    private let mebibyte = 1 << 20

    @Test func storeGetsThreeQuartersOfTheConfiguredMemory() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.memory = .megabytes(256)
        }

        #expect(process.peer.snapshot().storeBytesMax == 192 * mebibyte)
        await process.stop()
    }

    @Test func cacheWithMemoryMaxLoadsValues() async throws {
        let process = try CacheProcess(cluster: "shop")
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.memoryMax = .megabytes(32)
        let searches = process.peer.cache("searches", key: String.self, value: [Int].self, options: options) { term in
            try await database.productIDs(matching: term)
        }

        #expect(try await searches.get("lamp") == [1, 2])
        await process.stop()
    }
}
