/// The slab allocator of one shard. It divides each page into items of one size class, and is protected by the shard's lock.
///
/// An item is identified by `arenaOffset / 8`. Each class has a list of partly used pages and a list of full pages. A page returns to the
/// pool as soon as it is empty. Compaction *closes* pages, which excludes them from allocation while items move out.
struct Slab: ~Copyable {
    struct Class {
        /// The heads of the lists of partly used pages and of full pages. Zero means an empty list.
        var partial: UInt32 = 0
        var full: UInt32 = 0
        /// The number of free items. Items in pages that are closed for compaction do not count.
        var freeCount: UInt32 = 0
        var itemBytes: UInt16 = 0
        var perPage: UInt16 = 0
    }

    static let tableBytes = SizeClass.count * MemoryLayout<Class>.stride
    /// The maximum number of pages that one compaction closes.
    private static let closedMax = 32

    let arena: UnsafeMutablePointer<Arena>
    private let records: UnsafeMutablePointer<PageRecord>
    private let budget: UnsafeMutablePointer<ByteBudget>
    private let classes: UnsafeMutablePointer<Class>
    private(set) var closed: UInt32 = 0
    private(set) var pageCount = 0
    private(set) var freeBytes = 0

    /// - Parameter table: Points to ``tableBytes`` bytes that outlive the slab.
    init(arena: UnsafeMutablePointer<Arena>, budget: UnsafeMutablePointer<ByteBudget>, table: UnsafeMutableRawPointer) {
        self.arena = arena
        records = arena.pointee.records
        self.budget = budget
        classes = table.bindMemory(to: Class.self, capacity: SizeClass.count)
        for number in 0..<SizeClass.count {
            let bytes = SizeClass.bytes(UInt8(number))
            (classes + number).initialize(to: Class(itemBytes: UInt16(bytes), perPage: UInt16(Arena.pageBytes / bytes)))
        }
    }

    @inline(__always)
    func address(_ item: UInt32) -> UnsafeMutableRawPointer {
        arena.pointee.base + Int(item) &* 8
    }

    @inline(__always)
    func page(of item: UInt32) -> UInt32 {
        item &>> 11
    }

    @inline(__always)
    func record(_ page: UInt32) -> UnsafeMutablePointer<PageRecord> {
        records + Int(page)
    }

    func state(_ sizeClass: UInt8) -> Class {
        classes[Int(sizeClass)]
    }

    // MARK: Items

    /// Allocates an uninitialized item. Returns 0 if that needs a new page and none is available.
    @inline(__always)
    mutating func allocate(_ sizeClass: UInt8) -> UInt32 {
        let state = classes + Int(sizeClass)
        if state.pointee.partial == 0, !addPage(sizeClass) {
            return 0
        }
        let page = state.pointee.partial
        let record = record(page)
        let item: UInt32
        if record.pointee.free != PageRecord.none {
            item = page &<< 11 | UInt32(record.pointee.free)
            record.pointee.free = UInt16(truncatingIfNeeded: RelaxedAtomics.load(address(item)))
        } else {
            item = page &<< 11 &+ UInt32(record.pointee.highWaterMark) &* UInt32(state.pointee.itemBytes) &>> 3
            record.pointee.highWaterMark &+= 1
        }
        record.pointee.used &+= 1
        state.pointee.freeCount &-= 1
        freeBytes &-= Int(state.pointee.itemBytes)
        if record.pointee.used == state.pointee.perPage {
            records.unlink(page, from: &state.pointee.partial)
            records.link(page, to: &state.pointee.full)
        }
        return item
    }

    private mutating func addPage(_ sizeClass: UInt8) -> Bool {
        let page = arena.pointee.allocatePage(budget.pointee)
        guard page != 0 else { return false }
        let state = classes + Int(sizeClass)
        record(page).pointee = PageRecord(free: PageRecord.none, sizeClass: sizeClass)
        records.link(page, to: &state.pointee.partial)
        state.pointee.freeCount &+= UInt32(state.pointee.perPage)
        freeBytes += Int(state.pointee.perPage) * Int(state.pointee.itemBytes)
        pageCount += 1
        return true
    }

