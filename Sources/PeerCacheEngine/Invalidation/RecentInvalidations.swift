/// The keys that this process has invalidated most recently, with the stamps of their removals.
///
/// A key's owner rejects stale values, but some reads bypass the owner. They share a local load, or ask a replica that may have missed the
/// removal. Such reads check this table. The table has a fixed size, so a new key overwrites any earlier key at the same position.
package final class RecentInvalidations: Sendable {
    package struct Entry: Sendable {
        package var stamp = Stamp.zero
        /// The digest of the placement under which the key was invalidated.
        package var placement: UInt64 = 0
    }

    private static let slotCount = 1024

    /// The hash of the key at each position. A read checks the hash first, so it needs the lock only if its key was recently invalidated.
    private let hashes = AtomicWords(count: RecentInvalidations.slotCount)
    private let entries = Lock([Entry](repeating: Entry(), count: RecentInvalidations.slotCount))

    package func record(_ hash: UInt64, _ entry: Entry) {
        let slot = Self.slot(hash)
        entries.withLock { entries in
            // Never lower an entry's stamp, because `loadFence` must also cover the keys that were overwritten at this position.
            guard entry.stamp > entries[slot].stamp else { return }
            entries[slot] = entry
            hashes.base[slot].store(hash, ordering: .releasing)
        }
    }

    /// The latest invalidation of a key, if the table still has it.
    package func entry(for hash: UInt64) -> Entry? {
        let slot = Self.slot(hash)
        guard hashes.base[slot].load(ordering: .acquiring) == hash else { return nil }
        return entries.withLock { hashes.base[slot].load(ordering: .relaxed) == hash ? $0[slot] : nil }
    }

    /// Returns a stamp at least as high as any invalidation of the key. A read must not share a local load that began before this stamp.
    func loadFence(for hash: UInt64) -> Stamp { entries.withLock { $0[Self.slot(hash)].stamp } }

    package func removeAll() { entries.withLock { $0 = [Entry](repeating: Entry(), count: Self.slotCount) } }

    private static func slot(_ hash: UInt64) -> Int { Int(truncatingIfNeeded: hash) & (slotCount - 1) }
}
