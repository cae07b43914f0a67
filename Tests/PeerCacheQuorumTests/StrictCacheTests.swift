import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests strict caches, in which a read observes every completed write.
@Suite(.simulated) struct StrictCacheTests {
    private final class Source: Sendable {
        let rows = Lock<[Int: String]>([:])
        let loads = Lock(0)

        func load(_ key: Int) -> String? {
            loads.withLock { $0 += 1 }
            return rows.withLock { $0[key] }
        }
    }

    private let options = CacheOptions.strict

    private func cache(_ peer: CachePeer, _ source: Source? = nil) -> Cache<Int, String> {
        guard let source else {
            return peer.cache("strict", key: Int.self, value: String.self, options: options)
        }
        return peer.cache("strict", key: Int.self, value: String.self, options: options) { source.load($0) }
    }

    private func isVoting(_ peers: [CachePeer]) -> Bool {
        peers.allSatisfy { $0.readiness.isReady && $0.snapshot().slotsSilent == 0 && $0.snapshot().memberCount == peers.count }
    }

    private func withStrictCluster(
        of count: Int,
        _ source: Source? = nil,
        _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void
    ) async throws {
        try await withCluster(of: count, configure: { $0.minimumPeers = count / 2 + 1 }) { peers in
            let caches = peers.map { cache($0, source) }
            try await eventually("all peers are voting") { isVoting(peers) }
            try await body(peers, caches)
        }
    }

