import PeerCacheStore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that a process cannot read the old value after its own call to `invalidate` has returned.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReadAfterInvalidateTests {
    enum Target: CaseIterable {
        case keys
        case tag
    }

    private static let keys = Array(0..<24)

    private func caches(_ cluster: TestCluster, _ source: GatedSource) -> [Cache<Int, String>] {
        cluster.peers.map {
            $0.cache("c", key: Int.self, value: String.self, codec: .utf8, options: .reloadable().with(nearFor: .seconds(600))) { _, _ in
                Loaded(try await source.load(), tags: ["all"])
            }
        }
    }

    private func invalidate(_ target: Target, in cache: Cache<Int, String>) async {
        if target == .keys {
            await cache.invalidate(Self.keys)
        } else {
            await cache.invalidate(tagged: "all")
        }
    }

    @Test(arguments: Target.allCases) func cancelledInvalidationHidesTheOldValueFromEveryRead(target: Target) async throws {
        let source = GatedSource()
        source.open()
        try await withTestCluster(3) { cluster in
            let cache = caches(cluster, source)[0]
            try await cluster.settle()
            let reads: [(String, () async throws -> [String?])] = [
                ("peek", { Self.keys.map(cache.peek) }),
                ("getMany", { Array(try await cache.getMany(Self.keys).values) }),
                ("get", { try await readEach { try await cache.get($0) } }),
                ("getIfPresent", { try await readEach { try await cache.getIfPresent($0) } }),
                ("getOrLoad", { try await readEach { key in try await cache.getOrLoad(key) { "own" } } }),
                ("update", { try await readEach { key in try await cache.update(key) { $0 } } }),
            ]
            for (name, read) in reads {
                try await eventually("nothing is pending") { cluster.peers[0].engine.pendingRemovals.isIdle }
                for key in Self.keys {
                    try await cache.set(key, "stale", tags: ["all"])
                }
                await Task {
                    withUnsafeCurrentTask { $0?.cancel() }
                    await invalidate(target, in: cache)
                }.value
                #expect(try await !read().contains("stale"), "\(name)")
            }
        }
    }

    private func readEach(_ read: (Int) async throws -> String?) async throws -> [String?] {
        var values: [String?] = []
        for key in Self.keys {
            values.append(try await read(key))
        }
        return values
    }

    @Test(arguments: Target.allCases) func readDoesNotShareAnEarlierLocalLoad(target: Target) async throws {
        let source = GatedSource()
        try await withTestCluster(2, configure: { $0.requestTimeout = .milliseconds(300) }) { cluster in
            let cache = caches(cluster, source)[0]
            try await cluster.settle()
            let key = try #require(
                Self.keys.first { !cache.untyped.cluster.table.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) }
            )
            // Start a local load, as a read does when the key's owner does not respond.
            async let early = cache.untyped.fallbackLoader.loadLocally(cache.untyped.descriptor.key(key.keyBytes))
            try await eventually("the local load runs") { source.loads == 1 }
            try await cluster.pause(cluster.peers[1])
            source.change(to: "new")
            await invalidate(target, in: cache)
            async let late = cache.get(key)
            try await eventually("the second read waits") { source.loads + sharedWaits([cache]) == 2 }
            source.open()
            #expect(try await late == "new")
            _ = try await early
            try await cluster.resume(cluster.peers[1])
        }
    }

    @Test func pendingTagRemovalDoesNotHideOtherValues() async throws {
        try await withTestCluster(2) { cluster in
            let cache = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) }[
                0
            ]
            try await cluster.settle()
            for key in Self.keys {
                try await cache.set(key, "v", tags: ["user:\(key)"])
            }
            await Task {
                withUnsafeCurrentTask { $0?.cancel() }
                await cache.invalidate(taggedAnyOf: (0..<12).map { "user:\($0)" })
            }.value
            #expect(Set(try await cache.getMany(Self.keys).keys) == Set(12..<24))
        }
    }

    /// A tag removal sends a request to every member, and these requests share one deadline. One member is paused, but the other members
    /// must still receive the removal before the deadline.
    @Test func unresponsiveMemberDoesNotBlockRemovalAtOtherMembers() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(1) }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            try await cluster.settle()
            try await cluster.pause(cluster.peers[2])
            _ = try await expectError(.indeterminate) { try await caches[0].removeAll(taggedAnyOf: ["a", "b"]) }
            #expect(cluster.peers[1].engine.store.tagLog.latestClock(in: caches[1].untyped.index) > .zero)
            // No request is sent after the deadline.
            let untyped = caches[0].untyped
            let before = cluster.peers[1].engine.store.tagLog.version
            _ = try await expectError(.indeterminate) {
                try await PeerCacheError.converting {
                    try await untyped.invalidator.removeAll(.tagged([untyped.descriptor.tagNames.hash("c")]), until: .zero)
                }
            }
            #expect(cluster.peers[1].engine.store.tagLog.version == before)
            try await cluster.resume(cluster.peers[2])
        }
    }
}
