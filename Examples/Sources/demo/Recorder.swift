import Histogram
import Synchronization

/// Records the outcomes and latencies of the requests to one shop. The traffic generator writes the records. The live table and the checks
/// read them.
final class Recorder: Sendable {
    /// The statistics since the last call to `takeInterval`.
    struct Interval {
        var requests = 0
        var failures = 0
        var latencyP50 = Duration.zero
        var latencyP99 = Duration.zero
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
        /// The latencies in microseconds, with a precision of 1 %.
        var latencies = Histogram<UInt32>(highestTrackableValue: Recorder.microseconds(latencyMax), numberOfSignificantValueDigits: .two)
    }

    private static let reasonsMax = 5
    private static let latencyMax = Duration.seconds(60)

    private let state = Mutex(State())

    func success(after duration: Duration) {
        let microseconds = max(1, Self.microseconds(min(duration, Self.latencyMax)))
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
                interval.latencyP50 = .microseconds(state.latencies.valueAtPercentile(50))
                interval.latencyP99 = .microseconds(state.latencies.valueAtPercentile(99))
            }
            state.interval = Interval()
            state.latencies.reset()
            return interval
        }
    }

    private static func microseconds(_ duration: Duration) -> UInt64 {
        UInt64(duration / .microseconds(1))
    }
}