    /// The durations are in simulated time.
    @Test(arguments: ["get", "set", "remove"]) func waitForStartingPeerSpendsTheDeadline(call: String) async throws {
        try await withStrictCluster(of: 3) { peers, caches in
            for other in peers.prefix(2) {
                try peers[2].setLink(to: other, isBlocked: true)
            }
            let timeout = peers[2].cluster.callTimeout
            peers[2].cluster.lifecycle.setJoined(false)
            let start = ClusterClock.monotonicNow
            let joining = Task {
                try await ClusterClock.sleep(for: (timeout - .milliseconds(100)).duration)
                peers[2].cluster.lifecycle.setJoined(true)
            }
            await #expect(throws: PeerCacheError.self) {
                switch call {
                case "get":
                    _ = try await caches[2].get(1)
                case "set":
                    try await caches[2].set(1, "new")
                default:
                    try await caches[2].remove(1)
                }
            }
            #expect(ClusterClock.monotonicNow - start < timeout + .milliseconds(500))
            try await joining.value
        }
    }

    /// A peer without a quorum runs the loader itself, and does not hear of the removals that the majority confirms meanwhile.
    @Test func readDoesNotShareALocalLoadFromBeforeARemoval() async throws {
        let source = Source()
        source.rows.withLock { $0[1] = "old" }
        let register = { @Sendable [options] (peer: CachePeer) in
            peer.cache("strict", key: Int.self, value: String.self, options: options) { key in
                let row = source.load(key)
                try await ClusterClock.sleep(for: .seconds(4))
                return row
            }
        }
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let caches = peers.map(register)
            try await eventually("all peers are voting") { isVoting(peers) }
            for other in peers.prefix(2) {
                try peers[2].setLink(to: other, isBlocked: true)
            }
            try await eventually("the majority votes alone", seconds: 30) { peers[0].cluster.routing.view?.placed.count == 2 }

            async let first = caches[2].get(1)
            try await eventually("the first load has read the row") { source.loads.withLock { $0 } == 1 }
            source.rows.withLock { $0[1] = "new" }
            try await caches[0].remove(1)
            #expect(try await caches[2].get(1) == "new")
            #expect(try await first == "old")
        }
    }

    @Test(arguments: [3, 4]) func everyPeerReadsWhatAnyPeerWrote(peers: Int) async throws {
        try await withStrictCluster(of: peers) { peers, caches in
            for key in 0..<200 {
                let writer = caches[key % caches.count]
                try await writer.set(key, "one \(key)")
                for cache in caches {
                    #expect(try await cache.get(key) == "one \(key)")
                }
                try await caches[(key + 1) % caches.count].set(key, "two \(key)")
                for cache in caches {
                    #expect(try await cache.get(key) == "two \(key)")
                }
                if key % 3 == 0 {
                    try await caches[(key + 2) % caches.count].remove(key)
                    for cache in caches {
                        #expect(try await cache.get(key) == nil)
                    }
                }
            }
            let all = try await caches[0].getMany(0..<200)
            #expect(all.count == (0..<200).count { $0 % 3 != 0 })
            try await caches[1].removeAll()
            for cache in caches {
                #expect(try await cache.getMany(0..<200).isEmpty)
            }
        }
    }

    /// A deploy changes a cache from primary-backup to strict. An owner acknowledges a write and dies, and a peer that still runs the old
    /// version replays that write. The strict cache must then remove the key's older value.
    @Test func writeAcknowledgedInPrimaryBackupModeRemovesOlderValues() async throws {
        try await withStrictCluster(of: 3) { peers, caches in
            let key = caches[0].untyped.descriptor.key(1.keyBytes)
            try await caches[0].set(1, "old")
            let owner = try #require(peers[0].cluster.table.routing.owner(key.hash))
            let sender = try #require(caches.first { $0.untyped.cluster.me != owner }).untyped
            let stamp = sender.cluster.makeStamp(above: .zero)
            let message = sender.descriptor.message(.removeOlder(than: stamp), key: key.bytes)
            #expect(await sender.cluster.call(owner, message, timeout: RequestTimeout(.seconds(5))).status == .ok)
            #expect(caches.first { $0.untyped.cluster.me == owner }?.untyped.entries.storedValue(key) == nil)
        }
    }

    @Test func aMissIsLoadedOnceAndStored() async throws {
        let source = Source()
        try await withStrictCluster(of: 3, source) { _, caches in
            for key in 0..<60 {
                source.rows.withLock { $0[key] = "row \(key)" }
                for cache in caches {
                    #expect(try await cache.get(key) == "row \(key)")
                }
            }
            #expect(source.loads.withLock { $0 } == 60)
            source.rows.withLock { $0[1] = "new" }
            try await caches[2].remove(1)
            for cache in caches {
                #expect(try await cache.get(1) == "new")
            }
            #expect(try await caches[0].get(1_000) == nil)
        }
    }

    @Test func largeValuesReachAllVoters() async throws {
        try await withStrictCluster(of: 3) { _, caches in
            let large = String(repeating: "x", count: 700_000)
            try await caches[0].set(1, large)
            for cache in caches {
                #expect(try await cache.get(1) == large)
            }
        }
    }

    @Test func tooFewPeersFailQuorumOperationsButLoadsSucceed() async throws {
        let source = Source()
        try await withCluster(
            of: 1,
            configure: {
                $0.minimumPeers = 2
                $0.requestTimeout = .milliseconds(200)
            }
        ) { peers in
            let localOnly = peers[0].cache("strict", key: Int.self, value: String.self, options: options)
            await #expect(throws: PeerCacheError.self) { try await localOnly.set(1, "x") }
            try await expectError(.quorumUnavailable) { _ = try await localOnly.get(1) }
            source.rows.withLock { $0[2] = "row" }
            let loading = peers[0].cache("loading", key: Int.self, value: String.self, options: options) { source.load($0) }
            #expect(try await loading.get(2) == "row")
        }
    }

    @Test func peerIsNotReadyWithTooFewPeersForAStrictCache() async throws {
        try await withRunningPeer(testConfiguration { $0.minimumPeers = 1 }) { peer in
            try await eventually("ready") { peer.readiness.isReady }
            _ = cache(peer)
            try await eventually("readiness reports the reason") {
                peer.readiness.reasons == ["strict caches need 2 peers that hold slots, and there are 1"]
            }
        }
    }

    @Test func strictCachesRequireMinimumPeers() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let cache = cache(peer)
        await #expect { try await cache.get(1) } throws: { error in
            (error as? PeerCacheError)?.code == .invalidConfiguration && "\(error)".contains("minimumPeers")
        }
    }

    /// A peer that joins or takes over a slot votes only after it has the previous voters' data.
    @Test func writesSurviveDeploys() async throws {
        try await withStrictCluster(of: 3) { peers, caches in
            for key in 0..<100 {
                try await caches[0].set(key, "value \(key)")
            }
            for round in 0..<2 {
                let seed = try #require(peers[0].address)
                let peer = try CachePeer(configuration: testConfiguration(seeds: [seed]) { $0.minimumPeers = 2 })
                let late = cache(peer)
                try await withGracefulShutdown(peer) {
                    try await eventually("four peers are voting") { isVoting(peers + [peer]) }
                    for key in 0..<100 where try await late.get(key) != "value \(key)" {
                        Issue.record("round \(round): key \(key) is missing")
                    }
                    try await late.set(round, "value \(round)")
                }
                try await eventually("three peers are voting") { isVoting(peers) }
                for key in 0..<100 where try await caches[1].get(key) != "value \(key)" {
                    Issue.record("round \(round): key \(key) is lost")
                }
            }
        }
    }

    /// Repair sends a voter the writes that it missed, even if no read occurs. Repair must not restore entries whose stamps are at or below
    /// the voter's eviction watermark.
    @Test func aVoterThatMissedWritesIsRepaired() async throws {
        try await withStrictCluster(of: 3) { peers, caches in
            let untypedCaches = caches.map(\.untyped)
            let lagging = untypedCaches[2]
            let hashes = (0..<40).map { untypedCaches[0].descriptor.hash($0.keyBytes) }
            for (key, hash) in hashes.enumerated() {
                let stamp = peers[0].cluster.makeStamp(above: .zero)
                for untyped in untypedCaches.prefix(2) {
                    let content = Content.value(.init(string: "value \(key)"), ttl: nil, isFill: false)
                    _ = untyped.descriptor.key(key.keyBytes).withView { key in
                        content.withView { untyped.entries.apply($0, to: key, stamp: stamp) }
                    }
                }
                if key.isMultiple(of: 4) {
                    lagging.entries.store.raiseWatermark(of: BucketIndex(hash: hash), to: stamp)
                }
                peers[key % 2].engine.replicator.missed(hash, by: peers[2].cluster.me)
            }
            let dropped = Set(stride(from: 0, to: 40, by: 4).map { BucketIndex(hash: hashes[$0]) })
            func isStored(_ key: Int) -> Bool {
                lagging.entries.storedValue(lagging.descriptor.key(key.keyBytes)) != nil
            }
            try await eventually("the voter is repaired") {
                hashes.indices.allSatisfy { isStored($0) || dropped.contains(BucketIndex(hash: hashes[$0])) }
            }
            for key in stride(from: 0, to: 40, by: 4) {
                #expect(!isStored(key))
            }
            #expect(peers.prefix(2).reduce(0) { $0 + $1.cluster.counters.value(.bucketsRepaired) } > 0)
            #expect(lagging.statistics.counters.value(.served) == 0)
        }
    }

    /// If the voters reject a write permanently, the write must fail at once. It must not be retried until the deadline.
    @Test func writeIsNotRetriedIfVotersCannotStoreTheValue() async throws {
        try await withCluster(
            of: 3,
            configure: {
                $0.minimumPeers = 2
                $0.requestTimeout = .milliseconds(500)
            }
        ) { peers in
            var options = options
            options.memoryMax = .megabytes(1)
            // Without a loader, the voters would refuse the value before it is sent.
            let source = Source()
            let caches = peers.map { peer in
                peer.cache("strict", key: Int.self, value: String.self, options: options) { source.load($0) }
            }
            try await eventually("all peers are voting") { isVoting(peers) }
            try await caches[0].set(1, "small")
            let before = peers[0].cluster.counters.value(.copiesSent)
            try await expectError(.indeterminate) { try await caches[0].set(1, String(repeating: "x", count: 1_200_000)) }
            #expect(peers[0].cluster.counters.value(.copiesSent) == before + 2)
            #expect(try await caches[1].get(1) == nil)
        }
    }
}
