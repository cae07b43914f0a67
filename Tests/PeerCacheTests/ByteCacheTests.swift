import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
@testable import PeerCache
@testable import PeerCacheEngine
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(2))) struct ByteCacheTests {
    private func key(_ id: Int) -> [UInt8] {
        Array("key \(id)".utf8)
    }

    /// The connection closes while a transaction is validating its snapshot. The owner may still be running, so another transaction may
    /// have written the key. The validation must therefore fail.
    @Test func snapshotIsInvalidIfTheConnectionClosesDuringValidation() async throws {
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(30)
            }
        ) { peer in
            _ = peer.cache("c", key: String.self, value: String.self, options: .reloadable())
            let closes = Lock(false)
            let answer: ScriptedPeer.Responder = { request, connection in
                guard request.kind == .validate, closes.withLock({ $0 }) else { return false }
                connection.close(.idle)
                return true
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: answer) { owner, _ in
                let cache = ByteCache(peer, "c")
                try await eventually("the owner validates the key") {
                    await cache.areUnchanged([key(1)], since: cache.now) && owner.count(of: .validate) > 0
                }
                closes.withLock { $0 = true }
                #expect(await !cache.areUnchanged([key(1)], since: cache.now))
            }
        }
    }

    @Test func byteCacheSharesEntriesWithTheTypedCache() async throws {
        try await withCluster(of: 3) { peers in
            let texts = peers[0].cache("c", key: String.self, value: String.self, options: .reloadable(ttl: .seconds(600)))
            let plain = peers.map { ByteCache($0, "c") }
            #expect(plain[0].cache === texts.untyped)
            for id in 0..<100 {
                try await texts.set("key \(id)", "text \(id)")
                for cache in plain {
                    let entry = try #require(try await cache.get(key(id)))
                    #expect(String(buffer: entry.value) == "text \(id)")
                    #expect(try #require(entry.ttl) > .seconds(300))
                }
                // A nil TTL means no expiry, even though the cache has a default TTL.
                try await plain[2].set(key(id), ByteBuffer(string: "new \(id)"), ttl: nil)
                let new = try #require(try await plain[1].get(key(id)))
                #expect(new.value == ByteBuffer(string: "new \(id)"))
                #expect(new.ttl == nil)
                try await eventually("the near-cache entry is invalidated") { try await texts.get("key \(id)") == "new \(id)" }
            }
            let many = try await plain[2].getMany([key(7), key(100), key(3), key(7)])
            #expect(many.map { $0.map { String(buffer: $0) } } == ["new 7", nil, "new 3", "new 7"])
            try await plain[0].remove(key(7))
            #expect(try await plain[1].get(key(7)) == nil)
            try await plain[0].removeAll()
            #expect(try await plain[1].getMany((0..<100).map(key)).allSatisfy { $0 == nil })
        }
    }

    @Test func largeValuesOfThisPeerNeedAdmissionBeforeTheyAreCopied() async throws {
        try await withCluster(of: 1) { peers in
            let cache = ByteCache(peers[0], "c")
            let small = ByteBuffer(string: "small")
            let large = ByteBuffer(repeating: 1, count: WireLimits.chunkBytes + 1)
            try await cache.set(key(1), small, ttl: nil)
            try await cache.set(key(2), large, ttl: nil)

            let admitted = try await cache.getMany([key(1), key(2)]) { _ in true }
            #expect(admitted == [small, large])
            let requestedSizes = Lock<[Int]>([])
            let refused = try await cache.getMany([key(1), key(2)]) { bytes in
                requestedSizes.withLock { $0.append(bytes) }
                return false
            }
            #expect(requestedSizes.withLock { $0 } == [large.readableBytes])
            #expect(refused.map { $0?.readableBytes } == [small.readableBytes, nil])
        }
    }

    @Test func laterTypedRegistrationSuppliesTypesOptionsAndLoader() async throws {
        try await withCluster(of: 1) { peers in
            let plain = ByteCache(peers[0], "c")
            try await plain.set(key(1), ByteBuffer(string: "held"), ttl: nil)
            let typed = peers[0].cache("c", key: String.self, value: String.self, options: .reloadable(ttl: .seconds(60))) {
                "loaded for \($0)"
            }
            #expect(plain.cache === typed.untyped)
            #expect(peers[0].engine.caches.all.count == 1)
            try await typed.expect("key 1", "held")
            #expect(try #require(try await plain.get(key(2))).value == ByteBuffer(string: "loaded for key 2"))
            let other = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await expectError(.incompatibleCache) { _ = try await other.get(1) }
        }
    }

    @Test func versionedCachesAndOversizedInputAreRejected() async throws {
        try await withCluster(of: 2) { peers in
            let versioned = ValueCodec<String>.utf8.versioned { _ in 1 }
            _ = peers[0].cache("v", key: String.self, value: String.self, codec: versioned, options: .reloadable())
            for cache in peers.map({ ByteCache($0, "v") }) {
                // The first peer knows that the cache is versioned. The second learns it from the key's owner.
                let owned = (0..<100).map(key).first { peers[0].cluster.table.routing.isOwned(cache.cache.descriptor.hash($0)) }
                let key = try #require(owned)
                try await expectError(.incompatibleCache) { _ = try await cache.get(key) }
                try await expectError(.incompatibleCache) { try await cache.set(key, ByteBuffer(string: "x"), ttl: nil) }
            }
            let cache = ByteCache(peers[0], "c")
            try await expectError(.keyTooLong) { try await cache.set([UInt8](repeating: 0, count: 1025), ByteBuffer(), ttl: nil) }
            let long = ByteBuffer(repeating: 0, count: 8 << 20)
            try await expectError(.valueTooLarge) { try await cache.set([], long, ttl: nil) }
        }
    }
}
