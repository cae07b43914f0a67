package import PeerCacheCore
internal import Synchronization

/// Writes and removes entries. Each method builds a ``WriteRequest``, and repeats it in the key's shard until there is room.
extension ByteStore {
    /// The maximum number of attempts to make room before a write is discarded. A few are enough, unless other writers keep taking the
    /// memory that was freed.
    private static let roundsMax = 4096
    /// In its first `donorRoundsMax` attempts to make room, a writer prefers to evict from another shard that has much older values.
    private static let donorRoundsMax = 4

    /// Stores a value with a new stamp. If the value cannot be stored, the old value is removed and the result is `.discarded`. The
    /// possible causes are a key over 1,024 bytes, a value over `limit / 8` bytes, a value that has already expired, and a lack of memory.
    /// If a kept value does not fit, however, the old value remains and the result is `.full`.
    /// - Parameters:
    ///   - tags: The value's tags, encoded as in ``ValueTags/bytes``.
    ///   - ttl: The lifetime from the stamp's time, or `nil` for no expiry. It is rounded down to 64 ms and capped at about four years.
    ///   - now: The current time on the clock that `makeStamp` uses.
    ///   - makeStamp: Receives the key's latest known stamp and returns a higher one. It is called once, under the shard's lock, unless the
    ///     result is `.notReplica` or `.full`. If it returns `nil` or too low a stamp, nothing is written, but other entries may have been
    ///     evicted.
    /// - Returns: The result and the new stamp. The stamp is ``Stamp/zero`` if the result is `.notReplica`, `.aborted` or `.full`.
    package func set(
        _ id: KeyID,
        _ key: RawSpan,
        value: RawSpan,
        tags: UnsafeRawBufferPointer = .init(start: nil, count: 0),
        ttl: Duration?,
        now: Tick,
        makeStamp: (Stamp) -> Stamp?
    ) -> (WriteResult, Stamp) {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let request = WriteRequest(id: id, key: key, content: .value(value, ttl: ttl, .explicit), tags: tags, now: now)
                return write(request, makeStamp: makeStamp)
            }
        }
    }

    /// Writes a tombstone, even if the key has no entry. This works like ``set(_:_:value:tags:ttl:now:makeStamp:)``. A result of
    /// `.discarded` means that only the eviction watermark records the removal.
    /// - Parameters:
    ///   - version: The source version, for versioned caches. If you pass `nil` for a versioned cache, the entry is dropped regardless of
    ///     its version, and the result is `.discarded`.
    ///   - keepUntil: The time until which the tombstone is kept, if memory allows.
    package func remove(
        _ id: KeyID,
        _ key: RawSpan,
        version: UInt64? = nil,
        keepUntil: Tick,
        now: Tick,
        makeStamp: (Stamp) -> Stamp?
    ) -> (WriteResult, Stamp) {
        key.withUnsafeBytes { key in
            withTombstone(version: version, keepUntil: keepUntil) { content in
                writeRemoval(WriteRequest(id: id, key: key, content: content, now: now), stamp: nil, makeStamp: makeStamp)
            }
        }
    }

    /// Writes a tombstone, and records it in the history unless it is a replay or a newer value remains.
    private func writeRemoval(_ request: WriteRequest, stamp: Stamp?, makeStamp: (Stamp) -> Stamp?) -> (result: WriteResult, stamp: Stamp) {
        let written = write(request, stamp: stamp, makeStamp: makeStamp)
        let removedAt: Stamp = stamp ?? written.stamp
        if written.result == .stored || written.result == .discarded, !removedAt.isReplay {
            removalHistory.record(request.id, request.key, removedAt: removedAt)
        }
        return written
    }

    private func withTombstone<Result>(version: UInt64?, keepUntil: Tick, _ body: (WriteRequest.Content) -> Result) -> Result {
        guard let version else {
            return body(.tombstone(UnsafeRawBufferPointer(start: nil, count: 0), keepUntil: keepUntil))
        }
        return withUnsafeBytes(of: version.bigEndian) { body(.tombstone($0, keepUntil: keepUntil)) }
    }

    /// Applies a value that already has a stamp, such as a loaded value, a replicated write or a transferred entry. The caller must have
    /// checked that the stamp is not too far ahead of the clock.
    package func apply(
        _ id: KeyID,
        _ key: RawSpan,
        value: RawSpan,
        tags: UnsafeRawBufferPointer = .init(start: nil, count: 0),
        stamp: Stamp,
        ttl: Duration?,
        kind: WriteKind,
        now: Tick
    ) -> WriteResult {
        key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let request = WriteRequest(id: id, key: key, content: .value(value, ttl: ttl, kind), tags: tags, now: now)
                return write(request, stamp: stamp).result
            }
        }
    }

    /// Applies a removal that already has a stamp.
    package func applyTombstone(
        _ id: KeyID,
        _ key: RawSpan,
        version: UInt64? = nil,
        stamp: Stamp,
        keepUntil: Tick,
        now: Tick
    ) -> WriteResult {
        key.withUnsafeBytes { key in
            withTombstone(version: version, keepUntil: keepUntil) { content in
                let request = WriteRequest(id: id, key: key, content: content, now: now)
                return writeRemoval(request, stamp: stamp, makeStamp: { _ in nil }).result
            }
        }
    }

    /// Drops a key's entry and raises the bucket's eviction watermark to the entry's stamp.
    /// - Parameter limit: If given, the entry is dropped only if its stamp is below this limit.
    /// - Returns: Whether an entry was dropped. An entry that had already been cleared does not count.
    package func drop(_ id: KeyID, _ key: RawSpan, below limit: Stamp? = nil) -> Bool {
        withShard(of: id, key) { shard, key in
            let handle = shard.find(id, key)
            guard handle != 0 else { return false }
            if let limit, shard.entries[handle].stamp >= limit {
                return false
            }
            let wasCleared = shard.isCleared(shard.entries[handle])
            shard.drop(handle, wasCleared ? .cleared : .outdated)
            shard.publishAge()
            return !wasCleared
        }
    }

    /// Writes with `stamp`, or with the stamp that `makeStamp` returns if `stamp` is `nil`.
    func write(
        _ request: WriteRequest,
        stamp: Stamp? = nil,
        makeStamp: (Stamp) -> Stamp? = { _ in nil }
    ) -> (result: WriteResult, stamp: Stamp) {
        guard let cacheState = shared.caches.pointee.state(request.id.cache.value) else {
            return (.notReplica, .zero)
        }
        _ = reader.prefetchLine(request.id.hash)  // Overlap this cache miss with that of the lock.
        let ownShard = shard(of: request.id)
        var request = request
        request.staleWindow = cacheState.pointee.staleWindow.load(ordering: .relaxed)
        var pending = PendingWrite()
        var rounds = 0
        var hasDroppedDeadEntries = false
        while true {
            let strategy = roomStrategy(inRound: rounds)
            let step = ownShard.pointee.withLockAfterSpinning { shard in
                shard.write(request, stamp: stamp, &pending, strategy: strategy, makeStamp: makeStamp)
            }
            rounds += 1

            switch step {
            case .done(.full, _) where !hasDroppedDeadEntries:
                // Expired and cleared values still count until they are dropped.
                dropDeadEntries(now: request.now)
                hasDroppedDeadEntries = true
                rounds = 0
            case .done(let result, let stamp):
                let hasQuota = cacheState.pointee.quota.load(ordering: .relaxed) > 0
                if hasQuota, result == .stored, !request.isTombstone {
                    enforceQuota(request.id.cache.value, from: shardNumber(of: request.id) &+ 1)
                }
                return (result, stamp)
            case .retry:
                break
            case .blocked(let donor):
                // No lock is held here. If no other shard can free anything, allow only one more attempt.
                let progress = freePages(1, from: donor, except: ownShard)
                if progress.pages == 0, progress.dropped == 0, strategy != .preferDonor {
                    rounds = Self.roundsMax
                }
            }
        }
    }

    private func roomStrategy(inRound round: Int) -> RoomStrategy {
        if round < Self.donorRoundsMax {
            return .preferDonor
        }
        return round < Self.roundsMax ? .preferOwnShard : .lastAttempt
    }

    /// Evicts from each other shard in turn, starting at `donor`, until `pages` pages are free.
    func freePages(_ pages: Int, from donor: Int, except ownShard: UnsafeMutablePointer<Lock<Shard>>?) -> Shard.SweepProgress {
        var total = Shard.SweepProgress()
        for step in 0..<shardCount where total.pages < pages {
            let donorShard = lockedShards + (donor + step) % shardCount
            if donorShard == ownShard {
                continue
            }
            let needed = pages - total.pages
            let progress = donorShard.pointee.withLock { $0.freePages(needed, dropsMax: Shard.evictionsMax) }
            total.pages += progress.pages
            total.dropped += progress.dropped
        }
        return total
    }
}
