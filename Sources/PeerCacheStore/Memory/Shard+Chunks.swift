internal import PeerCacheCore

/// Allocates, fills, reads and frees the chunks that hold keys and values (see ``ChunkLayout``).
extension Shard {
    // MARK: Reading, under the lock

    func key(_ entry: EntryRef) -> UnsafeRawBufferPointer {
        let chunk = slab.address(entry.chunk)
        let headerBytes = entry.state.isChain ? ChunkLayout.chainHeaderBytes : ChunkLayout.headerBytes
        return UnsafeRawBufferPointer(start: chunk + headerBytes, count: ChunkLayout.keyBytes(inChunkAt: chunk))
    }

    func layout(_ entry: EntryRef) -> ChunkLayout {
        let keyBytes = ChunkLayout.keyBytes(inChunkAt: slab.address(entry.chunk))
        return ChunkLayout(keyBytes: keyBytes, contentBytes: Int(entry.contentBytes))
    }

    /// Returns the tags and the value, or `nil` if they are split over a chain of chunks.
    func contiguousContent(_ entry: EntryRef) -> UnsafeRawBufferPointer? {
        if entry.state.isChain {
            return nil
        }
        let chunk = slab.address(entry.chunk)
        let start = chunk + ChunkLayout.headerBytes + ChunkLayout.keyBytes(inChunkAt: chunk)
        return UnsafeRawBufferPointer(start: start, count: Int(entry.contentBytes))
    }

    /// Calls `body` with `range` of an entry's content. If the content is split over a chain, it is first copied to temporary memory.
    func withContent(of entry: EntryRef, in range: Range<Int>, _ body: (UnsafeRawBufferPointer) -> Void) {
        if let content = contiguousContent(entry) {
            body(UnsafeRawBufferPointer(rebasing: content[range]))
            return
        }
        withUnsafeTemporaryAllocation(byteCount: range.count, alignment: 16) { buffer in
            if let start = buffer.baseAddress {
                copyContent(entry, range, to: start)
            }
            body(UnsafeRawBufferPointer(buffer))
        }
    }

    /// Copies `range` of an entry's content (its tags and value). The range must be within bounds. This walks all pieces up to its end.
    func copyContent(_ entry: EntryRef, _ range: Range<Int>, to target: UnsafeMutableRawPointer) {
        if let content = contiguousContent(entry), let start = content.baseAddress {
            target.copyInPieces(from: start + range.lowerBound, byteCount: range.count)
            return
        }

        // Each chunk of the chain holds `length` bytes of the content at `part`, starting with byte `position` of the content.
        let key = key(entry)
        var part = UnsafeRawPointer(key.baseAddress.unsafelyUnwrapped + key.count)
        var position = 0
        var length = layout(entry).firstContentBytes
        var next = RelaxedAtomics.load32(slab.address(entry.chunk) + ChunkLayout.firstLinkOffset)
        while position < range.upperBound {
            let end = min(position + length, Int(entry.contentBytes))
            let overlap = range.clamped(to: position..<end)
            if !overlap.isEmpty {
                let source = part + (overlap.lowerBound - position)
                let destination = target + (overlap.lowerBound - range.lowerBound)
                destination.copyInPieces(from: source, byteCount: overlap.count)
            }
            position += length
            guard next != 0 else { break }
            part = UnsafeRawPointer(slab.address(next) + ChunkLayout.pieceHeaderBytes)
            length = ChunkLayout.contentBytesPerPiece
            next = RelaxedAtomics.load32(slab.address(next))
        }
    }

    // MARK: Memory for a write

    /// Allocates the chunks that a pending write still needs. Returns `false` if no page is available for the next one.
    mutating func allocate(_ pending: inout PendingWrite, _ layout: ChunkLayout) -> Bool {
        if layout.isChain {
            while pending.pieceCount < layout.pieceCount {
                // Pieces are allocated from last to first, so that each can link to its successor.
                let sizeClass = pending.pieceCount == 0 ? layout.lastClass : SizeClass.chunk(SizeClass.chunkMax)
                let piece = slab.allocate(sizeClass)
                guard piece != 0 else { return false }
                RelaxedAtomics.store(slab.address(piece), UInt64(pending.firstPiece))
                pending.firstPiece = piece
                pending.pieceCount += 1
            }
        }
        if pending.chunk == 0 {
            pending.chunk = slab.allocate(layout.firstClass)
        }
        return pending.chunk != 0
    }

