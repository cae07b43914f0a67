internal import PeerCacheEngine

extension Cache {
    /// Returns one page of the cache's keys and the cursor for the next page. This scans everything that the peers store, so use it only
    /// for tools and cleanup jobs.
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
    /// A key that is cached throughout the scan is listed at least once, even while peers join and leave. A key that is added, removed or
    /// evicted during the scan may be omitted. Reusing a cursor can list a key twice.
    ///
    /// Each page costs one request to every member, or several during a handoff. In a strict cache, a key costs an extra request if it is
    /// missing on some of its voters (replicas). A page holds a few hundred to a few thousand keys. If the cache is small compared with the
    /// other caches, a page can be empty even though more pages follow.
    ///
    /// - Parameter cursor: 0 to start a scan, or the `next` value of an earlier page, which may come from any peer.
    /// - Returns: The keys in no particular order, and the next cursor, which is nil after the last page.
    /// - Throws: `.peerUnreachable` if a member does not respond within the request timeout. Also `.quorumUnavailable`, `.overloaded`,
    ///   `.notRunning`, `.shuttingDown` and `CancellationError`.
    public func keys(from cursor: Int = 0) async throws -> (keys: [Key], next: Int?) {
        do {
            let deadline = try await untyped.preconditions.prepare()
            let page = try await Deadline.limit(to: deadline) { try await untyped.keyLister.keys(from: cursor) }
            let keys = page.keys.compactMap { bytes in bytes.withUnsafeBytes { Key(keyBytes: $0) } }
            return (keys, page.next)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }
}
