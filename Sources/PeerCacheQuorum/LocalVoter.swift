internal import PeerCacheEngine

/// Casts this peer's votes for one strict cache, by reading and writing its local entries.
struct LocalVoter: Sendable {
    let cluster: Cluster
    let cache: CacheDescriptor
    let entries: CacheEntries
    let nearCache: NearEntries
    let votes: VoteTable

    var quorumSizes: QuorumSizes { votes.quorumSizes }

    /// Answers a quorum read that this peer started itself. Returns `nil` if this peer does not vote on the slot.
    func vote(_ key: HashedKey, placement: UInt64, withValue: Bool) -> VoterState? {
        guard mayVote(on: key.slot, placement: placement) else { return nil }
        let found = withValue ? entries.storedValue(key) : nil
        let state: VoterState?
        if let found {
            state = VoterState(.value(found), cache)
        } else {
            state = VoterState(key.withView(localState), found: nil)
        }

        // Check again, because a new voter may have sealed this peer during the read.
        guard mayVote(on: key.slot, placement: placement) else { return nil }
        return state
    }

    /// Stores a quorum write that this peer started itself. Returns `nil` if the write does not count as a vote.
    func vote(_ content: Content, to key: HashedKey, stamp: Stamp, placement: UInt64) -> ResponseStatus? {
        // The write is stored in any case, but counts only if this peer votes on the slot both before and after it.
        let wasVoting = mayVote(on: key.slot, placement: placement)
        let result = key.withView { key in
            content.withView { content in store(content, to: key, stamp: stamp) }
        }
        guard wasVoting, mayVote(on: key.slot, placement: placement) else { return nil }
        return ResponseStatus(result)
    }

    /// Returns the error's message if this peer votes on the slot, and has no room for a value that it is about to write itself.
    func refusal(of size: ValueSize, for key: HashedKey, placement: UInt64) -> String? {
        guard mayVote(on: key.slot, placement: placement) else { return nil }
        let error = key.withView { entries.refusal(ofValueBytes: size.bytes, for: $0) }
        return error?.message
    }

    private func mayVote(on slot: Slot, placement: UInt64) -> Bool {
        votes.requestVote(on: slot, placement: placement)
    }

    /// Returns the key's state in the local store, without its value.
    func localState(_ key: KeyView) -> QuorumRead.Response {
        guard let info = entries.store.entryInfoWithVersion(cache.id(key.hash), key.bytes.bytes) else {
            return .init(latestKnownStamp: entries.latestKnownStamp(key), entry: .missing)
        }
        let isTombstone = info.isTombstone || cluster.hasExpired(info.withoutStaleWindow(cache.staleWindow).expiry)
        return .init(latestKnownStamp: info.stamp, entry: isTombstone ? .tombstone : .valueOmitted, version: info.sourceVersion)
    }

    /// Applies a stamped write to the local store, and invalidates the near-cache entry.
    func store(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        let result = entries.apply(content, to: key, stamp: stamp)
        nearCache.dropNear(key, below: nearCache.nearInvalidationStamp(key.hash, stamp))
        return result
    }
}

extension LocalVoter {
    init(of cache: UntypedCache, votes: VoteTable) {
        self.init(cluster: cache.cluster, cache: cache.descriptor, entries: cache.entries, nearCache: cache.nearCache, votes: votes)
    }
}
