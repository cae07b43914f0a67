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

    private static let levels = 6
    private static let listCount = 323
    /// The number of the list that the current pass is draining.
    private static let draining = 322
    private static let marker: UInt32 = 1 << 31
    package static let tableBytes = (listCount + 1) * MemoryLayout<UInt32>.stride

    private let heads: UnsafeMutablePointer<UInt32>
    /// A bit mask of the non-empty lists of each level. The vector serves as a fixed-size array, because `InlineArray` needs macOS 26.
    private var occupied = SIMD8<UInt64>.zero
    /// The wheel has already returned all entries that expire at or before this tick.
    private var current: UInt32
    /// The current pass advances to the time `target`. It has reached `level`, where it has yet to visit the lists in `unvisited`.
    private var target: UInt32
    private var level = 0
    private var unvisited: UInt64 = 0
    private var isScanning = false
    package private(set) var count = 0

    /// - Parameter table: Points to ``tableBytes`` zeroed bytes that outlive the wheel.
    package init(table: UnsafeMutableRawPointer, now: Tick) {
        heads = table.bindMemory(to: UInt32.self, capacity: Self.listCount)
        current = now.value
        target = now.value
    }

    // MARK: Adding and removing entries

    /// Adds an entry that is not in the wheel. If it has already expired, the next pass returns it.
    package mutating func insert(_ handle: UInt32, expiry: Tick, _ entries: EntryMemory) {
        place(handle, expiry.value, entries)
        count += 1
    }

    private mutating func place(_ handle: UInt32, _ expiry: UInt32, _ entries: EntryMemory) {
        // Place the entry relative to `target`, because a pass in progress may already have visited the lists for earlier times.
        let left = max(1, Int32(bitPattern: expiry &- target))
        let time = target &+ UInt32(bitPattern: left)
        let level = (Int32.bitWidth - 1 - left.leadingZeroBitCount) / 6
        let index = level == 5 ? Int(time >> 30 & 1) : Int(time >> UInt32(6 * level) & 63)
        push(handle, level * 64 + index, entries)
    }

    private mutating func push(_ handle: UInt32, _ list: Int, _ entries: EntryMemory) {
        let head = heads[list]
        entries[handle].timerNext = head
        entries[handle].timerPrevious = Self.marker | UInt32(list)
        if head != 0 {
            entries[head].timerPrevious = handle
        }
        heads[list] = handle
        if list < Self.draining {
            occupied[list / 64] |= 1 << UInt64(list % 64)
        }
    }

    /// Removes an entry, which must be in the wheel.
    package mutating func remove(_ handle: UInt32, _ entries: EntryMemory) {
        let next = entries[handle].timerNext
        let previous = entries[handle].timerPrevious
        if next != 0 {
            entries[next].timerPrevious = previous
        }
        if previous & Self.marker == 0 {
            entries[previous].timerNext = next
        } else {
            let list = Int(previous & ~Self.marker)
            heads[list] = next
            if next == 0, list < Self.draining {
                occupied[list / 64] &= ~(1 << UInt64(list % 64))
            }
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
        if previous & Self.marker == 0 {
            entries[previous].timerNext = handle
        } else {
            heads[Int(previous & ~Self.marker)] = handle
        }
    }

    // MARK: Advancing time

    /// Returns whether the wheel needs to advance to `now`. The time of an empty wheel is arbitrary, and may even be in the future. So call
    /// this before inserting the first entry, and advance the wheel if necessary.
    @inline(__always)
    package func isBehind(_ now: Tick) -> Bool {
        count == 0 ? now.value != current : isScanning || Int32(bitPattern: now.value &- current) > 0
    }

    /// Removes and returns the next entry that is due at `now`. If `now` moves backwards, the wheel does not follow unless it is empty.
    /// - Parameter scansLeft: The number of entries that may still be examined. It is decremented for each one.
    package mutating func next(now: Tick, scansLeft: inout Int, _ entries: EntryMemory) -> PollResult {
        guard count > 0 else {
            current = now.value
            target = now.value
            isScanning = false
            return .nothing
        }
        while true {
            while heads[Self.draining] != 0 {
                guard scansLeft > 0 else { return .paused }
                scansLeft -= 1
                let handle = heads[Self.draining]
                remove(handle, entries)
                let expiry = entries[handle].expiry
                if Int32(bitPattern: target &- expiry) >= 0 {
                    return .due(handle)
                }
                place(handle, expiry, entries)
                count += 1
            }
            if isScanning {
                advance(entries)
            } else {
                guard Int32(bitPattern: now.value &- current) > 0 else { return .nothing }
                target = now.value
                isScanning = true
                startLevel(0)
            }
        }
    }

    /// Starts draining the next list of the current pass. If the level has no list left, this moves up a level or ends the pass.
    private mutating func advance(_ entries: EntryMemory) {
        let lists = unvisited & occupied[level]
        if lists != 0 {
            let index = lists.trailingZeroBitCount
            unvisited &= ~(1 << UInt64(index))
            occupied[level] &= ~(1 << UInt64(index))
            // Detach the list before draining it, so that an entry that is put back into the same list is not visited again.
            let head = heads[level * 64 + index]
            heads[level * 64 + index] = 0
            heads[Self.draining] = head
            entries[head].timerPrevious = Self.marker | UInt32(Self.draining)
        } else if level + 1 < Self.levels, steps(level + 1) > 0 {
            startLevel(level + 1)
        } else {
            current = target
            isScanning = false
        }
    }

    /// Returns how many lists of a level are between the current time and the target.
    private func steps(_ level: Int) -> UInt32 {
        let shift = UInt32(6 * level)
        return ((target >> shift) &- (current >> shift)) & (UInt32.max >> shift)
    }

    /// Selects the lists to visit at a level. The list for the current time is skipped, because its entries already moved to a lower level.
    private mutating func startLevel(_ level: Int) {
        self.level = level
        let steps = steps(level)
        let size: UInt32 = level == 5 ? 2 : 64
        guard steps < size else {
            unvisited = .max
            return
        }
        unvisited = 0
        let first = current >> UInt32(6 * level)
        for step in 0..<steps {
            unvisited |= 1 << UInt64((first &+ step &+ 1) & (size - 1))
        }
    }

    /// Returns a description of the first inconsistency, or `nil` if there is none. This is for tests.
    package func check(_ entries: EntryMemory) -> String? {
        var seen = 0
        for list in 0..<Self.listCount {
            var handle = heads[list]
            var previous = Self.marker | UInt32(list)
            if list < Self.draining, (handle != 0) != (occupied[list / 64] >> UInt64(list % 64) & 1 == 1) {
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
