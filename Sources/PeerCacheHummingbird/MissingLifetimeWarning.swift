#if Hummingbird
internal import Logging
internal import PeerCacheTransport
internal import Synchronization

/// Warns that a ``ResponseCache`` without a `ttl` has skipped a response. It logs only once, because an application may intend to cache
/// only the responses that specify a lifetime.
final class MissingLifetimeWarning: Sendable {
    private let isLogged = Atomic(false)

    func logOnce(cache name: String, to logger: Logger) {
        let wasLogged = isLogged.exchange(true, ordering: .relaxed)
        guard !wasLogged else { return }
        logger.warning(
            "Response is not cached because it has no lifetime; give the ResponseCache a `ttl`, or set `max-age` in Cache-Control",
            metadata: [LogKey.cache.rawValue: "\(name)"]
        )
    }
}
#endif
