import Configuration
import PeerCache
import Testing
import PeerCacheTestTraits

private actor PriceTable {
    private(set) var price = 1

    func raisePrice() {
        price += 1
    }
}

/// Checks the released API for running without a `ServiceGroup`, reading settings from the environment, and `Everywhere` values.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedPeerTests {
    @Test func stopEndsRun() async throws {
        let peer = try CachePeer(configuration: shopConfiguration())
        async let run: Void = peer.run()
        try await eventually("the peer is ready") { peer.readiness.isReady }
        await peer.stop()
        try await run
        #expect(!peer.readiness.isReady)
    }

    @Test func reloadUpdatesEveryInstance() async throws {
        let database = PriceTable()
        try await withPeers(2) { peers in
            let prices: [Everywhere<Int>] = [
                peers[0].everywhere("price", initially: 0, refreshEvery: .seconds(600)) { await database.price },
                peers[1].everywhere("price", initially: 0, refreshEvery: .seconds(600), codec: .json, loader: { await database.price }),
            ]
            try await eventually("both peers have the price") { prices.allSatisfy { $0.value == 1 } }
            await database.raisePrice()
            try await prices[0].reload()
            #expect(prices.map(\.value) == [2, 2])
            #expect(prices.allSatisfy { $0.age != nil })
        }
    }

    @Test func configurationIsReadFromTheEnvironment() throws {
        let variables = [
            "PEERCACHE_CLUSTER": "shop", "PEERCACHE_BIND": "127.0.0.1:7700", "PEERCACHE_MEMORY": "128MB", "PEERCACHE_ZONE": "a",
            "PEERCACHE_MINIMUM_PEERS": "2",
        ]
        let reader = ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: variables))
        let configuration = try CachePeerConfiguration(reading: reader)
        #expect(configuration.cluster == "shop")
        #expect(configuration.bind == .init(host: "127.0.0.1", port: 7700))
        #expect(configuration.memory == .megabytes(128))
        #expect(configuration.identity.zone == "a")
        #expect(configuration.minimumPeers == 2)
    }

    @Test func cacheOptionsKeepTheirDefaults() {
        var options = CacheOptions()
        #expect(options == CacheOptions(sharesObjects: false, keysAreSecret: false, ttlJitter: 0, throwsIfUnreachable: false))
        options.sharesObjects = true
        options.keysAreSecret = true
        options.ttlJitter = 0.1
        options.throwsIfUnreachable = true
        #expect(options == CacheOptions(sharesObjects: true, keysAreSecret: true, ttlJitter: 0.1, throwsIfUnreachable: true))
    }

    /// The switch has no `default`, so a new case would break programs like this one.
    @Test func adviceCanBeSilenced() throws {
        var configuration = shopConfiguration()
        #expect(configuration.silencedAdvice.isEmpty)
        for advice in CachePeerConfiguration.Advice.allCases {
            let name =
                switch advice {
                case .uselessCache:
                    "uselessCache"
                case .softTimeout:
                    "softTimeout"
                case .moreMemory:
                    "moreMemory"
                case .oneZone:
                    "oneZone"
                case .shortSecret:
                    "shortSecret"
                }
            #expect(advice.rawValue == name)
            configuration.silencedAdvice.insert(advice)
        }
        _ = try CachePeer(configuration: configuration)
    }
}
