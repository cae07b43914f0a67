import PeerCacheSimulation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Compares the simulated streams with real connections that were measured on Linux. The results may differ by at most 5 percentage points.
@Suite(.parallel) struct StreamStatisticsTests {
    private static let seed = Seeds.chosen(1...1)[0]

    private func expect(_ measured: Int, near percent: Double, _ what: String) {
        let actual = Double(measured) / 1_000
        #expect(abs(actual - percent) <= 5, "\(what): \(actual) % instead of \(percent) %, PEERCACHE_SEED=\(Self.seed)")
    }

    @Test func probesOnOneConnectionAreDelayedAsMeasured() {
        let few = StreamMeasurements.probes(20_000, lossPercent: 5, seed: Self.seed)
        expect(few.fast, near: 99.5, "answered within 300 ms at 5 % loss")
        #expect(few.slow <= 100, "not answered within 1 s at 5 % loss: \(few.slow) per 100,000, measured 40, PEERCACHE_SEED=\(Self.seed)")
        let many = StreamMeasurements.probes(20_000, lossPercent: 30, seed: Self.seed)
        expect(many.fast, near: 56, "answered within 300 ms at 30 % loss")
        expect(many.slow, near: 31, "not answered within 1 s at 30 % loss")
    }

    @Test func freshDialsAreAnsweredAsMeasured() {
        expect(StreamMeasurements.freshDials(4, rounds: 5_000, lossPercent: 30, seed: Self.seed), near: 88, "one of four dials")
        expect(StreamMeasurements.freshDials(7, rounds: 5_000, lossPercent: 30, seed: Self.seed), near: 96, "one of seven dials")
    }

    @Test func withoutLossEveryProbeIsAnsweredAtOnce() {
        let none = StreamMeasurements.probes(1_000, lossPercent: 0, seed: Self.seed)
        #expect(none.fast == 100_000)
        #expect(none.slow == 0)
    }
}
