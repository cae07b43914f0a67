/// Observes the changes to a cache in order to propagate them to the tier or to other regions.
package protocol WriteObserver: Sendable {
    /// Returns whether the key's owner should call ``willStore(_:hash:_:isRemoval:)`` and ``stored(_:)`` for this write.
    func observes(_ write: KeyOwner.Write, in cache: CacheDescriptor) -> Bool
    /// A write has been stamped but is not visible yet. This runs under the store's lock.
    func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp, isRemoval: Bool)
    /// A write that was passed to `willStore` has become visible or was abandoned.
    func stored(_ key: OwnedKey)
    /// This peer has received a write as a replica.
    func replicated(_ hash: UInt64)
    /// Called after all members have applied a removal by tags, or cleared the whole cache.
    /// - Parameter isRelayed: Whether the removal came from a peer in observer mode. If so, this method is called on every member.
    func removed(_ entries: RemovedEntries, from cache: CacheDescriptor, upTo stamp: Stamp, isRelayed: Bool)
}

extension WriteObserver {
    package func replicated(_: UInt64) {}
    package func removed(_: RemovedEntries, from _: CacheDescriptor, upTo _: Stamp, isRelayed _: Bool) {}
}
