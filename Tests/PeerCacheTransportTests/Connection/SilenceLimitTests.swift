import PeerCacheCore
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct SilenceLimitTests {
    private let limit = SilenceLimit(.nanoseconds(40), from: MonotonicTime(nanoseconds: 100))

    private func expiry(receivedAt: Int64, probed: Int64) -> Int64? {
        (100...1_000).first {
            limit.isExceeded(
                by: .init(lastAnswered: MonotonicTime(nanoseconds: receivedAt), probedAt: MonotonicTime(nanoseconds: probed)),
                now: MonotonicTime(nanoseconds: $0)
            )
        }
    }

    @Test func probeIsDueAfterAQuarterOfTheLimit() {
        #expect(
            [MonotonicTime(nanoseconds: 109), MonotonicTime(nanoseconds: 110)].map { limit.needsProbe(lastAnswered: .zero, now: $0) } == [
                false, true,
            ]
        )
        #expect(
            [MonotonicTime(nanoseconds: 139), MonotonicTime(nanoseconds: 140)].map {
                limit.needsProbe(lastAnswered: MonotonicTime(nanoseconds: 130), now: $0)
            } == [false, true]
        )
    }

    @Test func limitCountsFromTheStartOrTheLastSignOfLife() {
        #expect(expiry(receivedAt: 0, probed: 110) == 140)
        #expect(expiry(receivedAt: 130, probed: 140) == 170)
    }

    @Test func lateProbeStillGetsHalfOfTheLimit() {
        #expect(expiry(receivedAt: 0, probed: 500) == 520)
    }
}
