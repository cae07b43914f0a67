/// Helpers for sending this cache's requests to other peers.
extension UntypedCache {
    package func message(_ request: Request, key: [UInt8] = [], content: Content? = nil, body: [UInt8] = []) -> Message {
        Message(request, cache: nameBytes, fingerprint: typeFingerprint, key: key, content: content, body: body)
    }

    package enum Fetched {
        case found(FoundValue)
        /// The peer has no value. The stamp is the peer's latest known stamp for the key, which covers removals and evictions.
        case absent(Stamp)
        /// The peer will never send the value, for example because it registered the cache with different types.
        case refused
        case unknown
    }

    /// Fetches another peer's stored value for a key.
    /// - Parameters:
    ///   - orExpired: Whether to accept an expired value that is still in its stale window.
    ///   - onlyIfSmall: Whether a value that would be sent in chunks counts as absent.
    package func fetch(
        _ key: HashedKey,
        from replica: PeerID,
        timeout: RequestTimeout,
        orExpired: Bool = false,
        onlyIfSmall: Bool = false
    ) async -> Fetched {
        let request = message(.fetch(allowsExpired: orExpired, onlyIfSmall: onlyIfSmall), key: key.bytes)
        return switch await cluster.call(replica, request, timeout: timeout) {
        case .value(let found, _, _) where cluster.clock.accepts(found.stamp):
            .found(found)
        case .absent(let known, _, _) where cluster.clock.accepts(known):
            .absent(known)
        case .noLoader, .rejected(.incompatible), .rejected(.valueTooLarge):
            .refused
        default:
            .unknown
        }
    }

    /// Converts an unsuccessful or unexpected response into the error to throw.
    package func error(of response: Response, from other: PeerID) -> any Error {
        switch response {
        case .unanswered(.cancelled):
            CancellationError()
        case .unanswered(.overloaded):
            EngineError(
                .overloaded,
                "Too many requests or bytes are queued or in flight to peer \(other). Send less at once, or raise `memory`, an eighth of "
                    + "which is reserved for data in flight."
            )
        case .loadFailed(let text):
            EngineError(.loadFailed, "The loader of cache \"\(name)\" threw on peer \(other): \(text)")
        case .timedOut(let text):
            EngineError(.loadTimedOut, "On peer \(other): \(text)")
        case .rejected(.overloaded):
            EngineError(.overloaded, "Peer \(other) is overloaded.")
        case .rejected(.incompatible):
            EngineError(
                .incompatibleCache,
                "Cache \"\(name)\" (\(types)) has different types on peer \(other). Rename the new cache and set its `replaces`."
            )
        case .rejected(.unsupported):
            EngineError(
                .incompatibleCache,
                "Peer \(other) runs an older version of PeerCache that does not support this operation. Upgrade it."
            )
        case .rejected(.valueTooLarge):
            EngineError(.valueTooLarge, "Peer \(other) rejected the value as too large.")
        case .noLoader:
            EngineError(.incompatibleCache, "Peer \(other) has not registered cache \"\(name)\". Register the same caches on all peers.")
        case .rejected(.shuttingDown):
            EngineError(.shuttingDown, "Peer \(other) is shutting down.")
        default:
            EngineError(.peerUnreachable, "Unexpected response from peer \(other): \(response.status.map { "\($0)" } ?? "none").")
        }
    }
}
