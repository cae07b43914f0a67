/// The errors that name a cache.
extension CacheDescriptor {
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
        case .unanswered(.responseTooLarge):
            EngineError(
                .overloaded,
                "Peer \(other) has a value that is too large for this peer. Give all peers the same `memory` and `limits.valueBytesMax`."
            )
        case .loadFailed(let text):
            EngineError(.loadFailed, "The loader of cache \"\(name)\" threw on peer \(other): \(text)")
        case .timedOut(let text):
            EngineError(.loadTimedOut, "On peer \(other): \(text)")
        case .rejected(.overloaded):
            EngineError(.overloaded, "Peer \(other) is overloaded.")
        case .full(let text):
            EngineError(.storeFull, text)
        case .rejected(.incompatible):
            EngineError(
                .incompatibleCache,
                "Cache \"\(name)\" (\(types)) has different types on peer \(other). "
                    + "Give it a `version`, or use `.cacheOnly()` if its values cannot be loaded again."
            )
        case .rejected(.unsupported):
            EngineError(
                .incompatibleCache,
                "Peer \(other) runs an older version of PeerCache that does not support this operation. Upgrade it."
            )
        case .rejected(.valueTooLarge):
            EngineError(.valueTooLarge, "Peer \(other) rejected the value as too large. Raise `limits.valueBytesMax` or `memory` on it.")
        case .noLoader:
            EngineError(.incompatibleCache, "Peer \(other) has not registered cache \"\(name)\". Register the same caches on all peers.")
        case .rejected(.shuttingDown):
            EngineError(.shuttingDown, "Peer \(other) is shutting down.")
        default:
            EngineError(.peerUnreachable, "Unexpected response from peer \(other): \(response.status.map { "\($0)" } ?? "none").")
        }
    }

    /// - Parameter poolDelay: How far the application's thread pool has recently been behind.
    func loadTimeoutError(for key: [UInt8], poolDelay: TimeSpan) -> EngineError {
        let event =
            "The loader of cache \"\(name)\" did not finish within loadTimeout (\(options.loadTimeout)) for key "
            + "\(KeyText(key, isSecret: keysAreSecret))."
        guard poolDelay > HealthDetector.delayMax else {
            return EngineError(.loadTimedOut, "\(event) Its data source is slow, or it reads the same key through the cache.")
        }
        return EngineError(
            .loadTimedOut,
            "\(event) The thread pool of its process was \(poolDelay / .milliseconds(1)) ms behind, so it may not have run. "
                + "Look for blocking or CPU-bound code in async functions."
        )
    }

    func missingFromTierError(at stamp: Stamp) -> EngineError {
        EngineError(
            .indeterminate,
            "Cache \"\(name)\": the change may not survive a restart, because the tier is unavailable or has not received it",
            underlying: QueuedTierWrite(stamp: stamp)
        )
    }

    package var updateUnsupportedError: EngineError {
        EngineError(
            .invalidConfiguration,
            "Cache \"\(name)\" is strict, so it does not support atomic updates. Use `.cacheOnly()` for values that are updated in place."
        )
    }

    func unconfirmedError(because reason: String, remedy: String = "Retry the call.", in cluster: Cluster) -> EngineError {
        let message = "Cache \"\(name)\": the invalidation is not confirmed, because \(reason). \(remedy)"
        return EngineError(.indeterminate, cluster.explain(message))
    }
}
