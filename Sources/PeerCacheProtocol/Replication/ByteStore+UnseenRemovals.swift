package import PeerCacheCore
package import PeerCacheStore

/// A value that a merge has removed, because its writer had not seen a removal.
package struct OverruledValue: Sendable {
    package let key: OwnedKey
    /// The stamp of the tombstone that replaces the value. It is just above the value's, so every later write survives.
    package let tombstoneStamp: Stamp
}

/// Lets a removal win against a value whose writer had not seen it, whatever their stamps (`protocol.md, "Merging groups"`).
extension ByteStore {
    /// Removes a key's entry, unless it is newer than `stamp`.
    func invalidate(_ id: KeyID, _ key: RawSpan, through stamp: Stamp, now: Tick) {
        let keepUntil = now.later(by: TickSpan(roundingDown: Self.tombstoneLifetime))
        _ = applyTombstone(id, key, stamp: stamp.successor, keepUntil: keepUntil, now: now)
    }

    private func overrule(_ id: KeyID, _ key: OwnedKey, writtenAt stamp: Stamp, now: Tick) -> OverruledValue {
        key.bytes.withUnsafeBytes { invalidate(id, $0.bytes, through: stamp, now: now) }
        return OverruledValue(key: key, tombstoneStamp: stamp.successor)
    }

    // MARK: Transfer batches

    /// Removes the established group's local value, if the received entry is a removal that this group has not seen.
    func overruleLocalValue(by received: BatchEntry, _ context: BatchContext) -> OverruledValue? {
        let entry = received.entry
        guard let since = context.unseenRemovals[received.id.slot], received.isRemoval else { return nil }
        guard let local = entryInfo(received.id, entry.key.bytes), local.kind != .removal else { return nil }
        guard overrules(removal: entry.stamp, value: local.stamp, in: received.id.cache, since: since) else { return nil }
        return overrule(received.id, received.ownedKey, writtenAt: local.stamp, now: context.now)
    }

    /// Rejects the established group's received value, if the local entry is a removal that this group has not seen.
    func overruleReceivedValue(_ received: BatchEntry, _ context: BatchContext) -> OverruledValue? {
        let entry = received.entry
        guard let since = context.unseenRemovals[received.id.slot], !received.isRemoval else { return nil }
        guard let local = entryInfo(received.id, entry.key.bytes), local.kind == .removal else { return nil }
        guard overrules(removal: local.stamp, value: entry.stamp, in: received.id.cache, since: since) else { return nil }
        return overrule(received.id, received.ownedKey, writtenAt: entry.stamp, now: context.now)
    }

    /// Whether a removal must win despite its lower stamp. A peer that made both stamps saw the removal, and source versions need no clock.
    private func overrules(removal: Stamp, value: Stamp, in cache: CacheIndex, since: ClockReading) -> Bool {
        let isUnseen = removal.clock >= since && removal.origin != value.origin
        return isUnseen && removal < value && !isVersioned(cache)
    }

    // MARK: Whole slots

    /// Removes the matching values of one cache from a slot, in O(entries in the slot).
    /// - Parameter leavesTombstones: If false, the values are dropped as if they had been evicted.
    package func overruleValues(
        of cache: CacheIndex,
        in slot: Slot,
        now: Tick,
        leavesTombstones: Bool,
        where isOverruled: (Stamp, ValueTags) -> Bool
    ) -> [OverruledValue] {
        let values = localEntries(in: slot, now: now) { id, info in id.cache == cache && info.kind != .removal }
        var overruled: [OverruledValue] = []
        for value in values {
            let valueTags: ValueTags = value.key.bytes.withUnsafeBytes { tags(value.id, $0.bytes) }
            guard isOverruled(value.stamp, valueTags) else { continue }
            if leavesTombstones {
                overruled.append(overrule(value.id, value.key, writtenAt: value.stamp, now: now))
            } else {
                value.key.bytes.withUnsafeBytes { _ = drop(value.id, $0.bytes, below: value.stamp.successor) }
                overruled.append(OverruledValue(key: value.key, tombstoneStamp: value.stamp.successor))
            }
        }
        return overruled
    }

    /// Returns the keys that were removed at or after `since`, in O(entries in the store).
    package func removedKeys(since: ClockReading, now: Tick) -> [OwnedKey] {
        var keys: [OwnedKey] = []
        for slot in Slot.all {
            let removals = localEntries(in: slot, now: now) { _, info in info.kind == .removal && info.stamp.clock >= since }
            keys += removals.map(\.key)
        }
        return keys
    }

    private func localEntries(in slot: Slot, now: Tick, where isIncluded: (KeyID, EntryInfo) -> Bool) -> [LocalEntry] {
        guard let occupied = occupiedBuckets(of: slot), !occupied.isEmpty else { return [] }
        var entries: [LocalEntry] = []
        for offset in 0..<BucketIndex.perSlot {
            guard let bucket = BucketIndex(index: slot.index * BucketIndex.perSlot + offset), occupied.contains(bucket) else { continue }
            _ = readBucket(bucket, now: now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
                if isIncluded(id, info) {
                    entries.append(LocalEntry(id, key, info))
                }
            }
        }
        return entries
    }
}
