internal import PeerCacheCore
internal import PeerCacheTransport

extension Cache {
    /// As ``set(_:_:ttl:)``, for a value with tags: ``removeAll(tagged:)`` removes it by any of them.
    ///
    /// ```swift
    /// try await pages.set(path, page, tags: ["product:\(id)", "category:\(product.category)"])
    /// ```
    ///
    /// - Parameter tags: up to 7 names of any length. They take four bytes each.
    /// - Throws: as ``set(_:_:ttl:)``; `.invalidConfiguration` with more tags; `.incompatibleCache` while the key's owner runs a version of the
    ///   library without tags.
    public func set(_ key: Key, _ value: Value, ttl: Duration? = nil, tags: [String]) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.set, since: began) }
        do { try await write(key, value, ttl: ttl, tags: try core.tagNames.tags(tags)) } catch { throw core.failed(error) }
    }

    /// Removes the values that have a tag, on all peers. When this returns, every such value that is older than this call is a miss, and no
    /// running load stores one. Two requests to every member, whatever the number of values; their memory is freed gradually.
    ///
    /// The call also voids all near copies of this cache. Tags are hashed into a table of fixed size. So if thousands of tags are removed
    /// in a value's life, the value can be a miss although none of its own tags was removed. A value with a removed tag is always a miss.
    ///
    /// - Throws: `.indeterminate` when a member does not answer within the request timeout; call again. Otherwise as ``set(_:_:ttl:)``.
    public func removeAll(tagged tag: String) async throws {
        do {
            try await core.prepare()
            try await core.removeAll(tagged: core.tagNames.hash(tag))
        } catch { throw core.failed(error) }
    }
}