    /// Frees an item, and overwrites its first word with the link of the free list.
    @inline(__always)
    mutating func free(_ item: UInt32) {
        let page = page(of: item)
        let record = record(page)
        let state = classes + Int(record.pointee.sizeClass)
        RelaxedAtomics.store(address(item), UInt64(record.pointee.free))
        record.pointee.free = UInt16(truncatingIfNeeded: item & 2047)
        let wasFull = record.pointee.used == state.pointee.perPage
        record.pointee.used &-= 1
        if record.pointee.isClosed {
            return
        }  // ``finishClosing()`` releases or reopens the page.
        state.pointee.freeCount &+= 1
        freeBytes &+= Int(state.pointee.itemBytes)
        if record.pointee.used == 0 {
            if wasFull {
                records.unlink(page, from: &state.pointee.full)
            } else {
                records.unlink(page, from: &state.pointee.partial)
            }
            state.pointee.freeCount &-= UInt32(state.pointee.perPage)
            freeBytes &-= Int(state.pointee.perPage) &* Int(state.pointee.itemBytes)
            release(page)
        } else if wasFull {
            records.unlink(page, from: &state.pointee.full)
            records.link(page, to: &state.pointee.partial)
        }
    }

    private mutating func release(_ page: UInt32) {
        pageCount -= 1
        arena.pointee.free(page)
    }

    // MARK: Compaction

    /// The number of pages that compaction could free.
    var reclaimablePages: Int { reclaimablePages(0..<SizeClass.count) }
    /// The number of index pages that compaction could free. They are cheap to compact, because there are few index blocks.
    var closableIndexPages: Int { reclaimablePages(Int(SizeClass.indexFirst)..<SizeClass.count) }

    private func reclaimablePages(_ range: Range<Int>) -> Int {
        range.reduce(0) { $0 + Int(classes[$1].freeCount) / max(1, Int(classes[$1].perPage)) }
    }

    /// Copies an item to an open page if its own page is closed for compaction. Returns `nil` if no copy is needed or there is no room.
    mutating func copyIfClosed(_ item: UInt32) -> UInt32? {
        let record = record(page(of: item)).pointee
        guard record.isClosed else { return nil }
        let copy = allocate(record.sizeClass)
        guard copy != 0 else { return nil }
        RelaxedAtomics.copy(to: address(copy), from: address(item), bytes: SizeClass.bytes(record.sizeClass))
        return copy
    }

    /// Closes the emptiest pages of each class, as long as their items fit into the class's other pages.
    /// - Returns: Which kinds of pages were closed, or `nil` if none were.
    mutating func closeEmptiest(from first: Int = 0) -> (chunks: Bool, entries: Bool, index: Bool)? {
        var kinds = (chunks: false, entries: false, index: false)
        var left = Self.closedMax
        for number in first..<SizeClass.count {
            let state = classes + number
            while left > 0, Int(state.pointee.freeCount) >= Int(state.pointee.perPage) {
                guard let page = emptiest(state.pointee.partial) else { break }
                let free = Int(state.pointee.perPage) - Int(record(page).pointee.used)
                guard Int(state.pointee.freeCount) - free >= Int(record(page).pointee.used) else { break }
                records.unlink(page, from: &state.pointee.partial)
                record(page).pointee.isClosed = true
                records.link(page, to: &closed)
                state.pointee.freeCount -= UInt32(free)
                freeBytes -= free * Int(state.pointee.itemBytes)
                left -= 1
                // Reserve free items for this page's contents, so that the same space is not promised to the next page that is closed.
                state.pointee.freeCount -= UInt32(record(page).pointee.used)
                switch UInt8(number) {
                case SizeClass.entry:
                    kinds.entries = true
                case SizeClass.indexFirst...:
                    kinds.index = true
                default:
                    kinds.chunks = true
                }
            }
        }
        guard closed != 0 else { return nil }
        // All pages to close have been chosen, so add the reserved items back to the free counts.
        var page = closed
        while page != 0 {
            let state = classes + Int(record(page).pointee.sizeClass)  // A subscript would confuse Thread Sanitizer.
            state.pointee.freeCount += UInt32(record(page).pointee.used)
            page = record(page).pointee.next
        }
        return kinds
    }

    private func emptiest(_ head: UInt32) -> UInt32? {
        var best = head
        var page = head
        while page != 0 {
            if record(page).pointee.used < record(best).pointee.used {
                best = page
            }
            page = record(page).pointee.next
        }
        return best == 0 ? nil : best
    }

    /// Ends a compaction by releasing the closed pages that are now empty. Pages that still hold items of an unfinished write are reopened.
    mutating func finishClosing() {
        while closed != 0 {
            let page = closed
            records.unlink(page, from: &closed)
            let record = record(page)
            record.pointee.isClosed = false
            if record.pointee.used == 0 {
                release(page)
                continue
            }
            let state = classes + Int(record.pointee.sizeClass)
            records.link(page, to: &state.pointee.partial)
            let free = Int(state.pointee.perPage) - Int(record.pointee.used)
            state.pointee.freeCount += UInt32(free)
            freeBytes += free * Int(state.pointee.itemBytes)
        }
    }
}
