internal import PeerCacheCore

extension Duration {
    /// The number of whole milliseconds. On overflow, the result is a large value to which the current time can still be added.
    var milliseconds: Int64 {
        let (seconds, attoseconds) = components
        let (whole, isTooLarge) = seconds.multipliedReportingOverflow(by: 1000)
        guard !isTooLarge else { return .max / 2 }
        return whole + attoseconds / Self.attosecondsPerMillisecond
    }
}
