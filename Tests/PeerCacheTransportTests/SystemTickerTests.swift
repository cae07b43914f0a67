import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheTransport

@Suite(.realTime, .timeLimit(.minutes(1))) struct SystemTickerTests {
    @Test func unusedTickerStopsAndStartsAgain() async throws {
        let ticker = SystemTicker()
        for _ in 0..<2 {
            let tick = ClusterClock.nextTick(after: ClusterClock.monotonicNow)
            async let other: Void = ticker.wait(for: tick)
            await ticker.wait(for: tick)
            #expect(ClusterClock.monotonicNow >= tick)
            await other
            while ticker.isRunning {
                try await SystemTimer.sleep(for: .milliseconds(20))
            }
        }
    }
}
