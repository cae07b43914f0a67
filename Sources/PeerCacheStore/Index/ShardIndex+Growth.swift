internal import Synchronization

/// Resizes the index. A block grows by two lines at a time. It splits when it can grow no further, and it shrinks when it is sparse. Every
/// change that lock-free readers can see is made under the sequence lock.
extension ShardIndex {
    /// The result of making room for an entry.
    enum Room: Sendable {
        case ready
        case noMemory
        /// The lines that the hash probes are full, and more memory would not help.
        case crowded
    }

    /// The result of building a block. The block is ``IndexWord/empty`` if there are no entries or no room.
    private typealias BuiltBlock = (room: Room, block: IndexWord)

    /// The limit on the steps that one insertion may take. Each step adds lines or uses one more bit of the hash.
    private static let growthStepsMax = 64
    /// A rebuilt block gets one line for every so many entries.
    private static let entriesPerLine = 10
    /// A block shrinks only if the smaller block would have at most this many entries per line.
    private static let entriesPerLineAfterShrinking = 7

    /// Makes room for one more entry with this hash, growing or splitting its block if necessary.
    /// - Returns: `.crowded` if growing is impossible or would not help. The caller must then evict an entry from the probed lines.
    func prepare(_ hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        if hasRoom(hash) {
            return .ready
        }
        // Growing blocks move to larger size classes and leave sparse pages behind. Compact the index, so that those pages are freed.
        if slab.closableIndexPages > 0 {
            compact(&slab, seqLock)
        }
        for _ in 0..<Self.growthStepsMax {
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

    private func compact(_ slab: inout Slab, _ seqLock: SeqLock) {
        let closedKinds = slab.closeEmptiest(from: Int(SizeClass.indexFirst))
        guard closedKinds != nil else { return }
        moveOutOfClosedPages(&slab, seqLock)
        slab.finishClosing()
    }

    private func addBlock(_ location: Location, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        guard let block = allocate(lines: IndexWord.linesMin, &slab) else { return .noMemory }
        // Let the neighbouring empty words point to the new block too. They must form an aligned range whose size is a power of two.
        var start = location.position
        var size = 1
        while location.parent != nil, size < location.count {
            let buddy = start ^ size
            guard location.isEmpty(buddy..<buddy + size) else { break }
            start &= ~size
            size *= 2
        }
        seqLock.write {
            for position in start..<start + size {
                block.store(to: location.words, at: position)
            }
        }
        return .ready
    }

    private func grow(_ location: Location, for hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        let old = location.word
        return withHandles(in: old) { handles in
            // The probed lines can fill up by chance even in a sparse block. Give up only if the hashes are equal, because then neither
            // more lines nor a split can separate them.
            let isSparse = handles.count * 2 < old.lines * IndexLine.capacity
            if isSparse, handles.count(where: { entries[$0].hash == hash }) >= IndexLine.capacity {
                return .crowded
            }
            if old.lines < IndexWord.linesMax {
                let (room, block) = build(handles, linesMin: old.lines + IndexWord.linesStep, &slab)
                if room == .ready {
                    replace(location, by: block, seqLock)
                    slab.free(old.item)
                }
                if room != .crowded {
                    return room
                }
            }
            return split(location, old, handles, &slab, seqLock)
        }
    }

    /// Builds a new block with these entries. The result is `.crowded` if they do not fit into 16 lines.
    private func build(_ handles: UnsafeMutableBufferPointer<UInt32>, linesMin: Int, _ slab: inout Slab) -> BuiltBlock {
        if handles.isEmpty {
            return (.ready, .empty)
        }
        var lines = linesMin
        while lines <= IndexWord.linesMax {
            guard let block = allocate(lines: lines, &slab) else {
                return (.noMemory, .empty)
            }
            let didFit = handles.allSatisfy { handle in insert(entries[handle].hash, handle, into: block) }
            if didFit {
                return (.ready, block)
            }
            slab.free(block.item)
            lines += IndexWord.linesStep
        }
        return (.crowded, .empty)
    }

    private func allocate(lines: Int, _ slab: inout Slab) -> IndexWord? {
        let item = slab.allocate(IndexWord.linesClass(lines))
        guard item != 0 else { return nil }
        let block = IndexWord(item: item, lines: lines)
        for number in 0..<lines {
            line(block, number).clear()
        }
        return block
    }

    private func replace(_ location: Location, by new: IndexWord, _ seqLock: SeqLock) {
        let run = location.run
        seqLock.write {
            for position in run {
                new.store(to: location.words, at: position)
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
        // A block with a single word cannot be halved. Give it more words, so that the next step can split it.
        if run.count == 1 {
            return deepen(location, &slab, seqLock)
        }
        // Split the range of words that point to this block into two halves. The range is aligned and its size is a power of two, so one
        // bit of an entry's hash selects the entry's half.
        let middle = run.lowerBound + run.count / 2
        var lowerCount = 0
        for index in handles.indices {
            let hash = entries[handles[index]].hash
            let position = Int(hash >> location.shift) & (location.count - 1)
            if position < middle {
                handles.swapAt(lowerCount, index)
                lowerCount += 1
            }
        }

        let lower = buildHalf(of: old, handles, 0..<lowerCount, &slab)
        guard lower.room == .ready else { return lower.room }
        let upper = buildHalf(of: old, handles, lowerCount..<handles.count, &slab)
        guard upper.room == .ready else {
            if !lower.block.isEmpty {
                slab.free(lower.block.item)
            }
            return upper.room
        }
        seqLock.write {
            for position in run {
                let block = position < middle ? lower.block : upper.block
                block.store(to: location.words, at: position)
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
    ) -> BuiltBlock {
        let rebuilt = build(UnsafeMutableBufferPointer(rebasing: handles[range]), linesMin: Self.lines(for: range.count), &slab)
        guard rebuilt.room == .crowded else { return rebuilt }
        // Whether entries fit into a block depends on the order of insertion. They did fit into the old block, so keep their positions.
        guard let block = allocate(lines: old.lines, &slab) else {
            return (.noMemory, .empty)
        }
        RelaxedAtomics.copy(to: address(block.offset), from: address(old.offset), bytes: old.lines * IndexLine.bytes)
        for position in handles.indices where !range.contains(position) {
            let handle = handles[position]
            _ = remove(entries[handle].hash, handle, from: block)
        }
        return (.ready, block)
    }

    /// Returns the size of a block for `count` entries.
    private static func lines(for count: Int) -> Int {
        let entriesPerStep = entriesPerLine * IndexWord.linesStep
        let steps = (count + entriesPerStep - 1) / entriesPerStep
        return min(IndexWord.linesMax, max(IndexWord.linesMin, steps * IndexWord.linesStep))
    }

    /// Doubles the directory that contains `location`. If `location` is a root or the directory cannot grow, this adds a nested directory.
    private func deepen(_ location: Location, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        let depth = location.count.trailingZeroBitCount + 1
        guard let parent = location.parent, depth <= IndexWord.depthMax, location.shift > 0 else {
            return addDirectory(at: location, &slab, seqLock)
        }
        let old = IndexWord.load(from: parent)
        guard let new = allocateDirectory(depth: depth, &slab) else { return .noMemory }
        for position in 0..<new.wordCount {
            let word = IndexWord.load(from: location.words, at: position / 2)
            word.store(to: address(new.offset), at: position)
        }
        seqLock.write { new.store(to: parent) }
        slab.free(old.item)
        return .ready
    }

    /// Replaces the pointer to a block with a directory in which all words point to that block.
    private func addDirectory(at location: Location, _ slab: inout Slab, _ seqLock: SeqLock) -> Room {
        guard location.shift >= UInt32(IndexWord.depthMin) else { return .crowded }
        guard let directory = allocateDirectory(depth: IndexWord.depthMin, &slab) else { return .noMemory }
        for position in 0..<directory.wordCount {
            location.word.store(to: address(directory.offset), at: position)
        }
        seqLock.write { directory.store(to: location.address) }
        return .ready
    }

    private func allocateDirectory(depth: Int, _ slab: inout Slab) -> IndexWord? {
        let item = slab.allocate(IndexWord.directoryClass(depth))
        guard item != 0 else { return nil }
        return IndexWord(item: item, depth: depth)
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

        let lines = old.lines - IndexWord.linesStep
        guard lines >= IndexWord.linesMin, count <= lines * Self.entriesPerLineAfterShrinking else { return }
        // Leave room for a quarter more entries, so that the block need not grow again at once.
        let linesMin = min(lines, Self.lines(for: count + count / 4))
        withHandles(in: old) { handles in
            let (room, block) = build(handles, linesMin: linesMin, &slab)
            guard room == .ready else { return }
            guard block.lines < old.lines else {
                slab.free(block.item)
                return
            }
            replace(location, by: block, seqLock)
            slab.free(old.item)
        }
    }

    private func removeEmptyDirectory(_ hash: UInt32, _ slab: inout Slab, _ seqLock: SeqLock) {
        while true {
            let location = self.location(hash)
            guard let parent = location.parent, location.isEmpty(0..<location.count) else { return }
            let directory = IndexWord.load(from: parent)
            seqLock.write { IndexWord.empty.store(to: parent) }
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
                seqLock.write { moved.store(to: location.address) }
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
        var location = rootLocation(hash)
        while location.word.isDirectory {
            let hashesPerWord = UInt64(1) << location.shift
            if UInt64(hash).isMultiple(of: hashesPerWord) {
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
