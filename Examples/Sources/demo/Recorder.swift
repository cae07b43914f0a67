import Histogram
import Synchronization

/// Records the outcomes and latencies of the requests to one shop. The traffic generator writes the records. The live table and the checks
/// read them.
final class Recorder: Sendable {
    /// The statistics since the last call to `takeInterval`.
    struct Interval {
        var requests = 0
        var failures = 0
        var millisecondsP50 = 0.0
        var millisecondsP99 = 0.0
    }

    /// The statistics since the shop started.
    struct Totals: Sendable {
        var requests = 0
        var failures = 0
        /// The reasons for the first few failures, which checks include in their descriptions.
        var reasons: [String] = []
    }

    private struct State {
        var interval = Interval()
        var totals = Totals()
        // Latencies are in microseconds, up to one minute, with a precision of 1 %.
        var latencies = Histogram<UInt32>(highestTrackableValue: 60_000_000, numberOfSignificantValueDigits: .two)
    }

    private static let reasonsMax = 5
    private let state = Mutex(State())

    func success(after duration: Duration) {
        let microseconds = UInt64(max(1, min(60_000_000, duration / .microseconds(1))))
        state.withLock { state in
            state.interval.requests += 1
            state.totals.requests += 1
            state.latencies.record(microseconds)
        }
    }

    func failure(_ reason: String) {
        state.withLock { state in
            state.interval.failures += 1
            state.totals.failures += 1
            if state.totals.reasons.count < Self.reasonsMax {
                state.totals.reasons.append(reason)
            }
        }
    }

    var totals: Totals { state.withLock { $0.totals } }

    func takeInterval() -> Interval {
        state.withLock { state in
            var interval = state.interval
            if state.latencies.totalCount > 0 {
                interval.millisecondsP50 = Double(state.latencies.valueAtPercentile(50)) / 1_000
                interval.millisecondsP99 = Double(state.latencies.valueAtPercentile(99)) / 1_000
            }
            state.interval = Interval()
            state.latencies.reset()
            return interval
        }
    }
}
