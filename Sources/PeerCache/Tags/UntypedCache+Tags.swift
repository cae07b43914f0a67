internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Tag removal as the calling peer and its own store see it (`Protocol.md, "Tags"`).
extension UntypedCache {
    /// Removes the values that have one of the tags on all members, and then tells the other regions.
    /// - Parameter deadline: In monotonic nanoseconds.
    func removeAll(tagged tags: [HashedTag], until deadline: Int64) async throws {
        if tags.isEmpty { return }
        let stamp = try await peer.removeTags(tags, of: self, until: deadline)
        peer.regions?.removed(tags, from: self, upTo: stamp, peer)
    }

    /// Applies removals to this peer's store, near cache and running loads.
    func removeHere(_ records: [TagRemovalRecord]) {
        peer.store.removeTags(records, in: index)
        // A legacy owner does not report the tags of every value, so any near-cache entry might have one of them.
        if keepsNear, peer.hasLegacyTagMembers { peer.near.suspect(cache: index.value) }
    }

    /// Lets a reader share a running load although tags have been removed since the load began.
    ///
    /// The tags of a load are unknown until it ends. If the result turns out to have a tag that was removed before the reader joined, the
    /// reader moves to a newer load. All such readers share that load, and none of them has to move twice.
    ///
    /// - Parameter makeMiss: Describes the load. Its argument is a stamp that a load must exceed to be shared.
    func missCheckingTags(_ makeMiss: @escaping @Sendable (Stamp) -> SingleFlight.Miss) -> SingleFlight.Miss {
        var miss = makeMiss(.zero)
        let log = peer.store.tagLog, latestRemoval = log.latestClock(in: index)
        guard latestRemoval > 0 else { return miss }
        miss.retryIfStale = { [index] loaded in
            guard loaded.stamp.clock <= latestRemoval, log.mayBeRemoved(loaded.tags, in: index, loadedAt: loaded.stamp.clock) else {
                return nil
            }
            return makeMiss(Stamp(clock: latestRemoval, origin: .max))
        }
        return miss
    }
}

extension LocalPeer {
    /// Whether a member of the cluster still runs commit a5176cb.
    var hasLegacyTagMembers: Bool {
        table.routing.view?.members.contains { $0.status.isPresent && $0.record.hasLegacyTags } ?? false
    }

    /// Removes tags on all members of this peer's cluster, and returns the stamp of the removal.
    /// - Parameters:
    ///   - cache: It belongs to another `LocalPeer` if this one observes a remote region.
    ///   - deadline: In monotonic nanoseconds.
    func removeTags(_ tags: [HashedTag], of cache: UntypedCache, flags: RequestFlags = .none, until deadline: Int64) async throws -> Stamp {
        let removal = ClusterRemoval(peer: self, cache: cache, deadline: deadline) { attempt in
            guard cache.peer === self else { return }
            let records = attempt.records(for: tags[...])
            cache.removeHere(records)
            self.tagForwarder.forward(records, of: cache, except: attempt.recipients(caller: self.me))
        } send: { attempt, member in
            guard !member.hasLegacyTags else { return await self.sendLegacyRemoval(of: tags, in: cache, flags, attempt, to: member.id) }
            for batch in tags.batches(of: WireTagRemovals.countMax) {
                let value = WireTagRemovals(records: attempt.records(for: batch), recipients: attempt.recipients(caller: self.me)).bytes
                guard await attempt.send(.removeTags, about: cache, value: value, flags: flags, from: self, to: member.id) else {
                    return false
                }
            }
            return true
        }
        let stamp = try await removal.run()
        // An owner may have answered a read before it got the removal. Peers that do not know the tags of that answer clear their near
        // cache when they get a removal, so they need a second one.
        if hasLegacyTagMembers { _ = try await removal.run(repeating: stamp) }
        return stamp
    }

    private static let legacyRequestsInFlightMax = 64

    private func sendLegacyRemoval(
        of tags: [HashedTag], in cache: UntypedCache, _ flags: RequestFlags, _ attempt: ClusterRemoval.Attempt, to member: PeerID
    ) async -> Bool {
        for window in tags.batches(of: LegacyTags.countMax).batches(of: Self.legacyRequestsInFlightMax) {
            let isAcknowledged = await withTaskGroup(of: Bool.self) { group in
                for batch in window {
                    group.addTask {
                        await attempt.send(.clearCache, about: cache, tags: ValueTags(batch), flags: flags, from: self, to: member)
                    }
                }
                return await group.allSatisfy { $0 }
            }
            guard isAcknowledged else { return false }
        }
        return true
    }
}

extension ClusterRemoval.Attempt {
    fileprivate func records(for tags: ArraySlice<HashedTag>) -> [TagRemovalRecord] {
        tags.map { TagRemovalRecord(tag: $0, clock: stamp.clock) }
    }

    fileprivate func recipients(caller: PeerID) -> [UInt32] { [caller.originTag] + members.map(\.id.originTag) }
}

extension Array {
    /// Splits the array into consecutive slices of at most `size` elements.
    func batches(of size: Int) -> [ArraySlice<Element>] {
        stride(from: 0, to: count, by: size).map { self[$0..<Swift.min(count, $0 + size)] }
    }
}
