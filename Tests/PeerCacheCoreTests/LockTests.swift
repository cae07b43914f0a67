import Foundation
import PeerCacheCore
import PeerCacheTestTraits
import Testing

@Suite(.realTime) struct LockTests {
    /// Each thread holds the lock for longer than the others spin, so they go to sleep.
    @Test func spinningCallerWaitsForASlowHolder() {
        let threads = 4
        let increments = 20
        let count = Lock(0)
        DispatchQueue.concurrentPerform(iterations: threads) { _ in
            for _ in 0..<increments {
                count.withLockAfterSpinning { count in
                    let before = count
                    Thread.sleep(forTimeInterval: 0.0005)
                    count = before + 1
                }
            }
        }
        #expect(count.withLock { $0 } == threads * increments)
    }
}
