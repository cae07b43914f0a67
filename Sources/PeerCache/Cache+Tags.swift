internal import PeerCacheEngine

extension Cache {
    /// Stores a value like ``set(_:_:ttl:)`` and tags it, so that `invalidate(tagged:)` and `removeAll(tagged:)` can remove it.
    ///
    /// ```swift
    /// try await drafts.set(id, draft, tags: ["user:\(draft.author)"])
    /// ```
    ///
    /// Use this for cache-only values. To tag a value that comes from a data source, return ``Loaded`` from its loader.
    ///
    /// - Parameters:
    ///   - key: The key to write.
    ///   - value: The value to store.
    ///   - ttl: A time to live that overrides the cache's.
    ///   - tags: Up to 192 names of any length. Each takes about eight bytes.
    /// - Throws: The errors of ``set(_:_:ttl:)``. Throws `.invalidConfiguration` if there are more than 192 tags.
    public func set(_ key: Key, _ value: Value, ttl: Duration? = nil, tags: [String]) async throws {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.set, since: start) }
        do {
            try await write(key.keyBytes, value, ttl: ttl, tags: try untyped.descriptor.tagsToWrite(tags))
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// Removes all of this cache's values that have the given tag, on all peers.
    ///
    /// After this returns, all older values with the tag are gone. A load that was already running cannot store a value with the tag.
    /// Values, near-cache entries and loads without the tag are not affected. The call sends two requests to each member, however many
    /// values have the tag.
    ///
    /// - Throws: `.indeterminate` if a member does not acknowledge the removal within the request timeout, or if this peer cannot reach a
    ///   majority. Retry in that case. The other errors are those of ``set(_:_:ttl:)``.
    public func removeAll(tagged tag: String) async throws {
        try await removeAll(taggedAnyOf: [tag])
    }

    /// Removes the values that have at least one of the tags, as ``removeAll(tagged:)`` does for one tag.
    ///
    /// The whole call takes one request timeout at most. Up to 4,096 tags share a request.
    public func removeAll(taggedAnyOf tags: some Sequence<String>) async throws {
        let deadline = untyped.cluster.removalDeadline
        let names = Array(tags)
        do {
            try await untyped.preconditions.prepare()
            try await untyped.invalidator.withLinkedCaches { invalidator in
                let hashes = names.map(invalidator.cache.tagNames.hash)
                try await invalidator.removeAll(.tagged(hashes), until: deadline)
            }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }
}
