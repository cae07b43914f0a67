/// An intrusive doubly linked list of entries in eviction order, which also tracks their total cost. All operations take O(1).
package struct PolicyList {
    /// Identifies this list. Each entry in the list stores this number. It is in `1...3`, or 0 for the list of tombstones.
    let queue: UInt8
    /// The front is the newest entry and the back is the oldest. Both are 0 if the list is empty.
    private(set) var front: UInt32 = 0
    private(set) var back: UInt32 = 0
    private(set) var count = 0
    private(set) var cost = 0

    init(queue: UInt8) {
        self.queue = queue
    }

    mutating func pushFront(_ handle: UInt32, _ entries: some PolicyEntries) {
        assert(entries.queue(handle) == 0)
        entries.setQueue(handle, queue)
        link(handle, entries)
        count &+= 1
        cost &+= entries.cost(handle)
    }

    /// Adds an entry at the back, where it is the next to be evicted.
    mutating func pushBack(_ handle: UInt32, _ entries: some PolicyEntries) {
        guard back != 0 else {
            pushFront(handle, entries)
            return
        }
        entries.setQueue(handle, queue)
        entries.setOlder(handle, 0)
        entries.setNewer(handle, back)
        entries.setOlder(back, handle)
        back = handle
        count &+= 1
        cost &+= entries.cost(handle)
    }

    mutating func remove(_ handle: UInt32, _ entries: some PolicyEntries) {
        assert(entries.queue(handle) == queue)
        unlink(handle, entries)
        entries.setQueue(handle, 0)
        count &-= 1
        cost &-= entries.cost(handle)
    }

    mutating func moveToFront(_ handle: UInt32, _ entries: some PolicyEntries) {
        assert(entries.queue(handle) == queue)
        guard handle != front else { return }
        unlink(handle, entries)
        link(handle, entries)
    }

    /// Returns the oldest entry other than `spared`, or 0 if there is none.
    func last(sparing spared: UInt32, _ entries: some PolicyEntries) -> UInt32 {
        guard back != 0, back == spared else { return back }
        return entries.newer(back)
    }

    mutating func costChanged(by difference: Int) {
        cost &+= difference
    }

    /// Updates the neighbours' links after an entry has been relocated to `handle`.
    mutating func moved(to handle: UInt32, _ entries: some PolicyEntries) {
        let newer = entries.newer(handle)
        let older = entries.older(handle)
        if newer != 0 {
            entries.setOlder(newer, handle)
        } else {
            front = handle
        }
        if older != 0 {
            entries.setNewer(older, handle)
        } else {
            back = handle
        }
    }

    private mutating func link(_ handle: UInt32, _ entries: some PolicyEntries) {
        entries.setNewer(handle, 0)
        entries.setOlder(handle, front)
        if front != 0 {
            entries.setNewer(front, handle)
        } else {
            back = handle
        }
        front = handle
    }

    private mutating func unlink(_ handle: UInt32, _ entries: some PolicyEntries) {
        let newer = entries.newer(handle)
        let older = entries.older(handle)
        if newer != 0 {
            entries.setOlder(newer, older)
        } else {
            front = older
        }
        if older != 0 {
            entries.setNewer(older, newer)
        } else {
            back = newer
        }
    }
}
