internal import CPeerCacheXXHash
internal import Synchronization

/// The hash index of a shard. Each range of hashes has a root, which points to a *block* of 2 to 16 cache lines. A line holds twelve
/// entries. A block that can grow no further is replaced by a *directory* of blocks, which is indexed by the next bits of the hash.
/// Directories can be nested (Fagin et al., "Extendible Hashing", 1979). This design keeps a slot's entries together for iteration. It also
/// means that growing the index moves at most 192 entries at a time.
///
/// An entry is stored in the line that its hash selects or in one of the next two. ``IndexLine/overflow`` tells a lookup whether to check
/// the next line. Keys that are crafted to collide can therefore fill only three lines, or 36 entries. After that, they evict each other.
struct ShardIndex {
    /// The maximum number of lines that a lookup examines.
    static let probeMax = 3

    let entries: EntryMemory
    /// This shard's part of the store's array of roots.
    let roots: UnsafeMutablePointer<Atomic<UInt32>>
    let firstRoot: Int
    let rootCount: Int
    /// The root for a hash is `hash >> rootShift`.
    let rootShift: UInt32

    @inline(__always)
    static func line(_ hash: UInt32, _ lines: Int) -> Int {
        Int(truncatingIfNeeded: (UInt64(hash &* 0x9E37_79B1) &* UInt64(truncatingIfNeeded: lines)) &>> 32)
    }

    @inline(__always)
    func address(_ offset: Int) -> UnsafeMutableRawPointer {
        entries.base + offset
    }

    @inline(__always)
    func line(_ word: IndexWord, _ number: Int) -> IndexLine {
        IndexLine(address: address(word.offset) + number &* IndexLine.bytes)
    }

    // MARK: Ranges and directories

    /// The location of a block's pointer, either in the roots or in a directory.
    struct Location {
        /// The first word of the directory or of the roots.
        var words: UnsafeMutableRawPointer
        /// The address of the word that points to the directory, or `nil` for the roots.
        var parent: UnsafeMutableRawPointer?
        /// The number of words in the directory or in the roots.
        var count: Int
        var position: Int
        /// Each word covers 2^`shift` hashes.
        var shift: UInt32

        var address: UnsafeMutableRawPointer { words + position * 4 }
        var word: IndexWord { IndexWord(bits: RelaxedAtomics.load32(address)) }

        /// The range of positions that point to the same block as this location. Roots never share a block.
        var run: Range<Int> {
            guard parent != nil else {
                return position..<position + 1
            }
            let bits = word.bits
            var first = position
            var end = position + 1
            while first > 0, RelaxedAtomics.load32(words + (first - 1) * 4) == bits {
                first -= 1
            }
            while end < count, RelaxedAtomics.load32(words + end * 4) == bits {
                end += 1
            }
            return first..<end
        }
    }

    func location(_ hash: UInt32) -> Location {
        let first = Int(hash &>> rootShift) &- firstRoot
        var location = Location(words: UnsafeMutableRawPointer(roots), parent: nil, count: rootCount, position: first, shift: rootShift)
        while case let word = location.word, word.isDirectory {
            location = childLocation(word, location, hash)
        }
        return location
    }

    /// Returns the location for a hash inside the directory that `location` points to.
    func childLocation(_ directory: IndexWord, _ location: Location, _ hash: UInt32) -> Location {
        let shift = location.shift &- UInt32(directory.depth)
        let position = Int(hash &>> shift) & ((1 &<< directory.depth) &- 1)
        return Location(
            words: address(directory.offset),
            parent: location.address,
            count: 1 << directory.depth,
            position: position,
            shift: shift
        )
    }

    /// Returns the end (exclusive) of the range of hashes that share a block with `hash`. This also works for a range without a block.
    func end(of location: Location, _ hash: UInt32) -> UInt64 {
        let distance = UInt64(location.run.upperBound - location.position) << UInt64(location.shift)
        return ((UInt64(hash) >> UInt64(location.shift)) << UInt64(location.shift)) + distance
    }

