internal import PeerCacheCore
internal import Synchronization

/// The page allocator of a store. It reserves one address range and divides it into 16 KiB pages, which shards take from a shared pool.
///
/// Page `n` starts at `base + n * pageBytes`, and numbering starts at 1, so offset 0 is never valid. Memory is charged to the budget before
/// it is committed. Free pages in the pool stay charged, because they are still resident.
///
/// Memory is committed and decommitted in *units*. A unit has `max(pageBytes, systemPageSize)` bytes. A unit is returned to the system only
/// when all its pages are free.
struct Arena: ~Copyable {
    static let pageBytes = 16 << 10
    /// The bytes charged for a page, including its record.
    static let pageCharge = pageBytes + MemoryLayout<PageRecord>.stride
    /// The largest arena that 32-bit offsets can address.
    static let bytesMax = 32 << 30

    private struct Pool: Sendable {
        /// The list of completely free units, each represented by its first page.
        var freeUnits: UInt32 = 0
        /// The list of free pages in partly used units.
        var freePages: UInt32 = 0
        var freeCount = 0
        /// The list of decommitted units, each represented by its first page.
        var decommitted: UInt32 = 0
        var decommittedCount = 0
        /// Pages `1...committedCount` have been committed at least once.
        var committedCount = 0
    }

    /// The address of page 0, which does not exist. The reserved memory starts one page later.
    let base: UnsafeMutableRawPointer
    /// The record of each page, indexed by the page's number.
    let records: UnsafeMutablePointer<PageRecord>
    /// The number of free pages in each unit. It is only used if a unit has several pages.
    private let freeInUnit: UnsafeMutablePointer<UInt8>
    private let pagesPerUnit: Int
    /// The storage of ``readableEnd``.
    private let readableOffset = Atomic<Int>(0)
    /// Whether the pool has a free page. It can be read without the pool's lock.
    private let hasFreePage = Atomic(false)
    private let pool = Lock(Pool())
    private let pagesMax: Int
    private let pagesPerExtent: Int
    private let memory: PageSource.Reservation
    private let recordMemory: PageSource.Reservation
    private let source: PageSource

    /// Returns `nil` if the system refuses to provide the memory.
    init?(bytes: Int, extentBytes: Int, source: PageSource) {
        let pagesPerUnit = max(1, source.pageBytes / Self.pageBytes)
        let pages = max(1, bytes / Self.pageBytes / pagesPerUnit) * pagesPerUnit
        guard let memory = source.reserve(pages * Self.pageBytes) else { return nil }
        let recordBytes = (pages + 1) * MemoryLayout<PageRecord>.stride
        let freeInUnitBytes = pagesPerUnit > 1 ? pages / pagesPerUnit : 0
        let tableBytes = (recordBytes + freeInUnitBytes).aligned(to: PageSource.pageBytesMin)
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
        self.pagesPerUnit = pagesPerUnit
        pagesMax = pages
        pagesPerExtent = max(pagesPerUnit, extentBytes / Self.pageBytes)
        base = memory.base - Self.pageBytes
        records = recordMemory.base.bindMemory(to: PageRecord.self, capacity: pages + 1)
        freeInUnit = (recordMemory.base + recordBytes).bindMemory(to: UInt8.self, capacity: freeInUnitBytes)
    }

    deinit {
        source.release(memory)
        source.release(recordMemory)
    }

    /// Any thread can read the arena up to this offset without crashing. The value never decreases.
    var readableEnd: Int { readableOffset.load(ordering: .acquiring) }

    /// Returns whether it is safe to read `bytes` bytes at an offset that may be stale.
    static func contains(_ offset: Int, bytes: Int, end: Int) -> Bool {
        offset >= pageBytes && offset &+ bytes <= end
    }

    /// The number of free pages in the pool, and the total number of pages charged to the budget.
    var pageCounts: (free: Int, counted: Int) {
        pool.withLock { pool in
            (free: pool.freeCount, counted: pool.committedCount - pool.decommittedCount)
        }
    }

    /// Whether an extent is large enough for huge pages. Smaller extents never use them.
    private var usesHugePages: Bool { pagesPerExtent * Self.pageBytes >= PageSource.alignment }
    private var unitCharge: Int { pagesPerUnit * Self.pageCharge }

    func address(ofPage page: Int) -> UnsafeMutableRawPointer {
        base + page * Self.pageBytes
    }

    private func unit(of page: UInt32) -> Int {
        (Int(page) - 1) / pagesPerUnit
    }

    // MARK: Allocating and freeing pages

    /// Allocates a page for a shard. Returns 0 if the limit has been reached or the system is out of memory.
    func allocatePage(_ budget: borrowing ByteBudget) -> UInt32 {
        // Nearly every write to a full store fails here before it evicts, so do not make all shards contend for the pool's lock.
        guard hasFreePage.load(ordering: .relaxed) || budget.usedBytes + Self.pageCharge <= budget.limit else { return 0 }
        let page = withPool { pool in
            if budget.isExceeded {
                return UInt32(0)
            }
            if pool.freeCount == 0 {
                let didGrow = pool.decommitted != 0 ? recommit(&pool, budget) : extend(&pool, budget)
                guard didGrow else { return 0 }
            }
            return pop(&pool)
        }
        // A lock-free reader may still be reading the page's old contents. The fence ensures that a reader that sees any new contents also
        // sees that the old contents were removed.
        atomicMemoryFence(ordering: .acquiringAndReleasing)
        return page
    }

