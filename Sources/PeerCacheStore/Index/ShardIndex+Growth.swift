internal import Synchronization

/// Resizes the index. A block grows by two lines at a time. It splits when it can grow no further, and it shrinks when it is sparse. Every
/// change that lock-free readers can see is made under the sequence lock.
extension ShardIndex {
    enum Room: Sendable {
        case ready
        case noMemory
        case crowded
    }

    /// Makes room for one more entry with this hash, growing or splitting its block if necessary.
    /// - Returns: `.crowded` if growing is impossible or would not help. The caller must then evict an entry from the probed lines.
    func prepare(_ hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        if hasRoom(hash) {
            return .ready
        }
        // Growing blocks move to larger size classes and leave sparse pages behind. Compact the index, so that those pages are freed.
        if slab.closableIndexPages > 0, slab.closeEmptiest(from: Int(SizeClass.indexFirst)) != nil {
            moveOutOfClosedPages(&slab, seqLock)
            slab.finishClosing()
        }
        for _ in 0..<64 {  // Each iteration adds lines or uses one more bit of the hash.
            if hasRoom(hash) {
                return .ready
            }
            let location = self.location(hash)
            let room = location.word.isEmpty ? addBlock(location, &slab, seqLock) : grow(location, for: hash, &slab, seqLock)
            if room != .ready {
                return room
            }
        }
        return .crowded
    }

    private func addBlock(_ location: Location, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        guard let block = allocate(lines: 2, &slab) else { return .noMemory }
        // Let the neighbouring empty words point to the new block too. They must form an aligned range whose size is a power of two.
        var start = location.position
        var size = 1
        while location.parent != nil, size < location.count {
            let buddy = start ^ size
            guard (buddy..<buddy + size).allSatisfy({ RelaxedAtomics.load32(location.words + $0 * 4) == 0 }) else { break }
            start &= ~size
            size *= 2
        }
        seqLock.write {
            for position in start..<start + size {
                RelaxedAtomics.store32(location.words + position * 4, block.bits)
            }
        }
        return .ready
    }

    private func grow(_ location: Location, for hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        let old = location.word
        return withHandles(in: old) { all in
            // The probed lines can fill up by chance even in a sparse block. Give up only if the hashes are equal, because then neither
            // more lines nor a split can separate them.
            let isSparse = all.count * 2 < old.lines * IndexLine.capacity
            if isSparse, all.count(where: { entries[$0].hash == hash }) >= IndexLine.capacity {
                return .crowded
            }
            if old.lines < IndexWord.linesMax {
                let (room, block) = build(all, linesMin: old.lines + 2, &slab)
                if room == .ready {
                    replace(location, by: block, seqLock)
                    slab.free(old.item)
                }
                if room != .crowded {
                    return room
                }
            }
            return split(location, old, all, &slab, seqLock)
        }
    }

    /// Builds a new block with these entries. The result is `.crowded` if they do not fit into 16 lines.
    private func build(_ handles: UnsafeMutableBufferPointer<UInt32>, linesMin: Int, _ slab: inout Slab) -> (room: Room, block: IndexWord) {
        if handles.isEmpty {
            return (.ready, .empty)
        }
        var lines = linesMin
        while lines <= IndexWord.linesMax {
            guard let block = allocate(lines: lines, &slab) else {
                return (.noMemory, .empty)
            }
            if handles.allSatisfy({ insert(entries[$0].hash, $0, into: block) }) {
                return (.ready, block)
            }
            slab.free(block.item)
            lines += 2
        }
        return (.crowded, .empty)
    }

    private func allocate(lines: Int, _ slab: inout Slab) -> IndexWord? {
        let item = slab.allocate(IndexWord.linesClass(lines))
        guard item != 0 else { return nil }
        let block = IndexWord(item: item, lines: lines)
        for number in 0..<lines {
            let line = line(block, number)
            RelaxedAtomics.store(line.address, 0)
            RelaxedAtomics.store(line.address + 8, 0)
        }
        return block
    }

    private func replace(_ location: Location, by new: IndexWord, _ seqLock: SeqLock) {
        let run = location.run
        seqLock.write {
            for position in run {
                RelaxedAtomics.store32(location.words + position * 4, new.bits)
            }
        }
    }

    // MARK: Splitting

    private func split(
        _ location: Location,
        _ old: IndexWord,
        _ handles: UnsafeMutableBufferPointer<UInt32>,
        _ slab: inout Slab,
        _ seqLock: SeqLock
    ) -> Room {
        let run = location.run
        if run.count == 1 {
            return deepen(location, &slab, seqLock)
        }
        // Split the range of words that point to this block into two halves. The range is aligned and its size is a power of two, so one
        // bit of an entry's hash selects the entry's half.
        let middle = run.lowerBound + run.count / 2
        var split = 0
        for position in 0..<handles.count where Int(entries[handles[position]].hash >> location.shift) & (location.count - 1) < middle {
            handles.swapAt(split, position)
            split += 1
        }
        let lower = buildHalf(of: old, handles, 0..<split, &slab)
        guard lower.room == .ready else { return lower.room }
        let upper = buildHalf(of: old, handles, split..<handles.count, &slab)
        guard upper.room == .ready else {
            if !lower.block.isEmpty {
                slab.free(lower.block.item)
            }
            return upper.room
        }
        seqLock.write {
            for position in run {
                RelaxedAtomics.store32(location.words + position * 4, position < middle ? lower.block.bits : upper.block.bits)
            }
        }
        slab.free(old.item)
        return .ready
    }

