#if Hummingbird
import Foundation
import Hummingbird
import NIOCore
import PeerCacheHummingbird
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTestTraits

/// A session ID is a credential. These tests check that the driver hashes IDs, and still finds sessions under plain IDs.
@Suite(.realTime, .timeLimit(.minutes(2))) struct SessionKeyTests {
    /// Imitates the driver of earlier versions, which stores values under their plain keys.
    private struct PlainKeyDriver {
        let cache: ByteCache

        init(_ peer: CachePeer) {
            cache = ByteCache(peer, "persist")
        }

        func set(_ key: String, _ value: String, expires: Duration? = .seconds(600)) async throws {
            let bytes = try ValueCodec<String>.json.encode(value)
            if let expires {
                return try await cache.set(Array(key.utf8), bytes, ttl: expires)
            }
            try await cache.change(Array(key.utf8)) { stored in (stored == nil ? .store(bytes, ttl: nil) : .replace(bytes), ()) }
        }

        func get(_ key: String) async throws -> String? {
            try await cache.get(Array(key.utf8)).map { try ValueCodec<String>.json.decode($0.value) }
        }
    }

    /// The driver accesses a session through two keys, the hashed ID and the plain ID. These keys can have different owners.
    @Test func unresponsiveOwnerOfAlternativeKeyDoesNotFailSession() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(500) }) { cluster in
            let drivers = cluster.peers.map { PeerCachePersistDriver($0) }
            let unresponsive = cluster.peers[2]
            try await cluster.settle()
            let cache = ByteCache(unresponsive, "persist").cache
            let routing = unresponsive.cluster.table.routing
            /// Returns session IDs for which the unresponsive peer owns exactly one of the two keys.
            /// - Parameter hashed: If `true`, the unresponsive peer owns the hashed key. Otherwise, it owns the plain key.
            func ids(hashed: Bool) -> [String] {
                (0..<500).map { "id \($0)" }.filter { id in
                    routing.isOwned(cache.descriptor.hash(Array(id.utf8))) != hashed
                        && routing.isOwned(cache.descriptor.hash([0xFF] + Cryptography.sha256(Array(id.utf8)))) == hashed
                }
            }
            let new = ids(hashed: false)
            let old = ids(hashed: true)[0]
            try await PlainKeyDriver(cluster.peers[0]).set(old, "old")
            try await cluster.pause(unresponsive)
            // All three calls must start while the paused peer still owns its keys, so run them concurrently. If they ran one after
            // another, other peers could take over those keys first, and the remaining calls would never contact an unresponsive owner.
            async let set: Void = drivers[0].set(key: new[0], value: "set", expires: .seconds(60))
            async let created: Void = drivers[0].create(key: new[1], value: "created", expires: .seconds(60))
            async let found = drivers[0].get(key: old, as: String.self)
            #expect(try await (set, created, found).2 == "old")
            #expect(try await drivers[1].get(key: new[0], as: String.self) == "set")
            #expect(try await drivers[1].get(key: new[1], as: String.self) == "created")
        }
    }

    /// Returns all keys in the session cache.
    private func keys(_ peer: CachePeer) async throws -> [[UInt8]] {
        let cache = ByteCache(peer, "persist")
        var keys: [[UInt8]] = []
        var cursor: Int? = 0
        while let from = cursor {
            let page = try await cache.keys(from: from)
            keys += page.keys
            cursor = page.next
        }
        return keys
    }

    @Test func storedKeysAndStatusDoNotRevealSessionIDs() async throws {
        try await withPeers(2) { peers in
            let drivers = peers.map { PeerCachePersistDriver($0) }
            let id = "8d1f0c3a-session"
            try await drivers[0].create(key: id, value: "Ada", expires: .seconds(600))
            for round in 0..<4_000 {
                #expect(try await drivers[round % 2].get(key: id, as: String.self) == "Ada")
            }
            let stored = try await keys(peers[0])
            #expect(stored.count == 1)
            for key in stored {
                #expect(!String(decoding: key, as: UTF8.self).contains(id))
                // The stored key must not work as a session ID either. Otherwise, anyone with a dump of the cache could send that key as a
                // cookie.
                #expect(try await drivers[0].get(key: String(decoding: key, as: UTF8.self), as: String.self) == nil)
            }
            for peer in peers {
                let status = try #require(peer.metrics.recent.json(peer.statistics))
                let text = String(decoding: status, as: UTF8.self)
                #expect(text.contains("\"persist\""))
                #expect(!text.contains(id))
                #expect(text.contains("\"hotKeys\":[]"))
            }
        }
    }

    /// All instances have been upgraded, but the cache still has sessions that the earlier version stored.
    @Test func sessionsUnderPlainKeysStayValidAfterUpgrade() async throws {
        try await withPeers(2) { peers in
            let earlier = PlainKeyDriver(peers[0])
            let driver = PeerCachePersistDriver(peers[1])
            for id in ["read", "renewed", "changed", "removed"] {
                try await earlier.set(id, "Ada")
            }
            #expect(try await driver.get(key: "read", as: String.self) == "Ada")
            await #expect(throws: PersistError.duplicate) { try await driver.create(key: "read", value: "Eve", expires: nil) }

            try await driver.set(key: "renewed", value: "Ada 2", expires: .seconds(900))
            #expect(try await driver.get(key: "renewed", as: String.self) == "Ada 2")
            #expect(try await earlier.get("renewed") == nil, "the session has moved to the new cache")

            try await driver.set(key: "changed", value: "Ada 3", expires: nil)
            let changed = try #require(try await driver.getWithTTL(key: "changed", as: String.self))
            #expect(changed.object == "Ada 3", "the original expiry is preserved")
            #expect(changed.ttl.map { $0 <= .seconds(600) } == true, "the original expiry is preserved")

            try await driver.remove(key: "removed")
            #expect(try await driver.get(key: "removed", as: String.self) == nil)
        }
    }
}
#endif
