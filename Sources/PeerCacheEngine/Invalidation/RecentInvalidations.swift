/// The keys that this process has invalidated recently, with the stamps of their removals.
///
/// A key's owner rejects stale values, but some reads bypass the owner that applied the removal. They share a local load, or ask a replica
/// or a new owner that may have missed the removal. Such reads check this table.
///
/// The table holds two generations of keys. It keeps an older key only while the key is in the ``WriteJournal`` or in ``PendingRemovals``,
/// so their limits also bound the table. Keys never share a stamp, because rejecting another key's value could log a user out.
package final class RecentInvalidations: Sendable {
    package struct Entry: Sendable {
        package var stamp = Stamp.zero
        /// The digest of the placement under which the key was invalidated.
        package var placement: UInt64 = 0
    }

    private struct State {
        var current: [UInt64: Entry] = [:]
        var older: [UInt64: Entry] = [:]
        /// The highest stamp of any discarded entry.
        var discardedThrough = Stamp.zero

        func entry(for hash: UInt64) -> Entry? {
            current[hash] ?? older[hash]
        }
    }

    private static let keysPerGeneration = 1024
    private static let bitsPerWord: UInt64 = 64
    /// The size of the filter. It must be a power of two.
    private static let filterWordCount = 2048

    /// A Bloom filter with one bit per key, which lets most reads skip the lock. It is written only under the lock.
    private let filter = AtomicWords(count: RecentInvalidations.filterWordCount)
    private let state = Lock(State())

    /// Records an invalidation, unless the table has a later one for the key.
    /// - Returns: Whether this call has filled the current generation. The caller must then call ``startGeneration(keeping:)``.
    @discardableResult
    package func record(_ hash: UInt64, _ entry: Entry) -> Bool {
        state.withLock { state -> Bool in
            let knownStamp = state.entry(for: hash)?.stamp ?? .zero
            guard entry.stamp > knownStamp else { return false }
            let isNew = state.current.updateValue(entry, forKey: hash) == nil
            _ = filter.base[Self.word(of: hash)].bitwiseOr(Self.bit(of: hash), ordering: .releasing)
            return isNew && state.current.count == Self.keysPerGeneration
        }
    }

    /// Discards the keys from before the current generation, and starts a new generation.
    /// - Parameter unreplicated: The hashes of the keys to keep, because a replica may still have their old values.
    func startGeneration(keeping unreplicated: Set<UInt64>) {
        state.withLock { state in
            var kept = state.current
            state.current = [:]
            for (hash, entry) in state.older where kept[hash] == nil {
                if unreplicated.contains(hash) {
                    kept[hash] = entry
                } else {
                    state.discardedThrough = max(state.discardedThrough, entry.stamp)
                }
            }
            state.older = kept
            rebuildFilter(for: kept)
        }
    }

    /// The latest invalidation of a key, if the table still has it.
    package func entry(for hash: UInt64) -> Entry? {
        let word = filter.base[Self.word(of: hash)].load(ordering: .acquiring)
        guard word & Self.bit(of: hash) != 0 else { return nil }
        return state.withLock { $0.entry(for: hash) }
    }

    /// Returns a stamp at least as high as any invalidation of the key. A read must not share a local load that began before this stamp.
    func loadFence(for hash: UInt64) -> Stamp {
        state.withLock { max($0.entry(for: hash)?.stamp ?? .zero, $0.discardedThrough) }
    }

    package func removeAll() {
        state.withLock { state in
            state = State()
            rebuildFilter(for: [:])
        }
    }

    /// Replaces each word of the filter in one store, so that a concurrent read always finds the bit of a key that is kept.
    private func rebuildFilter(for entries: [UInt64: Entry]) {
        var words = [UInt64](repeating: 0, count: Self.filterWordCount)
        for hash in entries.keys {
            words[Self.word(of: hash)] |= Self.bit(of: hash)
        }
        for (index, word) in words.enumerated() {
            filter.base[index].store(word, ordering: .releasing)
        }
    }

    private static func word(of hash: UInt64) -> Int {
        Int(truncatingIfNeeded: hash / bitsPerWord) & (filterWordCount - 1)
    }

    private static func bit(of hash: UInt64) -> UInt64 {
        1 << (hash % bitsPerWord)
    }
}
