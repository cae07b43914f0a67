import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests sessions that are read in the process.
@Suite(.simulated, .timeLimit(.minutes(3))) struct SessionNearCacheTests {
    private final class Basket: Codable, Sendable {
        let items: [String]

        init(items: [String]) {
            self.items = items
        }
    }

    private struct Visit: Codable {
        let basket: Basket
    }

    /// Each decoding gives a different value.
    private struct Counted: Decodable, Equatable {
        private static let count = Atomic(0)
        let number: Int

        init(from decoder: any Decoder) {
            number = Self.count.add(1, ordering: .relaxed).newValue
        }
    }

    private func stores(_ peers: [CachePeer], options: CacheOptions = .sessions(ttl: .hours(1))) async throws -> [SessionStore] {
        let stores = peers.map { SessionStore($0, options: options) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        return stores
    }

    private func view(_ id: String, on stores: [SessionStore], times: Int = 10) async throws {
        for _ in 0..<times {
            for store in stores {
                #expect(try await store.entry(id) != nil)
            }
            try await ClusterClock.sleep(for: .milliseconds(50))
        }
    }

    private func storeReads(_ peers: [CachePeer]) -> UInt64 {
        peers.compactMap { $0.snapshot().caches["sessions"] }.reduce(0) { $0 + $1.peerHits + $1.ownHits }
    }

    @Test(arguments: [1, 2, 4]) func repeatedReadsStayInTheProcess(count: Int) async throws {
        try await withCluster(of: count) { peers in
            let stores = try await stores(peers)
            let id = try await stores[0].logIn(["cart": "empty"], user: "42")
            try await view(id, on: stores)
            let before = storeReads(peers)
            try await view(id, on: stores, times: 100)
            #expect(storeReads(peers) == before)
        }
    }

    @Test func saveNeedsNoReadAtTheOwner() async throws {
        try await withCluster(of: 4) { peers in
            let stores = try await stores(peers)
            let id = try await stores[0].logIn(0, user: "42")
            let cache = try #require(peers[0].engine.caches["sessions"])
            let owner = try #require(peers.firstIndex { $0.cluster.routing.isOwned(cache.descriptor.hash(SessionKeys(id).hashed)) })
            let counters = try #require(peers[owner].engine.caches["sessions"]).statistics.counters
            let writer = stores[(owner + 1) % stores.count]
            try await view(id, on: stores)

            let loaded = try await writer.load(id, as: Int.self)
            let servedBefore = counters.value(.served)
            #expect(try await writer.save(1, over: loaded) { _ in "42" } == id)
            #expect(counters.value(.served) == servedBefore)
            #expect(try await stores[owner].get(id) == 1)
        }
    }

    /// Every update starts from its near-cache entry, which the others are about to replace or remove.
    @Test func updateThatStartsFromAnOutdatedEntryIsRepeated() async throws {
        try await withCluster(of: 4) { peers in
            let stores = try await stores(peers)
            for remover in stores {
                let id = try await stores[0].logIn(0, user: "42")
                try await view(id, on: stores)
                async let first = stores[1].update(id, 1)
                async let second = stores[2].update(id, 2)
                #expect(try await [first, second] == [true, true])

                try await view(id, on: stores)
                async let update = stores[3].update(id, 3)
                try await remover.update(id, 0, ttl: .zero)
                _ = try await update
                #expect(try await stores[0].entry(id) == nil)
            }
        }
    }

    @Test func changesAndLogoutsAreVisibleOnEveryInstanceAtOnce() async throws {
        try await withCluster(of: 4) { peers in
            let stores = try await stores(peers)
            for (index, writer) in stores.enumerated() {
                let first = try await writer.logIn("old", user: "42")
                let second = try await writer.logIn("old", user: "42")
                try await view(first, on: stores)
                try await writer.update(first, "new")
                for store in stores {
                    #expect(try await store.get(first) == "new")
                }

                try await view(second, on: stores)
                if index.isMultiple(of: 2) {
                    try await writer.remove(second)
                } else {
                    try await writer.logOutEverywhere(user: "42")
                }
                for store in stores {
                    #expect(try await store.entry(second) == nil)
                }
            }
        }
    }

    @Test func sessionIsDecodedOnceForEachType() async throws {
        try await withCluster(of: 1) { peers in
            let stores = try await stores(peers)
            let id = try await stores[0].create("data")
            let first = try #require(try await stores[0].get(id, as: Counted.self))
            #expect(try await stores[0].get(id, as: Counted.self) == first)
            #expect(try await stores[0].get(id, as: String.self) == "data")
            #expect(try await stores[0].get(id, as: Int.self) == nil)
        }
    }

    @Test func eachReaderGetsItsOwnObjects() async throws {
        try await withCluster(of: 1) { peers in
            let store = try await stores(peers)[0]
            let basketID = try await store.create(Basket(items: ["tea"]))
            let visitID = try await store.create(Visit(basket: Basket(items: ["tea"])))
            var baskets: [Basket] = []
            for _ in 0..<3 {
                baskets.append(try #require(try await store.get(basketID, as: Basket.self)))
                baskets.append(try #require(try await store.get(visitID, as: Visit.self)).basket)
            }
            #expect(Set(baskets.map(ObjectIdentifier.init)).count == baskets.count)
        }
    }

    @Test func remainingTimeRunsOutInTheNearCache() async throws {
        try await withCluster(of: 2) { peers in
            let stores = try await stores(peers)
            let id = try await stores[0].create("data", ttl: .seconds(3))
            try await view(id, on: stores, times: 40)
            for store in stores {
                let ttl = try #require(try await store.entry(id)?.ttl)
                #expect(ttl <= .seconds(1))
            }
            try await ClusterClock.sleep(for: .seconds(1))
            for store in stores {
                #expect(try await store.entry(id) == nil)
            }
        }
    }

    @Test func explicitZeroSendsEveryReadToTheOwner() async throws {
        try await withCluster(of: 2) { peers in
            var options = CacheOptions.sessions(ttl: .hours(1))
            options.nearFor = .zero
            let stores = try await stores(peers, options: options)
            try await view(try await stores[0].create("data"), on: stores)
            #expect(storeReads(peers) == 20)
        }
    }

    @Test func storeThatIsCreatedLateUsesLeasesDespiteAnEarlierAnnouncement() async throws {
        try await withCluster(of: 2) { peers in
            _ = CodableStore(peers[0], name: "sessions", options: .sessions(ttl: .hours(1)))
            try await eventually("the other peer hosts the cache") { peers[1].engine.caches["sessions"] != nil }
            _ = SessionStore(peers[1], options: .sessions(ttl: .hours(1)))
            #expect(peers[1].engine.caches["sessions"]?.descriptor.usesReadLeases == true)
        }
    }
}
