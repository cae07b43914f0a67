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

    /// Returns the first line to probe in a block of `lines` lines. The keys of a block share their top bits, so the hash is mixed first.
    static func line(_ hash: UInt32, _ lines: Int) -> Int {
        // The factor is 2^32 divided by the golden ratio. Scaling by `lines / 2^32` then maps the result to a line without a division.
        let mixed = UInt64(hash &* 0x9E37_79B1)
        let scaled = mixed &* UInt64(truncatingIfNeeded: lines)
        return Int(truncatingIfNeeded: scaled &>> 32)
    }

    func address(_ offset: Int) -> UnsafeMutableRawPointer {
        entries.base + offset
    }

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

        var address: UnsafeMutableRawPointer { words + position * IndexWord.bytes }
        var word: IndexWord { IndexWord.load(from: words, at: position) }

        /// Returns whether none of the words at these positions points to anything.
        func isEmpty(_ positions: Range<Int>) -> Bool {
            positions.allSatisfy { IndexWord.load(from: words, at: $0).isEmpty }
        }

        /// The range of positions that point to the same block as this location. Roots never share a block.
        var run: Range<Int> {
            guard parent != nil else {
                return position..<position + 1
            }
            let block = word
            var first = position
            var end = position + 1
            while first > 0, IndexWord.load(from: words, at: first - 1) == block {
                first -= 1
            }
            while end < count, IndexWord.load(from: words, at: end) == block {
                end += 1
            }
            return first..<end
        }
    }

    private func rootPosition(_ hash: UInt32) -> Int {
        Int(hash &>> rootShift) &- firstRoot
    }

    func rootLocation(_ hash: UInt32) -> Location {
        Location(words: UnsafeMutableRawPointer(roots), parent: nil, count: rootCount, position: rootPosition(hash), shift: rootShift)
    }

    /// Returns the location of the pointer to a hash's block.
    func location(_ hash: UInt32) -> Location {
        var location = rootLocation(hash)
        while true {
            let word = location.word
            guard word.isDirectory else { return location }
            location = childLocation(word, location, hash)
        }
    }

    /// Returns the location for a hash inside the directory that `location` points to.
    func childLocation(_ directory: IndexWord, _ location: Location, _ hash: UInt32) -> Location {
        let shift = location.shift &- UInt32(directory.depth)
        return Location(
            words: address(directory.offset),
            parent: location.address,
            count: directory.wordCount,
            position: directory.position(of: hash, shift: shift),
            shift: shift
        )
    }

    /// Returns the end (exclusive) of the range of hashes that share a block with `hash`. This also works for a range without a block.
    func end(of location: Location, _ hash: UInt32) -> UInt64 {
        let shift = UInt64(location.shift)
        let wordStart = (UInt64(hash) >> shift) << shift
        let wordsLeft = UInt64(location.run.upperBound - location.position)
        return wordStart + (wordsLeft << shift)
    }

    /// The range of stored hashes that belong to this shard.
    var hashes: Range<UInt64> {
        let start = UInt64(firstRoot) << rootShift
        let end = UInt64(firstRoot + rootCount) << rootShift
        return start..<end
    }

    /// Returns the block for a hash, or ``IndexWord/empty`` if there is none.
    func block(_ hash: UInt32) -> IndexWord {
        var word = IndexWord.load(from: roots, at: rootPosition(hash))
        var shift = rootShift
        while word.isDirectory {
            shift &-= UInt32(truncatingIfNeeded: word.depth)
            word = IndexWord.load(from: address(word.offset), at: word.position(of: hash, shift: shift))
        }
        return word
    }

    // MARK: Lookup, insertion and removal

    /// Returns the handle of the first entry that may have this hash and satisfies `matches`, or 0 if there is none.
    func find(_ hash: UInt32, _ matches: (UInt32) -> Bool) -> UInt32 {
        let block = block(hash)
        guard !block.isEmpty else { return 0 }
        let lines = block.lines
        var number = Self.line(hash, lines)
        for _ in 0..<min(lines, Self.probeMax) {
            let line = line(block, number)
            var (candidates, overflow) = line.matches(IndexLine.tag(of: hash))
            while candidates != 0 {
                let handle = line.handle(candidates.trailingZeroBitCount)
                if matches(handle) {
                    return handle
                }
                candidates.clearLowestBit()
            }
            if overflow == 0 {
                return 0
            }
            number = block.line(after: number)
        }
        return 0
    }

    /// Prefetches the first line that a lookup of this hash examines.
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
            number = block.line(after: number)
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
            let isInserted = line(block, number).insert(IndexLine.tag(of: hash), handle)
            if isInserted {
                // Tell lookups to continue past the lines that were full.
                var passed = first
                while passed != number {
                    line(block, passed).overflow += 1
                    passed = block.line(after: passed)
                }
                return true
            }
            number = block.line(after: number)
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
            passed = block.line(after: passed)
        }
        return line(block, number).count <= IndexLine.capacity / 4
    }

    func moved(_ hash: UInt32, from old: UInt32, to new: UInt32) {
        let block = block(hash)
        guard let (number, position) = locate(hash, old, block) else {
            assertionFailure("an entry is not in the index")
            return
        }
        line(block, number).setHandle(position, new)
    }

    private func locate(_ hash: UInt32, _ handle: UInt32, _ block: IndexWord) -> (line: Int, position: Int)? {
        guard !block.isEmpty else { return nil }
        var number = Self.line(hash, block.lines)
        for _ in 0..<min(block.lines, Self.probeMax) {
            var candidates = line(block, number).matches(IndexLine.tag(of: hash)).positions
            while candidates != 0 {
                if line(block, number).handle(candidates.trailingZeroBitCount) == handle {
                    return (number, candidates.trailingZeroBitCount)
                }
                candidates.clearLowestBit()
            }
            number = block.line(after: number)
        }
        return nil
    }

    func forEach(in block: IndexWord, _ body: (UInt32) -> Void) {
        guard !block.isEmpty else { return }
        for number in 0..<block.lines {
            let line = line(block, number)
            var candidates = line.occupied
            while candidates != 0 {
                body(line.handle(candidates.trailingZeroBitCount))
                candidates.clearLowestBit()
            }
        }
    }

    /// Calls `body` with a copy of the block's handles, so that `body` may change the index.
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
            // This shortcut matters because a joining peer checks all slots of its empty store several times.
            body(UnsafeMutableBufferPointer(start: nil, count: 0))
        } else {
            withHandles(
                in: location.word,
                where: { handle in entries[handle].hash >= hash && entries[handle].slot == slot },
                body
            )
        }
        guard StoredHash.slot(at: next) == slot else { return nil }
        return UInt32(truncatingIfNeeded: next)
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
                candidates.clearLowestBit()
            }
            number = block.line(after: number)
        }
        return lowest
    }
}