    mutating func allocateEntry(_ pending: inout PendingWrite) -> Bool {
        if pending.entry != 0 {
            return true
        }
        let item = slab.allocate(SizeClass.entry)
        guard item != 0 else { return false }
        // Clear the entry's `chunk` field, so that the entry counts as free until it is written.
        RelaxedAtomics.store(slab.address(item), 0)
        pending.entry = EntryMemory.handle(ofItem: item)
        return true
    }

    mutating func release(_ pending: inout PendingWrite) {
        if pending.chunk != 0 {
            slab.free(pending.chunk)
        }
        freePieces(pending.firstPiece)
        if pending.entry != 0 {
            freeEntry(pending.entry)
        }
        pending = PendingWrite()
    }

    // MARK: Contents

    /// Writes the key and value into the pending chunks. The index does not point to them yet, but a stale reader may still read them.
    func fill(_ pending: PendingWrite, _ request: WriteRequest) {
        let layout = request.layout
        if layout.isChain {
            fillChain(pending, request, layout)
        } else {
            fill(singleChunk: pending.chunk, request)
        }
    }

    /// Writes the key and value into one chunk. If the index leads to that chunk, call this inside ``SeqLock/write(_:)``.
    func fill(singleChunk chunk: UInt32, _ request: WriteRequest) {
        var writer = WordWriter(slab.address(chunk), head: UInt64(request.key.count), headBytes: ChunkLayout.headerBytes)
        writer.append(request.key)
        if !request.tags.isEmpty {
            writer.append(request.tags)
        }
        writer.append(request.value)
        writer.finish()
    }

    private func fillChain(_ pending: PendingWrite, _ request: WriteRequest, _ layout: ChunkLayout) {
        let chunk = slab.address(pending.chunk)
        // The key's length and the link to the first piece share the chunk's first word.
        let link = UInt64(pending.firstPiece) << (ChunkLayout.firstLinkOffset * UInt8.bitWidth)
        RelaxedAtomics.store(chunk, UInt64(request.key.count) | link)
        var writer = WordWriter(chunk + ChunkLayout.chainHeaderBytes, head: 0, headBytes: 0)
        writer.append(request.key)
        writer.append(request.tags)
        // The tags always fit into the first chunk, and the value takes the rest of it.
        let firstValueBytes = layout.firstContentBytes - request.tags.count
        writer.append(UnsafeRawBufferPointer(rebasing: request.value[..<firstValueBytes]))
        writer.finish()

        var position = firstValueBytes
        var piece = pending.firstPiece
        while position < request.value.count, piece != 0 {
            let next = RelaxedAtomics.load32(slab.address(piece))
            let end = min(position + ChunkLayout.contentBytesPerPiece, request.value.count)
            var writer = WordWriter(slab.address(piece), head: UInt64(next), headBytes: ChunkLayout.pieceHeaderBytes)
            writer.append(UnsafeRawBufferPointer(rebasing: request.value[position..<end]))
            writer.finish()
            position = end
            piece = next
        }
    }

    /// Frees the chunks of an entry. They must no longer be reachable from the index.
    mutating func freeChunks(_ chunk: UInt32, isChain: Bool) {
        if isChain {
            let firstPiece = RelaxedAtomics.load32(slab.address(chunk) + ChunkLayout.firstLinkOffset)
            freePieces(firstPiece)
        }
        slab.free(chunk)
    }

    private mutating func freePieces(_ first: UInt32) {
        var piece = first
        while piece != 0 {
            let next = RelaxedAtomics.load32(slab.address(piece))
            slab.free(piece)
            piece = next
        }
    }

    mutating func freeEntry(_ handle: UInt32) {
        slab.free(EntryMemory.item(ofHandle: handle))
    }
}
