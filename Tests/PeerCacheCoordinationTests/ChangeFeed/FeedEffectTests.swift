import Foundation
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// A row that the feed acknowledges must have had its effect.
@Suite(.simulated, .timeLimit(.minutes(2))) struct FeedEffectTests {
    private static let upper = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"
    private static let lower = upper.lowercased()

    private let table = ChangeTable()

    private func drain() async throws {
        try await eventually("the table is empty", seconds: 60) { table.count == 0 }
    }

    @Test(arguments: [upper, lower], [upper, lower]) func uuidMatchesInEitherCase(inSwift: String, inDatabase: String) async throws {
        let peer = try CachePeer.alone()
        let cache = peer.cache("lists", key: String.self, value: String.self, options: .reloadable())
        try await cache.set("tagged", "old", tags: ["Shop:\(inSwift):é:\(inSwift)"])
        try await cache.set("other", "kept", tags: ["shop:\(inSwift):é:\(inSwift)"])
        try await cache.set(inSwift, "old")
        try await table.withFeeds(on: [peer]) { _, _ in
            table.insert("lists", "tag", "Shop:\(inDatabase):é:\(inDatabase)")
            table.insert("lists", "key", inDatabase)
            try await drain()
        }
        try await cache.expect("tagged", nil)
        try await cache.expect(inSwift, nil)
        try await cache.expect("other", "kept")
    }

    @Test(arguments: ["key", "tag", "all"]) func rowInvalidatesAStrictCache(kind: String) async throws {
        let rows = Rows()
        rows.set(1, "old")
        try await withTestCluster(3, configure: { $0.minimumPeers = 3 }) { cluster in
            let caches = cluster.peers.map { peer in
                peer.cache("strict", key: Int.self, value: String.self, codec: .utf8, options: .strict) { key, _ in
                    Loaded(rows.query(key), tags: ["\(key)"])
                }
            }
            try await cluster.settle()
            try await table.withFeeds(on: cluster.peers) { _, _ in
                try await caches[0].expect(1, "old")
                rows.set(1, "new")
                try await caches[1].expect(1, "old")
                table.insert("strict", kind, "1")
                try await drain()
                try await caches[1].expect(1, "new")
            }
        }
    }

    @Test func rowsForStoresAreRejected() async throws {
        let peer = try CachePeer.alone()
        _ = CodableStore(peer, name: "values")
        _ = SessionStore(peer, name: "sessions", options: .reloadable(ttl: .seconds(60)))
        try await table.withFeeds(on: [peer]) { _, feed in
            table.insert("values", "key", "1")
            table.insert("sessions", "key", "1")
            try await eventually("both rows are rejected") { feed.status.rejectedRows == 2 }
        }
    }

    @Test(arguments: [9_000, 11_000]) func largeBacklogClearsOnlyTheCacheThatCausesIt(rowCount: Int) async throws {
        let peer = try CachePeer.alone()
        let products = peer.cache("products", key: Int.self, value: String.self, options: .reloadable())
        let users = peer.cache("users", key: Int.self, value: String.self, options: .reloadable())
        for cache in [products, users] {
            try await cache.set(0, "unchanged")
            try await cache.set(100, "old")
        }
        table.insert("products", "key", "malformed")
        for key in 1...rowCount {
            table.insert(key.isMultiple(of: 100) ? "users" : "products", "key", "\(key.isMultiple(of: 100) ? key : 100)")
        }
        try await table.withFeeds(on: [peer]) { _, feed in
            try await eventually("only the malformed row remains", seconds: 60) { table.count == 1 }
            #expect(feed.status.rejectedRows == 1)
        }
        try await products.expect(100, nil)
        try await products.expect(0, rowCount > 10_000 ? nil : "unchanged")
        try await users.expect(100, nil)
        try await users.expect(0, "unchanged")
    }
}
