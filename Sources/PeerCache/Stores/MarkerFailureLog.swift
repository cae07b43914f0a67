internal import PeerCacheEngine

/// Warns that a ``SessionStore`` could not store a logout's marker. It logs only once, because every logout can fail during an outage.
final class MarkerFailureLog: Sendable {
    private let throttle = LogThrottle<SingleTopic>()

    func warn(of error: any Error, in sessions: ByteCache) {
        guard throttle.admits() else { return }
        let cache = sessions.cache
        cache.cluster.logger.warning(
            "Failed to store a logout marker, so a running request can restore the session; check the peers, and the tier if there is one",
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.error.rawValue: "\(error)"]
        )
    }
}
