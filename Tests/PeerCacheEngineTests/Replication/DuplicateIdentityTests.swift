import MetricsTestKit
import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests two processes that have the same peer ID, which can happen when a running virtual machine is cloned.
@Suite(.simulated, .timeLimit(.minutes(2))) struct DuplicateIdentityTests {
    static let id = PeerID(high: 7, low: 8)

    private struct Duplicates {
        let third: CachePeer
        let first: CachePeer
        let second: CachePeer
        /// The events of the second peer.
        let events: AsyncStream<PeerEvent>
    }

    /// Runs `body` while two peers with the same ID, `first` and `second`, join the cluster of a third peer.
    /// - Parameter dialsFirst: If `true`, `second` is given the address of `first`. Otherwise, `second` learns it from the third peer.
    private func withDuplicates(dialsFirst: Bool, _ body: (Duplicates) async throws -> Void) async throws {
        try await withCluster(of: 1) { peers in
            let seed = try #require(peers[0].address)
            let first = try CachePeer(configuration: testConfiguration(seeds: [seed]), me: Self.id)
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await first.run() }
                try await eventually("the first peer is a member") { peers[0].snapshot().memberCount == 2 }
                let seeds = [dialsFirst ? try #require(first.address) : seed]
                let second = try CachePeer(configuration: testConfiguration(seeds: seeds), me: Self.id)
                let events = second.events
                group.addTask { try await second.run() }
                try await body(Duplicates(third: peers[0], first: first, second: second, events: events))
            }
        }
    }

    @Test(arguments: [true, false]) func laterPeerGeneratesNewID(dialsFirst: Bool) async throws {
        try await withDuplicates(dialsFirst: dialsFirst) { duplicates in
            let third = duplicates.third
            let first = duplicates.first
            let second = duplicates.second
            let peers = [third, first, second]
            let options = CacheOptions.reloadable().with(nearFor: .zero)
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            // Operations during the ID change may fail, but must not return a wrong value.
            let traffic = Task {
                var number = 0
                while !Task.isCancelled {
                    number += 1
                    try? await ClusterClock.sleep(for: .milliseconds(5))
                    do {
                        try await caches[2].set(number, "old \(number)")
                        let value = try await caches[2].get(number)
                        #expect(value == nil || value == "old \(number)")
                    } catch is PeerCacheError {} catch is CancellationError {}
                }
            }
            defer { traffic.cancel() }
            try await eventually("the second peer has a new ID", seconds: 30) { second.id != Self.id.description }
            try await eventually("three members that agree", seconds: 30) {
                peers.allSatisfy { $0.snapshot().memberCount == 3 } && Set(peers.map { $0.snapshot().placementDigest }).count == 1
            }
            traffic.cancel()
            try await traffic.value
            #expect(first.id == Self.id.description)
            let present = third.snapshot().members.filter { $0.status == "alive" || $0.status == "suspect" }
            #expect(Set(present.map(\.id)) == Set(peers.map(\.id)))
            // On a busy machine, new members may be considered unresponsive and values may be lost. An old value must never reappear.
            for number in 0..<60 {
                try await eventually("key \(number) works") {
                    guard (try? await caches[number % 3].set(number, "new \(number)")) != nil else { return false }
                    let found = try? await caches[(number + 1) % 3].get(number)
                    #expect(found != "old \(number)")
                    return found == "new \(number)"
                }
            }
            for await event in duplicates.events {
                guard case .duplicateIdentity(let old, let new) = event else { continue }
                #expect(old == Self.id.description)
                #expect(new == second.id)
                break
            }
        }
    }

    /// Every ID that the peer generates is already in use. The peer must fail instead of generating new IDs forever.
    @Test func peerStopsAfterRepeatedIDCollisions() async throws {
        try await withCluster(of: 1) { peers in
            let me = try #require(PeerID(peers[0].id))
            let metrics = TestMetrics()
            let configuration = testConfiguration(seeds: [try #require(peers[0].address)]) { $0.metricsFactory = metrics }
            let copy = try CachePeer(configuration: configuration, me: me, makePeerID: { me })
            copy.cluster.counters.add(.clockSkew)
            try await expectError(.duplicateIdentity) { try await copy.run() }
            #expect(peers[0].id == me.description)
            // The test counted one clock skew above. The peer must report it to the metrics backend only once, even though the peer has
            // tried several IDs.
            #expect(try metrics.expectCounter("peercache_clock_skews_total", [("cluster", "test")]).totalValue == 1)
        }
    }

    /// Discovery returns the peer's own address.
    @Test func peerThatDialsItselfKeepsItsID() async throws {
        let source = Source()
        let peer = try CachePeer(configuration: testConfiguration { $0.discovery = .custom(source) })
        let id = peer.id
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await peer.run() }
            try await eventually("peer listens") { peer.address != nil }
            source.address.withLock { $0 = peer.address }
            try await eventually("discovery has returned the peer's own address") { source.address.withLock { $0 == nil } }
            let other = try CachePeer(configuration: testConfiguration(seeds: [try #require(peer.address)]))
            group.addTask { try await other.run() }
            try await eventually("the other peer has joined") { peer.snapshot().memberCount == 2 }
            #expect(peer.id == id)
        }
    }

    private final class Source: PeerDiscovery {
        let address = Lock<String?>(nil)

        /// Returns the address only once, so that the test can tell that discovery has run.
        func peers() async throws -> [String] {
            address.withLock { address in
                defer { address = nil }
                return address.map { [$0] } ?? []
            }
        }
    }
}
