/// Handles values that this process cannot decode. Another release of the application may still be able to decode such a value, so a read
/// never removes it. The key's owner replaces it as in a refresh: the value stays until a load has succeeded, and a newer write wins.
extension UntypedCache {
    /// Counts and logs a codec's error.
    package func recordDecodeFailure(_ error: any Error) {
        counters.add(.decodeFailures)
        decodeFailureLog.warn(of: error, cache: name, isSecret: keysAreSecret, to: cluster.logger)
    }

    /// Records that a read returns `nil` for a key whose value it could not decode.
    package func recordUndecodableMiss(_ key: HashedKey) {
        recordMiss(key, .absent, .undecodable)
        // The key does have a value, so other instances must not receive a value that was derived from this miss.
        activeRecorder?.distrust()
    }

    /// Has the key's owner load a replacement for a value. All readers that cannot decode the value share this load.
    /// - Returns: The load's result or its lease. If the owner cannot replace the value, the outcome is that same value.
    func readReplacement(of found: FoundValue, _ key: HashedKey, callerCanLoad: Bool) async throws -> ReadOutcome {
        let unchanged = ReadOutcome.found(found)
        guard let peer = cluster.routing.owner(key.hash) else { return unchanged }
        if peer == cluster.me {
            let load = await loads.wait { joinReplacement(of: found.stamp, key, callerCanLoad: callerCanLoad, waiter: $0) }
            return try result(of: load) ?? unchanged
        }
        let loadedBy: Request.Loader = callerCanLoad ? .caller : .callerIfOwnerCannot
        let request = message(.getReplacement(of: found.stamp, loadedBy: loadedBy), key: key.bytes)
        let response = await cluster.call(peer, request, timeout: remoteLoadTimeout, failsIfUnresponsive: true)
        switch response {
        case .value(var replacement, _, _):
            replacement.isCacheable = false  // The owner has not registered this peer for invalidations.
            return .found(replacement)
        case .absent(_, _, let ttl):
            return absentOutcome(ttlMilliseconds: ttl)
        case .load(let number, let old, let reason):
            return .lease(LoadLease(grantor: .remote(peer), number: number, old: old, miss: reason))
        case .loadFailed, .timedOut, .rejected(.overloaded), .unanswered(.cancelled):
            throw error(of: response, from: peer)
        default:
            return unchanged
        }
    }

    /// Starts or joins the load that replaces the value with this stamp. If the key has a newer value, `waiter` receives that instead.
    /// - Returns: An ID that the caller can use to stop waiting.
    fileprivate func joinReplacement(
        of stamp: Stamp,
        _ key: HashedKey,
        callerCanLoad: Bool,
        waiter: @escaping SingleFlight.Waiter
    ) -> WaiterID {
        guard cluster.routing.isOwned(key.hash), votes != nil || replicator.isServing(key.hash) else {
            waiter(.notServing)
            return 0
        }
        var replacement = missCheckingTags { self.miss(key, known: max(stamp, $0), replacing: stamp) }
        replacement.canLoad = callerCanLoad
        return loads.join(replacement, waiter: waiter)
    }
}

extension FoundValue {
    /// Whether it can help to ask the key's owner for a replacement. A fallback value means that the owner is unresponsive, and an expired
    /// value means that the owner's load is slow or has failed.
    package var isReplaceable: Bool { source != .fallback && ttlMilliseconds != 0 }
}

extension CacheRequest {
    func serveReplacement(of stamp: Stamp, loadedBy loader: Request.Loader) {
        let cache = self.cache
        let key = self.key
        let reply = self.reply
        guard cache.cluster.clock.accepts(stamp) else {
            return reply.reject(.clockSkew)
        }
        cache.counters.add(.served)
        let callerCanLoad = loader == .caller || (loader == .callerIfOwnerCannot && cache.loader == nil)
        let respond: SingleFlight.Waiter = { cache.respond(reply, with: $0, miss: .undecodable) }
        callers.trackLoad(of: cache, for: reply, completion: respond) { waiter in
            cache.joinReplacement(of: stamp, key, callerCanLoad: callerCanLoad, waiter: waiter)
        }
    }
}
