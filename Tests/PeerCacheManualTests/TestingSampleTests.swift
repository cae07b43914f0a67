import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Runs the samples in `testing.md`.
@Suite(.realTime) struct TestingSampleTests {
    private actor FakeDatabase {
        private var names: [Int: String]

        init(names: [Int: String]) { self.names = names }

        func name(_ id: Int) -> String? { names[id] }
        func rename(_ id: Int, to name: String) { names[id] = name }
    }

    private struct UserService {
        private let database: FakeDatabase
        private let names: Cache<Int, String>

        init(peer: CachePeer, database: FakeDatabase) {
            self.database = database
            names = peer.cache("names", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(5))) { id in
                await database.name(id)
            }
        }

        func name(of id: Int) async throws -> String? { try await names.get(id) }

        func rename(_ id: Int, to name: String) async throws {
            await database.rename(id, to: name)
            await names.invalidate(id)
        }
    }

    @Test func renameIsVisibleToTheNextRead() async throws {
        let process = try CacheProcess(cluster: "shop")
        let users = UserService(peer: process.peer, database: FakeDatabase(names: [1: "Ada"]))  // Your code, which registers its caches.

        #expect(try await users.name(of: 1) == "Ada")
        try await users.rename(1, to: "Grace")
        #expect(try await users.name(of: 1) == "Grace")

        let comparedCount = try await process.peer.checkCachedValues()
        #expect(comparedCount > 0)
    }

    @Test func usersAreLoadedAgainAfterAMinute() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let users = peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(1))) { id in
            "user \(id) at \(clock.nanoseconds)"
        }
        let first = try await users.get(1)
        clock.advance(by: .seconds(59))
        #expect(try await users.get(1) == first)
        clock.advance(by: .seconds(1))
        #expect(try await users.get(1) != first)
    }

    @Test func draftsOutliveAnInstance() async throws {
        let drafts = { @Sendable (peer: CachePeer) in peer.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly()) }
        try await withTestCluster(3, prepare: { _ = drafts($0) }) { cluster in
            let caches = cluster.peers.map(drafts)
            try await caches[0].set(1, "Dear Ada,")
            try await cluster.kill(cluster.peers[0])
            #expect(try await caches[1].get(1) == "Dear Ada,")
        }
    }
}
