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

/// The result of an optimistic read, with a snapshot of the entry's header if the key was found.
struct OptimisticRead {
    enum Outcome {
        case hit
        case miss
        case needsLock
    }

    var outcome: Outcome
    var handle: UInt32 = 0
    var valueBytes: UInt32 = 0
    var expiry: UInt32 = 0
    var clock: UInt64 = 0
    var origin: UInt32 = 0
    /// The entry's cache index, state and time of last use (see ``EraClock``), packed as in `EntryRef`.
    var tail: UInt32 = 0

    private var state: EntryRef.State { EntryRef.State(bits: UInt8(truncatingIfNeeded: tail &>> 16)) }

    @inline(__always)
    func isUnreadable(at now: Tick) -> Bool {
        state.isTombstone || state.expires && now.isAtOrAfter(Tick(expiry))
    }

    var info: EntryInfo {
        EntryInfo(
            stamp: Stamp(clock: clock, origin: origin),
            expiry: state.expires ? Tick(expiry) : nil,
            valueBytes: Int(valueBytes),
            isTombstone: state.isTombstone
        )
    }
}

/// Performs the lock-free lookups of a `ByteStore`. It holds only addresses that never change.
///
/// Anything that it reads may be stale or half written. So every offset is bounds-checked, every loop is bounded, and a result is only
/// valid once the shard's sequence lock confirms that nothing has changed.
struct StoreReader: @unchecked Sendable {  // The memory behind the pointers is read atomically.
    private let roots: UnsafeMutablePointer<Atomic<UInt32>>
    private let rootShift: UInt32
    private let seqLocks: UnsafeMutableRawPointer
    let base: UnsafeMutableRawPointer
    let arena: UnsafeMutablePointer<Arena>

    init(plan: FixedLayout, fixed: UnsafeMutableRawPointer, arena: UnsafeMutablePointer<Arena>) {
        roots = plan.roots(fixed)
        rootShift = plan.rootShift
        seqLocks = plan.seqLocks(fixed)
        base = arena.pointee.base
        self.arena = arena
    }

    @inline(__always)
    func seqLock(_ shard: Int) -> SeqLock {
        SeqLock(seqLocks + shard &* SeqLock.bytes)
    }

    /// Looks up a key. Each candidate entry's key and value are copied to `buffer`, and `key` is then compared with the copy.
    @inline(__always)
    func find(_ id: KeyID, _ key: UnsafeRawBufferPointer, _ buffer: UnsafeMutableRawPointer) -> OptimisticRead {
        let hash = UInt32(truncatingIfNeeded: id.hash &>> 32)
        let end = arena.pointee.readableEnd
        guard let block = block(hash, end) else {
            return OptimisticRead(outcome: .miss)
        }
        let lines = block.lines
        var number = ShardIndex.line(hash, lines)
        for _ in 0..<ShardIndex.probeMax {
            let line = IndexLine(address: base + block.offset + number &* IndexLine.bytes)
            var (candidates, overflow) = line.matches(UInt8(truncatingIfNeeded: hash))
            while candidates != 0 {
                let found = readEntry(line.handle(candidates.trailingZeroBitCount), hash, id.cache.value, key, buffer, end)
                if case .miss = found.outcome {
                    candidates &= candidates &- 1
                } else {
                    return found
                }
            }
            if overflow == 0 {
                break
            }
            number = number &+ 1 == lines ? 0 : number &+ 1
        }
        return OptimisticRead(outcome: .miss)
    }

    @inline(__always)
    func block(_ hash: UInt32, _ end: Int) -> IndexWord? {
        var word = IndexWord(bits: RelaxedAtomics.load32(UnsafeRawPointer(roots + Int(hash &>> rootShift))))
        var shift = rootShift
        while word.isDirectory {
            let depth = UInt32(truncatingIfNeeded: word.depth)
            guard depth <= shift, Arena.contains(word.offset, 4 &<< word.depth, end) else { return nil }
            shift &-= depth
            word = IndexWord(bits: RelaxedAtomics.load32(base + word.offset + (Int(hash &>> shift) & ((1 &<< word.depth) &- 1)) &* 4))
        }
        guard !word.isEmpty, Arena.contains(word.offset, word.lines &* IndexLine.bytes, end) else { return nil }
        return word
    }

    @inline(__always)
    private func readEntry(
        _ handle: UInt32,
        _ hash: UInt32,
        _ cache: UInt16,
        _ key: UnsafeRawBufferPointer,
        _ buffer: UnsafeMutableRawPointer,
        _ end: Int
    ) -> OptimisticRead {
        guard Arena.contains(Int(handle) &* 16, EntryRef.bytes, end) else {
            return OptimisticRead(outcome: .miss)
        }
        let address = base + Int(handle) &* 16
        let head = RelaxedAtomics.load(address)
        let lastWord = RelaxedAtomics.load(address + 24)
        let tail = UInt32(truncatingIfNeeded: lastWord &>> 32)
        guard UInt32(truncatingIfNeeded: head) == hash, UInt16(truncatingIfNeeded: tail) == cache else {
            return OptimisticRead(outcome: .miss)
        }
        let lengths = RelaxedAtomics.load(address + 8)
        let valueBytes = UInt32(truncatingIfNeeded: lengths)
        let total = ChunkLayout.header &+ key.count &+ Int(valueBytes)
        guard total <= ByteStore.optimisticReadBytesMax, !EntryRef.State(bits: UInt8(truncatingIfNeeded: tail &>> 16)).isChain else {
            return OptimisticRead(outcome: .needsLock)
        }
        let chunk = Int(head &>> 32) &* 8
        guard Arena.contains(chunk, (total &+ 7) & ~7, end) else {
            return OptimisticRead(outcome: .needsLock)
        }
        let first = RelaxedAtomics.load(base + chunk)
        guard Int(first & 0xFFFF) == key.count else {
            return OptimisticRead(outcome: .miss)
        }
        RelaxedAtomics.store(buffer, first)
        RelaxedAtomics.copy(to: buffer + 8, from: base + chunk + 8, bytes: total &- 8)
        if let start = key.baseAddress {
            guard KeyBytes.areEqual(UnsafeRawPointer(buffer + ChunkLayout.header), start, key.count) else {
                return OptimisticRead(outcome: .miss)
            }
        }
        return OptimisticRead(
            outcome: .hit,
            handle: handle,
            valueBytes: valueBytes,
            expiry: UInt32(truncatingIfNeeded: lengths &>> 32),
            clock: RelaxedAtomics.load(address + 16),
            origin: UInt32(truncatingIfNeeded: lastWord),
            tail: tail
        )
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
