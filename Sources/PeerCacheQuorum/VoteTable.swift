package import PeerCacheEngine

/// The slots on which this peer votes. Strict caches with the same quorum sizes share one table. The ``VoterDriver`` updates the table, and
/// requests read it without a lock.
package final class VoteTable: Votes {
    package let quorumSizes: QuorumSizes
    private let digest = Atomic<UInt64>(0)
    private let slots = SlotBytes(0)

    init(_ sizes: QuorumSizes) {
        self.quorumSizes = sizes
    }

    /// Whether this peer votes on a slot in the given placement. Check this both before and after serving a request. If a new voter has
    /// sealed this peer in between, the vote must not count, because the new voter may never see the request's effect.
    package func contains(_ slot: Slot, placement: UInt64) -> Bool {
        digest.load(ordering: .sequentiallyConsistent) == placement && slots[slot] == 1
    }

    /// - Parameter before: The slots that were published last.
    package func replace(_ before: SlotSet, by voting: SlotSet, placement: UInt64) {
        var removed = before
        var new = voting
        removed.subtract(voting)
        new.subtract(before)
        for slot in removed.slots {
            slots[slot] = 0
        }
        digest.store(placement, ordering: .sequentiallyConsistent)
        for slot in new.slots {
            slots[slot] = 1
        }
    }

    package func strategy(for cache: UntypedCache) -> any Consistency & KeyHolder {
        StrictCache(cache: cache, votes: self)
    }

    /// Serves the requests that need no quorum. These load a key after a quorum miss, or fetch a value too large for a transfer batch.
    package func serve(_ request: CacheRequest) {
        let cache = request.cache
        let reply = request.reply
        let routing = cache.cluster.routing
        /// Returns `true` if this peer owns the key and a loader exists here or at the caller. Otherwise rejects the request.
        func mayLoad(callerCanLoad: Bool, known: Stamp) -> Bool {
            if !routing.isOwned(request.hash) {
                reply.send(.notOwner(placement: routing.digest))
            } else if cache.loader == nil, !callerCanLoad {
                reply.send(.noLoader(miss: cache.missReason(request.key)))
            } else if !cache.cluster.clock.accepts(known) {
                reply.reject(.clockSkew)
            } else {
                return true
            }
            return false
        }
        switch request.message.request {
        case .get(let loader, let known, _):
            guard mayLoad(callerCanLoad: loader == .caller, known: known) else { return }
            cache.counters.add(.served)
            let key = request.key
            let miss = cache.missReason(key)
            request.callers.joinLoad(key, of: cache, known: known, for: reply, callerCanLoad: loader == .caller) {
                cache.respond(reply, with: $0, miss: miss)
            }
        case .refresh(let stamp):
            if mayLoad(callerCanLoad: false, known: stamp) {
                cache.refresh(request.key, above: stamp)
            }
        case .getFromReplica(let allowsExpired), .fetch(let allowsExpired, _):
            if !request.respondWithStoredValue(orExpired: allowsExpired) {
                request.respondWithMiss()
            }
        case .getMany:
            reply.reject(.unsupported)
        default:
            reply.reject(.incompatible)
        }
    }
}
