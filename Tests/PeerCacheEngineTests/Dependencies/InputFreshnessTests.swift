import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that an outdated input cannot reach a derived value through a replica, a shared load or an old value.
@Suite(.simulated, .timeLimit(.minutes(3))) struct InputFreshnessTests {
    private typealias Strings = Cache<Int, String>
    private struct Outage: Error {}

    private let rows = Rows()

    init() {
        for key in 0..<400 {
            rows.set(key, "old")
        }
    }

    private static func lists(_ peer: CachePeer, _ input: Strings) -> Strings {
        peer.cache("lists", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [input]))
    }

    private static func key(of cache: Strings, ownedBy owner: CachePeer) throws -> Int {
        try #require((0..<400).first { owner.cluster.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) })
    }

    enum InputRead: CaseIterable {
        case get
        case getMany
        case getIfPresent
        case failingLoader
    }

    /// The owner acknowledges the invalidation, and becomes unresponsive before its replicas have received it.
    @Test(arguments: InputRead.allCases) func buildDoesNotReadALaggingReplica(read: InputRead) async throws {
        let isDown = Lock(false)
        let options = CacheOptions.reloadable(ttl: .seconds(600)).with(copies: 3, nearFor: .zero, staleFor: .seconds(600))
        let make = { @Sendable [rows] (peer: CachePeer) in
            let products = peer.cache("products", key: Int.self, value: String.self, options: options) { id in
                if isDown.withLock({ $0 }) {
                    throw Outage()
                }
                return rows.query(id)
            }
            return (products: products, lists: Self.lists(peer, products))
        }
        try await withTestCluster(3, configure: { $0.failureDetection = .standard }, prepare: { _ = make($0) }) { cluster in
            let peers = cluster.peers
            let (products, lists) = make(peers[1])
            let key = try Self.key(of: products, ownedBy: peers[2])
            try await products.expect(key, "old")
            try await ClusterClock.sleep(for: .milliseconds(200))
            rows.set(key, "new")
            try peers[2].setLink(to: peers[1], isBlocked: true)
            await make(peers[0]).products.invalidate(key)
            try #require(peers[0].snapshot().invalidationsWaiting == 0)
            try await cluster.pause(peers[2])
            isDown.withLock { $0 = read == .failingLoader }
            async let direct = products.getIfPresent(key)
            let built = try await lists.getOrLoad(try Self.key(of: lists, ownedBy: peers[1])) {
                switch read {
                case .get, .failingLoader:
                    try? await products.get(key)
                case .getMany:
                    try await products.getMany([key])[key]
                case .getIfPresent:
                    try await products.getIfPresent(key)
                }
            }
            #expect(built == (read == .get || read == .getMany ? "new" : nil))
            #expect(try await direct == "old", "a read outside a build reaches the lagging replica")
        }
    }

    /// A peer in a minority receives no invalidations, so any load that is already running may have read an old row.
    @Test(arguments: [false, true]) func isolatedPeerDoesNotShareALoadThatBeganBeforeTheRead(startsWithInput: Bool) async throws {
        let make = { @Sendable [rows] (peer: CachePeer) in
            let products = peer.cache("products", key: Int.self, value: String.self) { id in
                let row = rows.query(id)
                try await ClusterClock.sleep(for: .seconds(3))
                return row
            }
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products])) {
                try await products.get($0)
            }
            return (products: products, pages: pages)
        }
        try await withTestCluster(3, prepare: { _ = make($0) }) { cluster in
            let peers = cluster.peers
            let (products, pages) = make(peers[2])
            for other in peers.prefix(2) {
                try peers[2].setLink(to: other, isBlocked: true)
            }
            try await eventually("the peer is declared dead", seconds: 30) { peers[0].cluster.routing.view?.placed.count == 2 }
            try await ClusterClock.sleep(for: .seconds(3))
            let owned = (0..<400).first { key in
                [products, pages].allSatisfy { peers[2].cluster.routing.isOwned($0.untyped.descriptor.hash(key.keyBytes)) }
            }
            let key = try #require(owned)
            async let first = (startsWithInput ? products : pages).get(key)
            try await eventually("the load has read the row") { rows.queries == 1 }
            rows.set(key, "new")
            await make(peers[0]).products.invalidate(key)
            try #require(peers[0].snapshot().invalidationsWaiting == 0)
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<10 {
                    group.addTask { try await pages.expect(key, "new") }
                }
            }
            #expect(try await first == "old")
            #expect(rows.queries <= 3, "the later reads share their loads")
        }
    }

    @Test(arguments: [false, true], [1, 300]) func reusedOldValueDoesNotOutliveItsInputs(usesClosure: Bool, inputCount: Int) async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let products = peer.cache("products", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(60))) { [rows] in
            rows.query($0)
        }
        let build = { @Sendable (old: String?) async throws -> Loaded<String> in
            if let old {
                return Loaded(old)
            }
            return Loaded(try await products.getMany(0..<inputCount)[0])
        }
        let options = CacheOptions.reloadable(ttl: .seconds(3600)).with(staleFor: .seconds(600), dependsOn: [products])
        let pages = peer.cache("pages", key: Int.self, value: String.self, codec: .utf8, options: options) { try await build($1) }
        func read() async throws -> String? {
            try await usesClosure ? pages.getOrLoad(1, load: build) : pages.get(1)
        }
        #expect(try await read() == "old")
        #expect(try await pages.getIfPresent(1) == "old")
        rows.set(0, "new")
        clock.advance(by: .seconds(61))
        #expect(pages.untyped.entries.storedValue(pages.untyped.descriptor.key(1.keyBytes), orExpired: true)?.ttl == .zero)
        #expect(try await read() == "new")
    }

    enum NonLoadingRead: CaseIterable {
        case get
        case getMany
        case getIfPresent
        case peek
        case update
        case strictGet
        case strictGetIfPresent
    }

    @Test(arguments: NonLoadingRead.allCases) func readThatCannotLoadPassesOnTheTTLOfAnAbsence(read: NonLoadingRead) async throws {
        var options: CacheOptions = [.strictGet, .strictGetIfPresent].contains(read) ? .strict : .reloadable()
        options.absentFor = .seconds(60)
        let make = { @Sendable [options] (peer: CachePeer) in
            let names = peer.cache("names", key: Int.self, value: String.self, options: options)
            return (names: names, lists: Self.lists(peer, names))
        }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = make($0) }) { cluster in
            let (names, lists) = make(cluster.peers[0])
            // Inside a build, `peek` sees only the keys that the local peer owns.
            let keys = try cluster.peers.prefix(read == .peek ? 1 : 3).map { try Self.key(of: names, ownedBy: $0) }
            for key in keys {
                _ = try await names.getOrLoad(key) { nil }
            }
            try await ClusterClock.sleep(for: .milliseconds(100))
            cluster.clock.advance(by: .seconds(40))
            for key in keys {
                _ = try await lists.getOrLoad(key) {
                    let name =
                        switch read {
                        case .get, .strictGet:
                            try await names.get(key)
                        case .getMany:
                            try await names.getMany([key])[key]
                        case .getIfPresent, .strictGetIfPresent:
                            try await names.getIfPresent(key)
                        case .peek:
                            names.peek(key)
                        case .update:
                            try await names.update(key) { $0 }
                        }
                    return name ?? "none"
                }
                #expect(try await lists.getIfPresent(key) == "none")
            }
            cluster.clock.advance(by: .seconds(21))
            for key in keys {
                #expect(try await lists.getIfPresent(key) == nil)
            }
        }
    }
}
