/// Helpers for sending this cache's requests to other peers.
extension UntypedCache {
    package func message(_ request: Request, key: [UInt8] = [], content: Content? = nil, body: [UInt8] = []) -> Message {
        Message(request, cache: nameBytes, fingerprint: typeFingerprint, key: key, content: content, body: body)
    }

    package enum Fetched {
        case held(Found)
        /// The peer has no value. The stamp is the highest with which it evicted or removed the key.
        case absent(Stamp)
        /// The peer will never send the value, for example because its cache of that name has different types.
        case refused
        case unknown
    }

    /// Fetches another peer's stored value for a key.
    /// - Parameters:
    ///   - orExpired: Whether to accept an expired value that is being kept for `staleFor`.
    ///   - onlyIfSmall: Whether a value that would be sent in chunks counts as absent.
    package func fetch(_ key: HashedKey, from holder: PeerID, patience: Patience, orExpired: Bool = false, onlyIfSmall: Bool = false) async
        -> Fetched
    {
        switch await cluster.call(
            holder, message(.fetch(allowsExpired: orExpired, onlyIfSmall: onlyIfSmall), key: key.bytes), patience: patience)
        {
        case .value(let found, _, _) where cluster.clock.accepts(found.stamp): .held(found)
        case .absent(let known, _) where cluster.clock.accepts(known): .absent(known)
        case .noLoader, .refused(.incompatible), .refused(.valueTooLarge): .refused
        default: .unknown
        }
    }

    /// Returns the error that a caller throws for a response that it cannot use.
    package func error(of response: Response, from other: PeerID) -> any Error {
        switch response {
        case .unanswered(.cancelled): CancellationError()
        case .unanswered(.overloaded):
            EngineError(
                .overloaded,
                "too many calls or bytes wait to be sent to peer \(other), or for its answers: send less at once, or raise `memory`, an eighth of "
                    + "which is for what is on its way")
        case .loadFailed(let text): EngineError(.loadFailed, "the loader of cache \"\(name)\" threw on peer \(other): \(text)")
        case .timedOut(let text): EngineError(.loadTimedOut, "on peer \(other): \(text)")
        case .refused(.overloaded): EngineError(.overloaded, "peer \(other) has too much to do")
        case .refused(.incompatible):
            EngineError(
                .incompatibleCache,
                "cache \"\(name)\" of \(types) has other types on peer \(other); give the new one another name, and set its `replaces`")
        case .refused(.unsupported):
            EngineError(
                .incompatibleCache, "peer \(other) has an older version of the library, which cannot do this; deploy the new one there")
        case .refused(.valueTooLarge): EngineError(.valueTooLarge, "peer \(other) refuses the value's size")
        case .noLoader:
            EngineError(
                .incompatibleCache, "peer \(other) has not registered cache \"\(name)\"; register the same caches on all peers")
        case .refused(.shuttingDown): EngineError(.shuttingDown, "peer \(other) is stopping")
        default: EngineError(.peerUnreachable, "peer \(other) answered \(response.status.map { "\($0)" } ?? "nothing")")
        }
    }
}
