package import PeerCacheCore

/// Records which peers (*sharers*) may have an owner's keys in their near caches, so that the owner knows where to send invalidations. See
/// Censier and Feautrier, "A New Solution to Coherence Problems in Multicache Systems", IEEE Transactions on Computers, 1978.
///
/// The table has a fixed size, and each key maps to a set of four entries. A full set evicts the entry that expires first. The owner must
/// then send an invalidation to that entry's sharers. Sharers are stored as a 64-bit mask, and the caller assigns the bits to peers.
package struct SharerDirectory: Sendable {
    private struct Entry {
        var hash: UInt64 = 0
        /// The bit mask of sharers. Zero marks a free entry.
        var sharers: UInt64 = 0
        /// The clock reading of the newest stamp that was shared.
        var clock = ClockReading.zero
        /// The time at which the last near-cache entry expires.
        var expiresAt = MonotonicTime.zero

        func isFree(at now: MonotonicTime) -> Bool {
            sharers == 0 || expiresAt <= now
        }
    }

    private static let entriesPerSet = 4
    package static let entryBytes = MemoryLayout<Entry>.stride

    /// An entry that the directory no longer tracks, so its sharers must be sent an invalidation.
    package struct EvictedEntry: Equatable, Sendable {
        package var hash: UInt64
        package var sharers: UInt64
    }

    /// The table is allocated on first use, because many peers never share a value.
    private var entries: [Entry] = []
    private let setCount: Int

    /// - Parameter bytesMax: The memory limit. The number of sets is rounded down to a power of two, and is at least one.
    package init(bytesMax: Int) {
        let setsMax = bytesMax / (Self.entriesPerSet * Self.entryBytes)
        var count = 1
        while count * 2 <= setsMax {
            count *= 2
        }
        setCount = count
    }

    package var capacity: Int { setCount * Self.entriesPerSet }

    /// Records that a key's value is being sent to `sharers`, in O(1). If another entry had to be evicted, returns that entry.
    /// - Parameters:
    ///   - clock: The clock reading of the value's stamp.
    ///   - until: The time at which the near-cache entries expire.
    package mutating func recordSharers(
        _ hash: UInt64,
        clock: ClockReading,
        with sharers: UInt64,
        until: MonotonicTime,
        now: MonotonicTime
    ) -> EvictedEntry? {
        if entries.isEmpty {
            entries = Array(repeating: Entry(), count: capacity)
        }
        if let index = index(of: hash) {
            entries[index].sharers |= sharers
            entries[index].clock = max(entries[index].clock, clock)
            entries[index].expiresAt = max(entries[index].expiresAt, until)
            return nil
        }

        let victim = victimIndex(for: hash, now: now)
        let old = entries[victim]
        entries[victim] = Entry(hash: hash, sharers: sharers, clock: clock, expiresAt: until)
        guard !old.isFree(at: now) else { return nil }
        return EvictedEntry(hash: old.hash, sharers: old.sharers)
    }

    /// Postpones the expiry of a key's entry, so that a full set evicts other entries first.
    package mutating func extend(_ hash: UInt64, until: MonotonicTime) {
        guard !entries.isEmpty else { return }
        for index in setIndices(for: hash) where entries[index].hash == hash {
            entries[index].expiresAt = max(entries[index].expiresAt, until)
        }
    }

    /// Returns the sharers to notify of a change, in O(1). Removes the key's entry, unless a sharer already has the new value.
    package mutating func sharersToInvalidate(_ hash: UInt64, clock: ClockReading, now: MonotonicTime) -> UInt64 {
        guard !entries.isEmpty, let index = index(of: hash) else { return 0 }
        let entry = entries[index]
        if entry.clock < clock {
            entries[index].sharers = 0
        }
        return entry.isFree(at: now) ? 0 : entry.sharers
    }

    /// Removes and returns the entries for all keys in `slots`, in O(capacity).
    package mutating func removeEntries(in slots: SlotSet, now: MonotonicTime) -> [EvictedEntry] {
        var removed: [EvictedEntry] = []
        for index in entries.indices {
            let entry = entries[index]
            guard !entry.isFree(at: now), slots.contains(Slot(hash: entry.hash)) else { continue }
            removed.append(EvictedEntry(hash: entry.hash, sharers: entry.sharers))
            entries[index].sharers = 0
        }
        return removed
    }

    /// Returns the position of a key's entry, which may have expired.
    private func index(of hash: UInt64) -> Int? {
        for index in setIndices(for: hash) where entries[index].sharers != 0 && entries[index].hash == hash {
            return index
        }
        return nil
    }

    /// Returns the position for a new entry. This is a free entry of the key's set if there is one, or else the one that expires first.
    private func victimIndex(for hash: UInt64, now: MonotonicTime) -> Int {
        let indices = setIndices(for: hash)
        var victim = indices.lowerBound
        for index in indices {
            if entries[index].isFree(at: now) {
                victim = index
            } else if !entries[victim].isFree(at: now), entries[index].expiresAt < entries[victim].expiresAt {
                victim = index
            }
        }
        return victim
    }

    /// Returns the positions of the set to which a key maps.
    private func setIndices(for hash: UInt64) -> Range<Int> {
        let set = Int(truncatingIfNeeded: hash & UInt64(setCount - 1))
        let start = set * Self.entriesPerSet
        return start..<start + Self.entriesPerSet
    }
}
