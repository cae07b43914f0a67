/// An external store behind one cache. The owner of a key reads it before any loader runs.
package protocol BackingStore: AnyObject, WriteObserver {
    /// The threads that the store needs. A custom store is the application's code, so it stalls with the application's pool.
    var threads: TaskOwner.Threads { get }

    /// Looks up a key that no peer has. The caller puts the value in the cache.
    /// - Parameters:
    ///   - stamp: The stamp that the value will be stored with.
    ///   - canReload: Whether the value can be loaded again. If not, it is also accepted from a release with other types.
    func readThrough(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        _ entries: CacheEntries,
        _ statistics: CacheStatistics,
        stamp: Stamp,
        canReload: Bool
    ) async -> ReadThrough
    /// Queues a loaded value to be written to the store.
    func writeBehind(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp)
    /// Calls `next` with true when all writes of the key have reached the store, or with false if the store is unreachable.
    func whenWritten(_ key: OwnedKey, _ next: @escaping @Sendable (Bool) -> Void)
    /// Whether a change of the key, or a clear of its cache, has not reached the store yet.
    func hasPendingChange(of key: OwnedKey) -> Bool
    /// Whether a written value may not have been sent to the store, for example because it was evicted first. This is tracked only
    /// if the cache requires the tier.
    func mayHaveDroppedValue(hash: UInt64, writtenAt stamp: Stamp) -> Bool
    /// Invalidates the cache's entries up to `stamp`, then calls `next`. If the store is unreachable, `next` is called without waiting.
    func clear(_ cache: CacheIndex, upTo stamp: Stamp, _ next: @escaping @Sendable () -> Void)
    /// Repeats removals that the keys' owners have stamped, and returns whether the store has them. Any member may call this.
    func confirmRemovals(_ removals: [Outbox.Change]) async -> Bool
    /// Repeats a ``clear(_:upTo:_:)``, and returns whether the store has it.
    func confirmClear(upTo stamp: Stamp) async -> Bool
    /// Discards what this peer knows about a retired cache, because another cache may get its index.
    func retire()
    /// Returns the writes for whose keys the store has a later value or removal, or `nil` if the store did not answer.
    func supersededWrites(among writes: [Outbox.Change]) async -> [Outbox.Change]?
}

/// The result of looking up a key in a `BackingStore`.
package enum ReadThrough: Sendable {
    /// - Parameter ttl: The TTL to store the value with, measured from the value's stamp.
    case found(FoundValue, ttl: Duration?)
    /// The store has no value for the key.
    case miss
    /// The store has a value that is stale or that this cache cannot use.
    case unusable
    /// The store may have a value, but it did not answer or has not received the key's latest change yet.
    case unknown
}

/// The underlying error of a change that was applied in memory, but is still queued for the tier.
struct QueuedTierWrite: Error, CustomStringConvertible {
    let stamp: Stamp

    var description: String { "the change is queued" }
}
