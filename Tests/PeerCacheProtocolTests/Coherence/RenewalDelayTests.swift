import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct RenewalDelayTests {
    /// Returns the delay of each renewal in milliseconds.
    private func delays(_ renewals: [(sentAt: Int64, arrivedAt: Int64)]) -> [Int64] {
        var estimator = RenewalDelay()
        return renewals.map { renewal in
            let sentAt = MonotonicTime(milliseconds: renewal.sentAt)
            return estimator.measure(sentAt: sentAt, now: MonotonicTime(milliseconds: renewal.arrivedAt)).milliseconds
        }
    }

    @Test func onlyALateRenewalHasADelay() {
        #expect(delays([(0, 7_000), (100, 7_120), (200, 7_520), (900, 7_920), (60_000, 67_000)]) == [0, 0, 300, 0, 0])
    }

    @Test func lastingDelayBecomesTheUsualOne() {
        #expect(delays([(0, 1_000), (100, 2_100), (1_100, 3_100), (1_200, 3_200)]) == [0, 400, 0, 0])
    }

    @Test func anyTimeIsAccepted() {
        #expect(delays([(.max, 1_000), (.min, 1_100), (0, 1_200), (.max, 1_300)]).allSatisfy { (0...400).contains($0) })
    }
}