    /// Returns a page to the pool. The caller must already have unlinked everything in the page.
    func free(_ page: UInt32) {
        withPool { pool in
            pool.freeCount += 1
            guard pagesPerUnit > 1 else {
                records.link(page, to: &pool.freeUnits)
                return
            }
            let unit = unit(of: page)
            freeInUnit[unit] += 1
            guard freeInUnit[unit] == pagesPerUnit else {
                records.link(page, to: &pool.freePages)
                return
            }

            // The whole unit is free now, so list it as a unit instead of as single pages.
            let first = UInt32(unit * pagesPerUnit + 1)
            for other in first..<first + UInt32(pagesPerUnit) where other != page {
                records.unlink(other, from: &pool.freePages)
            }
            records.link(first, to: &pool.freeUnits)
        }
    }

    /// Changes the pool under its lock, and keeps ``hasFreePage`` up to date.
    private func withPool<Result>(_ body: (inout Pool) -> Result) -> Result {
        pool.withLock { pool in
            let result = body(&pool)
            hasFreePage.store(pool.freeCount > 0, ordering: .relaxed)
            return result
        }
    }

    /// Takes a free page from the pool. It prefers partly used units, so that whole units stay free and can be decommitted.
    private func pop(_ pool: inout Pool) -> UInt32 {
        pool.freeCount -= 1
        if pool.freePages != 0 {
            let page = pool.freePages
            records.unlink(page, from: &pool.freePages)
            freeInUnit[unit(of: page)] -= 1
            return page
        }
        let first = pool.freeUnits
        records.unlink(first, from: &pool.freeUnits)
        if pagesPerUnit > 1 {
            freeInUnit[unit(of: first)] = UInt8(pagesPerUnit - 1)
            for other in first + 1..<first + UInt32(pagesPerUnit) {
                records.link(other, to: &pool.freePages)
            }
        }
        return first
    }

    /// Moves a decommitted unit back into the pool. There must be such a unit.
    private func recommit(_ pool: inout Pool, _ budget: borrowing ByteBudget) -> Bool {
        guard budget.reserve(unitCharge) else { return false }
        guard source.recommit() else {
            budget.release(unitCharge)
            return false
        }
        let unit = pool.decommitted
        records.unlink(unit, from: &pool.decommitted)
        records.link(unit, to: &pool.freeUnits)
        pool.decommittedCount -= pagesPerUnit
        pool.freeCount += pagesPerUnit
        return true
    }

    /// Commits more pages. The arena grows in steps called *extents*. This commits as much of the current extent as the limit allows.
    private func extend(_ pool: inout Pool, _ budget: borrowing ByteBudget) -> Bool {
        var pages = min(pagesPerExtent - pool.committedCount % pagesPerExtent, pagesMax - pool.committedCount)
        // Other threads change the budget too, so a reservation can fail again. Each attempt asks for at least one unit less.
        while pages > 0, !budget.reserve(pages * Self.pageCharge) {
            let affordablePages = (budget.limit - budget.usedBytes) / Self.pageCharge
            let units = min(pages - 1, affordablePages) / pagesPerUnit
            pages = units * pagesPerUnit
        }
        guard pages > 0 else { return false }

        let first = pool.committedCount + 1
        guard source.commit(address(ofPage: first), pages * Self.pageBytes, huge: usesHugePages) else {
            budget.release(pages * Self.pageCharge)
            return false
        }
        pool.committedCount += pages
        // Page numbers start at 1, so the last committed page ends at page `committedCount + 1`.
        readableOffset.store((pool.committedCount + 1) * Self.pageBytes, ordering: .releasing)
        // Link the units from last to first, so that the lowest address is used first.
        for page in stride(from: first, to: first + pages, by: pagesPerUnit).reversed() {
            records.link(UInt32(page), to: &pool.freeUnits)
        }
        pool.freeCount += pages
        return true
    }

    /// Decommits free units until the budget has room for another `bytes`. It stops early if no free unit is left.
    /// - Parameter bytes: Pass 0 to bring the total back within the limit.
    /// - Returns: The number of pages returned to the system.
    func trim(_ budget: borrowing ByteBudget, for bytes: Int = 0) -> Int {
        withPool { pool in
            var trimmed = 0
            while pool.freeUnits != 0, budget.usedBytes + bytes > budget.limit {
                let page = pool.freeUnits
                records.unlink(page, from: &pool.freeUnits)
                if usesHugePages {
                    let pagesBeforeExtent = (Int(page) - 1) / pagesPerExtent * pagesPerExtent
                    let pagesInExtent = min(pagesPerExtent, pool.committedCount - pagesBeforeExtent)
                    source.forbidHugePages(address(ofPage: pagesBeforeExtent + 1), pagesInExtent * Self.pageBytes)
                }
                source.decommit(address(ofPage: Int(page)), pagesPerUnit * Self.pageBytes)
                records.link(page, to: &pool.decommitted)
                pool.freeCount -= pagesPerUnit
                pool.decommittedCount += pagesPerUnit
                budget.release(unitCharge)
                trimmed += pagesPerUnit
            }
            return trimmed
        }
    }
}
