import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests writes, cancellation and shutdown while several callers share a fallback load.
@Suite(.simulated, .timeLimit(.minutes(2))) struct LocalLoadTests {
    private typealias Read = Task<String?, any Error>

    private static let loadTime = Duration.seconds(2)
    /// Long enough for a new read to reach the shared load.
    private static let arrivalTime = Duration.milliseconds(200)

    private let rows = Rows()

    private func loadRow() async throws -> String? {
        let row = rows.query(0)
        try await ClusterClock.sleep(for: Self.loadTime)
        return row
    }

    // MARK: Writes

    /// The long `nearFor` keeps a load's age from causing another load.
    private func makeCache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .seconds(10))) { _ in try await loadRow() }
    }

    private func startLocalLoad(in cache: Cache<Int, String>) async throws -> Read {
        let key = cache.untyped.descriptor.key(0.keyBytes)
        let read = Read {
            let outcome = try await cache.untyped.fallbackLoader.loadLocally(key)
            guard case .found(let found?) = outcome else { return nil }
            return String(buffer: found.bytes)
        }
        try await ClusterClock.sleep(for: Self.arrivalTime)
        return read
    }

    @Test func unrelatedWritesStartNoConcurrentLoad() async throws {
        try await withCluster(of: 2) { peers in
            let cache = peers.map(makeCache)[0]
            let descriptor = cache.untyped.descriptor
            // Writes are tracked by the low byte of the hash, so only a key that shares this byte can disturb the load.
            let lowByte = UInt8(truncatingIfNeeded: descriptor.hash(0.keyBytes))
            let collision = (1..<100_000).first { key in
                let hash = descriptor.hash(key.keyBytes)
                return UInt8(truncatingIfNeeded: hash) == lowByte && !peers[0].cluster.routing.isOwned(hash)
            }
            let otherKey = try #require(collision)
            rows.set(0, "row")

            var reads: [Read] = []
            for _ in 0..<4 {
                reads.append(try await startLocalLoad(in: cache))
                try await cache.set(otherKey, "other")
            }
            #expect(rows.queries == 1)
            for read in reads {
                #expect(try await read.value == "row")
            }
            #expect(rows.queries <= 2)
        }
    }

    /// One of the two writers owns the key.
    @Test func readAfterOwnWriteDoesNotShareAnEarlierLoad() async throws {
        try await withCluster(of: 2) { peers in
            for cache in peers.map(makeCache) {
                rows.set(0, "old")
                let earlier = try await startLocalLoad(in: cache)
                rows.set(0, "new")
                try await cache.set(0, "new")
                let later = try await startLocalLoad(in: cache)
                #expect(try await earlier.value == "old")
                #expect(try await later.value == "new")
            }
        }
    }

    // MARK: Interruptions

    /// Runs `body` while the first peer has two `getOrLoad` calls for a key of the second peer, which is paused.
    private func withSharedLoad(_ body: (TestCluster, _ holder: Read, _ waiter: Read) async throws -> Void) async throws {
        try await withTestCluster(3, configure: { $0.failureDetection = .standard }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            try await cluster.settle()
            let owner = cluster.peers[1]
            let ownedKey = (0..<1_000).first { owner.cluster.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) }
            let key = try #require(ownedKey)
            rows.set(0, "holder")
            try await cluster.pause(owner)

            let holder = Read { try await caches[0].getOrLoad(key) { try await loadRow() } }
            try await eventually("the holder is loading") { rows.queries == 1 }
            let waiter = Read { try await caches[0].getOrLoad(key) { rows.query(0) } }
            try await ClusterClock.sleep(for: Self.arrivalTime)
            try #require(rows.queries == 1)
            rows.set(0, "waiter")
            try await body(cluster, holder, waiter)
        }
    }

    @Test func cancelledHolderPassesTheLoadToAWaiter() async throws {
        try await withSharedLoad { _, holder, waiter in
            let start = ClusterClock.monotonicNow
            holder.cancel()
            await #expect(throws: CancellationError.self) { try await holder.value }
            let value = try await waiter.value
            #expect(value == "waiter")
            #expect((ClusterClock.monotonicNow - start).duration < Self.arrivalTime)
        }
    }

    @Test func stopReleasesTheWaiterAndLetsTheHolderFinish() async throws {
        try await withSharedLoad { cluster, holder, waiter in
            // A paused member would delay the handoff until the load has ended.
            try await cluster.resume(cluster.peers[1])
            await cluster.peers[0].stop()
            // The waiter runs its own closure if the cancelled load ends before the queue stops.
            do {
                let value = try await waiter.value
                #expect(value == "waiter")
            } catch let error as PeerCacheError {
                #expect(error.code == .shuttingDown)
            }
            #expect(try await holder.value == "holder")
        }
    }
}
