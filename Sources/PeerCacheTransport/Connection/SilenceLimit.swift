/// How long a request waits for a peer that sends nothing at all.
///
/// A read needs a long timeout, because the key's owner may still be loading the value. This shorter limit lets the read fail quickly if
/// the owner is unresponsive. Well before the limit is reached, the connection sends a liveness probe, which a responsive peer answers at
/// once. All times are monotonic nanoseconds.
package struct SilenceLimit: Sendable {
    /// An unanswered probe.
    package struct Silence: Sendable {
        /// When the peer last sent anything.
        let lastReceived: Int64
        let probedAt: Int64

        package init(lastReceived: Int64, probedAt: Int64) {
            self.lastReceived = lastReceived
            self.probedAt = probedAt
        }
    }

    private let start: Int64
    let duration: Int64

    package init(_ duration: Int64, from start: Int64) {
        self.duration = duration
        self.start = start
    }

    /// Whether the peer has been silent for a quarter of the limit, which leaves it enough time to answer a probe.
    package func needsProbe(lastReceived: Int64, now: Int64) -> Bool {
        now - max(start, lastReceived) >= duration / 4
    }

    /// Whether the peer has been silent for `duration`, and the probe has been unanswered for half that time. Without the second condition,
    /// a pause of this process could use up the limit before the peer had a chance to answer.
    package func isExceeded(by silence: Silence, now: Int64) -> Bool {
        let silentFor = now - max(start, silence.lastReceived)
        let unansweredFor = now - silence.probedAt
        return silentFor >= duration && unansweredFor >= duration / 2
    }
}
