internal import PeerCacheCore
internal import Synchronization

/// One clock of the ``LegacyTagClocks`` filter. A peer sends these clocks when it responds to a takeover or seal request, so that the
/// slot's new owner or voter learns of the tag removals.
package struct LegacyTagRemoval: Hashable, Sendable {
    /// The clock's position in the filter, which is less than ``LegacyTagClocks/count``.
    package var position: UInt16
    package var clock: UInt64

    /// The encoded size of the position and the clock, which are both little-endian.
    package static let wireBytes = 10
    /// The maximum number of removals in a message. A message needs at most one removal for each position in the filter.
    package static let countMax = LegacyTagClocks.count

    package init(position: UInt16, clock: UInt64) { (self.position, self.clock) = (position, clock) }
}

/// Records tag removals from peers that run an older version (commit a5176cb). All caches share this Bloom filter, which holds clock
/// readings instead of bits. Removing a tag raises four of these clocks. A value with that tag counts as removed if all four clocks are at
/// or after the value's stamp.
///
/// The filter has false positives, so it records only removals from older peers. It cannot affect values written after those peers left.
struct LegacyTagClocks: ~Copyable, @unchecked Sendable {  // The table pointer and all clocks are atomic.
    /// The number of clocks, which must be a power of two.
    static let count = 16_384
    private static let positionsPerTag = 4

    static let charge = MallocSize.charge(count * MemoryLayout<Atomic<UInt64>>.stride)

    private let table = Atomic<UnsafeMutableRawPointer?>(nil)

    deinit { table.load(ordering: .relaxed)?.deallocate() }

    private var clocks: UnsafeMutablePointer<Atomic<UInt64>>? {
        table.load(ordering: .acquiring)?.assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    var isUsed: Bool { table.load(ordering: .relaxed) != nil }

    /// Allocates the table if necessary. Writers do not race, because they hold ``TagRemovalLog/maintenance``.
    private func makeClocks() -> UnsafeMutablePointer<Atomic<UInt64>> {
        if let clocks { return clocks }
        let new = UnsafeMutableRawPointer.allocate(byteCount: Self.count * MemoryLayout<Atomic<UInt64>>.stride, alignment: 64)
        let cells = new.bindMemory(to: Atomic<UInt64>.self, capacity: Self.count)
        for position in 0..<Self.count { (cells + position).initialize(to: Atomic(0)) }
        table.store(new, ordering: .releasing)
        return cells
    }

    private static func forEachPosition(of tag: UInt32, _ body: (Int) -> Void) {
        var random = SplitMix64(seed: UInt64(tag))
        var word = random.next()
        for _ in 0..<positionsPerTag {
            body(Int(truncatingIfNeeded: word) & (count - 1))
            word >>= 14
        }
    }

    func raise(_ tag: UInt32, to clock: UInt64) {
        let clocks = makeClocks()
        Self.forEachPosition(of: tag) { clocks[$0].max(clock, ordering: .acquiringAndReleasing) }
    }

    func raise(_ removal: LegacyTagRemoval) {
        guard Int(removal.position) < Self.count else { return }
        makeClocks()[Int(removal.position)].max(removal.clock, ordering: .acquiringAndReleasing)
    }

    /// Returns whether the tag was removed at or after `clock`, which is the clock of a value's stamp.
    func isRemoved(_ tag: UInt32, clock: UInt64) -> Bool {
        guard let clocks else { return false }
        var isRemoved = true
        Self.forEachPosition(of: tag) { if clocks[$0].load(ordering: .acquiring) < clock { isRemoved = false } }
        return isRemoved
    }

    var removals: [LegacyTagRemoval] {
        guard let clocks else { return [] }
        return (0..<Self.count).compactMap { position in
            let clock = clocks[position].load(ordering: .acquiring)
            return clock == 0 ? nil : LegacyTagRemoval(position: UInt16(position), clock: clock)
        }
    }

    /// Discards all removals, because the peer's clock has moved backwards.
    func discardAll() {
        guard let clocks else { return }
        for position in 0..<Self.count { clocks[position].store(0, ordering: .releasing) }
    }
}

extension ByteStore {
    /// Applies a tag removal from an older peer. It affects all caches, because such a removal does not identify its cache.
    package func removeLegacyTag(_ hash: UInt32, through clock: UInt64) { changeLegacyClocks { $0.raise(hash, to: clock) } }

    /// The tag removals that older peers have reported to this store, for responses to takeover and seal requests.
    package var legacyTagRemovals: [LegacyTagRemoval] { tagLog.legacy.removals }

    /// Merges `removals` into this store's filter. They come from another peer's response to a takeover or seal request.
    package func applyLegacyTagRemovals(_ removals: [LegacyTagRemoval]) {
        let valid = removals.filter { Int($0.position) < LegacyTagClocks.count }
        if !valid.isEmpty { changeLegacyClocks { clocks in for removal in valid { clocks.raise(removal) } } }
    }

    private func changeLegacyClocks(_ change: (borrowing LegacyTagClocks) -> Void) {
        let log = tagLog
        log.maintenance.withLock { _ in
            if !log.legacy.isUsed { reserveForTags(LegacyTagClocks.charge) }
            change(log.legacy)
            log.legacyClocksChanged()
        }
    }
}
