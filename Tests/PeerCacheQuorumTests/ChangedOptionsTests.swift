import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests a strict cache whose name some peers know with other `copies`, `readFrom` or `ackedBy`.
@Suite(.simulated, .timeLimit(.minutes(5))) struct ChangedOptionsTests {
    /// The options with which the next peer registers the cache before it starts. With `nil`, it does not register the cache.
    private final class Release: Sendable {
        let options = Lock<CacheOptions?>(.strict)
    }

    private static let keys = Array(0..<40)
    private static let fast = CacheOptions.reloadable().with(copies: 1)

    private let release = Release()

    private static func grants(_ peer: CachePeer, _ options: CacheOptions = .strict) -> Cache<Int, String> {
        peer.cache("grants", key: Int.self, value: String.self, options: options)
    }

    /// Starts peers with the strict cache, and stores "old" under every key.
    private func withStrictPeers(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        let prepare: @Sendable (CachePeer) -> Void = { [release] peer in
            if let options = release.options.withLock({ $0 }) {
                _ = Self.grants(peer, options)
            }
        }
        try await withTestCluster(count, configure: { $0.minimumPeers = 2 }, prepare: prepare) { cluster in
            try await setAll(to: "old", on: cluster.peers[0])
            try await body(cluster)
        }
    }

    @discardableResult
    private func join(_ cluster: TestCluster, with options: CacheOptions?) async throws -> CachePeer {
        release.options.withLock { $0 = options }
        return try await cluster.join()
    }

    /// Replaces peers one at a time, as a rolling deploy does, and returns their successors.
    private func replace(_ peers: [CachePeer], in cluster: TestCluster, with options: CacheOptions?) async throws -> [CachePeer] {
        var successors: [CachePeer] = []
        for peer in peers {
            successors.append(try await join(cluster, with: options))
            try await cluster.stop(peer)
            try await cluster.settle()
        }
        return successors
    }

    /// Also waits for the voters that the writes did not need.
    private func setAll(to value: String, on peer: CachePeer) async throws {
        for key in Self.keys {
            try await Self.grants(peer).set(key, value)
        }
        try await ClusterClock.sleep(for: .milliseconds(100))
    }

    private func expectAll(toBe expected: String?, on peer: CachePeer) async throws {
        for key in Self.keys {
            let value = try await Self.grants(peer).get(key)
            #expect(value == expected, "key \(key)")
        }
    }

    /// Leaves a voter in the state that it would have if it had missed the writes of `body`.
    private func withMissedWrites(on laggard: CachePeer, _ body: () async throws -> Void) async throws {
        let cache = Self.grants(laggard).untyped
        let keys = Self.keys.map { cache.descriptor.key($0.keyBytes) }
        let oldValues = keys.map { cache.entries.storedValue($0) }
        try await body()
        for slot in Slot.all where !laggard.engine.store.isEmpty(slot) {
            laggard.engine.store.release(slot) { $0 == cache.index }
        }
        for (key, oldValue) in zip(keys, oldValues) {
            let found = try #require(oldValue)
            cache.entries.applyReplicated(found, as: key, ttl: nil)
        }
    }

    @Test func canaryFailsNoCallAndCostsNoValue() async throws {
        try await withStrictPeers(2) { cluster in
            let peer = cluster.peers[0]
            let canary = try await join(cluster, with: Self.fast)
            try await expectAll(toBe: "old", on: peer)
            try await setAll(to: "new", on: peer)

            try await cluster.kill(canary)
            try await cluster.settle()
            try await expectAll(toBe: "new", on: peer)
        }
    }

    @Test(arguments: [CacheOptions.reloadable().with(copies: 1), CacheOptions.strict(copies: 3, readFrom: 3, ackedBy: 2)])
    func writesSurviveWhileOnlyPeersWithOtherOptionsHaveThem(otherOptions: CacheOptions) async throws {
        let largeKey = 100
        let taggedKey = 101
        let largeValue = String(repeating: "x", count: 300_000)
        try await withStrictPeers(3) { cluster in
            let writers = Array(cluster.peers.prefix(2))
            let laggard = cluster.peers[2]
            let cache = Self.grants(laggard)
            try await withMissedWrites(on: laggard) {
                try await cache.set(largeKey, largeValue)
                try await cache.set(taggedKey, "revoked", tags: ["team"])
                try await setAll(to: "new", on: laggard)
            }

            let oddPeers = try await replace(writers, in: cluster, with: otherOptions)
            let error = await #expect(throws: PeerCacheError.self) { try await cache.get(1) }
            #expect(error?.code == .quorumUnavailable)
            try await cache.removeAll(tagged: "team")
            _ = try await replace(oddPeers, in: cluster, with: .strict)

            try await expectAll(toBe: "new", on: laggard)
            let large = try await cache.get(largeKey)
            let tagged = try await cache.get(taggedKey)
            #expect(large?.utf8.count == largeValue.utf8.count)
            #expect(tagged == nil)
        }
    }

    @Test func hostKeepsTheCarriedValuesWhenItRegistersTheCache() async throws {
        try await withStrictPeers(2) { cluster in
            let canary = try await join(cluster, with: Self.fast)
            let hosts = try await replace([canary], in: cluster, with: nil)
            #expect(hosts[0].engine.caches.carried.count == 1)

            let cache = Self.grants(hosts[0]).untyped
            let stored = Self.keys.compactMap { cache.entries.storedValue(cache.descriptor.key($0.keyBytes)) }
            #expect(!stored.isEmpty)
            #expect(hosts[0].engine.caches.carried.isEmpty)
            try await expectAll(toBe: "old", on: hosts[0])
        }
    }

    @Test func rollbackFindsNoOldValues() async throws {
        try await withStrictPeers(2) { cluster in
            let fastPeers = try await replace(cluster.peers, in: cluster, with: Self.fast)
            for key in Self.keys {
                try await Self.grants(fastPeers[0], Self.fast).remove(key)
            }
            let strictPeers = try await replace(fastPeers, in: cluster, with: .strict)

            try await expectAll(toBe: nil, on: strictPeers[0])
            try await setAll(to: "new", on: strictPeers[0])
            try await expectAll(toBe: "new", on: strictPeers[1])
        }
    }
}
