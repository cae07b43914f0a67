import PeerCacheTransport
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct SilenceLimitTests {
    private let limit = SilenceLimit(40, from: 100)

    private func expiry(receivedAt: Int64, probed: Int64) -> Int64? {
        (100...1_000).first { limit.isExceeded(by: .init(lastReceived: receivedAt, probedAt: probed), now: $0) }
    }

    @Test func probeIsDueAfterAQuarterOfTheLimit() {
        #expect([109, 110].map { limit.needsProbe(lastReceived: 0, now: $0) } == [false, true])
        #expect([139, 140].map { limit.needsProbe(lastReceived: 130, now: $0) } == [false, true])
    }

    @Test func limitCountsFromTheStartOrTheLastSignOfLife() {
        #expect(expiry(receivedAt: 0, probed: 110) == 140)
        #expect(expiry(receivedAt: 130, probed: 140) == 170)
    }

    @Test func lateProbeStillGetsHalfOfTheLimit() {
        #expect(expiry(receivedAt: 0, probed: 500) == 520)
    }
}
