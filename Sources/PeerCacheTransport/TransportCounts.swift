package import PeerCacheCore

/// A transport's counters, for metrics. They are cumulative over the transport's lifetime.
package struct TransportCounts: Sendable, Hashable {
    package var framesRefused: UInt64 = 0
    package var handshakesRefused: UInt64 = 0
    package var connectionsOpened: UInt64 = 0
    package var gossipSent: UInt64 = 0
    package var gossipReceived: UInt64 = 0
    /// The total time for which this process was paused.
    package var stalledTime = TimeSpan.zero

    package init() {}
}
