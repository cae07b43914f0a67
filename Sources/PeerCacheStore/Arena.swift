internal import PeerCacheCore
internal import Synchronization

/// What the store knows about one page of 16 KiB. Changed by the shard that has the page, under its lock, or under the pool's.
struct PageRecord {
    /// Neighbours in the list of its class, in the pool or among the holes; 0: none.
    var next: UInt32 = 0
    var back: UInt32 = 0
    /// First free item, as offset / 8 in the page; ``none``: none but the untouched ones.
    var free: UInt16 = 0
    var used: UInt16 = 0
    /// Items that were ever handed out since the page was taken.
    var touched: UInt16 = 0
    var sizeClass: UInt8 = 0
    var isClosed = false

    static let none = UInt16.max
}

extension UnsafeMutablePointer<PageRecord> {
    /// Puts a page that is in no list at the front of one.
    @inline(__always)
    func link(_ page: UInt32, to head: inout UInt32) {
        self[Int(page)].next = head
        self[Int(page)].back = 0
        if head != 0 { self[Int(head)].back = page }
        head = page
    }

    @inline(__always)
    func unlink(_ page: UInt32, from head: inout UInt32) {
        let (next, back) = (self[Int(page)].next, self[Int(page)].back)
        if next != 0 { self[Int(next)].back = back }
        if back != 0 { self[Int(back)].next = next } else { head = next }
    }
}

/// The memory of a store: one reservation of addresses, in pages of 16 KiB that shards take from a pool and give back.
///
/// Page n lies at base + n × 16 KiB, n ≥ 1; so offset 0 means nothing. Memory is counted before it is taken from the system. Free pages in
/// the pool count too, as they are resident.
///
/// Memory goes to the system and comes from it in *units*: one page, or as many as a page of the system holds, if that is larger. A unit is
/// given back only when all its pages are free.
struct Arena: ~Copyable {
    static let pageBytes = 16 << 10
    /// Counted for a page: with its record.
    static let pageCharge = pageBytes + MemoryLayout<PageRecord>.stride
    /// The most that 32-bit offsets reach.
    static let bytesMax = 32 << 30

    private struct Pool: Sendable {
        /// First pages of the units that are free as a whole.
        var whole: UInt32 = 0
        /// Free pages of the other units.
        var single: UInt32 = 0
        var freeCount = 0
        /// First pages of the units that were given back to the system.
        var holes: UInt32 = 0
        var holeCount = 0
        /// Pages 1...committed were taken once.
        var committed = 0
    }

    let base: UnsafeMutableRawPointer
    let records: UnsafeMutablePointer<PageRecord>
    /// By unit, the free pages; used only where a unit has several pages.
    private let freeInUnit: UnsafeMutablePointer<UInt8>
    private let unitPages: Int
    /// Offsets below may be read. Rises only.
    private let readable = Atomic<Int>(0)
    private let pool = Lock(Pool())
    private let pagesMax: Int
    private let extentPages: Int
    private let memory: PageSource.Reservation
    private let recordMemory: PageSource.Reservation
    private let source: PageSource

    /// Nil when the system refuses.
    init?(bytes: Int, extentBytes: Int, source: PageSource) {
        let unitPages = max(1, source.pageBytes / Self.pageBytes)
        let pages = max(1, bytes / Self.pageBytes / unitPages) * unitPages
        guard let memory = source.reserve(pages * Self.pageBytes) else { return nil }
        let recordBytes = (pages + 1) * MemoryLayout<PageRecord>.stride
        let unitBytes = unitPages > 1 ? pages / unitPages : 0
        let tableBytes = (recordBytes + unitBytes + 4095) & ~4095
        guard let recordMemory = source.reserve(tableBytes) else {
            source.release(memory)
            return nil
        }
        guard source.commit(recordMemory.base, tableBytes) else {
            source.release(memory)
            source.release(recordMemory)
            return nil
        }
        self.memory = memory
        self.recordMemory = recordMemory
        self.source = source
        self.unitPages = unitPages
        pagesMax = pages
        extentPages = max(unitPages, extentBytes / Self.pageBytes)
        base = memory.base - Self.pageBytes
        records = recordMemory.base.bindMemory(to: PageRecord.self, capacity: pages + 1)
        freeInUnit = (recordMemory.base + recordBytes).bindMemory(to: UInt8.self, capacity: unitBytes)
    }

    deinit {
        source.release(memory)
        source.release(recordMemory)
    }

    /// Offsets from a page on up to here can be read without a fault, whoever has the page.
    var readableEnd: Int {
        @inline(__always) get { readable.load(ordering: .acquiring) }
    }

    /// Whether an offset that may be outdated can be followed.
    @inline(__always)
    static func contains(_ offset: Int, _ bytes: Int, _ end: Int) -> Bool { offset >= pageBytes && offset &+ bytes <= end }

