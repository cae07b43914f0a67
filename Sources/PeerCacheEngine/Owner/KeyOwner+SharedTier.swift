/// Keeps a resumed minority from undoing the majority's changes in the tier, which both of them still use.
///
/// An update writes the stored value again under a new stamp, so the tier would accept it in place of the majority's removal.
extension KeyOwner {
    /// Whether another group of peers may have changed this cache's keys without this peer.
    package var mayHaveMissedChanges: Bool {
        !replicator.lease.isHeld || replicator.isResumedMinority || replicator.resumption.withholdsValues(of: cache)
    }

    var checksTierBeforeUpdates: Bool { cache.hasBackingStore && replicator.isResumedMinority }

    /// Discards the key's value if the tier has a later change. Returns `false` if the tier has not answered.
    func discardValueIfSuperseded(at key: HashedKey) async -> Bool {
        guard let backingStore, let info = key.withView(entries.storedInfo), !info.isTombstone else { return true }
        let write = Outbox.Change(key: OwnedKey(key, of: cache), hash: key.hash, stamp: info.stamp)
        guard let superseded = await backingStore.supersededWrites(among: [write]) else { return false }
        if !superseded.isEmpty {
            key.bytes.withUnsafeBytes { store.discard(cache.id(key.hash), $0, stamp: info.stamp) }
            nearCache.invalidateNearEntries(of: key, below: info.stamp.successor)
        }
        return true
    }
}