    var hashes: Range<UInt64> { UInt64(firstRoot) << UInt64(rootShift)..<UInt64(firstRoot + rootCount) << UInt64(rootShift) }

    @inline(__always)
    func block(_ hash: UInt32) -> IndexWord {
        var word = IndexWord(bits: RelaxedAtomics.load32(UnsafeMutableRawPointer(roots + (Int(hash &>> rootShift) &- firstRoot))))
        var shift = rootShift
        while word.isDirectory {
            shift &-= UInt32(truncatingIfNeeded: word.depth)
            let position = Int(hash &>> shift) & ((1 &<< word.depth) &- 1)
            word = IndexWord(bits: RelaxedAtomics.load32(address(word.offset) + position &* 4))
        }
        return word
    }

    // MARK: Lookup, insertion and removal

    /// Returns the handle of the first entry that may have this hash and satisfies `matches`, or 0 if there is none.
    @inline(__always)
    func find(_ hash: UInt32, _ matches: (UInt32) -> Bool) -> UInt32 {
        let block = block(hash)
        guard !block.isEmpty else { return 0 }
        let lines = block.lines
        var number = Self.line(hash, lines)
        for _ in 0..<min(lines, Self.probeMax) {
            let line = line(block, number)
            var (candidates, overflow) = line.matches(UInt8(truncatingIfNeeded: hash))
            while candidates != 0 {
                let handle = line.handle(candidates.trailingZeroBitCount)
                if matches(handle) {
                    return handle
                }
                candidates &= candidates &- 1
            }
            if overflow == 0 {
                return 0
            }
            number = number &+ 1 == lines ? 0 : number &+ 1
        }
        return 0
    }

    /// Prefetches the first line that a lookup of this hash examines.
    @inline(__always)
    func prefetch(_ hash: UInt32) {
        let block = block(hash)
        if !block.isEmpty {
            peercache_prefetch(line(block, Self.line(hash, block.lines)).address)
        }
    }

    /// Whether ``insert(_:_:)`` will succeed.
    func hasRoom(_ hash: UInt32) -> Bool {
        let block = block(hash)
        guard !block.isEmpty else { return false }
        var number = Self.line(hash, block.lines)
        for _ in 0..<min(block.lines, Self.probeMax) {
            if line(block, number).count < IndexLine.capacity {
                return true
            }
            number = number + 1 == block.lines ? 0 : number + 1
        }
        return false
    }

    /// Adds a handle. Returns `false`, and changes nothing, if the hash's lines are full.
    func insert(_ hash: UInt32, _ handle: UInt32) -> Bool {
        insert(hash, handle, into: block(hash))
    }

    func insert(_ hash: UInt32, _ handle: UInt32, into block: IndexWord) -> Bool {
        guard !block.isEmpty else { return false }
        let first = Self.line(hash, block.lines)
        var number = first
        for _ in 0..<min(block.lines, Self.probeMax) {
            if line(block, number).insert(UInt8(truncatingIfNeeded: hash), handle) {
                var passed = first
                while passed != number {
                    line(block, passed).overflow += 1
                    passed = passed + 1 == block.lines ? 0 : passed + 1
                }
                return true
            }
            number = number + 1 == block.lines ? 0 : number + 1
        }
        return false
    }

    /// Removes a handle. Returns `true` if its line is now nearly empty, so that ``shrink(_:_:_:)`` may be worthwhile.
    func remove(_ hash: UInt32, _ handle: UInt32) -> Bool {
        remove(hash, handle, from: block(hash))
    }

    func remove(_ hash: UInt32, _ handle: UInt32, from block: IndexWord) -> Bool {
        guard let (number, position) = locate(hash, handle, block) else {
            assertionFailure("an entry is not in the index")
            return false
        }
        line(block, number).occupied &= ~(1 << UInt32(position))
        var passed = Self.line(hash, block.lines)
        while passed != number {
            line(block, passed).overflow -= 1
            passed = passed + 1 == block.lines ? 0 : passed + 1
        }
        return line(block, number).count <= IndexLine.capacity / 4
    }

