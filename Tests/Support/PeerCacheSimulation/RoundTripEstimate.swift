/// Computes TCP's retransmission timeout as Linux does in `tcp_rtt_estimator`. The timeout is the smoothed round-trip time plus four times
/// the mean deviation. The deviation decays slowly.
///
/// A lost acknowledgement makes the next round trip look longer, so under heavy loss the timeout is far above its minimum of 200 ms.
struct RoundTripEstimate {
    private static let least: Int64 = 200_000_000
    static let timeoutMax: Int64 = 120_000_000_000

    private(set) var smoothed: Int64 = 1_000_000
    private var deviation: Int64 = 2_000_000  // Four times the mean deviation.
    private var deviationMax = least
    private var variance = least
    /// The estimate decays once per round trip. The current round trip ends when the segment with this number is acknowledged.
    private var roundEnd = 0

    /// The timeout before backoff, in nanoseconds.
    var timeout: Int64 { smoothed + variance }

    func timeout(backoff: Int) -> Int64 {
        min(Self.timeoutMax, timeout << Int64(min(backoff, 10)))
    }

    mutating func sample(_ roundTrip: Int64, acknowledged: Int, next: Int) {
        var error = roundTrip - smoothed
        smoothed += error / 8
        if error < 0 {
            error = -error - deviation / 4
            if error > 0 {
                error /= 8
            }
        } else {
            error -= deviation / 4
        }
        deviation += error
        if deviation > deviationMax {
            deviationMax = deviation
            variance = max(variance, deviationMax)
        }
        if acknowledged > roundEnd {
            if deviationMax < variance {
                variance -= (variance - deviationMax) / 4
            }
            roundEnd = next
            deviationMax = Self.least
        }
    }
}
