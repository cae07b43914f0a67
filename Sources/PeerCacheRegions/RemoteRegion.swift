package import PeerCacheEngine

/// An observer of another region's cluster. `PeerCache` provides one, because an observer is a complete peer.
package protocol RegionObserver: Sendable {
    var cluster: Cluster { get }
    func run() async throws
}

/// Returns a digest that tells values apart without sending them. It is never zero.
func digest(of found: Found) -> UInt64 { max(1, found.bytes.withUnsafeReadableBytes { publicHash($0) }) }

/// Sends requests to another region, through an observer's cluster. The caches are this region's, because keys hash alike in all regions.
struct RemoteRegion: Sendable {
    let cluster: Cluster

    /// Has the owner of a key drop what is older than this region's value.
    /// - Parameters:
    ///   - seen: the guard that the key had there. Nothing is dropped then, and the answer says whether it still has it.
    ///   - content: what takes the place of what was dropped, if the key still has that guard.
    func outdate(
        _ key: HashedKey, of cache: UntypedCache, seen: Stamp = .zero, by content: Content = .tombstone()
    ) async -> RegionAnswer {
        // As it is now: of several writes the last one counts.
        let value = cache.held(key).map(digest) ?? 0, client = KeyClient(cluster: cluster)
        let message = cache.message(.outdate(digest: value, expected: seen), key: key.bytes, content: content)
        let answer = try? await client.run(.write, key.hash) { step, routing, _ -> KeyClient.Attempt<RegionAnswer> in
            guard case .ask(let owner) = step else { return .done(RegionAnswer.none) }
            switch await cluster.call(owner, message, patience: cluster.requestPatience) {
            case .outdated(let known, let isUnsure): return .done(isUnsure ? .unsure(known) : .done(known))
            case .notOwner(let placement): return .failed(client.refused(under: placement, by: owner, routing))
            case .refused(.overtaken): return .done(.overtaken)
            // The change is sent again later.
            case .unanswered, .timedOut, .refused(.unsupported), .refused(.overloaded), .refused(.shuttingDown):
                return .done(RegionAnswer.none)
            // The region has no such cache, or one of other types.
            default: return .done(.done(.zero))
            }
        }
        return answer ?? RegionAnswer.none
    }

    /// Has all members drop what they hold of some buckets.
    func outdate(_ buckets: BucketSet) async -> Bool {
        await untilMembersAgree { await cluster.askMembers(Message(.outdateBuckets(placement: $0), body: buckets.bytes)) }
    }

    /// Empties a cache.
    func clear(_ cache: UntypedCache) async -> Bool {
        let hasAllClocks = await cluster.askMembers(cache.message(.readClock))
        for _ in 0..<(hasAllClocks ? 1 : 2) {
            // The second time above whatever a member wrote that had not told its clock.
            let stamp = cluster.mint(above: .zero)
            let isDone = await untilMembersAgree {
                await cluster.askMembers(cache.message(.clear(upTo: stamp, RemovalScope(placement: $0, isFromRegion: true))))
            }
            guard isDone else { return false }
        }
        return true
    }

    /// Whether one of three members answers.
    func isAnswered() async -> Bool {
        let members = cluster.routing.present.shuffled().prefix(3)
        return await withTaskGroup(of: Bool.self) { group in
            for member in members {
                group.addTask { await cluster.call(member, Message(.readClock), patience: cluster.requestPatience).status != nil }
            }
            defer { group.cancelAll() }
            return await group.contains { $0 }
        }
    }

    private static let roundsMax = 5

    /// - Parameter ask: gets the placement's digest.
    private func untilMembersAgree(_ ask: (UInt64) async -> Bool) async -> Bool {
        for _ in 0..<Self.roundsMax {
            let routing = cluster.routing
            if routing.placement.isEmpty { return false }
            if await ask(routing.digest), cluster.routing.digest == routing.digest { return true }
            _ = await cluster.table.waitForChange(of: routing.digest, deadlineNanoseconds: ClusterClock.monotonicNanoseconds &+ 100_000_000)
        }
        return false
    }
}