    func moved(_ hash: UInt32, from old: UInt32, to new: UInt32) {
        let block = block(hash)
        guard let (number, position) = locate(hash, old, block) else {
            return assertionFailure("an entry is not in the index")
        }
        line(block, number).setHandle(position, new)
    }

    private func locate(_ hash: UInt32, _ handle: UInt32, _ block: IndexWord) -> (line: Int, position: Int)? {
        guard !block.isEmpty else { return nil }
        var number = Self.line(hash, block.lines)
        for _ in 0..<min(block.lines, Self.probeMax) {
            var candidates = line(block, number).matches(UInt8(truncatingIfNeeded: hash)).positions
            while candidates != 0 {
                if line(block, number).handle(candidates.trailingZeroBitCount) == handle {
                    return (number, candidates.trailingZeroBitCount)
                }
                candidates &= candidates - 1
            }
            number = number + 1 == block.lines ? 0 : number + 1
        }
        return nil
    }

    @inline(__always)
    func forEach(in block: IndexWord, _ body: (UInt32) -> Void) {
        guard !block.isEmpty else { return }
        for number in 0..<block.lines {
            let line = line(block, number)
            var candidates = line.occupied
            while candidates != 0 {
                body(line.handle(candidates.trailingZeroBitCount))
                candidates &= candidates &- 1
            }
        }
    }

    /// Calls `body` with a copy of the block's handles, so that `body` may change the index.
    @inline(__always)
    func withHandles<Result>(
        in block: IndexWord,
        where isIncluded: (UInt32) -> Bool = { _ in true },
        _ body: (UnsafeMutableBufferPointer<UInt32>) -> Result
    ) -> Result {
        withUnsafeTemporaryAllocation(of: UInt32.self, capacity: IndexWord.linesMax * IndexLine.capacity) { handles in
            var count = 0
            forEach(in: block) { handle in
                guard isIncluded(handle) else { return }
                handles[count] = handle
                count += 1
            }
            return body(UnsafeMutableBufferPointer(rebasing: handles[..<count]))
        }
    }

    /// Finds the block for `hash`, and calls `body` with the slot's entries in it, in any order. Entries with a lower hash are skipped.
    /// - Returns: The hash at which to continue, or `nil` if this was the slot's last block.
    func withHandles(ofSlot slot: Int, from hash: UInt32, _ body: (UnsafeMutableBufferPointer<UInt32>) -> Void) -> UInt32? {
        let location = self.location(hash)
        let next = end(of: location, hash)
        if location.word.isEmpty {
            // A joining peer checks all slots of its empty store several times.
            body(UnsafeMutableBufferPointer(start: nil, count: 0))
        } else {
            withHandles(in: location.word, where: { entries[$0].hash >= hash && entries[$0].slot == slot }, body)
        }
        return Int(next >> 18) == slot ? UInt32(truncatingIfNeeded: next) : nil
    }

    func count(_ block: IndexWord) -> Int {
        guard !block.isEmpty else { return 0 }
        return (0..<block.lines).reduce(0) { $0 + line(block, $1).count }
    }

    /// Returns the entry with the lowest stamp in the lines that this hash probes, or 0 if they are empty.
    func entryWithLowestStamp(_ hash: UInt32) -> UInt32 {
        let block = block(hash)
        guard !block.isEmpty else { return 0 }
        var lowest: UInt32 = 0
        var number = Self.line(hash, block.lines)
        for _ in 0..<min(block.lines, Self.probeMax) {
            var candidates = line(block, number).occupied
            while candidates != 0 {
                let handle = line(block, number).handle(candidates.trailingZeroBitCount)
                if lowest == 0 || entries[handle].stamp < entries[lowest].stamp {
                    lowest = handle
                }
                candidates &= candidates - 1
            }
            number = number + 1 == block.lines ? 0 : number + 1
        }
        return lowest
    }
}
