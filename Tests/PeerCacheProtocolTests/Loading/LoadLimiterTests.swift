import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct LoadLimiterTests {
    private func startAll(_ limiter: inout LoadLimiter) -> [Int] {
        var started: [Int] = []
        while let key = limiter.start() {
            started.append(key)
        }
        return started
    }

    @Test func atMost64LoadsRunConcurrently() {
        var limiter = LoadLimiter(count: 200)
        #expect(startAll(&limiter) == Array(0..<64))
        limiter.ended()
        #expect(startAll(&limiter) == [64])
        #expect(limiter.remainingCount == 135)
        for _ in 0..<64 {
            limiter.ended()
        }
        #expect(startAll(&limiter) == Array(65..<129))
    }

    /// The simulated peer accepts three loads at a time.
    @Test func rejectedLoadIsRetriedAfterAnotherFinishes() {
        var limiter = LoadLimiter(count: 10)
        var running = 0
        var loaded: [Int] = []
        var refusals = 0
        var runs: [Int] = []
        while true {
            while let key = limiter.start() {
                if running == 3 {
                    refusals += 1
                    limiter.ended(refused: key)
                } else {
                    running += 1
                    runs.append(key)
                }
            }
            guard !runs.isEmpty else { break }
            loaded.append(runs.removeFirst())
            running -= 1
            limiter.ended()
        }
        #expect(loaded.sorted() == Array(0..<10))
        #expect(limiter.remainingCount == 0)
        #expect(refusals <= 10, "at most one refusal per completed load")
    }

    @Test func rejectedLoadIsNotRetriedIfNoOtherIsRunning() {
        var limiter = LoadLimiter(count: 5)
        var attempts = 0
        while let key = limiter.start() {
            attempts += 1
            limiter.ended(refused: key)
        }
        #expect(attempts == 1)
        #expect(limiter.remainingCount == 5)
    }
}
