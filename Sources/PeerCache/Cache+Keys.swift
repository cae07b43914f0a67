internal import PeerCacheEngine

extension Cache {
    /// One page of the keys that have values, and the cursor of the next page. For tools and clean-ups: it looks at everything that the
    /// peers hold.
    ///
    /// ```swift
    /// var cursor: Int? = 0
    /// while let from = cursor {
    ///     let page = try await cache.keys(from: from)
    ///     for key in page.keys where key.hasPrefix("user:") { try await cache.remove(key) }
    ///     cursor = page.next
    /// }
    /// ```
    ///
    /// If a key is held from the first call to the last, it is listed at least once, even while peers join and leave. If it is added,
    /// removed or evicted meanwhile, it may be missing. If a cursor is used again, a key can be listed twice.
    ///
    /// A page costs one request to every member, or a few while keys are handed over. In strict caches, a key that some of its voters lack
    /// costs a further request to its voters. A page has some hundred to some thousand keys. If the cache has few keys beside those of
    /// other caches, a page before the last can be empty.
    ///
    /// - Parameter cursor: 0, or the `next` of an earlier page, of any peer.
    /// - Returns: the keys in no order; `next` is nil at the end.
    /// - Throws: `.peerUnreachable` when a member does not answer within the request timeout, `.quorumUnavailable`, `.incompatibleCache`
    ///   while a member runs an earlier version of PeerCache that cannot list keys, `.overloaded`, `.notRunning`, `.shuttingDown`;
    ///   `CancellationError`.
    public func keys(from cursor: Int = 0) async throws -> (keys: [Key], next: Int?) {
        do {
            let page = try await Deadline.limit(to: core.prepare()) { try await core.keys(from: cursor) }
            return (page.keys.compactMap { $0.withUnsafeBytes { Key(keyBytes: $0) } }, page.next)
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }
}
