/// The slab allocator of one shard. It divides each page into items of one size class, and is protected by the shard's lock.
///
/// An item is identified by `arenaOffset / 8`. Each class has a list of partly used pages and a list of full pages. A page returns to the
/// pool as soon as it is empty. Compaction *closes* pages, which excludes them from allocation while items move out.
struct Slab: ~Copyable {
    /// The pages and free items of one size class.
    struct Class {
        /// The heads of the lists of partly used pages and of full pages. Zero means an empty list.
        var partial: UInt32 = 0
        var full: UInt32 = 0
        /// The number of free items. Items in pages that are closed for compaction do not count.
        var freeCount: UInt32 = 0
        var itemBytes: UInt16 = 0
        var itemsPerPage: UInt16 = 0
    }

    /// The kinds of items in the pages that a compaction has closed.
    struct ClosedKinds {
        var chunks = false
        var entries = false
        var index = false

        mutating func insert(_ sizeClass: UInt8) {
            switch sizeClass {
            case SizeClass.entry:
                entries = true
            case SizeClass.indexFirst...:
                index = true
            default:
                chunks = true
            }
        }
    }

    /// Items are aligned to this many bytes, so their identifiers count in this unit.
    static let unitBytes = 8
    /// A page has 2^11 units. The upper bits of an item's identifier are therefore its page.
    private static let pageShift: UInt32 = 11
    private static let unitInPageMask: UInt32 = 0x7FF
    static let tableBytes = SizeClass.count * MemoryLayout<Class>.stride
    /// The maximum number of pages that one compaction closes.
    private static let closedPagesMax = 32

    let arena: UnsafeMutablePointer<Arena>
    private let records: UnsafeMutablePointer<PageRecord>
    private let budget: UnsafeMutablePointer<ByteBudget>
    private let classes: UnsafeMutablePointer<Class>
    /// The head of the list of pages that are closed for compaction.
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
            (classes + number).initialize(to: Class(itemBytes: UInt16(bytes), itemsPerPage: UInt16(Arena.pageBytes / bytes)))
        }
    }

    /// Returns the position of an item in the arena.
    static func offset(of item: UInt32) -> Int {
        Int(item) &* unitBytes
    }

    /// Returns the item that starts `offset` bytes into a page.
    static func item(inPage page: UInt32, offset: Int) -> UInt32 {
        (page &<< pageShift) &+ UInt32(truncatingIfNeeded: offset / unitBytes)
    }

    func address(_ item: UInt32) -> UnsafeMutableRawPointer {
        arena.pointee.base + Self.offset(of: item)
    }

    func page(of item: UInt32) -> UInt32 {
        item &>> Self.pageShift
    }

    func record(_ page: UInt32) -> UnsafeMutablePointer<PageRecord> {
        records + Int(page)
    }

    func state(_ sizeClass: UInt8) -> Class {
        classes[Int(sizeClass)]
    }

    // MARK: Items

    /// Allocates an uninitialized item. Returns 0 if that needs a new page and none is available.
    mutating func allocate(_ sizeClass: UInt8) -> UInt32 {
        let state = classes + Int(sizeClass)
        if state.pointee.partial == 0 {
            let didAddPage = addPage(sizeClass)
            guard didAddPage else { return 0 }
        }

        let page = state.pointee.partial
        let record = record(page)
        let item: UInt32
        if record.pointee.free != PageRecord.none {
            // Reuse a freed item. Its first word links to the next one.
            item = (page &<< Self.pageShift) | UInt32(record.pointee.free)
            record.pointee.free = UInt16(truncatingIfNeeded: RelaxedAtomics.load(address(item)))
        } else {
            let offset = Int(record.pointee.highWaterMark) &* Int(state.pointee.itemBytes)
            item = Self.item(inPage: page, offset: offset)
            record.pointee.highWaterMark &+= 1
        }

        record.pointee.used &+= 1
        state.pointee.freeCount &-= 1
        freeBytes &-= Int(state.pointee.itemBytes)
        if record.pointee.used == state.pointee.itemsPerPage {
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
        state.pointee.freeCount &+= UInt32(state.pointee.itemsPerPage)
        freeBytes += Int(state.pointee.itemsPerPage) * Int(state.pointee.itemBytes)
        pageCount += 1
        return true
    }

    /// Frees an item, and overwrites its first word with the link of the free list.
    mutating func free(_ item: UInt32) {
        let page = page(of: item)
        let record = record(page)
        let state = classes + Int(record.pointee.sizeClass)
        RelaxedAtomics.store(address(item), UInt64(record.pointee.free))
        record.pointee.free = UInt16(truncatingIfNeeded: item & Self.unitInPageMask)
        let wasFull = record.pointee.used == state.pointee.itemsPerPage
        record.pointee.used &-= 1
        if record.pointee.isClosed {
            return  // ``finishClosing()`` releases or reopens the page.
        }

        state.pointee.freeCount &+= 1
        freeBytes &+= Int(state.pointee.itemBytes)
        if record.pointee.used == 0 {
            if wasFull {
                records.unlink(page, from: &state.pointee.full)
            } else {
                records.unlink(page, from: &state.pointee.partial)
            }
            state.pointee.freeCount &-= UInt32(state.pointee.itemsPerPage)
            freeBytes &-= Int(state.pointee.itemsPerPage) &* Int(state.pointee.itemBytes)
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
        var pages = 0
        for number in range {
            pages += Int(classes[number].freeCount) / max(1, Int(classes[number].itemsPerPage))
        }
        return pages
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
    mutating func closeEmptiest(from first: Int = 0) -> ClosedKinds? {
        var kinds = ClosedKinds()
        var closedCount = 0
        for number in first..<SizeClass.count {
            while closedCount < Self.closedPagesMax {
                let didClose = closeEmptiestPage(of: classes + number)
                guard didClose else { break }
                closedCount += 1
                kinds.insert(UInt8(number))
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

    /// Closes the emptiest page of a class. Returns `false` if its items would not fit into the other pages.
    private mutating func closeEmptiestPage(of state: UnsafeMutablePointer<Class>) -> Bool {
        let itemsPerPage = Int(state.pointee.itemsPerPage)
        guard Int(state.pointee.freeCount) >= itemsPerPage, let page = emptiest(state.pointee.partial) else { return false }
        let used = Int(record(page).pointee.used)
        let free = itemsPerPage - used

        records.unlink(page, from: &state.pointee.partial)
        record(page).pointee.isClosed = true
        records.link(page, to: &closed)
        state.pointee.freeCount -= UInt32(free)
        freeBytes -= free * Int(state.pointee.itemBytes)
        // Reserve free items for this page's contents, so that the same space is not promised to the next page that is closed.
        state.pointee.freeCount -= UInt32(used)
        return true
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
            let free = Int(state.pointee.itemsPerPage) - Int(record.pointee.used)
            state.pointee.freeCount += UInt32(free)
            freeBytes += free * Int(state.pointee.itemBytes)
        }
    }
}
