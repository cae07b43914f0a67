import CPeerCacheAllocationCounter
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that the memory of the caches themselves counts towards `memory`.
@Suite(.simulated, .timeLimit(.minutes(3))) struct CacheOverheadTests {
    private func register(_ number: Int, on peer: CachePeer) -> Cache<Int, String> {
        peer.cache("cache-\(number)", key: Int.self, value: String.self) { "row \($0)" }
    }

    @Test(.enabled(if: peercache_test_allocations() >= 0)) func storeIsChargedForWhatEmptyCachesAllocate() throws {
        let peer = try CachePeer.alone()
        for number in 0..<64 {
            _ = register(number, on: peer)
        }
        let count = 256
        let storeBytesBefore = peer.snapshot().storeBytes
        let heapBytesBefore = peercache_test_retained_bytes()
        for number in 64..<64 + count {
            _ = register(number, on: peer)
        }
        let heapBytes = Int(peercache_test_retained_bytes() - heapBytesBefore) / count
        let chargedBytes = (peer.snapshot().storeBytes - storeBytesBefore) / count
        #expect(heapBytes > 0)
        #expect(heapBytes <= chargedBytes)
    }

    @Test func cachesThatWouldFillHalfOfTheStoreAreRefused() async throws {
        let configuration = testConfiguration { configuration in
            configuration.memory = .megabytes(8)
            configuration.logger.logLevel = .critical
        }
        let peer = try CachePeer(configuration: configuration)
        let caches = (0..<200).map { register($0, on: peer) }
        try #require(caches.count { $0.untyped.descriptor.failure == nil } == 160)
        let error = try await expectError(.invalidConfiguration) { try await peer.start() }
        #expect(error?.message.contains("`memory`") == true)
    }

    @Test func peerWithoutRoomToHostACacheLogsAnError() async throws {
        let log = RecordedLog()
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.memory = .megabytes(8)
            configuration.logger = log.logger
        }
        try await withTestCluster(1, configure: configure) { cluster in
            let types = CacheTypes.hosted(fingerprint: 1, isVersioned: false)
            for number in 0...160 {
                _ = cluster.peers[0].register("cache-\(number)", options: .reloadable(), types: types, loader: nil)
            }
            #expect(log.lines.contains { $0.hasPrefix("error Registration was refused") })
        }
    }

    @Test func cacheThatIsRegisteredInAFullStoreWorks() async throws {
        let peer = try CachePeer.alone { $0.memory = .megabytes(8) }
        let filler = register(0, on: peer)
        let value = String(repeating: "x", count: 4_000)
        for key in 0..<2_000 {
            try await filler.set(key, value)
        }
        for number in 1..<160 {
            try await register(number, on: peer).expect(1, "row 1")
        }
        #expect(peer.snapshot().storeBytes <= peer.snapshot().storeBytesMax)
    }
}