    /// Builds a block with the given range of `handles`, which lists all entries of `old`. This fails only for lack of memory.
    private func buildHalf(
        of old: IndexWord,
        _ handles: UnsafeMutableBufferPointer<UInt32>,
        _ range: Range<Int>,
        _ slab: inout Slab
    ) -> (room: Room, block: IndexWord) {
        let rebuilt = build(UnsafeMutableBufferPointer(rebasing: handles[range]), linesMin: Self.lines(for: range.count), &slab)
        guard rebuilt.room == .crowded else { return rebuilt }
        // Whether entries fit into a block depends on the order of insertion. They did fit into the old block, so keep their positions.
        guard let block = allocate(lines: old.lines, &slab) else {
            return (.noMemory, .empty)
        }
        for offset in stride(from: 0, to: old.lines * IndexLine.bytes, by: MemoryLayout<UInt64>.size) {
            let word = RelaxedAtomics.load(address(old.offset + offset))
            RelaxedAtomics.store(address(block.offset + offset), word)
        }
        for position in handles.indices where !range.contains(position) {
            let handle = handles[position]
            _ = remove(entries[handle].hash, handle, from: block)
        }
        return (.ready, block)
    }

    private static func lines(for count: Int) -> Int {
        min(IndexWord.linesMax, max(2, (count + 19) / 20 * 2))
    }

    /// Doubles the directory that contains `location`. If `location` is a root or the directory cannot grow, this adds a nested directory.
    private func deepen(_ location: Location, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        let depth = location.count.trailingZeroBitCount + 1
        if let parent = location.parent, depth <= IndexWord.depthMax, location.shift > 0 {
            let old = IndexWord(bits: RelaxedAtomics.load32(parent))
            let item = slab.allocate(IndexWord.directoryClass(depth))
            guard item != 0 else { return .noMemory }
            let new = IndexWord(item: item, depth: depth)
            for position in 0..<1 << depth {
                RelaxedAtomics.store32(address(new.offset) + position * 4, RelaxedAtomics.load32(location.words + position / 2 * 4))
            }
            seqLock.write { RelaxedAtomics.store32(parent, new.bits) }
            slab.free(old.item)
            return .ready
        }
        guard location.shift >= UInt32(IndexWord.depthMin) else { return .crowded }
        let item = slab.allocate(IndexWord.directoryClass(IndexWord.depthMin))
        guard item != 0 else { return .noMemory }
        let new = IndexWord(item: item, depth: IndexWord.depthMin)
        for position in 0..<1 << IndexWord.depthMin {
            RelaxedAtomics.store32(address(new.offset) + position * 4, location.word.bits)
        }
        seqLock.write { RelaxedAtomics.store32(location.address, new.bits) }
        return .ready
    }

    // MARK: Shrinking

    /// Shrinks a sparse block, or frees an empty one. It does nothing if there is no memory for the smaller block.
    func shrink(_ hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) {
        let location = self.location(hash)
        let old = location.word
        guard !old.isEmpty else { return }
        let count = count(old)
        if count == 0 {
            replace(location, by: .empty, seqLock)
            slab.free(old.item)
            removeEmptyDirectory(hash, &slab, seqLock)
            return
        }
        let lines = old.lines - 2
        guard lines >= 2, count <= lines * 7 else { return }
        withHandles(in: old) { all in
            let (room, block) = build(all, linesMin: min(lines, Self.lines(for: count + count / 4)), &slab)
            guard room == .ready else { return }
            guard block.lines < old.lines else {
                return slab.free(block.item)
            }
            replace(location, by: block, seqLock)
            slab.free(old.item)
        }
    }

    private func removeEmptyDirectory(_ hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) {
        while case let location = self.location(hash), let parent = location.parent {
            guard (0..<location.count).allSatisfy({ RelaxedAtomics.load32(location.words + $0 * 4) == 0 }) else { return }
            let directory = IndexWord(bits: RelaxedAtomics.load32(parent))
            seqLock.write { RelaxedAtomics.store32(parent, 0) }
            slab.free(directory.item)
        }
    }

    // MARK: Moving blocks out of closed pages

    func moveOutOfClosedPages(_ slab: inout Slab, _ seqLock: SeqLock) {
        var hash = hashes.lowerBound
        while hash < hashes.upperBound {
            let start = UInt32(truncatingIfNeeded: hash)
            forEachDirectory(from: start) { location in
                guard let moved = move(location.word, &slab) else { return }
                let old = location.word
                seqLock.write { RelaxedAtomics.store32(location.address, moved.bits) }
                slab.free(old.item)
            }
            let location = self.location(start)
            let block = location.word
            if !block.isEmpty, let moved = move(block, &slab) {
                replace(location, by: moved, seqLock)
                slab.free(block.item)
            }
            hash = end(of: location, start)
        }
    }

    /// Calls `body` for each directory whose range of hashes starts exactly at `hash`.
    func forEachDirectory(from hash: UInt32, _ body: (Location) -> Void) {
        let first = Int(hash >> rootShift) - firstRoot
        var location = Location(words: UnsafeMutableRawPointer(roots), parent: nil, count: rootCount, position: first, shift: rootShift)
        while location.word.isDirectory {
            if UInt64(hash) & ((1 << UInt64(location.shift)) - 1) == 0 {
                body(location)
            }
            location = childLocation(location.word, location, hash)
        }
    }

    private func move(_ word: IndexWord, _ slab: inout Slab) -> IndexWord? {
        guard let item = slab.copyIfClosed(word.item) else { return nil }
        return word.isDirectory ? IndexWord(item: item, depth: word.depth) : IndexWord(item: item, lines: word.lines)
    }
}
