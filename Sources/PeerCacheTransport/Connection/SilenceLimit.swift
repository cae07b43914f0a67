package import PeerCacheCore

/// How long a request waits for a peer that answers no request at all.
///
/// A read needs a long timeout, because the key's owner may still be loading the value. This shorter limit lets the read fail quickly if
/// the owner is unresponsive. Well before the limit is reached, the connection sends a liveness probe, which a responsive peer answers at
/// once.
package struct SilenceLimit: Sendable {
    /// An unanswered probe.
    package struct Silence: Sendable {
        /// When the peer last sent a response.
        let lastAnswered: MonotonicTime
        let probedAt: MonotonicTime

        package init(lastAnswered: MonotonicTime, probedAt: MonotonicTime) {
            self.lastAnswered = lastAnswered
            self.probedAt = probedAt
        }
    }

    private let start: MonotonicTime
    let duration: TimeSpan

    package init(_ duration: TimeSpan, from start: MonotonicTime) {
        self.duration = duration
        self.start = start
    }

    /// Whether the peer has been silent for a quarter of the limit, which leaves it enough time to answer a probe.
    package func needsProbe(lastAnswered: MonotonicTime, now: MonotonicTime) -> Bool {
        now - max(start, lastAnswered) >= duration / 4
    }

    /// Whether the peer has been silent for `duration`, and the probe has been unanswered for half that time. Without the second condition,
    /// a pause of this process could use up the limit before the peer had a chance to answer.
    package func isExceeded(by silence: Silence, now: MonotonicTime) -> Bool {
        let silentFor = now - max(start, silence.lastAnswered)
        let unansweredFor = now - silence.probedAt
        return silentFor >= duration && unansweredFor >= duration / 2
    }
}
