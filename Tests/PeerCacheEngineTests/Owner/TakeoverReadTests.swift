import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests reads at a new owner that is still fetching its slots. The new owner answers these reads with the previous owner's values.
@Suite(.simulated, .timeLimit(.minutes(3))) struct TakeoverReadTests {
    private static let value = String(repeating: "x", count: 2_000)

    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache(
            "rows",
            key: Int.self,
            value: String.self,
            codec: .utf8,
            options: .cacheOnly().with(copies: 1, nearFor: .seconds(600))
        )
    }

    /// Runs `body` while a new peer slowly fetches slots from an old peer. `body` receives both peers, and keys that the background
    /// transfer will not reach for about a minute.
    private func duringTakeover(_ body: (_ old: CachePeer, _ newcomer: CachePeer, _ keys: [Int]) async throws -> Void) async throws {
        try await withRunningPeer(testConfiguration { $0.memory = .megabytes(64) }) { old in
            let oldRows = Self.rows(old)
            for key in 0..<6_000 {
                try await oldRows.set(key, Self.value, tags: ["all"])
            }
            let configuration = testConfiguration(seeds: [try #require(old.address)]) {
                $0.transferRate = .bytes(64 << 10)
                $0.handOverTimeout = .zero
            }
            let newcomer = try CachePeer(configuration: configuration)
            let rows = Self.rows(newcomer)
            try await withGracefulShutdown(newcomer) {
                try await eventually("the transfer has begun") { newcomer.cluster.counters.value(.bytesPulled) > 0 }
                let hashes = (0..<6_000).map { rows.untyped.descriptor.hash($0.keyBytes) }
                let owned = hashes.indices.filter { newcomer.cluster.table.routing.isOwned(hashes[$0]) }
                try await body(old, newcomer, owned.sorted { hashes[$0] < hashes[$1] }.suffix(20))
            }
        }
    }

    private func hash(_ key: Int, _ peer: CachePeer) -> UInt64 {
        Self.rows(peer).untyped.descriptor.hash(key.keyBytes)
    }

    @Test func hitsDoNotWaitForTheirSlots() async throws {
        try await duringTakeover { old, newcomer, keys in
            for peer in [old, newcomer] {
                for key in keys {
                    try await Self.rows(peer).expect(key, Self.value)
                }
                #expect(try await Self.rows(peer).getMany(keys).count == keys.count)
            }
            // The slots of most keys must not have been transferred yet. Allow for some exceptions. On a busy machine, a read that is
            // forwarded to the old peer can time out, and the new peer then fetches that key's slot.
            #expect(keys.count { newcomer.engine.replicator.isServing(hash($0, newcomer)) } < keys.count / 2)
        }
    }

    @Test func batchNeedsNoIndividualReads() async throws {
        try await duringTakeover { old, _, keys in
            let rows = Self.rows(old)
            var list = rows.keyList(count: keys.count)
            for key in keys {
                key.withKeyBytes { _ = list.insert($0) }
            }
            let results = try await rows.findMany(list).results
            let forwardedCount = results.count { result in
                guard case .cacheable(let value) = result else { return false }
                return !value.found.isCacheable && String(buffer: value.found.bytes) == Self.value
            }
            #expect(forwardedCount == keys.count)
        }
    }

    @Test func missWaitsForItsSlot() async throws {
        try await duringTakeover { old, newcomer, keys in
            let lowest = hash(keys[0], newcomer)
            let routing = newcomer.cluster.table.routing
            let missing = try #require((6_000..<99_000).first { hash($0, newcomer) > lowest && routing.isOwned(hash($0, newcomer)) })
            try await Self.rows(old).expect(missing, nil)
            #expect(newcomer.engine.replicator.isServing(hash(missing, newcomer)))
        }
    }

    @Test func readsSeeWritesThatFollowAForwardedRead() async throws {
        try await duringTakeover { old, newcomer, keys in
            for peer in [old, newcomer] {
                for key in keys + keys {
                    try await Self.rows(peer).expect(key, Self.value)
                }
            }
            try await Self.rows(newcomer).set(keys[0], "new")
            try await Self.rows(old).remove(keys[1])
            for peer in [old, newcomer] {
                try await eventually("the writes are visible") { try await Self.rows(peer).getMany(Array(keys[...1])) == [keys[0]: "new"] }
            }
        }
    }

    @Test func largeValueWaitsForItsSlot() async throws {
        try await duringTakeover { old, newcomer, keys in
            let cache = Self.rows(old).untyped
            let large = String(repeating: "x", count: WireLimits.chunkBytes + 1)
            var found = try #require(cache.entries.storedValue(cache.descriptor.key(keys[0].keyBytes)))
            found.bytes = ByteBuffer(string: large)
            found.stamp = found.stamp.successor
            cache.entries.applyReplicated(found, as: cache.descriptor.key(keys[0].keyBytes))
            try await Self.rows(old).expect(keys[0], large)
            #expect(newcomer.engine.replicator.isServing(hash(keys[0], newcomer)))
        }
    }

    @Test func readsBeyondTheLimitWaitForTheirSlots() async throws {
        try await duringTakeover { old, newcomer, keys in
            try await Self.rows(old).expect(keys[0], Self.value)
            let others = newcomer.engine.replicator.forwardedReads.exchange(KeyOwner.forwardedReadsMax, ordering: .relaxed)
            #expect(others == 0)
            try await Self.rows(old).expect(keys[19], Self.value)
            #expect(newcomer.engine.replicator.isServing(hash(keys[19], newcomer)))
        }
    }

    @Test func valueIsNotReturnedIfOnlyTheNewOwnerKnowsOfItsRemoval() async throws {
        try await duringTakeover { old, newcomer, keys in
            Self.rows(newcomer).untyped.bulkRemover.clearLocally(upTo: newcomer.cluster.makeStamp(above: .zero))
            for key in keys {
                try await Self.rows(old).expect(key, nil)
            }
        }
    }

    @Test func valueIsNotReturnedIfOnlyTheNewOwnerKnowsOfTheRemovalOfItsTag() async throws {
        try await duringTakeover { old, newcomer, keys in
            let cache = Self.rows(old).untyped
            let clock = newcomer.cluster.makeStamp(above: .zero).clock
            let tag = cache.descriptor.tagNames.hash("all")
            Self.rows(newcomer).untyped.bulkRemover.removeLocally([TagRemovalRecord(tag: tag, clock: clock)])
            for key in keys {
                try await Self.rows(old).expect(key, nil)
            }
        }
    }
}
