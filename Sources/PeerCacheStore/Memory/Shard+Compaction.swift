/// Frees pages by moving the items of nearly empty pages into other pages of the same size class.
extension Shard {
    /// Compaction has to visit every entry. It is only worthwhile if more than a 16th of the shard's memory is free, and if it can release
    /// at least a 32nd of the pages.
    private static let freeBytesDivisor = 16
    private static let reclaimablePagesDivisor = 32

    var shouldCompact: Bool {
        let shardBytes = slab.pageCount &* Arena.pageBytes
        guard slab.freeBytes > shardBytes / Self.freeBytesDivisor else { return false }
        return slab.reclaimablePages >= max(1, slab.pageCount / Self.reclaimablePagesDivisor)
    }

    /// Compacts the shard in O(entries) by moving all items out of its emptiest pages. Returns whether a page was freed.
    ///
    /// A chunk has no back pointer to its entry, so this visits all entries in page order to find the chunks that must move.
    mutating func compact() -> Bool {
        let before = slab.pageCount
        guard let kinds = slab.closeEmptiest() else { return false }
        if kinds.chunks {
            moveChunks()
        }
        if kinds.entries {
            forEachEntry(inPagesFrom: slab.closed) { shard, item in shard.moveEntry(item) }
        }
        if kinds.index {
            index.moveOutOfClosedPages(&slab, seqLock)
        }
        slab.finishClosing()
        return slab.pageCount < before
    }

    private mutating func moveChunks() {
        let state = slab.state(SizeClass.entry)
        for head in [state.full, state.partial, slab.closed] {
            forEachEntry(inPagesFrom: head) { shard, item in
                let entry = shard.entries[EntryMemory.handle(ofItem: item)]
                let chunk = entry.chunk
                if let copy = shard.slab.copyIfClosed(chunk) {
                    shard.seqLock.write { entry.chunk = copy }
                    shard.slab.free(chunk)
                }
                if entry.state.isChain {
                    let firstLink = shard.slab.address(entry.chunk) + ChunkLayout.firstLinkOffset
                    Self.movePieces(firstLink, &shard.slab)
                }
            }
        }
    }

    /// Calls `body` with the slab item of each entry in a list of pages. `body` must not change that list.
    private mutating func forEachEntry(inPagesFrom head: UInt32, _ body: (inout Shard, _ item: UInt32) -> Void) {
        var page = head
        while page != 0 {
            let record = slab.record(page).pointee
            if record.sizeClass == SizeClass.entry {
                for number in 0..<Int(record.highWaterMark) {
                    let item = Slab.item(inPage: page, offset: number * EntryRef.bytes)
                    let isInUse = entries[EntryMemory.handle(ofItem: item)].chunk != 0
                    if isInUse {
                        body(&self, item)
                    }
                }
            }
            page = record.next
        }
    }

    /// Moves a long value's pieces out of the pages being compacted. `link` is the address of the pointer to the first piece. No sequence
    /// lock is needed, because lock-free readers never follow these pointers.
    private static func movePieces(_ link: UnsafeMutableRawPointer, _ slab: inout Slab) {
        var link = link
        while true {
            let piece = RelaxedAtomics.load32(link)
            guard piece != 0 else { return }
            if let copy = slab.copyIfClosed(piece) {
                RelaxedAtomics.store32(link, copy)
                slab.free(piece)
            }
            link = slab.address(RelaxedAtomics.load32(link))
        }
    }

    private mutating func moveEntry(_ item: UInt32) {
        guard let copy = slab.copyIfClosed(item) else { return }
        let old = EntryMemory.handle(ofItem: item)
        let new = EntryMemory.handle(ofItem: copy)
        let hash = entries[new].hash
        let state = entries[new].state
        seqLock.write { index.moved(hash, from: old, to: new) }
        if state.isTombstone {
            tombstones.moved(to: new, entries)
        } else {
            order.moved(to: new, entries)
        }
        if state.expires {
            wheel.moved(to: new, entries)
        }
        freeEntry(old)
    }
}
