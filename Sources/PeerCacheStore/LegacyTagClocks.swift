internal import PeerCacheCore
internal import Synchronization

/// One of the ``LegacyTagClocks`` in the form in which the answers to claims and seals carry it.
package struct TagRemoval: Hashable, Sendable {
    /// 0..<``LegacyTagClocks/count``.
    package var place: UInt16
    package var clock: UInt64

    /// Place and clock, lowest byte first.
    package static let wireBytes = 10
    /// The number of distinct places, and so the most removals that a message can carry.
    package static let countMax = LegacyTagClocks.count

    package init(place: UInt16, clock: UInt64) { (self.place, self.clock) = (place, clock) }
}

/// The tag removals of peers of commit a5176cb: a Bloom filter of clocks that all caches share. A tag selects four clocks, and a value is
/// removed if all four are at or above its stamp for one of its tags.
///
/// The filter has false positives, so it is only filled with what such peers report. It never applies to values written after they are gone.
struct LegacyTagClocks: ~Copyable, @unchecked Sendable {  // unchecked: the table and its words are atomic
    /// A power of two.
    static let count = 16_384
    private static let placesOfTag = 4

    /// The bytes that the table takes from the store's budget.
    static let charge = AllocatorClass.charge(count * MemoryLayout<Atomic<UInt64>>.stride)

    /// Allocated with the first removal.
    private let table = Atomic<UnsafeMutableRawPointer?>(nil)

    deinit { table.load(ordering: .relaxed)?.deallocate() }

    private var clocks: UnsafeMutablePointer<Atomic<UInt64>>? {
        table.load(ordering: .acquiring)?.assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    /// Whether any tag was ever removed.
    var isUsed: Bool { table.load(ordering: .relaxed) != nil }

    private func makeClocks() -> UnsafeMutablePointer<Atomic<UInt64>> {
        if let clocks { return clocks }
        let new = UnsafeMutableRawPointer.allocate(byteCount: Self.count * MemoryLayout<Atomic<UInt64>>.stride, alignment: 64)
        let cells = new.bindMemory(to: Atomic<UInt64>.self, capacity: Self.count)
        for place in 0..<Self.count { (cells + place).initialize(to: Atomic(0)) }
        let (isOurs, other) = table.compareExchange(expected: nil, desired: new, ordering: .acquiringAndReleasing)
        if isOurs { return cells }
        new.deallocate()  // another thread was first
        return other?.assumingMemoryBound(to: Atomic<UInt64>.self) ?? cells
    }

    private static func forEachPlace(of tag: UInt32, _ body: (Int) -> Void) {
        var random = SplitMix64(seed: UInt64(tag))
        var word = random.next()
        for _ in 0..<placesOfTag {
            body(Int(truncatingIfNeeded: word) & (count - 1))
            word >>= 14
        }
    }

    func raise(_ tag: UInt32, to clock: UInt64) {
        let clocks = makeClocks()
        Self.forEachPlace(of: tag) { clocks[$0].max(clock, ordering: .acquiringAndReleasing) }
    }

    func raise(_ removal: TagRemoval) {
        guard Int(removal.place) < Self.count else { return }
        makeClocks()[Int(removal.place)].max(removal.clock, ordering: .acquiringAndReleasing)
    }

    /// - Parameter clock: of the value's stamp.
    func isRemoved(_ tag: UInt32, clock: UInt64) -> Bool {
        guard let clocks else { return false }
        var isRemoved = true
        Self.forEachPlace(of: tag) { if clocks[$0].load(ordering: .acquiring) < clock { isRemoved = false } }
        return isRemoved
    }

    var removals: [TagRemoval] {
        guard let clocks else { return [] }
        return (0..<Self.count).compactMap { place in
            let clock = clocks[place].load(ordering: .acquiring)
            return clock == 0 ? nil : TagRemoval(place: UInt16(place), clock: clock)
        }
    }

    /// As if nothing had been removed: for a peer whose clock goes back.
    func forget() {
        guard let clocks else { return }
        for place in 0..<Self.count { clocks[place].store(0, ordering: .releasing) }
    }
}

extension ByteStore {
    /// Applies a legacy removal to all caches. It is for removals whose cache is unknown.
    package func removeTag(_ hash: UInt32, through clock: UInt64) { changeLegacyClocks { $0.raise(hash, to: clock) } }

    /// The legacy removals that this store knows, for the answers to claims and seals.
    package var tagRemovals: [TagRemoval] { tagLog.legacy.removals }

    /// Applies the legacy removals from the answer to a claim or a seal.
    package func take(_ removals: [TagRemoval]) {
        let valid = removals.filter { Int($0.place) < LegacyTagClocks.count }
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
