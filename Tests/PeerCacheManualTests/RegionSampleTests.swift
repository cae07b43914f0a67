import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in the guide to regions. In a test, `CacheProcess` drops the other regions, so no name is resolved.
@Suite(.parallel, .timeLimit(.minutes(2))) struct RegionSampleTests {
    @Test func regionSettingsAreValid() async throws {
        var serverConfiguration = CachePeerConfiguration(cluster: "shop")
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.identity.region = "eu"
            configuration.otherRegions = ["us": .dns("cache.us.example.com", port: 7600)]
            serverConfiguration = configuration
        }

        // Creating a peer validates its settings, and opens no socket.
        let server = try CachePeer(configuration: serverConfiguration)
        #expect(server.snapshot().regions?.map(\.name) == ["us"])
        await process.stop()
    }

    @Test func cacheThatReplicatesValuesServesItsOwnWrites() async throws {
        let process = try CacheProcess(cluster: "shop")
        var options = CacheOptions.cacheOnly(ttl: .hours(24))
        options.acrossRegions = .values
        let drafts = process.peer.cache("drafts", key: Int.self, value: String.self, options: options)

        try await drafts.set(1, "Dear Ada")
        #expect(try await drafts.get(1) == "Dear Ada")
        await process.stop()
    }
}
