import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct BatchLoadLimiterTests {
    @Test func batchLoaderGetsAllKeysOfRequestAtOnce() {
        var limiter = LoadLimiter(count: 1_000, batch: 500)
        var started = 0
        while limiter.start() != nil {
            started += 1
        }
        #expect(started == 1_000)
    }
}
