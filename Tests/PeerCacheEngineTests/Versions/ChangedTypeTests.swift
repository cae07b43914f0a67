import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests releases that change a cache's value type without giving it a version.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ChangedTypeTests {
    private struct Product: Codable, Equatable {
        let price: Int
    }

    private struct MovedProduct: Codable, Equatable {
        let price: Int
    }

    private let catalog = Catalog()

    @Test(arguments: [false, true]) func readsWithALoaderSucceedOnBothReleases(isStrict: Bool) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let options = isStrict ? CacheOptions.strict : CacheOptions.reloadable().with(nearFor: .zero)
            let olds = cluster.peers.prefix(2).map { peer in
                peer.cache("products", key: Int.self, value: Product.self, options: options) { _ in Product(price: catalog.query()) }
            }
            let new = cluster.peers[2].cache("products", key: Int.self, value: MovedProduct.self, options: options) { _ in
                MovedProduct(price: catalog.query())
            }
            try await cluster.settle()
            func expectCurrentPrices() async throws {
                for key in Catalog.keys {
                    #expect(try await olds[0].get(key)?.price == catalog.price)
                    #expect(try await new.get(key)?.price == catalog.price)
                    #expect(try await new.getOrLoad(key) { MovedProduct(price: catalog.query()) }?.price == catalog.price)
                }
                #expect(try await new.getMany(Catalog.keys).count == Catalog.keys.count)
            }
            try await expectCurrentPrices()

            catalog.raisePrice()
            await new.invalidate(Catalog.keys)
            try await expectCurrentPrices()
            catalog.raisePrice()
            await olds[0].invalidate(Catalog.keys)
            try await expectCurrentPrices()

            guard !isStrict else { return }
            catalog.raisePrice()
            for key in Catalog.keys {
                try await new.set(key, MovedProduct(price: catalog.price))
            }
            try await expectCurrentPrices()
        }
    }

    /// The new codec would accept the old bytes, but return them with their quotation marks.
    @Test(arguments: [false, true]) func newCodecNeverReadsTheOldBytes(registersAfterJoining: Bool) async throws {
        let isDeploying = Lock(false)
        let register = { @Sendable (peer: CachePeer, codec: ValueCodec<String>) in
            peer.cache("names", key: Int.self, value: String.self, codec: codec) { _ in "name" }
        }
        let prepare = { @Sendable (peer: CachePeer) in
            if isDeploying.withLock({ $0 }), !registersAfterJoining {
                _ = register(peer, .utf8)
            }
        }
        try await withTestCluster(1, prepare: prepare) { cluster in
            _ = try await register(cluster.peers[0], .json).getMany(Catalog.keys)
            isDeploying.withLock { $0 = true }
            let new = register(try await cluster.join(), .utf8)
            try await cluster.stop(cluster.peers[0])
            for key in Catalog.keys {
                try await new.expect(key, "name")
            }
        }
    }

    @Test func movingTheTypeOfCacheOnlyValuesKeepsThem() async throws {
        let store = MemoryTierStore()
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { $0.tier = .store(store) }
        func expectSessions(on peer: CachePeer) async throws {
            let sessions = peer.cache("sessions", key: Int.self, value: MovedProduct.self, options: .cacheOnly())
            for key in Catalog.keys {
                try await sessions.expect(key, MovedProduct(price: key))
            }
        }
        try await withTestCluster(2, configure: configure) { cluster in
            let old = cluster.peers[0].cache("sessions", key: Int.self, value: Product.self, options: .cacheOnly())
            try await cluster.waitForCaches(1)
            for key in Catalog.keys {
                try await old.set(key, Product(price: key))
            }
            try await expectSessions(on: cluster.peers[1])
            for key in Catalog.keys {
                try await old.expect(key, Product(price: key))
            }
            try await cluster.stop(cluster.peers[0])
            try await expectSessions(on: cluster.peers[0])
        }
        try await withTestCluster(1, configure: configure) { try await expectSessions(on: $0.peers[0]) }
    }

    @Test(arguments: [false, true]) func writtenValuesInTheTierSurviveAMovedType(readsWithUpdate: Bool) async throws {
        let store = MemoryTierStore()
        try await withPeer(using: store) { peer in
            try await peer.cache("carts", key: Int.self, value: Product.self, options: .cacheOnly()).set(1, Product(price: 1))
        }
        try await withPeer(using: store) { peer in
            let carts = peer.cache("carts", key: Int.self, value: MovedProduct.self, options: .cacheOnly())
            if readsWithUpdate {
                try await carts.update(1) { #expect($0 == MovedProduct(price: 1)) }
            }
            try await carts.expect(1, MovedProduct(price: 1))
        }
    }

    @Test(arguments: [false, true]) func readerThatCanLoadIgnoresTheTiersOldCodec(usesClosure: Bool) async throws {
        let store = MemoryTierStore()
        try await withPeer(using: store) { peer in
            try await peer.cache("names", key: Int.self, value: String.self, codec: .json, options: .reloadable()).set(1, "name")
        }
        try await withPeer(using: store) { peer in
            if usesClosure {
                let names = peer.cache("names", key: Int.self, value: String.self, codec: .utf8, options: .reloadable())
                let name = try await names.getOrLoad(1) { "name" }
                #expect(name == "name")
            } else {
                try await peer.cache("names", key: Int.self, value: String.self, codec: .utf8) { _ in "name" }.expect(1, "name")
            }
        }
    }

    @Test func cacheWithoutALoaderIgnoresTheTierRecordsOfAVersion() async throws {
        let store = MemoryTierStore()
        try await withPeer(using: store) { try await catalog.products(on: $0, release: 2).expectCurrentValues() }
        try await withPeer(using: store) { peer in
            try await peer.cache("products", key: Int.self, value: String.self, options: .cacheOnly()).expect(1, nil)
        }
    }

    /// Runs a cluster of one peer until its writes have reached the tier.
    private func withPeer(using store: MemoryTierStore, _ body: (CachePeer) async throws -> Void) async throws {
        try await withTestCluster(1, configure: { $0.tier = .store(store) }) { cluster in
            try await body(cluster.peers[0])
            try await ClusterClock.sleep(for: .seconds(3))
        }
    }

    // Local types have the same name in all functions, so these two stand for one type in two releases.

    private func readOldStop(on peer: CachePeer, name: String = "stops", options: CacheOptions) async throws {
        struct Stop: Codable {
            var name = "stop"
        }
        _ = try await peer.cache(name, key: Int.self, value: [Stop].self, options: options) { _ in [Stop()] }.get(1)
    }

    private func readNewStop(on peer: CachePeer, name: String = "stops", options: CacheOptions) async throws -> [Int?]? {
        struct Stop: Codable {
            var name = "stop"
            var platform: Int?
        }
        let stops = peer.cache(name, key: Int.self, value: [Stop].self, options: options) { _ in [Stop(platform: 4)] }
        return try await stops.get(1)?.map(\.platform)
    }

    @Test(arguments: [false, true]) func addedFieldIsReportedWhileBothReleasesRun(changesVersion: Bool) async throws {
        let log = RecordedLog()
        try await withTestCluster(3, configure: { $0.logger = log.logger }) { cluster in
            let newPeer = cluster.peers[2]
            func finding() async -> Finding? {
                await newPeer.clusterStatus().conditionFindings.first { $0.title.contains("different fields") }
            }
            try await readOldStop(on: cluster.peers[0], options: .reloadable())
            try await readOldStop(on: cluster.peers[1], options: .reloadable())
            let options = CacheOptions.reloadable().with(version: changesVersion ? 2 : nil)
            _ = try await readNewStop(on: newPeer, options: options)
            try await ClusterClock.sleep(for: .seconds(2))
            let isLogged = log.lines.contains { $0.hasPrefix("warning") && $0.contains("`version`") && $0.contains("stops") }
            #expect(isLogged == !changesVersion)

            try await cluster.stop(cluster.peers[0])
            try await ClusterClock.sleep(for: .seconds(10))
            let detail = await finding()?.detail
            #expect(detail?.contains("stops") == (changesVersion ? nil : true))

            try await cluster.stop(cluster.peers[0])
            try await PeerCacheTestSupport.eventually("the finding has cleared") { await finding() == nil }
            let platforms = try await readNewStop(on: newPeer, options: options)
            #expect(platforms == [4])
        }
    }

    @Test func cacheThatIsFoundAfterTheFirstWarningIsLoggedToo() async throws {
        let log = RecordedLog()
        try await withTestCluster(2, configure: { $0.logger = log.logger }) { cluster in
            for name in ["stops", "stations"] {
                try await readOldStop(on: cluster.peers[0], name: name, options: .reloadable().with(nearFor: .zero))
                _ = try await readNewStop(on: cluster.peers[1], name: name, options: .reloadable().with(nearFor: .zero))
                try await ClusterClock.sleep(for: .seconds(31))
                #expect(log.lines.contains { $0.hasPrefix("warning") && $0.contains("`version`") && $0.contains(name) })
            }
        }
    }

    /// A peer of 0.7.0 announces no format, but only the definitions that it has found in its values.
    @Test(arguments: [false, true]) func releaseWithoutAFormatIsComparedByItsFields(hasOtherFields: Bool) async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers[0]
            let new = cluster.peers[1]
            let products = new.cache("products", key: Int.self, value: Product.self) { _ in Product(price: catalog.query()) }
            try await cluster.waitForCaches(1)
            _ = try await products.get(1)

            var announced = WireCache(
                name: Array("products".utf8),
                type: products.untyped.descriptor.typeFingerprint,
                copies: 2,
                ackedBy: 1,
                nearFor: .zero,
                staleFor: .zero,
                isVersioned: false,
                isRelayed: false,
                hostOptions: HostOptions(kind: .reloadable)
            )
            let otherFields = [TypeFields(of: Product.self, propertyNames: ["cost"])]
            announced.fields = hasOtherFields ? otherFields : ValueSchema.definitions(in: Product(price: 1))
            let message = Message(.announceCaches, body: WireCaches.bytes([announced]))
            _ = await old.cluster.call(new.cluster.me, message, timeout: old.cluster.defaultTimeout)
            try await cluster.stop(old)
            try await ClusterClock.sleep(for: .milliseconds(300))
            _ = try await products.get(1)
            #expect(catalog.loadCount == (hasOtherFields ? 2 : 1))
        }
    }

    @Test func addedFieldOfAStrictCacheIsReported() async throws {
        let log = RecordedLog()
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.logger = log.logger
            configuration.minimumPeers = 2
        }
        try await withTestCluster(2, configure: configure) { cluster in
            try await readOldStop(on: cluster.peers[0], options: .strict)
            _ = try await readNewStop(on: cluster.peers[1], options: .strict)
            try await PeerCacheTestSupport.eventually("the difference is logged") {
                log.lines.contains { $0.hasPrefix("warning") && $0.contains("`version`") && $0.contains("stops") }
            }
        }
    }
}
