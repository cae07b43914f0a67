import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct DropReasonTests {
    @Test func ownerAndOtherPeersExplainAReleasedValue() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: String.self, options: .reloadable()) }
            let key = 1
            try await caches[0].set(key, "row")
            #expect(try await caches[0].explain(key).dropReason == nil)
            for cache in caches {
                let slot = Slot(hash: cache.untyped.descriptor.hash(key.keyBytes))
                cache.untyped.entries.store.release(slot) { _ in true }
            }
            for cache in caches {
                let explanation = try await cache.explain(key)
                #expect(explanation.dropReason == "slot_released")
                #expect(explanation.description.contains("slot_released"))
            }
        }
    }
}
