import Foundation
import NIOCore
@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import PeerCacheWireSamples
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Regression tests for engine defects, each with the input that triggers the defect.
@Suite(.simulated, .timeLimit(.minutes(2))) struct RegressionTests {
    /// The 64 values are too large for a batch response, so the owner sends them individually. These responses must not overflow its send
    /// queue, because an overflow closes the connection.
    @Test func manyLargeValuesAtOnceDoNotCloseTheConnection() async throws {
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(256) }) { peers in
            let caches = peers.map {
                $0.cache("large", key: Int.self, value: [UInt8].self, options: .reloadable().with(copies: 1, nearFor: .zero))
            }
            let value = [UInt8](repeating: 7, count: 512 * 1024)
            for id in 0..<64 {
                try await caches[0].set(id, value)
            }
            for cache in caches {
                let found = try await cache.getMany(0..<64)
                #expect(found.count == 64)
                #expect(found.values.allSatisfy { $0 == value })
            }
            #expect(peers.allSatisfy { $0.snapshot().peerErrors == 0 })
        }
    }

    /// A single request with 1,024 long keys would exceed the frame limit.
    @Test func manyLongKeysAreSplitAcrossRequests() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map {
                $0.cache("urls", key: String.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { "v\($0.count)" }
            }
            let keys = (0..<1500).map { "https://example.org/" + String(repeating: "x", count: 900) + "\($0)" }
            // Wait for the new cache's takeovers before reading the error counters. On a busy machine, a takeover request may time out, and
            // that timeout would be counted as an error.
            try await eventually("all slots are served") { peers.allSatisfy { $0.snapshot().slotsUnsettled == 0 } }
            let errors = peers.map { $0.snapshot().peerErrors }
            let found = try await caches[0].getMany(keys)
            #expect(found.count == 1500)
            #expect(peers.map { $0.snapshot().peerErrors } == errors)
        }
    }

    /// Cancelling a removal must not cancel its replication. Otherwise, the replica would keep the old value, and would serve that value
    /// after becoming the owner.
    @Test func cancelledRemovalIsStillReplicated() async throws {
        let options = CacheOptions.reloadable().with(nearFor: .zero)
        try await withCluster(of: 1) { peers in
            let first = peers[0].cache("c", key: Int.self, value: String.self, options: options)
            try await withRunningPeer(testConfiguration(seeds: [try #require(peers[0].address)]) { $0.leaveGrace = .zero }) { second in
                let cache = second.cache("c", key: Int.self, value: String.self, options: options)
                try await eventually("two members") {
                    (peers + [second]).allSatisfy { $0.snapshot().memberCount == 2 && $0.readiness.isReady }
                }
                for id in 0..<40 {
                    try await cache.set(id, "old")
                }
                for id in 0..<40 {
                    let removal = Task { try await cache.remove(id) }
                    removal.cancel()
                    // The removal either throws a cancellation error or takes effect on all replicas.
                    if case .failure = await removal.result {
                        try await cache.remove(id)
                    }
                }
                for id in 0..<40 {
                    try await cache.expect(id, nil)
                }
            }
            try await eventually("the second peer has left") { peers[0].snapshot().memberCount == 1 }
            for id in 0..<40 {
                try await first.expect(id, nil)
            }
        }
    }

    /// One peer has not registered the cache, so it lacks the cache's writes. The owner must not mark that peer as out of sync. Otherwise,
    /// that peer would repeatedly fetch its slots again, including the entries of all other caches.
    @Test func peerWithoutTheCacheIsNotMarkedOutOfSync() async throws {
        try await withCluster(of: 2) { peers in
            let new = peers[0].cache("new", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
            let acked = peers[0].cache("acked", key: Int.self, value: String.self, options: .cacheOnly().with(nearFor: .zero))
            let cluster = peers[0].cluster
            let hash = new.untyped.descriptor.hash
            let key = try #require((0..<100).first { cluster.table.routing.owner(hash($0.keyBytes)) == cluster.me })
            try await new.set(key, "v")
            #expect(peers[0].snapshot().slotsDirty == 0)
            #expect(peers[1].snapshot().slotsUnsettled == 0)
            let ackedKey = try #require(
                (0..<100).first { cluster.table.routing.owner(acked.untyped.descriptor.hash($0.keyBytes)) == cluster.me }
            )
            try await acked.set(ackedKey, "v")
            #expect(peers[0].snapshot().slotsDirty == 0)
            #expect(peers[1].snapshot().slotsUnsettled == 0)
        }
    }

    private struct SlowDiscovery: PeerDiscovery {
        let address: String
        var delay = Duration.milliseconds(500)

        func peers() async throws -> [String] {
            try await ClusterClock.sleep(for: delay)
            return [address]
        }
    }

    /// A discovery source that fails on the first call. Later results include an address that cannot be parsed.
    private final class FailingDiscovery: PeerDiscovery {
        private let address: String
        private let callCount = Lock(0)

        init(address: String) {
            self.address = address
        }

        func peers() async throws -> [String] {
            let count = callCount.withLock { calls in
                calls += 1
                return calls
            }
            if count == 1 {
                throw POSIXError(.ECONNREFUSED)
            }
            return ["nothing of the kind", address]
        }
    }

    /// If the peer started alone after a discovery failure, its removals would not reach the cluster. The removed values would reappear
    /// once the peer joined.
    @Test func peerDoesNotStartAloneWhenDiscoveryFails() async throws {
        let options = CacheOptions.reloadable().with(nearFor: .zero)
        try await withCluster(of: 1) { peers in
            let first = peers[0].cache("c", key: Int.self, value: String.self, options: options)
            for id in 0..<40 {
                try await first.set(id, "old")
            }
            let address = try #require(peers[0].address)
            let configuration = testConfiguration {
                $0.discovery = .custom(FailingDiscovery(address: address))
                $0.requestTimeout = .seconds(20)
            }
            try await withRunningPeer(configuration) { second in
                let cache = second.cache("c", key: Int.self, value: String.self, options: options)
                #expect(!second.readiness.isReady)
                for id in 0..<40 {
                    try await cache.remove(id)
                }
                for id in 0..<40 {
                    try await first.expect(id, nil)
                }
            }
        }
    }

    /// A new peer must not store writes before it has found the cluster. Such writes would never reach the other peers and would be lost.
    @Test func writesDuringDiscoveryReachTheCluster() async throws {
        let options = CacheOptions.reloadable().with(nearFor: .zero)
        try await withCluster(of: 1) { peers in
            let first = peers[0].cache("c", key: Int.self, value: String.self, options: options)
            for id in 0..<40 {
                try await first.set(id, "old")
            }
            let address = try #require(peers[0].address)
            let configuration = testConfiguration { $0.discovery = .custom(SlowDiscovery(address: address)) }
            try await withRunningPeer(configuration) { second in
                let cache = second.cache("c", key: Int.self, value: String.self, options: options)
                #expect(!second.readiness.isReady)
                for id in 0..<40 {
                    try await cache.set(id, "new")
                }
                for id in 0..<40 {
                    try await first.expect(id, "new")
                }
            }
        }
    }

    /// Other peers may contact a new peer that is still running discovery. The new peer must not act as the owner of all keys. It would
    /// report misses for values that the other peers store, and it would acknowledge writes that no other peer has.
    @Test func peerDoesNotActAsOwnerDuringDiscovery() async throws {
        let discovery = SlowDiscovery(address: "\(ClosedPorts.first)", delay: .seconds(60))
        try await withRunningPeer(testConfiguration { $0.discovery = .custom(discovery) }) { newcomer in
            _ = newcomer.cache("c", key: Int.self, value: String.self, options: .reloadable())
            let address = try #require(newcomer.address)
            let caller = try CachePeer(configuration: testConfiguration(seeds: [address]) { $0.role = .observer })
            let cache = caller.cache("c", key: Int.self, value: String.self, options: .reloadable())
            let run = Task { try await caller.run() }
            defer { run.cancel() }
            try await eventually("the caller knows the new peer") { caller.snapshot().members.count == 1 }
            for isStopping in [false, true] {
                if isStopping {
                    newcomer.cluster.lifecycle.stop(newcomer.transport)
                }  // The peer stops before it has found another peer.
                for request in [Request.get(loadedBy: .owner), .write(start: .zero, fence: .zero, usesNear: false)] {
                    let message = cache.untyped.descriptor.message(request, key: 1.keyBytes)
                    let response = await caller.cluster.call(newcomer.cluster.me, message, timeout: RequestTimeout(.seconds(10)))
                    #expect(response.status == .notOwner, "stopping: \(isStopping)")
                }
            }
        }
    }

    /// A reference cycle between the transport and the membership layer would also keep the store alive.
    @Test func peerIsDeallocatedAfterRunning() async throws {
        weak var store: ByteStore?
        weak var cluster: Cluster?
        func run() async throws {
            try await withRunningPeer(testConfiguration()) { peer in
                store = peer.engine.store
                cluster = peer.cluster
                let cache = peer.cache("c", key: Int.self, value: String.self) { "row \($0)" }
                try await cache.expect(1, "row 1")
            }
        }
        try await run()
        try await eventually("the store and the cluster are deallocated") { store == nil && cluster == nil }
    }

    /// A deploy changes the value's encoding. The owner still runs the old version, so the caller cannot decode the owner's value. The
    /// caller must treat that value as a miss instead of throwing an error.
    @Test func undecodableValuesAreLoadedByTheCaller() async throws {
        struct Unreadable: Error {}
        let old = ValueCodec<String>(name: "v", encode: { ByteBuffer(string: "1" + $0) }, decode: { String(buffer: $0) })
        let new = ValueCodec<String>(
            name: "v",
            encode: { ByteBuffer(string: "2" + $0) },
            decode: { buffer in
                guard buffer.getString(at: buffer.readerIndex, length: 1) == "2" else { throw Unreadable() }
                return String(buffer: buffer)
            }
        )
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .zero)
            let before = peers[0].cache("c", key: Int.self, value: String.self, codec: old, options: options) { "row \($0)" }
            let after = peers[1].cache("c", key: Int.self, value: String.self, codec: new, options: options) { "row \($0)" }
            for id in 0..<20 {
                _ = try await before.get(id)
            }
            for id in 0..<20 {
                let value = try await after.get(id)
                #expect(value?.hasSuffix("row \(id)") == true)
            }
        }
    }
}
