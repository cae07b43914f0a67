package import PeerCacheCore
internal import Synchronization

extension ByteStore {
    /// The largest combined size of a key and its value that can be read without the shard's lock. Such a read copies both to the stack.
    static let optimisticReadBytesMax = 1024
    /// Values above this size are copied in steps, and the lock is released between the steps.
    private static let stepBytes = 64 << 10
    private static let attempts = 3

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
                let found = readOptimistically(id, key, now: now, start)
                switch found.outcome {
                case .miss:
                    return .miss
                case .needsLock:
                    return slowCopy(id, key, into: destination, now: now, withTags: withTags)
                case .hit:
                    let bytes = Int(found.valueBytes)
                    guard bytes <= destination.count else {
                        return .tooSmall(found.info)
                    }
                    if let target = destination.baseAddress {
                        target.copyMemory(from: start + ChunkLayout.header + key.count, byteCount: bytes)
                    }
                    return .hit(found.info)
                }
            }
        }
    }

    @inline(never)
    private func slowCopy(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        into destination: UnsafeMutableRawBufferPointer,
        now: Tick,
        withTags: Bool
    ) -> ReadResult {
        for attempt in 1...Self.attempts {
            // The last attempt holds the lock for the whole copy, so that concurrent writes cannot starve the reader.
            let stepMax = attempt == Self.attempts ? Int.max : Self.stepBytes
            let (result, isCopied) = shard(of: id).pointee.withLock { shard -> (ReadResult, Bool) in
                guard let entry = shard.findAndRecordHit(id, key, now: now) else {
                    return (.miss, true)
                }
                let info = entry.info
                let range = info.range(withTags: withTags)
                guard range.count <= destination.count else {
                    return (.tooSmall(info), true)
                }
                guard range.count <= stepMax else {
                    return (.hit(info), false)
                }
                if let start = destination.baseAddress {
                    shard.copyContent(entry, range, to: start)
                }
                return (.hit(info), true)
            }
            guard !isCopied, case .hit(let info) = result, let start = destination.baseAddress else { return result }
            if copyInSteps(id, key, info, info.range(withTags: withTags), to: start) {
                return result
            }
        }
        return .miss
    }

    /// Copies a value in steps. Returns `false` if the value was replaced meanwhile. Stamps are unique, so any write changes `info`.
    private func copyInSteps(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        _ info: EntryInfo,
        _ part: Range<Int>,
        to start: UnsafeMutableRawPointer
    ) -> Bool {
        // Each step walks the value's chain of chunks from the start. With at most 16 steps, that costs about eight full walks in total.
        let step = max(Self.stepBytes, part.count / 16)
        var position = part.lowerBound
        while position < part.upperBound {
            let range = position..<min(position + step, part.upperBound)
            let isSame = shard(of: id).pointee.withLock { shard in
                let handle = shard.find(id, key)
                guard handle != 0, shard.entries[handle].info == info else { return false }
                shard.copyContent(shard.entries[handle], range, to: start + (position - part.lowerBound))
                return true
            }
            guard isSame else { return false }
            position = range.upperBound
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
                let found = readOptimistically(id, key, now: now, start)
                switch found.outcome {
                case .miss:
                    return false
                case .needsLock:
                    return slowVisit(id, key, now: now, limit, withTags: withTags, body)
                case .hit:
                    let value = UnsafeRawBufferPointer(start: start + ChunkLayout.header + key.count, count: Int(found.valueBytes))
                    body(found.info, value.bytes)
                    return true
                }
            }
        }
    }

    @inline(never)
    private func slowVisit(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        now: Tick,
        _ limit: Int,
        withTags: Bool,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        enum Step {
            case done(Bool)
            case copy(EntryInfo)
        }
        for attempt in 1...Self.attempts {
            let step = shard(of: id).pointee.withLock { shard -> Step in
                guard let entry = shard.findAndRecordHit(id, key, now: now) else {
                    return .done(false)
                }
                let info = entry.info
                let range = info.range(withTags: withTags)
                if info.valueBytes > limit {
                    body(info, RawSpan())
                    return .done(true)
                }
                if let content = shard.contiguousContent(entry) {
                    body(info, UnsafeRawBufferPointer(rebasing: content[range]).bytes)
                    return .done(true)
                }
                guard attempt == Self.attempts else {
                    return .copy(info)
                }
                return withUnsafeTemporaryAllocation(byteCount: range.count, alignment: 16) { buffer in
                    if let start = buffer.baseAddress {
                        shard.copyContent(entry, range, to: start)
                    }
                    body(info, UnsafeRawBufferPointer(buffer).bytes)
                    return .done(true)
                }
            }
            switch step {
            case .done(let isHit):
                return isHit
            case .copy(let info):
                let range = info.range(withTags: withTags)
                let isHit = withUnsafeTemporaryAllocation(byteCount: range.count, alignment: 16) { buffer in
                    guard let start = buffer.baseAddress, copyInSteps(id, key, info, range, to: start) else { return false }
                    body(info, UnsafeRawBufferPointer(buffer).bytes)
                    return true
                }
                if isHit {
                    return true
                }
            }
        }
        return false
    }

    // MARK: Lock-free reads

    /// Tries to read an entry without the lock. If the outcome is `.needsLock`, the caller must repeat the read under the shard's lock.
    @inline(__always)
    private func readOptimistically(
        _ id: KeyID,
        _ key: UnsafeRawBufferPointer,
        now: Tick,
        _ buffer: UnsafeMutableRawPointer
    )
        -> OptimisticRead
    {
        let lockedShard = shard(of: id)
        let seqLock = reader.seqLock(Slot(hash: id.hash).index &>> shardShift)
        if shared.estimator.pointee.isSampled(id.hash) {
            shared.estimator.pointee.read(id.hash, now: now)
        }
        for _ in 0..<Self.attempts {
            let number = seqLock.beginRead()
            guard number & 1 == 0 else { continue }
            var found = reader.find(id, key, buffer)
            guard seqLock.isUnchanged(since: number) else { continue }
            guard case .hit = found.outcome else { return found }
            if found.isUnreadable(at: now) || shared.caches.pointee.isCleared(id.cache.value, clock: found.clock, origin: found.origin) {
                found.outcome = .miss
                return found
            }
            if seqLock.hitFilter.shouldRecordHit(found.tail) {
                // Skip recording the hit if a writer is active, because the entry may have moved. A later hit will be recorded instead.
                _ = lockedShard.pointee.withLockIfAvailable { shard in
                    if seqLock.beginRead() == number {
                        shard.order.hit(found.handle, shard.entries)
                    }
                }
            }
            return found
        }
        return OptimisticRead(outcome: .needsLock)
    }
}

extension ByteStore {
    /// Counts a use of an entry without reading it. `hash` is the upper half of the key's hash.
    package func recordRead(hash: UInt32, in cache: CacheIndex) {
        shard(of: KeyID(hash: UInt64(hash) << 32, cache: cache)).pointee.withLock { shard in
            let entries = shard.entries
            let handle = shard.index.find(hash) { entries[$0].hash == hash && entries[$0].cache == cache.value }
            if handle != 0, !entries[handle].state.isTombstone {
                shard.order.hit(handle, entries)
            }
        }
    }
}
