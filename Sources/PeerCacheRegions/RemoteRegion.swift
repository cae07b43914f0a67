package import PeerCacheEngine

/// A peer that connects to another region's cluster but stores no data. The `PeerCache` module implements this with a complete peer.
package protocol RegionObserver: Sendable {
    var cluster: Cluster { get }
    func run() async throws
}

/// Returns a hash of the value, so that two regions can compare their values without sending them. The hash is never zero.
func digest(of found: FoundValue) -> UInt64 {
    max(1, found.bytes.withUnsafeReadableBytes { publicHash($0) })
}

/// Sends requests to another region through an observer of its cluster. The methods take this region's caches and hashed keys, because a
/// key has the same hash in every region.
struct RemoteRegion: Sendable {
    private static let probedMembersMax = 3
    /// How many times a broadcast is attempted.
    private static let roundsMax = 5
    /// How long to wait for a new placement before the next round.
    private static let roundDelay = TimeSpan.milliseconds(100)

    let cluster: Cluster

    /// Asks the key's owner in the other region to drop its value, unless that value is identical to this region's.
    /// - Parameters:
    ///   - seen: The key's stamp from an earlier response. If set, nothing is dropped, and the owner checks that the stamp is unchanged.
    ///   - content: The value to store if the key still has that stamp.
    func invalidate(
        _ key: HashedKey,
        of cache: UntypedCache,
        seen: Stamp = .zero,
        by content: Content = .tombstone()
    ) async -> RegionResponse {
        // Use the current value's digest, because only the last of several writes matters.
        // Equal bytes say nothing about another version's value.
        let valueDigest = cache.descriptor.isVersion ? 0 : cache.entries.storedValue(key).map(digest) ?? 0
        return await invalidate(key, of: cache.descriptor, keeping: valueDigest, seen: seen, by: content)
    }

    /// - Parameter valueDigest: The digest of the value that the other region may keep, or zero.
    func invalidate(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        keeping valueDigest: UInt64,
        seen: Stamp = .zero,
        by content: Content = .tombstone()
    ) async -> RegionResponse {
        let router = KeyRouter(cluster: cluster)
        let request = Request.invalidateFromRegion(digest: valueDigest, expected: seen)
        let message = cache.messageToAllVersions(request, key: key.bytes, content: content)
        let hash = key.bytes.withUnsafeBytes { cache.baseSecret.hash($0) }
        let result = try? await router.run(.write, hash) { step, routing, _ -> KeyRouter.Attempt<RegionResponse> in
            guard case .send(let owner) = step else {
                return .done(RegionResponse.none)
            }
            switch await cluster.call(owner, message, timeout: cluster.defaultTimeout) {
            case .invalidated(let known, let mayConflict):
                return .done(mayConflict ? .possibleConflict(known) : .done(known))
            case .notOwner(let placement, _):
                return .failed(router.refused(under: placement, by: owner, routing))
            case .rejected(.conflict):
                return .done(.stampChanged)
            // The change is sent again later.
            case .unanswered, .timedOut, .rejected(.unsupported), .rejected(.overloaded), .rejected(.shuttingDown):
                return .done(RegionResponse.none)
            // The region has no such cache, or its cache has different types.
            default:
                return .done(.done(.zero))
            }
        }
        return result ?? RegionResponse.none
    }

    /// Asks all members to drop their entries in the buckets, and returns whether all acknowledged it.
    /// - Parameter caches: This region's caches. A key has another bucket in each version, so the caches with versions are cleared.
    func invalidate(_ buckets: BucketSet, of caches: [UntypedCache]) async -> Bool {
        for cache in caches where cache.descriptor.isVersion && crossesRegions(cache.descriptor) {
            guard await clear(cache.descriptor) else { return false }
        }
        return await untilMembersAgree { placement in
            await cluster.broadcast(Message(.invalidateBuckets(placement: placement), body: buckets.bytes))
        }
    }

    /// Clears a cache in the other region, and returns whether all members acknowledged it.
    func clear(_ cache: CacheDescriptor) async -> Bool {
        _ = await cluster.broadcast(cache.message(.readClock))
        // An old value can be newer than the first stamp, if its member's clock could not be read, or if it has just come from the tier.
        // The second round removes it.
        for _ in 0..<2 {
            let stamp = cluster.makeStamp(above: .zero)
            let isDone = await untilMembersAgree { placement in
                let scope = RemovalScope(placement: placement, isFromRegion: true)
                return await cluster.broadcast(cache.messageToAllVersions(.clear(upTo: stamp, scope)))
            }
            guard isDone else { return false }
        }
        return true
    }

    /// Returns whether any of a few random members responds.
    func probe() async -> Bool {
        let members = PeerRandom.shuffled(cluster.routing.reachableMembers).prefix(Self.probedMembersMax)
        return await withTaskGroup(of: Bool.self) { group in
            for member in members {
                group.addTask {
                    let response = await cluster.call(member, Message(.readClock), timeout: cluster.defaultTimeout)
                    return response.status != nil
                }
            }
            let didRespond = await group.contains(true)
            group.cancelAll()
            return didRespond
        }
    }

    /// Calls `send` with the current placement digest, up to `roundsMax` times. It retries if `send` fails or the placement changes.
    private func untilMembersAgree(_ send: (UInt64) async -> Bool) async -> Bool {
        for _ in 0..<Self.roundsMax {
            let routing = cluster.routing
            if routing.placement.isEmpty {
                return false
            }
            let isAcknowledged = await send(routing.digest)
            if isAcknowledged, cluster.routing.digest == routing.digest {
                return true
            }
            let deadline = ClusterClock.monotonicNow + Self.roundDelay
            _ = await cluster.table.waitForChange(of: routing.digest, deadline: deadline)
        }
        return false
    }
}
