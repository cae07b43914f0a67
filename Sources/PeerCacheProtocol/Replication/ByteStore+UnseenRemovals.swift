package import PeerCacheCore
package import PeerCacheStore

/// A value that a merge has removed, because its writer had not seen a removal.
package struct OverruledValue: Sendable {
    /// What the store keeps in place of the value.
    package enum Trace: Sendable {
        case tombstone
        case watermark
        case nothing
    }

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

    func overrule(_ id: KeyID, _ key: OwnedKey, writtenAt stamp: Stamp, now: Tick) -> OverruledValue {
        key.bytes.withUnsafeBytes { invalidate(id, $0.bytes, through: stamp, now: now) }
        return OverruledValue(key: key, tombstoneStamp: stamp.successor)
    }

    // MARK: Transfer batches

    /// What one side of a merge knows about a key.
    private struct KeyState {
        let stamp: Stamp
        let isRemoval: Bool
        /// The origin is zero if the remover is unknown.
        let lastRemoval: Stamp
    }

    /// Checks whether the diverged side has removed a key, and the established side has a value that was written without that removal.
    /// - Parameter mode: Tells the sides apart. Only the diverged side's copy is replaced.
    /// - Returns: The stamp up to which the key must be removed, or `nil` if the ordinary rules apply.
    func overruledStamp(for received: BatchEntry, mode: BatchMode, _ context: BatchContext) -> Stamp? {
        let id = received.id
        let entry = received.entry
        guard let since = context.unseenRemovals[id.slot], !isVersioned(id.cache) else { return nil }
        guard let info = entryInfo(id, entry.key.bytes) else { return nil }
        let lastLocalRemoval = removalHistory.lastRemovalStamp(of: id, entry.key)
        let lastRemoteRemoval = Stamp(clock: entry.lastRemoval, origin: 0)
        let local = KeyState(stamp: info.stamp, isRemoval: info.kind == .removal, lastRemoval: lastLocalRemoval)
        let remote = KeyState(stamp: entry.stamp, isRemoval: received.isRemoval, lastRemoval: lastRemoteRemoval)
        let diverged = mode.isReplacement ? local : remote
        let established = mode.isReplacement ? remote : local
        guard let removal = Self.removal(in: diverged, missingFrom: established) else { return nil }

        // An earlier removal comes from an owner that was about to be replaced. It must not undo what the new owner has acknowledged.
        guard removal >= since || removal > established.stamp.clock else { return nil }
        return max(diverged.stamp, established.stamp)
    }

    /// Returns the diverged side's last removal, if the established side has a value that would survive it, and no record of it.
    private static func removal(in diverged: KeyState, missingFrom established: KeyState) -> ClockReading? {
        let winsByStamp = diverged.isRemoval && diverged.stamp > established.stamp
        guard !established.isRemoval, !winsByStamp else { return nil }

        let isLastRemoval = diverged.isRemoval && !diverged.stamp.isReplay
        let removedAt: Stamp = isLastRemoval ? diverged.stamp : diverged.lastRemoval
        guard !wasSeen(removedAt, byWriterOf: established.stamp) else { return nil }
        return removedAt.clock > established.lastRemoval.clock ? removedAt.clock : nil
    }

    /// A writer has seen its own earlier removals. A replay of such a removal has the preceding stamp.
    private static func wasSeen(_ removal: Stamp, byWriterOf value: Stamp) -> Bool {
        guard removal.origin != 0, removal <= value else { return false }
        return removal.origin == value.origin || removal.successor.origin == value.origin
    }

    /// Whether one side's watermark may stand for an invalidation in a versioned cache that the other side has not seen.
    func mayBeUnseenInvalidation(_ watermark: Stamp, of id: KeyID, _ context: BatchContext) -> Bool {
        guard let since = context.unseenRemovals[id.slot], watermark > .zero, isVersioned(id.cache) else { return false }
        return watermark.clock.later(by: ClusterTime.offsetMax) >= since
    }

    // MARK: Whole slots

    /// Removes the matching values of one cache from a slot, in O(entries in the slot).
    package func overruleValues(
        of cache: CacheIndex,
        in slot: Slot,
        now: Tick,
        leaving trace: OverruledValue.Trace,
        where isOverruled: (Stamp, ValueTags) -> Bool
    ) -> [OverruledValue] {
        let values = localEntries(in: slot, now: now) { id, info in id.cache == cache && info.kind != .removal }
        var overruled: [OverruledValue] = []
        for value in values {
            let valueTags: ValueTags = value.key.bytes.withUnsafeBytes { tags(value.id, $0.bytes) }
            guard isOverruled(value.stamp, valueTags) else { continue }
            var stamp = value.stamp
            // The owner still serves, so a concurrent touch can give the value a later stamp.
            while let later = removeValue(value, through: stamp, leaving: trace, now: now) {
                guard isOverruled(later, valueTags) else { break }
                stamp = later
            }
            overruled.append(OverruledValue(key: value.key, tombstoneStamp: stamp.successor))
        }
        return overruled
    }

    /// Returns the stamp of a later value that has survived, if there is one.
    private func removeValue(_ value: LocalEntry, through stamp: Stamp, leaving trace: OverruledValue.Trace, now: Tick) -> Stamp? {
        value.key.bytes.withUnsafeBytes { key -> Stamp? in
            switch trace {
            case .tombstone:
                invalidate(value.id, key.bytes, through: stamp, now: now)
            case .watermark:
                _ = drop(value.id, key.bytes, below: stamp.successor)
            case .nothing:
                discard(value.id, key, stamp: stamp)
            }
            guard let info = entryInfo(value.id, key.bytes), info.kind != .removal, info.stamp > stamp else { return nil }
            return info.stamp
        }
    }

    /// Returns the keys that were removed at or after `since`, in O(entries in the store).
    package func removedKeys(since: ClockReading, now: Tick) -> [OwnedKey] {
        func wasRemoved(_ entry: LocalEntry) -> Bool {
            if entry.isRemoval, !entry.stamp.isReplay {
                return entry.stamp.clock >= since
            }
            let removedAt: ClockReading = entry.key.bytes.withUnsafeBytes { removalHistory.lastRemoval(of: entry.id, $0) }
            return removedAt >= since
        }
        var keys: [OwnedKey] = []
        for slot in Slot.all {
            let entries = localEntries(in: slot, now: now) { _, _ in true }
            keys += entries.filter(wasRemoved).map(\.key)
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
