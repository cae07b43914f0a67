/// Tag removal at the calling peer and in the local store (`protocol.md, "Tags"`).
extension UntypedCache {
    /// Removes the values that have one of the tags on all members, and then notifies the other regions.
    /// - Parameter deadline: In monotonic nanoseconds.
    package func removeAll(tagged tags: [HashedTag], until deadline: Int64) async throws {
        if tags.isEmpty {
            return
        }
        try await changing(.tags(tags), until: deadline) {
            let stamp = try await removeTags(tags, in: cluster, until: deadline)
            for observer in observers {
                observer.removed(tags: tags, from: self, upTo: stamp, isRelayed: false)
            }
        }
    }

    /// Applies removals to this peer's store, near cache and running loads.
    func removeLocally(_ records: [TagRemovalRecord]) {
        store.removeTags(records, in: index)
        if renewsNearEntries {
            coherence.bulkInvalidations.withLock { $0.recordRemovals(records, in: nameBytes) }
        }
    }

    /// Returns a load request that can share a running load, even if tags were removed after that load began.
    ///
    /// A value's tags are only known when its load ends. If one of them turns out to have been removed before the reader joined the load,
    /// the reader switches to a newer load. All such readers share the newer load, and no reader has to switch twice.
    /// - Parameter makeMiss: Creates the request. It receives a stamp, and only loads that began after that stamp may be shared.
    func missCheckingTags(_ makeMiss: @escaping @Sendable (Stamp) -> SingleFlight.Miss) -> SingleFlight.Miss {
        var miss = makeMiss(.zero)
        let log = store.tagLog
        let latestRemoval = log.latestClock(in: index)
        guard latestRemoval > 0 else { return miss }
        miss.retryIfStale = { [index, dependencyNode] stamp, tags in
            // An absence has no tags. If it was derived from other caches, any removal may have affected it.
            let tags = tags ?? (dependencyNode.hasInputs ? ValueTags([.wildcard]) : .empty)
            guard stamp.clock <= latestRemoval, log.mayBeRemoved(tags, in: index, loadedAt: stamp.clock) else { return nil }
            return makeMiss(Stamp(clock: latestRemoval, origin: .max))
        }
        return miss
    }

    /// Removes tags on all members of a cluster, and returns the stamp of the removal.
    /// - Parameters:
    ///   - target: The cache's own cluster, or the cluster of another region.
    ///   - deadline: In monotonic nanoseconds.
    package func removeTags(_ tags: [HashedTag], in target: Cluster, until deadline: Int64) async throws -> Stamp {
        let isFromRegion = target !== cluster
        let removal = ClusterRemoval(cluster: target, cache: self, deadline: deadline) { attempt in
            if isFromRegion {
                return
            }
            let records = attempt.records(for: tags[...])
            self.removeLocally(records)
            self.tagForwarder.forward(records, of: self, except: attempt.recipients(caller: target.me))
        } send: { attempt, member in
            let scope = RemovalScope(placement: attempt.placement, isFromRegion: isFromRegion)
            for batch in tags.slices(of: WireTagRemovals.countMax) {
                let body = WireTagRemovals(records: attempt.records(for: batch), recipients: attempt.recipients(caller: target.me)).bytes
                guard await attempt.send(self.message(.removeTags(scope), body: body), to: member.id, in: target) else { return false }
            }
            return true
        }
        return try await removal.run()
    }
}

extension ClusterRemoval.Attempt {
    fileprivate func records(for tags: ArraySlice<HashedTag>) -> [TagRemovalRecord] {
        tags.map { TagRemovalRecord(tag: $0, clock: stamp.clock) }
    }

    fileprivate func recipients(caller: PeerID) -> [UInt32] {
        [caller.originTag] + members.map(\.id.originTag)
    }
}
