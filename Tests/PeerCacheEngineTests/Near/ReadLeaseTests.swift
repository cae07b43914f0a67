import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests near-cache entries that must never be stale. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReadLeaseTests {
    @Test(arguments: [0, 1]) func changeOutlastsTheLeaseOfACutOffReaderOnce(caller: Int) async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .cacheOnly())
            try near.setLink(isBlocked: true)
            let first = try await NearCluster.duration { try await near.caches[caller].remove(near.key) }
            #expect(near.reader.nearValue(near.key) == nil)
            #expect(first < .milliseconds(500))

            let second = try await NearCluster.duration { try await near.caches[caller].remove(near.keys[1]) }
            #expect(near.reader.nearValue(near.keys[1]) == nil)
            #expect(second < .milliseconds(10))
            try near.setLink(isBlocked: false)
        }
    }

    @Test func changeEndsAsSoonAsASlowReaderAcknowledges() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .cacheOnly())
            try near.setLink(isBlocked: true)
            async let duration = NearCluster.duration { try await near.owner.remove(near.key) }
            try await ClusterClock.sleep(for: .milliseconds(240))
            try near.setLink(isBlocked: false)
            #expect(try await duration < .milliseconds(260))
        }
    }

    @Test func sickReaderGetsNoLease() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .cacheOnly())
            try near.setLink(isBlocked: true)
            try await near.owner.remove(near.keys[1])
            try await ClusterClock.sleep(for: .milliseconds(300))
            try near.setLink(isBlocked: false)
            for _ in 0..<10 {
                try await near.reader.expect(near.key, "old")
                #expect(near.reader.nearValue(near.key) == nil)
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            try await eventually("the reader has a lease again") {
                _ = try await near.reader.get(near.key)
                return near.reader.nearValue(near.key) != nil
            }
        }
    }

    /// The other peers replace an owner behind a rejecting firewall after half a second.
    @Test func leaseEndsBeforeAnotherPeerReplacesTheOwner() async throws {
        try await withTestCluster(5, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let near = try await NearCluster(peers, options: .cacheOnly())
            async let division: Void = cluster.divide([peers[0], peers[2]])
            try await eventually("the majority has removed the key") {
                _ = near.reader.nearValue(near.key)
                _ = near.owner.nearValue(near.key)
                guard near.writer.untyped.cluster.routing.placement.index(of: peers[0].cluster.me) == nil else { return false }
                return (try? await near.writer.remove(near.key)) != nil
            }
            #expect(near.reader.nearValue(near.key) == nil)
            #expect(near.owner.nearValue(near.key) == nil)
            try await division
            try await cluster.heal()
        }
    }

    @Test func successorOutlastsTheLeaseOfAReaderThatHasNotHeardOfTheHandoff() async throws {
        try await withTestCluster(4, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let near = try await NearCluster(peers, options: .cacheOnly())
            for index in [0, 1, 3] {
                try peers[index].setLink(to: peers[2], isBlocked: true)
            }
            async let leaving: Void = peers[0].stop()
            try await eventually("the key has moved") { peers[1].cluster.routing.placement.index(of: peers[0].cluster.me) == nil }
            try await near.writer.remove(near.key)
            #expect(near.reader.nearValue(near.key) == nil)
            for index in [0, 1, 3] {
                try peers[index].setLink(to: peers[2], isBlocked: false)
            }
            await leaving
        }
    }

    @Test func leavingReaderDelaysNoChange() async throws {
        try await withTestCluster(4, configure: { $0 = testConfiguration() }) { cluster in
            let peers = cluster.peers
            let near = try await NearCluster(peers, options: .cacheOnly())
            async let leaving: Void = peers[2].stop()
            try await eventually("the reader is leaving") { peers[0].cluster.routing.placement.index(of: peers[2].cluster.me) == nil }
            #expect(near.reader.nearValue(near.key) == nil)
            #expect(peers[0].engine.coherence.acknowledgements.request(.all, waiting: .untilLeaseEnds) == nil)
            let duration = try await NearCluster.duration { try await near.owner.remove(near.key) }
            #expect(duration < .milliseconds(50))
            await leaving
        }
    }

    /// The owner registers the reader and confirms its renewals, but grants no lease.
    @Test func entryIsNotUsedIfItsOwnerGrantsNoLease() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("near", key: Int.self, value: String.self, options: .cacheOnly())
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                script: { [.readClock: .ok][$0] },
                answer: { request, connection in
                    guard request.kind == .get || request.kind == .renewNear else { return false }
                    var response = WireResponse(id: request.id, status: .ok)
                    response.stamp = Stamp(clock: ClockReading(at: WallTime(milliseconds: 1)), origin: 1)
                    response.nearNumber = 5
                    let body = request.kind == .get ? Array("v".utf8) : NearConfirmation(number: 5, position: 1).bytes
                    body.withUnsafeBytes {
                        response.value = $0
                        connection.respond(response)
                    }
                    return true
                }
            ) { owner, _ in
                try await eventually("the owner is in the placement") { peers[0].cluster.routing.placement.index(of: owner.id) != nil }
                let routing = peers[0].cluster.routing
                let key = try #require((0..<100).first { routing.owner(cache.untyped.descriptor.hash($0.keyBytes)) == owner.id })
                for _ in 0..<20 {
                    try await cache.expect(key, "v")
                    try await ClusterClock.sleep(for: .milliseconds(50))
                }
                #expect(owner.count(of: .get) == 20)
                #expect(owner.count(of: .renewNear) > 0)
            }
        }
    }

    @Test func explicitZeroDisablesTheNearCache() async throws {
        try await withCluster(of: 2) { peers in
            var options = CacheOptions.cacheOnly()
            options.nearFor = .zero
            let caches = peers.map { $0.cache("near", key: Int.self, value: String.self, options: options) }
            try await caches[0].set(1, "value")
            for _ in 0..<20 {
                for cache in caches {
                    try await cache.expect(1, "value")
                }
                try await ClusterClock.sleep(for: .milliseconds(50))
            }
            #expect(peers.allSatisfy { $0.snapshot().nearEntries == 0 })
        }
    }

    @Test func peerThatOnlyHostsTheCacheGrantsLeasesAndWaitsForThem() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.dropFirst().map { $0.cache("near", key: Int.self, value: String.self, options: .cacheOnly()) }
            try await eventually("the first peer hosts the cache") { peers[0].engine.caches["near"] != nil }
            let key = try #require((0..<100).first { peers[0].cluster.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) })
            try await caches[0].set(key, "old")
            try await eventually("the reader has a lease") {
                _ = try await caches[1].get(key)
                return caches[1].nearValue(key) == "old"
            }
            try peers[0].setLink(to: peers[2], isBlocked: true)
            try await caches[0].remove(key)
            #expect(caches[1].nearValue(key) == nil)
            try peers[0].setLink(to: peers[2], isBlocked: false)
        }
    }
}
