@testable import PeerCacheEngine

extension HistogramReading {
    /// The number of recorded durations.
    var count: UInt64 { counts.reduce(0, &+) }
}
