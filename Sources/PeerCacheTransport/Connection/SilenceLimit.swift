/// How long a request waits for a peer that sends nothing at all.
///
/// A read may legitimately wait for a load at its owner, so it cannot have a short timeout. With a silence limit it still ends on time
/// if the owner is unresponsive. The connection sends a probe early, which a responsive peer answers at once. All times are monotonic
/// nanoseconds.
package struct SilenceLimit: Sendable {
    /// An unanswered probe.
    package struct Silence: Sendable {
        /// When the peer last sent anything.
        let lastReceived: Int64
        let probedAt: Int64

        package init(lastReceived: Int64, probedAt: Int64) { (self.lastReceived, self.probedAt) = (lastReceived, probedAt) }
    }

    private let start: Int64
    let duration: Int64

    package init(_ duration: Int64, from start: Int64) { (self.duration, self.start) = (duration, start) }

    /// - Parameter lastReceived: When the peer last sent anything.
    package func needsProbe(lastReceived: Int64, now: Int64) -> Bool { now - max(start, lastReceived) >= duration / 4 }

    /// The peer always gets half of the duration to answer the probe, so that a pause of this process is not mistaken for its silence.
    package func isExceeded(by silence: Silence, now: Int64) -> Bool {
        now - max(start, silence.lastReceived) >= duration && now - silence.probedAt >= duration / 2
    }
}
