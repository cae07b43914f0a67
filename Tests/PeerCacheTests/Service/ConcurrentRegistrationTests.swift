import PeerCache
import PeerCacheTestTraits
import Testing

@testable import PeerCacheTestSupport

@Suite(.realTime, .timeLimit(.minutes(2))) struct ConcurrentRegistrationTests {
    /// Only one of the tasks creates the cache. The others must not use it before it has been announced to the key's owner.
    @Test func cacheIsAnnouncedBeforeAnyCallerCanUseIt() async throws {
        try await withCluster(of: 2) { peers in
            for round in 0..<20 {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for key in 0..<16 {
                        group.addTask {
                            try await peers[0].cache("cache \(round)", key: Int.self, value: Int.self, options: .reloadable()).set(key, key)
                        }
                    }
                    try await group.waitForAll()
                }
            }
            #expect(peers[1].snapshot().caches.count == 20)
        }
    }
}
