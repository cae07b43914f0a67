import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that a tag removal affects only the values that have the tag.
@Suite(.simulated, .timeLimit(.minutes(3))) struct TagIsolationTests {
    private static let keys = Array(0..<30)

    private func names(_ prefix: String, _ count: Int) -> [String] {
        (0..<count).map { "\(prefix):\($0)" }
    }

    @Test func valuesWithManyTagsSurviveHandoffAndAreRemovedByAnyTag() async throws {
        try await withTestCluster(2, prepare: { _ = $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }) { cluster in
            let first = cluster.peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            for key in Self.keys {
                try await first.set(key, "v", tags: names("\(key)", 128))
            }
            let joined = try await cluster.join().cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await cluster.stop(cluster.peers[0])
            #expect(try await joined.getMany(Self.keys).count == Self.keys.count)
            try await joined.removeAll(taggedAnyOf: (0..<20).map { "\($0):\(127 - $0)" })
            #expect(Set(try await joined.getMany(Self.keys).keys) == Set(20..<30))
        }
    }

    @Test func loadedValueWithTooManyTagsIsReturnedWithoutBeingStored() async throws {
        let tags = names("t", ValueTags.countMax + 1)
        try await withTestCluster(2) { cluster in
            let caches = cluster.peers.map {
                $0.cache("c", key: Int.self, value: String.self, codec: .utf8) { _, _ in Loaded("v", tags: tags) }
            }
            try await cluster.settle()
            for key in Self.keys {
                #expect(try await caches[0].get(key) == "v")
                #expect(try await caches[0].getOrLoad(key) { _ in Loaded("own", tags: tags) } == "own")
                #expect(try await caches[0].getIfPresent(key) == nil)
            }
            for cache in caches {
                let hasWarned = !cache.untyped.sourceLoader.tooManyTagsLog.admits()
                #expect(hasWarned)
            }
        }
    }

    @Test func hundredThousandRemovalsLeaveOtherValuesAlone() async throws {
        try await withTestCluster(2, configure: { $0.requestTimeout = .seconds(60) }) { cluster in
            let options = CacheOptions.reloadable().with(nearFor: .zero)
            let pages = cluster.peers.map { $0.cache("pages", key: Int.self, value: String.self, options: options) }
            let sessions = cluster.peers.map { $0.cache("sessions", key: Int.self, value: String.self, options: options) }
            try await cluster.settle()
            for key in 0..<200 {
                try await pages[0].set(key, "page", tags: names("page \(key)", 20))
                try await sessions[0].set(key, "session", tags: ["product:\(key)"])
            }
            try await pages[1].removeAll(taggedAnyOf: ["page 0:19"] + names("product", 100_000))
            #expect(Set(try await pages[0].getMany(0..<200).keys) == Set(1..<200))
            #expect(try await sessions[0].getMany(0..<200).count == 200)
            for peer in cluster.peers {
                #expect(peer.engine.store.tagLog.charge <= peer.engine.store.memory.limit / 32 + 8192)
            }
        }
    }

    @Test(arguments: [false, true]) func onlyNearEntriesWithTheTagAreRemoved(readsMany: Bool) async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map {
                $0.cache("c", key: Int.self, value: String.self, codec: .utf8, options: .reloadable().with(nearFor: .seconds(600))) {
                    key,
                    _ in
                    Loaded("v", tags: [["red"], ["blue"], []][key % 3])
                }
            }
            try await cluster.settle()
            // The first peer fills its near cache from new loads. The second peer reads the values that those loads have stored.
            for cache in caches.prefix(2) {
                try await eventually("all keys are in the near cache") {
                    if readsMany {
                        _ = try await cache.getMany(Self.keys)
                    } else {
                        for key in Self.keys {
                            _ = try await cache.get(key)
                        }
                    }
                    return Self.keys.allSatisfy { cache.nearValue($0) != nil }
                }
            }
            try await caches[2].removeAll(tagged: "red")
            for cache in caches.prefix(2) {
                #expect(Self.keys.filter { cache.nearValue($0) == nil } == Self.keys.filter { $0 % 3 == 0 })
            }
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func readersShareALoadDespiteUnrelatedRemovals(kind: LoadingFixture.Kind) async throws {
        let source = GatedSource()
        try await LoadingFixture.withPeers(kind) { peers in
            let options = kind == .strict ? CacheOptions.strict : CacheOptions.reloadable()
            let caches = peers.map {
                $0.cache("c", key: Int.self, value: String.self, codec: .utf8, options: options) { _, _ in
                    Loaded(try await source.load(), tags: ["home"])
                }
            }
            try await LoadingFixture.answers(peers)
            try await withThrowingTaskGroup(of: String?.self) { group in
                for reader in 0..<10 {
                    group.addTask { try await caches[reader % caches.count].get(1) }
                    try await eventually("the reader waits") { source.loads + sharedWaits(caches) == reader + 1 }
                    await caches[0].invalidate(tagged: "product:\(reader)")
                }
                source.open()
                for try await value in group {
                    #expect(value == "old")
                }
            }
            #expect(source.loads == 1)
        }
    }

    /// A tag removal is not sent to members that are believed to be dead, so a partitioned member misses the removal.
    @Test func returningPeerLearnsTheRemovalsThatItMissed() async throws {
        try await returningPeer(laterRemovals: 0)
    }

    /// While one peer is partitioned, a tag is removed. Many removals in another cache then push that removal out of the tag removal log.
    @Test func returningPeerDropsTaggedValuesIfTheRecordsAreGone() async throws {
        try await returningPeer(laterRemovals: 20_000)
    }

    private func returningPeer(laterRemovals: Int) async throws {
        try await withTestCluster(
            3,
            configure: {
                $0.memory = .megabytes(16)
                $0.requestTimeout = .seconds(20)
            }
        ) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 3)) }
            let others = cluster.peers.map { $0.cache("other", key: Int.self, value: String.self, options: .reloadable()) }
            try await cluster.settle()
            for key in Self.keys {
                try await caches[0].set(key, "v", tags: key < 20 ? ["red"] : [])
            }
            try await cluster.divide([cluster.peers[2]])
            // The other peers record absent members only periodically. Wait until they have recorded the partitioned member.
            try await ClusterClock.sleep(for: .milliseconds(500))
            try await caches[0].removeAll(tagged: "red")
            try await others[0].removeAll(taggedAnyOf: names("other", laterRemovals))
            try await cluster.heal()
            let returned = caches[2].untyped
            for key in 0..<20 {
                #expect(returned.entries.storedValue(returned.descriptor.key(key.keyBytes)) == nil, "key \(key)")
            }
            if laterRemovals == 0 {
                #expect(returned.entries.store.tagLog.latestClock(in: returned.index) > .zero)
            }
            for cache in caches {
                #expect(Set(try await cache.getMany(Self.keys).keys) == Set(20..<30))
            }
        }
    }
}

/// A data source for race tests. Each load reads the current value immediately, but does not return until the test calls `open()`.
final class GatedSource: Sendable {
    private let state = Lock((value: "old", loads: 0, isOpen: false))

    var loads: Int { state.withLock { $0.loads } }

    func change(to value: String) {
        state.withLock { $0.value = value }
    }

    func open() {
        state.withLock { $0.isOpen = true }
    }

    func load() async throws -> String {
        let value = state.withLock { state in
            state.loads += 1
            return state.value
        }
        while !state.withLock({ $0.isOpen }) {
            try await ClusterClock.sleep(for: .milliseconds(2))
        }
        return value
    }
}

/// Returns the number of reads that waited for a running load instead of starting their own.
func sharedWaits(_ caches: [Cache<Int, String>]) -> Int {
    caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) }
}
