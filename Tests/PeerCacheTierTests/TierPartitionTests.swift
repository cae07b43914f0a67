import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// A peer that has been cut off from its cluster must not write its old values to the tier.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierPartitionTests: TierFixture {
    /// One peer's connection to the shared store.
    private final class Link: TierStore {
        let store: BreakableStore
        let isBlocked = Lock(false)

        init(to store: BreakableStore) {
            self.store = store
        }

        private func reachStore() throws -> BreakableStore {
            if isBlocked.withLock({ $0 }) {
                throw BreakableStore.Broken()
            }
            return store
        }

        func connect() async throws -> String {
            try await reachStore().connect()
        }

        func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
            try await reachStore().read(keys)
        }

        func write(_ entries: [TierEntry]) async throws -> [Bool] {
            try await reachStore().write(entries)
        }
    }

    let store = BreakableStore()
    let source = CountingSource()

    /// With a loader, a write succeeds although it is only queued for the tier.
    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .cacheOnly().with(nearFor: .zero)) { _ in nil }
    }

    private func tierKey(_ key: Int) -> [UInt8] {
        TierKeyFormat(cluster: "test", cache: "c").entry(key.keyBytes)
    }

    private func valueInTier(_ key: Int) -> String? {
        guard let bytes = store[tierKey(key)], let record = TierRecord(bytes) else { return nil }
        guard case .value(let value, _, _, _) = record.content else { return nil }
        return String(decoding: value, as: UTF8.self)
    }

    private func setLinksOfFirstPeer(_ peers: [CachePeer], areBlocked: Bool) throws {
        for other in peers.dropFirst() {
            try peers[0].setLink(to: other, isBlocked: areBlocked)
        }
    }

    /// Runs three peers. The first has lost the tier, has queued a value of the key that `body` receives, and has then lost its lease.
    private func withCutOffOwner(_ body: ([CachePeer], Link, Int) async throws -> Void) async throws {
        let store = store
        let links = Lock<[Link]>([])
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            let link = Link(to: store)
            links.withLock { $0.append(link) }
            configuration.tier = .store(link)
            configuration.failureDetection = .fast
        }
        try await withCluster(of: 3, configure: configure) { peers in
            let caches = peers.map { cache($0) }
            try await ClusterClock.sleep(for: .seconds(1))
            try await waitUntilFlushed(peers)
            let owned = (0..<1_000).first { peers[0].cluster.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) }
            let key = try #require(owned)
            let link = links.withLock { $0[0] }
            link.isBlocked.withLock { $0 = true }
            try await caches[0].set(key, "queued")
            #expect(valueInTier(key) == nil)
            // A successor resends the last ten seconds of writes itself.
            try await ClusterClock.sleep(for: .seconds(11))
            try setLinksOfFirstPeer(peers, areBlocked: true)
            defer { try? setLinksOfFirstPeer(peers, areBlocked: false) }
            try await eventually("the lease has lapsed") { peers[0].engine.replicator.lease.hasLapsed }
            try await body(peers, link, key)
        }
    }

    private func reconnect(_ peer: CachePeer, over link: Link) async throws {
        link.isBlocked.withLock { $0 = false }
        try await eventually("the queue is sent") { peer.tier?.isUp == true && peer.tier?.pendingCount == 0 }
    }

    @Test(arguments: [false, true]) func queuedValueDoesNotUndoARemovalByTheMajority(hasResumed: Bool) async throws {
        try await withCutOffOwner { peers, link, key in
            try await eventually("the majority has moved on", seconds: 60) { peers[1].snapshot().memberCount == 2 }
            try await ClusterClock.sleep(for: .seconds(2))
            try await cache(peers[1]).remove(key)
            if hasResumed {
                try await waitUntilResumed([peers[0]])
            }
            // The tier evicts the removal.
            store.drop(tierKey(key))
            try await reconnect(peers[0], over: link)
            #expect(valueInTier(key) == nil)
        }
    }

    @Test func withheldValueIsSentWhenThePartitionHeals() async throws {
        try await withCutOffOwner { peers, link, key in
            try await reconnect(peers[0], over: link)
            #expect(valueInTier(key) == nil)
            try setLinksOfFirstPeer(peers, areBlocked: false)
            try await eventually("the tier has the value", seconds: 60) { valueInTier(key) == "queued" }
        }
    }
}
