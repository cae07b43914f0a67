internal import PeerCacheCore

extension Duration {
    /// The TTL in whole milliseconds. On overflow, the result is a large value to which the current time can still be added.
    var reportedTTL: TimeToLive {
        let (seconds, attoseconds) = components
        let (whole, isTooLarge) = seconds.multipliedReportingOverflow(by: Self.millisecondsPerSecond)
        guard !isTooLarge else { return TimeToLive(milliseconds: UInt64(Int64.max / 2)) }
        let milliseconds = whole + attoseconds / Self.attosecondsPerMillisecond
        return TimeToLive(milliseconds: UInt64(clamping: milliseconds))
    }
}
