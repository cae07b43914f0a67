package import PeerCacheCore

/// How well another peer serves this one right now. Every call consults it through its ``WaitPolicy`` (`availability.md, "Health"`).
package enum PeerHealth: String, Sendable, CaseIterable {
    case healthy
    /// The peer answers, but its application's thread pool is blocked or far behind, so its loaders do not run.
    case stalled
    /// The peer has not answered a probe in time.
    case slow
    /// The peer has sent nothing at all for a whole request timeout.
    case unresponsive
    /// There has been no connection to the peer for longer than a reconnection takes.
    case disconnected
    /// There has been no connection for ``disconnectedReadWindow``, so neither a reconnection nor a failover is expected soon.
    case longDisconnected = "long disconnected"

    /// How long a replica keeps serving reads after it loses its connection to the owner. A failed owner is usually declared dead within
    /// this time. If the owner is still a member afterwards, it is probably alive. It may then be accepting writes that the replica misses.
    package static let disconnectedReadWindow = TimeSpan.seconds(5)

    /// Returns the health of a member to which there has been no connection for the given time.
    /// - Parameter isObserver: Whether this peer is an observer. It has no replicas that could miss the member's writes.
    package static func withoutConnection(for time: TimeSpan, isObserver: Bool) -> PeerHealth {
        if time >= disconnectedReadWindow, !isObserver {
            return .longDisconnected
        }
        return time >= CallerOperation.fallbackDelay ? .disconnected : .healthy
    }

    /// Whether the peer answers the requests that need no loader.
    package var isAnswering: Bool { self == .healthy || self == .stalled }
}
