package import PeerCacheCore
internal import Synchronization

/// Reads values. A read first tries to copy a short value without a lock (see ``StoreReader``). If the value is long or has tags, or if
/// writers keep interfering, the read is repeated under the shard's lock.
extension ByteStore {
    /// The largest combined size of a key and its value that can be read without the shard's lock. Such a read copies both to the stack.
    static let optimisticReadBytesMax = 1024
    /// Values above this size are copied in steps, and the lock is released between the steps.
    private static let stepBytes = 64 << 10
    /// Each step walks the value's chain of chunks from the start. With at most 16 steps, that costs about eight full walks in total.
    private static let stepsMax = 16
    /// How often a read starts over because of writers, before it switches to a method that blocks them.
    private static let attemptsMax = 3

    /// What a read found while it held the shard's lock.
    private enum LockedRead<Result> {
        case finished(Result)
        /// The value is too long to copy under the lock.
        case needsSteps(EntryInfo)
    }

    // MARK: Copying

    /// Copies a value to the start of `destination` in O(length). A hit counts as a use, even if the destination is too small.
    ///
    /// If the key and value take up to about 1,000 bytes, no lock is taken. Values above 64 KiB are copied in steps, so that they do not
    /// block writers, and the copy restarts if the value changes. After a miss, the contents of `destination` are undefined.
    /// - Parameter withTags: Whether to copy the tags before the value.
    package func copy(
        _ id: KeyID,
        _ key: RawSpan,
        into destination: UnsafeMutableRawBufferPointer,
        now: Tick,
        withTags: Bool = false
    ) -> ReadResult {
        key.withUnsafeBytes { key in
            withUnsafeTemporaryAllocation(byteCount: Self.optimisticReadBytesMax, alignment: 8) { buffer in
                let start = buffer.baseAddress.unsafelyUnwrapped
                let read = readOptimistically(id, key, now: now, into: start)
                switch read.outcome {
                case .miss:
                    return .miss
                case .needsLock:
                    return copyWithLock(id, key, into: destination, now: now, withTags: withTags)
                case .hit:
                    let valueBytes = Int(read.valueBytes)
                    guard valueBytes <= destination.count else {
                        return .tooSmall(read.info)
                    }
                    let valueStart = start + ChunkLayout.headerBytes + key.count
                    destination.baseAddress?.copyMemory(from: valueStart, byteCount: valueBytes)
                    return .hit(read.info)
                }
            }
        }
    }

    @inline(never)
    private func copyWithLock(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        into destination: UnsafeMutableRawBufferPointer,
        now: Tick,
        withTags: Bool
    ) -> ReadResult {
        for attempt in 1...Self.attemptsMax {
            // The last attempt holds the lock for the whole copy, so that concurrent writes cannot starve the reader.
            let lockedBytesMax = attempt == Self.attemptsMax ? Int.max : Self.stepBytes
            let read = shard(of: id).pointee.withLock { shard -> LockedRead<ReadResult> in
                guard let entry = shard.findAndRecordHit(id, key, now: now) else {
                    return .finished(.miss)
                }
                let info = entry.info
                let range = info.range(withTags: withTags)
                guard range.count <= destination.count else {
                    return .finished(.tooSmall(info))
                }
                guard range.count <= lockedBytesMax else {
                    return .needsSteps(info)
                }
                if let start = destination.baseAddress {
                    shard.copyContent(entry, range, to: start)
                }
                return .finished(.hit(info))
            }

            switch read {
            case .finished(let result):
                return result
            case .needsSteps(let info):
                guard let start = destination.baseAddress else { return .hit(info) }
                let isCopied = copyInSteps(id, key, expecting: info, range: info.range(withTags: withTags), to: start)
                if isCopied {
                    return .hit(info)
                }
            }
        }
        return .miss
    }

    /// Copies a value in steps. Returns `false` if the value was replaced meanwhile. Stamps are unique, so any write changes `info`.
    private func copyInSteps(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        expecting info: EntryInfo,
        range: Range<Int>,
        to start: UnsafeMutableRawPointer
    ) -> Bool {
        let bytesPerStep = max(Self.stepBytes, range.count / Self.stepsMax)
        var position = range.lowerBound
        while position < range.upperBound {
            let step = position..<min(position + bytesPerStep, range.upperBound)
            let target = start + (position - range.lowerBound)
            let isUnchanged = shard(of: id).pointee.withLock { shard in
                let handle = shard.find(id, key)
                guard handle != 0, shard.entries[handle].info == info else { return false }
                shard.copyContent(shard.entries[handle], step, to: target)
                return true
            }
            guard isUnchanged else { return false }
            position = step.upperBound
        }
        return true
    }

    // MARK: Visiting

