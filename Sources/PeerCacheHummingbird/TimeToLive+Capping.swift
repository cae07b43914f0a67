#if Hummingbird
internal import PeerCacheCore

extension TimeToLive {
    /// Converts a duration to whole milliseconds, and caps it at ``CachePolicy/durationMax``. A negative duration becomes zero.
    init(capping duration: Duration) {
        let (seconds, attoseconds) = Swift.max(.zero, duration).components
        let wholeSeconds = UInt64(min(seconds, CachePolicy.durationMax.components.seconds))
        let extraMilliseconds = UInt64(attoseconds / Duration.attosecondsPerMillisecond)
        self.init(milliseconds: wholeSeconds * UInt64(Duration.millisecondsPerSecond) + extraMilliseconds)
    }
}
#endif
