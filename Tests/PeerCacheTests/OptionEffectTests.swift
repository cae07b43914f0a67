import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that an option works with every kind of cache and every store, or that the start refuses it.
@Suite(.simulated, .timeLimit(.minutes(2))) final class OptionEffectTests: Sendable {
    private struct Input: NamedCache {
        let name = "input"
    }

    private static let ttl = Duration.seconds(100)
    private static let presets: [CacheOptions] = [.reloadable(ttl: ttl), .cacheOnly(ttl: ttl), .strict(ttl: ttl)]

    private let row = Lock<String?>("old")
    private let loadCount = Lock(0)

    private func expectRefusal(of option: String, _ register: (CachePeer) -> Void) async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.minimumPeers = 2 })
        register(peer)
        let error = try await expectError(.invalidConfiguration) { try await peer.start() }
        #expect(error?.message.contains(": \(option) is") == true, "\(option): \(error?.message ?? "")")
    }

    /// Runs `body` with the cache of one of three instances. The loader takes five seconds if the row is "slow".
    private func withCache(_ options: CacheOptions, _ body: (Cache<Int, String>) async throws -> Void) async throws {
        @Sendable func rows(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("rows", key: Int.self, value: String.self, options: options) { [self] _ in
                loadCount.withLock { $0 += 1 }
                let row = row.withLock { $0 }
                if row == "slow" {
                    try await ClusterClock.sleep(for: .seconds(5))
                }
                return row
            }
        }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = rows($0) }) { try await body(rows($0.peers[0])) }
    }

    // MARK: Options that work

    @Test(arguments: presets) func refreshAtReloadsBeforeTheExpiry(preset: CacheOptions) async throws {
        try await withCache(preset.with(refreshAt: 0.2)) { rows in
            try await rows.expect(1, "old")
            row.withLock { $0 = "new" }
            try await ClusterClock.sleep(for: .seconds(65))
            try await rows.expect(1, "old")
            try await eventually("the value is refreshed", seconds: 10) { try await rows.get(1) == "new" }
        }
    }

    @Test(arguments: presets) func softTimeoutServesTheExpiredValue(preset: CacheOptions) async throws {
        try await withCache(preset.with(staleFor: .hours(1), softTimeout: .milliseconds(100))) { rows in
            try await rows.expect(1, "old")
            row.withLock { $0 = "slow" }
            try await ClusterClock.sleep(for: Self.ttl + .seconds(1))
            try await rows.expect(1, "old")
            try await eventually("the load ends") { try await rows.get(1) == "slow" }
        }
    }

    @Test(arguments: presets) func absentForRemembersAMissingRow(preset: CacheOptions) async throws {
        row.withLock { $0 = nil }
        try await withCache(preset.with(absentFor: .seconds(10))) { rows in
            for _ in 0..<3 {
                try await rows.expect(1, nil)
            }
            #expect(loadCount.withLock { $0 } == 1)
        }
    }

    @Test(arguments: presets) func ttlJitterSpreadsTheExpiries(preset: CacheOptions) async throws {
        try await withCache(preset.with(ttlJitter: 0.5)) { rows in
            for key in 0..<40 {
                try await rows.expect(key, "old")
                try await rows.set(-key - 1, "old")
            }
            try await ClusterClock.sleep(for: Self.ttl * 0.75)
            for keys in [0..<40, -40..<0] {
                var remaining = 0
                for key in keys where try await rows.getIfPresent(key) != nil {
                    remaining += 1
                }
                #expect(1..<40 ~= remaining)
            }
        }
    }

    @Test(arguments: presets) func auditRemovesAStaleValue(preset: CacheOptions) async throws {
        try await withCache(preset.with(audit: .every(.seconds(1), grace: .seconds(1)))) { rows in
            try await rows.expect(1, "old")
            row.withLock { $0 = "new" }
            try await eventually("the audit finds the value", seconds: 30) { try await rows.get(1) == "new" }
        }
    }

    @Test(arguments: presets) func sourceLagExpiresALoadThatFollowsAChange(preset: CacheOptions) async throws {
        try await withCache(preset.with(sourceLag: .seconds(5))) { rows in
            await rows.invalidate(1)
            try await rows.expect(1, "old")
            row.withLock { $0 = "new" }
            try await ClusterClock.sleep(for: .seconds(7))
            try await rows.expect(1, "new")
        }
    }

    @Test(arguments: [CacheOptions.reloadable(), .strict]) func storeKeepsTheValuesOfVersionsApart(preset: CacheOptions) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let old = CodableStore(cluster.peers[0], options: preset.with(version: 1))
            let new = CodableStore(cluster.peers[1], options: preset.with(version: 2))
            try await eventually("both versions are known") { cluster.peers.allSatisfy { $0.engine.caches.all.count == 2 } }
            try await cluster.settle()
            for key in (0..<20).map(String.init) {
                try await old.set(key, "old")
                #expect(try await new.get(key, as: String.self) == nil)
                #expect(try await old.get(key) == "old")
                try await new.remove(key)
                #expect(try await old.get(key, as: String.self) == nil)
            }
        }
    }

    @Test func emptyingARenamedStoreEmptiesTheOldOne() async throws {
        try await withTestCluster(2) { cluster in
            let old = CodableStore(cluster.peers[0], name: "old")
            let new = CodableStore(cluster.peers[1], name: "new", options: .reloadable().with(replaces: "old"))
            try await cluster.settle()
            try await old.set("key", 1)
            try await new.removeAll()
            #expect(try await old.entry("key") == nil)
        }
    }

    // MARK: Options that are refused

    @Test(arguments: presets) func optionWithoutItsPrerequisiteIsRefused(preset: CacheOptions) async throws {
        let cases: [(option: String, options: CacheOptions)] = [
            ("refreshAt", preset.with(refreshAt: 0.5)),
            ("audit", preset.with(audit: .every(.seconds(1)))),
            ("loadsOn", preset.with(loadsOn: .owner)),
            ("softTimeout", preset.with(softTimeout: .zero)),
            ("softTimeout", preset.with(staleFor: .hours(1), softTimeout: .seconds(20))),
            ("ttlJitter", preset.withoutTTL.with(ttlJitter: 0.1)),
            ("nearSampling", preset.with(nearFor: .zero, nearSampling: 1)),
            ("sharesObjects", preset.with(nearFor: .zero, sharesObjects: true)),
        ]
        for (option, options) in cases {
            try await expectRefusal(of: option) { _ = $0.cache("c", key: Int.self, value: Int.self, options: options) }
        }
    }

    @Test func optionThatContradictsTheKindIsRefused() async throws {
        let cases: [(option: String, options: CacheOptions)] = [
            ("version", .cacheOnly().with(version: 1)),
            ("tier", .strict.with(tier: true)),
            ("acrossRegions", .strict.with(acrossRegions: .values)),
            ("dependsOn", .strict.with(dependsOn: [Input()])),
        ]
        for (option, options) in cases {
            try await expectRefusal(of: option) { _ = $0.cache("c", key: Int.self, value: Int.self, options: options) }
        }
    }

    @Test func storesRefuseTheOptionsForLoadingAndNearCaches() async throws {
        let preset = CacheOptions.cacheOnly(ttl: .hours(1))
        let cases: [(option: String, options: CacheOptions)] = [
            ("nearFor", preset.with(nearFor: .seconds(1))),
            ("loadTimeout", preset.with(loadTimeout: .seconds(1))),
            ("refreshAt", preset.with(refreshAt: 0.5)),
            ("staleFor", preset.with(staleFor: .seconds(1))),
            ("softTimeout", preset.with(softTimeout: .zero)),
            ("absentFor", preset.with(absentFor: .seconds(1))),
            ("sourceLag", preset.with(sourceLag: .seconds(1))),
            ("sharesObjects", preset.with(sharesObjects: true)),
            ("ttlJitter", preset.with(ttlJitter: 0.1)),
            ("version", preset.with(version: 1)),
            ("dependsOn", preset.with(dependsOn: [Input()])),
            ("audit", preset.with(audit: .every(.seconds(1)))),
            ("loadsOn", preset.with(loadsOn: .owner)),
            ("allowsSecondLoads", preset.with(allowsSecondLoads: false)),
        ]
        for (option, options) in cases {
            try await expectRefusal(of: option) { _ = CodableStore($0, options: options) }
            try await expectRefusal(of: option) { _ = SessionStore($0, options: options) }
        }
    }

    @Test(arguments: [CacheOptions.reloadable(), .strict]) func sessionStoreMustBeCacheOnly(preset: CacheOptions) async throws {
        try await expectRefusal(of: "the preset") { _ = SessionStore($0, options: preset) }
    }
}
