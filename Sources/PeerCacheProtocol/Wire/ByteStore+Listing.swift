package import PeerCacheCore
package import PeerCacheStore

extension ByteStore {
    /// Builds the response to a request for a cache's keys, starting at the bucket `first`.
    /// - Parameter incomplete: The slots in which this store may lack keys. If the listing covers such a slot, the response reports it.
    package func keys(
        of cache: CacheIndex,
        from first: Int,
        now: Tick,
        isWanted: (Slot) -> Bool,
        incomplete: SlotSet = SlotSet()
    ) -> WireListing {
        var keys: [UInt8] = []
        let next = listKeys(of: cache, from: first, now: now, isWanted: isWanted) { key in
            WireKeys.append(key, to: &keys)
            return keys.count
        }

        // A slot counts as listed if any of its buckets is.
        let firstSlot = first / BucketIndex.perSlot
        let endSlot = (next + BucketIndex.perSlot - 1) / BucketIndex.perSlot
        let listedSlots = firstSlot..<endSlot
        let incompleteSlots = incomplete.slots.filter { listedSlots.contains($0.index) }
        return WireListing(next: next, slots: SlotSet(incompleteSlots), keys: keys)
    }
}
