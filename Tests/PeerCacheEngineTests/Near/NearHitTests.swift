import CPeerCacheAllocationCounter
import PeerCache
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the cost of a near-cache hit.
@Suite(.realTime, .timeLimit(.minutes(2))) struct NearHitTests {
    static let isCounting = peercache_test_allocations() >= 0

    /// To prove that the counter detects allocations, the test also measures a lookup that copies the key.
    @Test(.enabled(if: isCounting, "allocations cannot be counted here")) func nearHitDoesNotAllocate() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .seconds(3600))
            // Register the caches on all peers. If the owner does not know a cache, the caller loads the key and does not store it.
            let numbers = peers.map { $0.cache("numbers", key: Int.self, value: String.self, options: options) { "value \($0)" } }[0]
            let names = peers.map { $0.cache("names", key: String.self, value: [UInt8].self, options: options) { Array($0.utf8) } }[0]
            let name = "a key that is longer than a small string"
            // No near-cache entries are created until the slot transfers for the new caches have finished.
            try await eventually("both keys are in the near cache") {
                _ = try await (numbers.get(7), names.get(name))
                let (first, second) = try await (numbers.explain(7), names.explain(name))
                return first.hasNearCopy && second.hasNearCopy
            }
            _ = try await numbers.get(7)
            #expect(allocations { numbers.peek(7) != nil } == 0)
            #expect(allocations { names.peek(name) != nil } == 0)
            #expect(allocations { names.peek(String(decoding: Array(name.utf8), as: UTF8.self)) != nil } >= 1000)

            // `get` does not suspend on a near-cache hit, so the task stays on this thread and the per-thread count is valid.
            var hits = 0
            var counted: Int64 = 0
            for _ in 0..<2 {  // Only the second round counts, because the first allocates memory for the task itself.
                let before = peercache_test_allocations()
                for _ in 0..<1000 {
                    if try await numbers.get(7) != nil {
                        hits += 1
                    }
                }
                counted = peercache_test_allocations() - before
            }
            #expect(hits == 2000)
            #expect(counted == 0)
        }
    }

    /// Returns the number of allocations on this thread during 1,000 calls of `hit`.
    private func allocations(_ hit: () -> Bool) -> Int64 {
        let before = peercache_test_allocations()
        var hits = 0
        for _ in 0..<1000 where hit() {
            hits += 1
        }
        let counted = peercache_test_allocations() - before
        #expect(hits == 1000)
        return counted
    }
}
