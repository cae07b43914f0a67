internal import PeerCacheCore
internal import PeerCacheTransport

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
    /// machine was lost, this peer remembers the key and repeats the removal until the owner or its successor has confirmed it. Until then,
    /// reads of this process do not return the old value: the loader runs here. Other processes may return it until the removal is
    /// confirmed. If this process ends before that, the old value can stay until its ttl.
    ///
    /// A repeated removal may also remove a newer value, so use ``remove(_:)`` for values that only the cache has. The remembered keys take
    /// at most a sixteenth of `memory`; if they need more, the affected caches are emptied on all peers.
    public func invalidate(_ key: Key) async { await core.invalidate(key.keyBytes) }

    /// As ``invalidate(_:)-7ybs5`` for several keys, 64 at a time.
    public func invalidate(_ keys: [Key]) async {
        let deadline = ClusterClock.monotonicNanoseconds &+ core.peer.configuration.requestTimeout.nanosecondsSaturating
        let keys = keys.map(\.keyBytes)
        // What throws in it is remembered.
        _ = try? await core.loadMany(count: keys.count) { [core] place in
            await core.invalidate(keys[place], until: deadline)
        }
    }

    /// Removes the values that have a tag, as ``removeAll(tagged:)`` does. Never throws: if a peer does not confirm the removal, this peer
    /// repeats it, as in ``invalidate(_:)-7ybs5``.
    public func invalidate(tagged tag: String) async { await core.invalidate(tag: core.tagNames.hash(tag)) }
}