    /// Calls `body` with the value, and records the hit for the eviction policy. For values of about 1,000 to 4,000 bytes, `body` runs
    /// under the shard's lock. Shorter values are first copied to the stack, and longer values are first copied to the heap.
    ///
    /// This method is on the hot path. It is not generic, so that a hit is as fast as in ``copy(_:_:into:now:withTags:)``. A generic result
    /// type makes it five times slower, because Swift 6.3.1 does not specialise the method even if it is inlinable.
    /// - Parameters:
    ///   - limit: The size of the largest value to copy. The limit exists because a copy may take milliseconds. For a larger value, `body`
    ///     receives only the metadata. The limit does not apply to values of up to about 1,000 bytes.
    ///   - withTags: Whether `body` also receives the tags. Use ``EntryInfo/split(_:)`` to separate them from the value.
    /// - Returns: `false` if the key is missing, removed, expired or cleared. `body` is not called then.
    @discardableResult
    package func visit(
        _ id: KeyID,
        _ key: RawSpan,
        now: Tick,
        upTo limit: Int = .max,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        key.withUnsafeBytes { key in
            withUnsafeTemporaryAllocation(byteCount: Self.optimisticReadBytesMax, alignment: 8) { buffer in
                let start = buffer.baseAddress.unsafelyUnwrapped
                let read = readOptimistically(id, key, now: now, into: start)
                switch read.outcome {
                case .miss:
                    return false
                case .needsLock:
                    return visitWithLock(id, key, now: now, upTo: limit, withTags: withTags, body)
                case .hit:
                    let valueStart = start + ChunkLayout.headerBytes + key.count
                    let value = UnsafeRawBufferPointer(start: valueStart, count: Int(read.valueBytes))
                    body(read.info, value.bytes)
                    return true
                }
            }
        }
    }

    @inline(never)
    private func visitWithLock(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        now: Tick,
        upTo limit: Int,
        withTags: Bool,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        for attempt in 1...Self.attemptsMax {
            let read = shard(of: id).pointee.withLock { shard -> LockedRead<Bool> in
                guard let entry = shard.findAndRecordHit(id, key, now: now) else {
                    return .finished(false)
                }
                let info = entry.info
                if info.valueBytes > limit {
                    body(info, RawSpan())
                    return .finished(true)
                }
                // The last attempt copies a chain under the lock, so that concurrent writes cannot starve the reader.
                if entry.state.isChain, attempt < Self.attemptsMax {
                    return .needsSteps(info)
                }
                shard.withContent(of: entry, in: info.range(withTags: withTags)) { content in
                    body(info, content.bytes)
                }
                return .finished(true)
            }

            switch read {
            case .finished(let isHit):
                return isHit
            case .needsSteps(let info):
                let isVisited = visitInSteps(id, key, expecting: info, withTags: withTags, body)
                if isVisited {
                    return true
                }
            }
        }
        return false
    }

    /// Copies a value to temporary memory in steps, and passes it to `body`. Returns `false` if the value was replaced meanwhile.
    private func visitInSteps(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        expecting info: EntryInfo,
        withTags: Bool,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        let range = info.range(withTags: withTags)
        return withUnsafeTemporaryAllocation(byteCount: range.count, alignment: 16) { buffer in
            guard let start = buffer.baseAddress else { return false }
            let isCopied = copyInSteps(id, key, expecting: info, range: range, to: start)
            guard isCopied else { return false }
            body(info, UnsafeRawBufferPointer(buffer).bytes)
            return true
        }
    }

    // MARK: Lock-free reads

    /// Tries to read an entry without the lock. After a hit, `buffer` holds a copy of the entry's chunk (see ``ChunkLayout``).
    private func readOptimistically(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        now: Tick,
        into buffer: UnsafeMutableRawPointer
    ) -> OptimisticRead {
        let lockedShard = shard(of: id)
        let seqLock = reader.seqLock(shardNumber(of: id))
        if shared.estimator.pointee.isSampled(id.hash) {
            shared.estimator.pointee.read(id.hash, now: now)
        }

        for _ in 0..<Self.attemptsMax {
            let sequence = seqLock.beginRead()
            guard !SeqLock.isWriting(sequence) else { continue }
            var read = reader.find(id, key, into: buffer)
            guard seqLock.isUnchanged(since: sequence) else { continue }
            guard case .hit = read.outcome else { return read }

            if read.isUnreadable(at: now) || shared.caches.pointee.isCleared(id.cache.value, clock: read.clock, origin: read.origin) {
                read.outcome = .miss
                return read
            }
            if seqLock.hitFilter.shouldRecordHit(read.status) {
                // Skip recording the hit if a writer is active, because the entry may have moved. A later hit will be recorded instead.
                _ = lockedShard.pointee.withLockIfAvailable { shard in
                    if seqLock.beginRead() == sequence {
                        shard.order.hit(read.handle, shard.entries)
                    }
                }
            }
            return read
        }
        return OptimisticRead(outcome: .needsLock)
    }

    // MARK: Recording hits

    /// Counts a use of an entry without reading it. `hash` is the upper half of the key's hash.
    package func recordRead(hash: UInt32, in cache: CacheIndex) {
        let id = KeyID(hash: StoredHash.widened(hash), cache: cache)
        shard(of: id).pointee.withLock { shard in
            let entries = shard.entries
            let handle = shard.index.find(hash) { candidate in
                entries[candidate].hash == hash && entries[candidate].cache == cache.value
            }
            if handle != 0, !entries[handle].state.isTombstone {
                shard.order.hit(handle, entries)
            }
        }
    }
}
