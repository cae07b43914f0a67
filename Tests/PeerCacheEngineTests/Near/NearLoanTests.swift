import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTesting

/// Tests that the near cache borrows the store's unused memory, and gives it back.
@Suite(.simulated, .timeLimit(.minutes(3))) struct NearLoanTests {
    private static let memory = CachePeerConfiguration.ByteCount.megabytes(16)
    private static let ownShare = MemoryBudget(totalBytes: memory.bytes).nearBytes
    private static let value = [UInt8](repeating: 1, count: 8_000)
    /// These values take 1.3 times the near cache's own share.
    private static let hotKeys = 0..<300

    private func withPeers(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(count, configure: { $0.memory = Self.memory }) { try await body($0) }
    }

    /// Reads the hot keys until the near cache has adjusted, and returns its cost.
    @discardableResult
    private func readHotKeys(on peer: CachePeer) async throws -> Int {
        let options = CacheOptions.reloadable().with(nearFor: .seconds(3_600))
        let cache = peer.cache("hot", key: Int.self, value: [UInt8].self, options: options) { _ in Self.value }
        for _ in 0..<2 {
            for key in Self.hotKeys {
                _ = try await cache.get(key)
            }
            try await ClusterClock.sleep(for: .milliseconds(200))
        }
        return peer.engine.coherence.near.usage.cost
    }

    private func filler(on peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("filler", key: Int.self, value: [UInt8].self, options: .reloadable().with(copies: 1, nearFor: .zero))
    }

    private func leaveGapsInTheStore(of peer: CachePeer) async throws {
        let filler = filler(on: peer)
        let keys = 0..<3_000
        for key in keys {
            try await filler.set(key, [UInt8](repeating: 1, count: 900))
        }
        for key in keys where !key.isMultiple(of: 4) {
            try await filler.remove(key)
        }
    }

    @Test func nearCacheHoldsMoreThanItsShareWhileTheStoreHasRoom() async throws {
        try await withPeers(1) { cluster in
            let cost = try await readHotKeys(on: cluster.peers[0])
            #expect(cost > Self.ownShare)
            #expect(cluster.peers[0].snapshot().nearEntries == Self.hotKeys.count)
        }
    }

    @Test func loanEndsBeforeTheStoreEvictsAndReturnsWhenItIsEmptied() async throws {
        try await withPeers(1) { cluster in
            let peer = cluster.peers[0]
            let filler = filler(on: peer)
            try await readHotKeys(on: peer)
            var key = 0
            while peer.snapshot().evictions == 0 {
                try await filler.set(key, Self.value)
                try await ClusterClock.sleep(for: .milliseconds(2))
                key += 1
            }
            #expect(peer.engine.coherence.near.usage.cost <= Self.ownShare)

            try await filler.removeAll()
            let borrowed = try await readHotKeys(on: peer) - Self.ownShare
            #expect(borrowed > 0)
            let store = peer.engine.store.memory
            #expect(store.limit - store.usedBytes >= borrowed * 3 / 2, "the store has released the pages that it lends")
        }
    }

    /// The loan grows in steps, and each step must have room for an entry of nearly the largest size.
    @Test func loanGrowsForLargeValues() async throws {
        try await withPeers(1) { cluster in
            let peer = cluster.peers[0]
            let options = CacheOptions.reloadable().with(nearFor: .seconds(3_600))
            let cache = peer.cache("large", key: Int.self, value: [UInt8].self, options: options) { _ in
                [UInt8](repeating: 1, count: 210_000)
            }
            for _ in 0..<10 {
                for key in 0..<20 {
                    _ = try await cache.get(key)
                }
                try await ClusterClock.sleep(for: .milliseconds(200))
            }
            #expect(peer.snapshot().nearEntries == 20, "they take more than twice the near cache's own share")
        }
    }

    @Test func loanWaitsToGrowAfterASlowTrim() async throws {
        try await withPeers(1) { cluster in
            let engine = cluster.peers[0].engine
            let near = engine.coherence.near
            try await leaveGapsInTheStore(of: cluster.peers[0])
            let cost = try await readHotKeys(on: cluster.peers[0])
            #expect(near.currentCostMax > cost)

            let budget = MemoryBudget(totalBytes: Self.memory.bytes)
            let clock = Mutex(MonotonicTime.zero)
            let limitsDuringTrims = Mutex<[Int]>([])
            let slowTrimmer = HeapTrimmer(
                loanBytesMax: budget.nearLoanBytesMax,
                now: { clock.withLock { $0 } },
                trimHeap: {
                    limitsDuringTrims.withLock { $0.append(near.currentCostMax) }
                    clock.withLock { $0 += .seconds(1) }
                }
            )
            let loan = NearLoan(budget: budget, store: engine.store, near: near, heapTrimmer: slowTrimmer)
            let unusedBytes = engine.store.unusedBytes
            loan.tick()
            #expect(limitsDuringTrims.withLock { $0 } == [cost])
            #expect(near.currentCostMax == cost)
            #expect(engine.store.unusedBytes == unusedBytes, "the store is not compacted for a loan that has to wait")
            #expect(near.usage.cost == cost, "the near cache keeps what it has borrowed")

            clock.withLock { $0 += .seconds(20) }
            loan.tick()
            #expect(near.currentCostMax > cost)
        }
    }

    @Test func loanIsGivenBackBeforeATrim() async throws {
        try await withPeers(1) { cluster in
            let peer = cluster.peers[0]
            let near = peer.engine.coherence.near
            try await readHotKeys(on: peer)
            let filler = filler(on: peer)
            for key in 0..<1_000 {
                try await filler.set(key, Self.value)
            }
            #expect(near.usage.cost > Self.ownShare, "the peer has not ticked since the store was filled")

            let budget = MemoryBudget(totalBytes: Self.memory.bytes)
            let limitsDuringTrims = Mutex<[Int]>([])
            let trimmer = HeapTrimmer(
                loanBytesMax: budget.nearLoanBytesMax,
                trimHeap: { limitsDuringTrims.withLock { $0.append(near.currentCostMax) } }
            )
            NearLoan(budget: budget, store: peer.engine.store, near: near, heapTrimmer: trimmer).tick()
            let limit = try #require(limitsDuringTrims.withLock { $0.first })
            #expect(limit < Self.ownShare * 11 / 10)
        }
    }

    /// The values of both peers just fit into one store.
    @Test func suddenHandoffEndsTheLoanAndEvictsNothing() async throws {
        try await withPeers(2) { cluster in
            let survivor = cluster.peers[0]
            let filler = filler(on: survivor)
            let fillerCount = 1_000
            for key in 0..<fillerCount {
                try await filler.set(key, Self.value)
            }
            let costBefore = try await readHotKeys(on: survivor)
            #expect(costBefore > Self.ownShare)

            try await cluster.stop(cluster.peers[1])
            try await ClusterClock.sleep(for: .milliseconds(200))
            #expect(survivor.snapshot().evictions == 0)
            #expect(survivor.snapshot().caches["filler"]?.entries == fillerCount)
            #expect(survivor.engine.coherence.near.currentCostMax < Self.ownShare * 11 / 10)
            #expect(survivor.engine.coherence.near.usage.cost < Self.ownShare * 11 / 10)
        }
    }

    /// The keys that move away leave gaps in all of the store's pages, but no page empty.
    @Test func loanReturnsWhenItIsNeededAfterAJoinerHasTakenKeys() async throws {
        try await withPeers(1) { cluster in
            let peer = cluster.peers[0]
            let near = peer.engine.coherence.near
            let smallValue = [UInt8](repeating: 1, count: 900)
            let filler = filler(on: peer)
            var keys: [Int] = []
            while peer.engine.store.unusedBytes > peer.engine.store.memory.limit / 32 {
                try await filler.set(keys.count, smallValue)
                keys.append(keys.count)
            }
            try await eventually("the loan has ended") { near.currentCostMax == Self.ownShare }
            #expect(peer.snapshot().evictions == 0)

            let joiner = try await cluster.add(1)[0].peer
            let joinerFiller = self.filler(on: joiner)
            try await eventually("the keys have moved", seconds: 120) { peer.engine.store.memory.entries < keys.count * 2 / 3 }
            try await ClusterClock.sleep(for: .seconds(10))
            #expect(near.currentCostMax < Self.ownShare * 11 / 10, "the store is not compacted for an empty near cache")

            for _ in 0..<10 {
                try await readHotKeys(on: peer)
            }
            #expect(peer.snapshot().nearEntries == Self.hotKeys.count)

            let values = try await joinerFiller.getMany(keys)
            #expect(values.count == keys.count)
            #expect(values.values.allSatisfy { $0 == smallValue })
        }
    }
}
