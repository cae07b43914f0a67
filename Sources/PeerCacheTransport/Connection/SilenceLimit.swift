/// How long a request waits for a peer that sends nothing at all.
///
/// A read may legitimately wait for a load at its owner, so it cannot have a short timeout. With a silence limit it still ends on time
/// if the owner is unresponsive. The connection sends a probe halfway through, which a responsive peer answers at once.
/// All times are monotonic nanoseconds.
package struct SilenceLimit: Sendable {
    private let start: Int64
    private let duration: Int64

    package init(_ duration: Int64, from start: Int64) { (self.duration, self.start) = (duration, start) }

    /// - Parameter heard: When the peer last sent anything.
    package func needsProbe(heard: Int64, now: Int64) -> Bool { now - max(start, heard) >= duration / 2 }

    package func isExceeded(heard: Int64, now: Int64) -> Bool { now - max(start, heard) >= duration }
}
