/// The metadata of one 16 KiB page. It is protected by the lock of the shard that owns the page, or by the pool's lock.
struct PageRecord {
    /// The page's neighbours in a list, or zero at either end. The list belongs to a size class, the pool or the decommitted pages.
    var next: UInt32 = 0
    var previous: UInt32 = 0
    /// The first item in the page's free list, as `offsetInPage / Slab.unitBytes`, or ``none`` if that list is empty. Never-used items are
    /// not listed.
    var free: UInt16 = 0
    /// The number of items that are allocated now.
    var used: UInt16 = 0
    /// The number of distinct items that have been allocated since the shard took the page.
    var highWaterMark: UInt16 = 0
    var sizeClass: UInt8 = 0
    /// Whether a compaction is moving the page's items out. No item is allocated in a closed page.
    var isClosed = false

    static let none = UInt16.max
}

extension UnsafeMutablePointer<PageRecord> {
    /// Inserts an unlinked page at the front of a list.
    func link(_ page: UInt32, to head: inout UInt32) {
        self[Int(page)].next = head
        self[Int(page)].previous = 0
        if head != 0 {
            self[Int(head)].previous = page
        }
        head = page
    }

    func unlink(_ page: UInt32, from head: inout UInt32) {
        let next = self[Int(page)].next
        let previous = self[Int(page)].previous
        if next != 0 {
            self[Int(next)].previous = previous
        }
        if previous != 0 {
            self[Int(previous)].next = next
        } else {
            head = next
        }
    }
}
