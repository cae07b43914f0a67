internal import PeerCacheEngine

/// Removals that cannot fail: for what has changed in the data source.
extension Cache {
    /// Removes the value of a key that has changed in the data source. Call it after the commit:
    ///
    /// ```swift
    /// try await database.save(user)
    /// await users.invalidate(user.id)
    /// ```
    ///
    /// Waits for the key's owner as ``remove(_:)`` does. If the owner does not confirm within the request timeout, for example because its
    /// machine was lost, this peer remembers the key and repeats the removal until the owner or its successor has confirmed it. After this
    /// call has returned, no read of this process returns the old value, even if the task was cancelled. Other processes may return it until
    /// the removal is confirmed. If this process ends before that, the old value can stay until its ttl.
    ///
    /// A repeated removal may also remove a newer value, so use ``remove(_:)`` for values that only the cache has. The remembered keys take
    /// at most a sixteenth of `memory`; if they need more, the affected caches are emptied on all peers.
    public func invalidate(_ key: Key) async {
        let bytes = key.keyBytes
        try? await core.invalidateWithLinkedCaches { await $0.invalidate(bytes) }
    }

    /// As ``invalidate(_:)-7ybs5`` for several keys, 64 at a time.
    public func invalidate(_ keys: [Key]) async {
        let deadline = core.cluster.removalDeadline, keys = keys.map(\.keyBytes)
        // A removal that fails is queued, so nothing is thrown.
        try? await core.invalidateWithLinkedCaches { cache in
            _ = try await cache.loadMany(count: keys.count) { await cache.invalidate(keys[$0], until: deadline) }
        }
    }

    /// Removes the values that have a tag, as ``removeAll(tagged:)`` does, but never throws. If a member does not acknowledge the removal,
    /// this peer retries it, and its own reads do not return the old values in the meantime.
    public func invalidate(tagged tag: String) async { await invalidate(taggedAnyOf: [tag]) }

    /// Removes the values that have at least one of the tags, as ``invalidate(tagged:)`` does for one tag. The whole call takes one request
    /// timeout at most.
    public func invalidate(taggedAnyOf tags: some Sequence<String>) async {
        let deadline = core.cluster.removalDeadline, names = Array(tags)
        try? await core.invalidateWithLinkedCaches { await $0.invalidate(tags: names.map($0.tagNames.hash), until: deadline) }
    }
}