    /// Pages free in the pool, and pages counted in all.
    var pageCounts: (free: Int, counted: Int) { pool.withLock { ($0.freeCount, $0.committed - $0.holeCount) } }

    // MARK: Taking and giving

    /// A page for a shard. 0: the limit leaves none, or the system has none.
    func take(_ budget: borrowing ByteBudget) -> UInt32 {
        let page = pool.withLock { pool in
            if budget.isExceeded { return UInt32(0) }
            guard pool.freeCount > 0 || refill(&pool, budget) || extend(&pool, budget) else { return 0 }
            return pop(&pool)
        }
        // Readers of the shard that had the page must see that it dropped what they find there, before what is written now.
        atomicMemoryFence(ordering: .acquiringAndReleasing)
        return page
    }

    /// Gives a page back to the pool. Nothing in it is reachable any more.
    func give(_ page: UInt32) {
        pool.withLock { pool in
            pool.freeCount += 1
            guard unitPages > 1 else { return records.link(page, to: &pool.whole) }
            let unit = (Int(page) - 1) / unitPages, first = UInt32(unit * unitPages + 1)
            freeInUnit[unit] += 1
            guard freeInUnit[unit] == unitPages else { return records.link(page, to: &pool.single) }
            for other in first..<first + UInt32(unitPages) where other != page { records.unlink(other, from: &pool.single) }
            records.link(first, to: &pool.whole)
        }
    }

    private func pop(_ pool: inout Pool) -> UInt32 {
        pool.freeCount -= 1
        if pool.single != 0 {
            let page = pool.single
            records.unlink(page, from: &pool.single)
            freeInUnit[(Int(page) - 1) / unitPages] -= 1
            return page
        }
        let first = pool.whole
        records.unlink(first, from: &pool.whole)
        if unitPages > 1 {
            freeInUnit[(Int(first) - 1) / unitPages] = UInt8(unitPages - 1)
            for other in first + 1..<first + UInt32(unitPages) { records.link(other, to: &pool.single) }
        }
        return first
    }

    /// Takes a unit from the system that was given back to it.
    private func refill(_ pool: inout Pool, _ budget: borrowing ByteBudget) -> Bool {
        guard pool.holes != 0, budget.reserve(unitPages * Self.pageCharge) else { return false }
        guard source.recommit() else {
            budget.release(unitPages * Self.pageCharge)
            return false
        }
        let unit = pool.holes
        records.unlink(unit, from: &pool.holes)
        records.link(unit, to: &pool.whole)
        pool.holeCount -= unitPages
        pool.freeCount += unitPages
        return true
    }

    /// Commits up to the next border of an extent, as far as the limit goes.
    private func extend(_ pool: inout Pool, _ budget: borrowing ByteBudget) -> Bool {
        guard pool.holes == 0 else { return false }
        var pages = min(extentPages - pool.committed % extentPages, pagesMax - pool.committed)
        while pages > 0, !budget.reserve(pages * Self.pageCharge) {
            pages = min(pages - 1, (budget.limit - budget.counted) / Self.pageCharge) / unitPages * unitPages
        }
        guard pages > 0 else { return false }
        let first = pool.committed + 1
        let isHuge = extentPages * Self.pageBytes >= PageSource.alignment
        guard source.commit(base + first * Self.pageBytes, pages * Self.pageBytes, huge: isHuge) else {
            budget.release(pages * Self.pageCharge)
            return false
        }
        pool.committed += pages
        readable.store((pool.committed + 1) * Self.pageBytes, ordering: .releasing)
        for page in stride(from: first, to: first + pages, by: unitPages).reversed() { records.link(UInt32(page), to: &pool.whole) }
        pool.freeCount += pages
        return true
    }

    /// Gives free units back to the system until `bytes` could be reserved, or none is left. With 0: until the count is within the limit.
    /// - Returns: pages given back.
    func trim(_ budget: borrowing ByteBudget, for bytes: Int = 0) -> Int {
        pool.withLock { pool in
            var trimmed = 0
            while pool.whole != 0, budget.counted + bytes > budget.limit {
                let page = pool.whole
                records.unlink(page, from: &pool.whole)
                if extentPages * Self.pageBytes >= PageSource.alignment {
                    // Only where whole extents lie: a part of one was never a huge page.
                    let extent = (Int(page) - 1) / extentPages
                    source.forbidHugePages(
                        base + (extent * extentPages + 1) * Self.pageBytes, Self.extentBytes(extent, pool.committed, extentPages))
                }
                source.decommit(base + Int(page) * Self.pageBytes, unitPages * Self.pageBytes)
                records.link(page, to: &pool.holes)
                pool.freeCount -= unitPages
                pool.holeCount += unitPages
                budget.release(unitPages * Self.pageCharge)
                trimmed += unitPages
            }
            return trimmed
        }
    }

    private static func extentBytes(_ extent: Int, _ committed: Int, _ extentPages: Int) -> Int {
        min(extentPages, committed - extent * extentPages) * pageBytes
    }
}
