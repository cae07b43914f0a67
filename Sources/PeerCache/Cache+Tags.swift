internal import PeerCacheEngine

extension Cache {
    /// As ``set(_:_:ttl:)``, for a value with tags: `invalidate(tagged:)` and `removeAll(tagged:)` remove it by any of them.
    ///
    /// ```swift
    /// try await pages.set(path, page, tags: ["product:\(id)", "category:\(product.category)"])
    /// ```
    ///
    /// - Parameter tags: Up to 192 names of any length. Each takes about eight bytes.
    /// - Throws: As ``set(_:_:ttl:)``. Also `.invalidConfiguration` if there are more tags, and `.incompatibleCache` if there are more than
    ///   seven while a member runs a version of PeerCache that cannot store them.
    public func set(_ key: Key, _ value: Value, ttl: Duration? = nil, tags: [String]) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.set, since: began) }
        do { try await write(key, value, ttl: ttl, tags: try core.tagsToWrite(tags)) } catch {
            throw PeerCacheError.reporting(error, in: core)
        }
    }

    /// Removes the values of this cache that have a tag, on all peers.
    ///
    /// When this returns, every such value that is older than the call is a miss, and no running load stores one. Other values, their
    /// near-cache entries and their loads are not affected. The call sends two requests to each member, however many values have the tag.
    ///
    /// - Throws: `.indeterminate` if a member does not acknowledge the removal within the request timeout. Call it again in that case.
    ///   Otherwise as ``set(_:_:ttl:)``.
    public func removeAll(tagged tag: String) async throws { try await removeAll(taggedAnyOf: [tag]) }

    /// Removes the values that have at least one of the tags, as ``removeAll(tagged:)`` does for one tag.
    ///
    /// The whole call takes one request timeout at most. Up to 4,096 tags share a request.
    public func removeAll(taggedAnyOf tags: some Sequence<String>) async throws {
        let deadline = core.cluster.removalDeadline, names = Array(tags)
        do {
            try await core.prepare()
            try await core.invalidateWithLinkedCaches { try await $0.removeAll(tagged: names.map($0.tagNames.hash), until: deadline) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }
}
