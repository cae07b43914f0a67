package import PeerCacheCore

/// Finds the expired entries of a shard (Varghese and Lauck, "Hashed and Hierarchical Timing Wheels", 1987). Its lists are linked through
/// the entries' `timerNext` and `timerPrevious`. In a list's first entry, `timerPrevious` holds the list's number with the top bit set.
///
/// The wheel has six levels, which span 4.1 s, 4.4 min, 4.7 h, 12 days, 2.2 years and 4.4 years. The top level has 2 lists, and the others
/// have 64 each. An entry goes into the lowest level that covers its remaining lifetime. A *pass* advances the time from ``current`` to a
/// target. It visits each list at most once, and moves entries that are not yet due to a lower level. A pass can pause after any entry.
package struct TimerWheel {
    /// The result of ``next(now:scansLeft:_:)``.
    package enum PollResult: Hashable, Sendable {
        /// This entry has expired, and was removed from the wheel.
        case due(UInt32)
        /// Nothing more is due at `now`.
        case nothing
        /// The work budget is used up.
        case paused
    }

    private static let levelCount = 6
    private static let topLevel = 5
    /// Each level uses six bits of a tick to select one of its lists. The top level uses only one bit.
    private static let bitsPerLevel = 6
    private static let listsPerLevel = 64
    private static let listsInTopLevel = 2
    /// The number of the list that the current pass is draining. It follows the 5 × 64 + 2 lists of the levels.
    private static let drainingList = 322
    private static let listCount = 323
    /// Marks a `timerPrevious` that holds the number of a list instead of a handle.
    private static let headFlag: UInt32 = 1 << 31
    package static let tableBytes = (listCount + 1) * MemoryLayout<UInt32>.stride

    /// The handle of each list's first entry, or 0 if the list is empty.
    private let heads: UnsafeMutablePointer<UInt32>
    /// A bit mask of the non-empty lists of each level. The vector serves as a fixed-size array, because `InlineArray` needs macOS 26.
    private var occupied = SIMD8<UInt64>.zero
    /// The wheel has already returned all entries that expire at or before this tick.
    private var current: Tick
    /// The current pass advances to the time `target`. It has reached `level`, where it has yet to visit the lists in `unvisited`.
    private var target: Tick
    private var level = 0
    private var unvisited: UInt64 = 0
    /// Whether a pass is in progress.
    private var isScanning = false
    package private(set) var count = 0

    /// - Parameter table: Points to ``tableBytes`` zeroed bytes that outlive the wheel.
    package init(table: UnsafeMutableRawPointer, now: Tick) {
        heads = table.bindMemory(to: UInt32.self, capacity: Self.listCount)
        current = now
        target = now
    }

    // MARK: Lists

    /// Returns the `timerPrevious` of a list's first entry.
    private static func headLink(of list: Int) -> UInt32 {
        headFlag | UInt32(list)
    }

    /// Returns the list that a `timerPrevious` refers to, or `nil` if it refers to an entry.
    private static func list(ofLink link: UInt32) -> Int? {
        guard (link & headFlag) != 0 else { return nil }
        return Int(link & ~headFlag)
    }

    private static func level(of list: Int) -> Int {
        list / listsPerLevel
    }

    /// Returns the list's bit in its level's word of ``occupied``.
    private static func bit(of list: Int) -> UInt64 {
        1 << UInt64(list % listsPerLevel)
    }

    /// Returns the number of lists in a level.
    private static func size(ofLevel level: Int) -> UInt32 {
        UInt32(level == topLevel ? listsInTopLevel : listsPerLevel)
    }

    /// Returns the number of low bits of a tick that a level ignores.
    private static func shift(ofLevel level: Int) -> UInt32 {
        UInt32(level * bitsPerLevel)
    }

    // MARK: Adding and removing entries

    /// Adds an entry that is not in the wheel. If it has already expired, the next pass returns it.
    package mutating func insert(_ handle: UInt32, expiry: Tick, _ entries: EntryMemory) {
        place(handle, expiry, entries)
        count += 1
    }

    private mutating func place(_ handle: UInt32, _ expiry: Tick, _ entries: EntryMemory) {
        // Place the entry relative to `target`, because a pass in progress may already have visited the lists for earlier times.
        let ticksLeft = max(1, target.distance(to: expiry))
        let time = target.value &+ UInt32(bitPattern: ticksLeft)
        let level = Int(ticksLeft).highestBit / Self.bitsPerLevel
        let index = (time >> Self.shift(ofLevel: level)) & (Self.size(ofLevel: level) - 1)
        push(handle, level * Self.listsPerLevel + Int(index), entries)
    }

    private mutating func push(_ handle: UInt32, _ list: Int, _ entries: EntryMemory) {
        let head = heads[list]
        entries[handle].timerNext = head
        entries[handle].timerPrevious = Self.headLink(of: list)
        if head != 0 {
            entries[head].timerPrevious = handle
        }
        heads[list] = handle
        if list < Self.drainingList {
            occupied[Self.level(of: list)] |= Self.bit(of: list)
        }
    }

    /// Removes an entry, which must be in the wheel.
    package mutating func remove(_ handle: UInt32, _ entries: EntryMemory) {
        let next = entries[handle].timerNext
        let previous = entries[handle].timerPrevious
        if next != 0 {
            entries[next].timerPrevious = previous
        }
        if let list = Self.list(ofLink: previous) {
            heads[list] = next
            if next == 0, list < Self.drainingList {
                occupied[Self.level(of: list)] &= ~Self.bit(of: list)
            }
        } else {
            entries[previous].timerNext = next
        }
        count -= 1
    }

    /// Updates the neighbours' links after an entry has been relocated to `handle`.
    package mutating func moved(to handle: UInt32, _ entries: EntryMemory) {
        let next = entries[handle].timerNext
        let previous = entries[handle].timerPrevious
        if next != 0 {
            entries[next].timerPrevious = handle
        }
        if let list = Self.list(ofLink: previous) {
            heads[list] = handle
        } else {
            entries[previous].timerNext = handle
        }
    }

    // MARK: Advancing time

    /// Returns whether the wheel needs to advance to `now`. The time of an empty wheel is arbitrary, and may even be in the future. So call
    /// this before inserting the first entry, and advance the wheel if necessary.
    package func isBehind(_ now: Tick) -> Bool {
        if count == 0 {
            return now != current
        }
        return isScanning || current.distance(to: now) > 0
    }

    /// Removes and returns the next entry that is due at `now`. If `now` moves backwards, the wheel does not follow unless it is empty.
    /// - Parameter scansLeft: The number of entries that may still be examined. It is decremented for each one.
    package mutating func next(now: Tick, scansLeft: inout Int, _ entries: EntryMemory) -> PollResult {
        guard count > 0 else {
            current = now
            target = now
            isScanning = false
            return .nothing
        }
        while true {
            while heads[Self.drainingList] != 0 {
                guard scansLeft > 0 else { return .paused }
                scansLeft -= 1
                let handle = heads[Self.drainingList]
                remove(handle, entries)
                let expiry = entries[handle].expiry
                if expiry.distance(to: target) >= 0 {
                    return .due(handle)
                }
                place(handle, expiry, entries)
                count += 1
            }
            if isScanning {
                advance(entries)
            } else {
                guard current.distance(to: now) > 0 else { return .nothing }
                target = now
                isScanning = true
                startLevel(0)
            }
        }
    }

    /// Starts draining the next list of the current pass. If the level has no list left, this moves up a level or ends the pass.
    private mutating func advance(_ entries: EntryMemory) {
        let lists = unvisited & occupied[level]
        if lists != 0 {
            let list = level * Self.listsPerLevel + lists.trailingZeroBitCount
            unvisited &= ~Self.bit(of: list)
            occupied[level] &= ~Self.bit(of: list)
            // Detach the list before draining it, so that an entry that is put back into the same list is not visited again.
            let head = heads[list]
            heads[list] = 0
            heads[Self.drainingList] = head
            entries[head].timerPrevious = Self.headLink(of: Self.drainingList)
        } else if level + 1 < Self.levelCount, steps(level + 1) > 0 {
            startLevel(level + 1)
        } else {
            current = target
            isScanning = false
        }
    }

    /// Returns how many lists of a level are between the current time and the target.
    private func steps(_ level: Int) -> UInt32 {
        let shift = Self.shift(ofLevel: level)
        let difference = (target.value >> shift) &- (current.value >> shift)
        return difference & (UInt32.max >> shift)  // The ticks may have wrapped around.
    }

    /// Selects the lists to visit at a level. The list for the current time is skipped, because its entries already moved to a lower level.
    private mutating func startLevel(_ level: Int) {
        self.level = level
        let steps = steps(level)
        let size = Self.size(ofLevel: level)
        guard steps < size else {
            unvisited = .max
            return
        }
        unvisited = 0
        let first = current.value >> Self.shift(ofLevel: level)
        for step in 0..<steps {
            let index = (first &+ step &+ 1) & (size - 1)
            unvisited |= 1 << UInt64(index)
        }
    }

    /// Returns a description of the first inconsistency, or `nil` if there is none. This is for tests.
    package func check(_ entries: EntryMemory) -> String? {
        var seen = 0
        for list in 0..<Self.listCount {
            var handle = heads[list]
            var previous = Self.headLink(of: list)
            let isMarkedOccupied = (occupied[Self.level(of: list)] & Self.bit(of: list)) != 0
            if list < Self.drainingList, isMarkedOccupied != (handle != 0) {
                return "timer list \(list) has the wrong occupancy bit"
            }
            while handle != 0, seen <= count {
                if entries[handle].timerPrevious != previous {
                    return "timer list \(list) is not linked at \(handle)"
                }
                seen += 1
                previous = handle
                handle = entries[handle].timerNext
            }
        }
        return seen == count ? nil : "the wheel has \(seen) entries instead of \(count)"
    }
}
