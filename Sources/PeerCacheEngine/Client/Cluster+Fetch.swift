/// Another peer's answer to the request for its stored value.
package enum FetchResult {
    case found(FoundValue)
    /// The peer has no value. The stamp is the peer's latest known stamp for the key, which covers removals and evictions.
    case absent(Stamp)
    /// The value will never arrive, for example because the peers have different types or size limits.
    case refused
    case unknown
}

extension Cluster {
    /// Fetches another peer's stored value for a key.
    /// - Parameters:
    ///   - orExpired: Whether to accept an expired value that is still in its stale window.
    ///   - onlyIfSmall: Whether a value that would be sent in chunks counts as absent.
    package func fetch(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        from replica: PeerID,
        timeout: RequestTimeout,
        orExpired: Bool = false,
        onlyIfSmall: Bool = false
    ) async -> FetchResult {
        let request = Request.fetch(allowsExpired: orExpired, onlyIfSmall: onlyIfSmall, quorumSizes: cache.quorumSizes)
        let message = cache.message(request, key: key.bytes)
        return switch await call(replica, message, timeout: timeout) {
        case .value(let found, _, _) where clock.accepts(found.stamp):
            .found(found)
        case .absent(let known, _, _) where clock.accepts(known):
            .absent(known)
        case .noLoader, .rejected(.incompatible), .rejected(.valueTooLarge), .unanswered(.responseTooLarge):
            .refused
        default:
            .unknown
        }
    }
}
