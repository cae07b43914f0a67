package import PeerCacheEngine

/// The slots on which this peer votes. Strict caches with the same quorum sizes share one table. The ``VoterDriver`` updates the table, and
/// requests read it without a lock.
package final class VoteTable: StrictCacheSupport {
    package let quorumSizes: QuorumSizes
    private let digest = Atomic<UInt64>(0)
    /// One flag per slot, which is 1 if this peer votes on the slot in the placement that has ``digest``.
    private let votingFlags = SlotBytes(0)

    init(_ sizes: QuorumSizes) {
        self.quorumSizes = sizes
    }

    /// Whether this peer votes on a slot in the given placement. Check this both before and after serving a request. If a new voter has
    /// sealed this peer in between, the vote must not count, because the new voter may never see the request's effect.
    package func isVoting(on slot: Slot, placement: UInt64) -> Bool {
        digest.load(ordering: .sequentiallyConsistent) == placement && votingFlags[slot] == 1
    }

    /// Publishes the slots on which this peer votes. The order of the steps ensures that no slot appears under the wrong placement.
    /// - Parameter before: The slots that were published last.
    package func replace(_ before: SlotSet, by voting: SlotSet, placement: UInt64) {
        var removed = before
        var added = voting
        removed.subtract(voting)
        added.subtract(before)
        for slot in removed.slots {
            votingFlags[slot] = 0
        }
        digest.store(placement, ordering: .sequentiallyConsistent)
        for slot in added.slots {
            votingFlags[slot] = 1
        }
    }

    package func makeResolver(for local: LocalComponents, sourceLoader: SourceLoader) -> any MissResolver {
        StrictResolver(cluster: local.cluster, entries: local.entries, sourceLoader: sourceLoader, quorum: makeQuorum(for: local))
    }

    package func makeConsistency(for local: LocalComponents, keyLoader: KeyLoader, fallbackLoader: FallbackLoader) -> any Consistency {
        StrictCache(
            cluster: local.cluster,
            cache: local.cache,
            entries: local.entries,
            statistics: local.statistics,
            nearCache: local.nearCache,
            inputs: local.inputs,
            keyLoader: keyLoader,
            fallbackLoader: fallbackLoader,
            quorum: makeQuorum(for: local)
        )
    }

    private func makeQuorum(for local: LocalComponents) -> VoterQuorum {
        let localVoter = LocalVoter(
            cluster: local.cluster,
            cache: local.cache,
            entries: local.entries,
            nearCache: local.nearCache,
            votes: self
        )
        return VoterQuorum(localVoter: localVoter, statistics: local.statistics)
    }

    /// Serves the requests that need no quorum. These load a key after a quorum miss, or fetch a value too large for a transfer batch.
    package func serve(_ request: CacheRequest) {
        let cache = request.cache
        let reply = request.reply
        switch request.message.request {
        case .get(let loader, let known, _):
            let intent = ReadIntent(loadedBy: loader == .caller ? .caller : .cache).knowing(known)
            guard acceptLoad(request, intent: intent) else { return }
            cache.statistics.counters.add(.served)
            let key = request.key
            let miss = cache.statistics.missReason(key)
            request.callers.joinLoad(key, of: cache.keyLoader, for: reply, intent: intent) { result in
                cache.responder.respond(reply, with: result, miss: miss)
            }
        case .refresh(let stamp):
            if acceptLoad(request, intent: .get.knowing(stamp)) {
                cache.keyLoader.refresh(request.key, above: stamp)
            }
        case .getFromReplica(let allowsExpired), .fetch(let allowsExpired, _):
            if !cache.responder.respondWithStoredValue(to: request, orExpired: allowsExpired) {
                cache.responder.respondWithMiss(to: request)
            }
        case .getMany:
            reply.reject(.unsupported)
        default:
            reply.reject(.incompatible)
        }
    }

    /// Returns `true` if this peer owns the key and a loader exists here or at the caller. Otherwise rejects the request.
    private func acceptLoad(_ request: CacheRequest, intent: ReadIntent) -> Bool {
        let cache = request.cache
        let routing = cache.cluster.routing
        guard routing.isOwned(request.hash) else {
            request.reply.send(.notOwner(placement: routing.digest))
            return false
        }
        guard intent.canLoad(in: cache.descriptor) else {
            request.reply.send(.noLoader(miss: cache.statistics.missReason(request.key)))
            return false
        }
        guard cache.cluster.clock.accepts(intent.known) else {
            request.reply.reject(.clockSkew)
            return false
        }
        return true
    }
}
