#if Hummingbird
import HTTPTypes
import PeerCache
import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCacheEngine
@testable import PeerCacheHummingbird
@testable import PeerCacheTestSupport

/// Tests that a page which outlasts a handler call is removed by exactly the invalidations that concern it.
@Suite(.simulated, .timeLimit(.minutes(5))) struct KeptPageTests {
    private static let failing = Visit(quirk: .throwsError)
    private static let keepingVisits = [failing, Visit(quirk: .setsCookie), Visit(scheme: "http")]

    private let options = CacheOptions.reloadable(ttl: .seconds(3)).with(staleFor: .seconds(600))
    private let untilExpired = Duration.milliseconds(3_200)

    @Test(arguments: keepingVisits, [false, true]) func delayedRemovalCoversAKeptPage(odd: Visit, isByTag: Bool) async throws {
        try await checkDelayedRemoval(after: odd, isByTag: isByTag, options: options, instances: 2)
    }

    @Test(arguments: [false, true]) func delayedRemovalCoversAKeptPageInAStrictCache(isByTag: Bool) async throws {
        let strict = options.applied(to: .strict)
        try await checkDelayedRemoval(after: Self.failing, isByTag: isByTag, options: strict, instances: 3)
    }

    private func checkDelayedRemoval(after odd: Visit, isByTag: Bool, options: CacheOptions, instances: Int) async throws {
        try await SimulatedSite.run(options: options, instances: instances) { site in
            try await site.send([Visit()])
            try #require(try await site.send([Visit()]).runCount == 0)
            try await ClusterClock.sleep(for: untilExpired)
            let stamp = site.caches[0].pages.untyped.cluster.makeStamp(above: .zero)
            try await ClusterClock.sleep(for: SimulatedSite.slack)
            try await site.send([odd])
            #expect(try await site.send(Self.failing.times(4)).failureCount == 0)

            for cache in site.caches.map(\.pages.untyped) {
                if isByTag {
                    let tags = cache.descriptor.tagNames.tags(["/page"]).tags
                    cache.bulkRemover.removeLocally(tags.map { TagRemovalRecord(tag: $0, clock: stamp.clock) })
                } else {
                    cache.bulkRemover.clearLocally(upTo: stamp)
                }
            }
            #expect(try await site.send(Self.failing.times(2)).failureCount == 2)
        }
    }

    @Test(arguments: keepingVisits, [false, true]) func keptPageIsRemovedOnlyWithItsOwnInput(odd: Visit, varies: Bool) async throws {
        try await withTestCluster(1) { cluster in
            let products = cluster.peers[0].cache("products", key: Int.self, value: Int.self) { $0 }
            var route = SimulatedRoute(variesByLanguage: varies)
            route.readInputs = { visit in
                if visit.quirk == nil {
                    _ = try await products.get(1)
                } else {
                    _ = try? await products.getOrLoad(3) { throw SimulatedRoute.DatabaseError() }
                }
            }
            let site = SimulatedSite(route, caches: [ResponseCache(cluster.peers[0], options: options, dependsOn: [products])])
            try await site.send([Visit()])
            try await ClusterClock.sleep(for: untilExpired)
            try await site.send([odd])
            await products.invalidate(2)
            #expect(try await site.send([Self.failing]).failureCount == 0)
            #expect(try await site.send([Self.failing]).runCount == 0, "the page is kept although a read has failed")
            await products.invalidate(1)
            #expect(try await site.send([Self.failing]).failureCount == 1)
        }
    }

    @Test(arguments: [false, true], [300, 3_000]) func removedPageReplacesNoError(varies: Bool, delayMilliseconds: Int) async throws {
        let options = CacheOptions.reloadable(ttl: .seconds(60)).with(loadTimeout: .seconds(1))
        try await SimulatedSite.run(SimulatedRoute(variesByLanguage: varies), options: options) { site in
            try await site.send(Visit().times(2))
            let hanging = SimulatedSite(SimulatedRoute(delay: .milliseconds(delayMilliseconds)), caches: site.caches)
            async let reloads = hanging.send(Visit.reload.with(.throwsError).times(6))
            try await ClusterClock.sleep(for: .milliseconds(100))
            await site.caches[0].invalidate("/page", host: "shop")
            let outcomes = try await reloads
            #expect(outcomes.failureCount > 0)
            #expect(!outcomes.contains { $0.runCount > 0 && $0.isSuccess })
        }
    }

    @Test func responseThatAddsVaryIsCached() async throws {
        try await SimulatedSite.run(options: options) { site in
            try await site.send([Visit()])
            let varying = SimulatedSite(SimulatedRoute(variesByLanguage: true), caches: site.caches)
            try await varying.send([.reload])
            try await ClusterClock.sleep(for: untilExpired)
            #expect(try await varying.send(Self.failing.times(6)).failureCount == 0)
        }
    }

    @Test func variantThatAddsVaryLeavesTheOtherVariants() async throws {
        try await SimulatedSite.run(options: options) { site in
            try await site.send([Visit()])
            let varying = SimulatedSite(SimulatedRoute(variesByLanguage: true), caches: site.caches)
            try await varying.send([Visit(scheme: "http")])
            #expect(try await site.send(Visit().times(3) + Visit(scheme: "http").times(3)).runCount == 0)
        }
    }

    @Test func firstVariantIsDiscardedIfInvalidatedDuringItsHandler() async throws {
        try await SimulatedSite.run(SimulatedRoute(variesByLanguage: true), options: options) { site in
            async let first = site.send([Visit()])
            try await ClusterClock.sleep(for: .milliseconds(100))
            await site.changeByTag("/page")
            _ = try await first
            #expect(try await site.send([Visit()])[0].source?.version == 1)
        }
    }

    @Test(arguments: [Visit(), failing]) func expiredListKeepsItsVariants(visit: Visit) async throws {
        try await SimulatedSite.run(SimulatedRoute(variesByLanguage: true), options: options) { site in
            let german = Visit(headers: [.acceptLanguage: "de"])
            try await site.send(Visit().times(2) + german.times(2))
            let key = try #require(ResponseCache.key("shop", "/page"))
            let list = try #require(try await site.caches[0].pages.get(key))
            try await site.caches[0].pages.set(key, list, ttl: .seconds(1))
            try await ClusterClock.sleep(for: untilExpired)
            #expect(try await site.send([visit]).failureCount == 0)
            #expect(try await site.send(german.with(.throwsError).times(3)).failureCount == 0)
        }
    }

    @Test func variantsFromALaggingDatabaseEndWithTheLag() async throws {
        let options = CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: .seconds(600), sourceLag: .seconds(3))
        try await SimulatedSite.run(SimulatedRoute(variesByLanguage: true), options: options) { site in
            let german = Visit(headers: [.acceptLanguage: "de"])
            await site.caches[0].invalidate("/page", host: "shop")
            try await site.send([Visit(), german])
            #expect(try await site.send([german]).runCount == 0)

            try await ClusterClock.sleep(for: untilExpired)
            #expect(try await site.send([Visit()]).runCount == 1)
            #expect(try await site.send([german]).runCount == 1)
        }
    }
}
#endif
