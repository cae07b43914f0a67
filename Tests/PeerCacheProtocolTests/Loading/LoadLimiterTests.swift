import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct LoadLimiterTests {
    private func startAll(_ pace: inout LoadLimiter) -> [Int] {
        var started: [Int] = []
        while let key = pace.start() { started.append(key) }
        return started
    }

    @Test func atMost64LoadsRunConcurrently() {
        var pace = LoadLimiter(count: 200)
        #expect(startAll(&pace) == Array(0..<64))
        pace.ended()
        #expect(startAll(&pace) == [64])
        #expect(pace.remainingCount == 135 && !pace.isIdle)
        for _ in 0..<64 { pace.ended() }
        #expect(startAll(&pace) == Array(65..<129))
    }

    /// The simulated peer accepts three loads at a time.
    @Test func rejectedLoadIsRetriedAfterAnotherFinishes() {
        var pace = LoadLimiter(count: 10), running = 0, loaded: [Int] = [], refusals = 0
        var runs: [Int] = []
        while true {
            while let key = pace.start() {
                if running == 3 {
                    refusals += 1
                    pace.ended(refused: key)
                } else {
                    running += 1
                    runs.append(key)
                }
            }
            guard !runs.isEmpty else { break }
            loaded.append(runs.removeFirst())
            running -= 1
            pace.ended()
        }
        #expect(loaded.sorted() == Array(0..<10))
        #expect(pace.isIdle && pace.remainingCount == 0)
        #expect(refusals <= 10, "one for each load that ended, at most")
    }

    @Test func rejectedLoadIsNotRetriedIfNoOtherIsRunning() {
        var pace = LoadLimiter(count: 5), tries = 0
        while let key = pace.start() {
            tries += 1
            pace.ended(refused: key)
        }
        #expect(tries == 1 && pace.isIdle && pace.remainingCount == 5)
    }
}
