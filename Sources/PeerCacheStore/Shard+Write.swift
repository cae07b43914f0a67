internal import PeerCacheCore

extension Shard {
    /// The maximum number of entries that a writer evicts without releasing the lock.
    static let evictionsMax = 256
    /// The maximum number of expired entries that a writer drops before it writes.
    private static let expiriesPerWrite = 16

    /// Implements `set`, `remove` and `apply`. It finds the entry, checks the stamp, allocates memory, and then stores the new entry.
    ///
    /// A new stamp is created only after the allocation, because allocating may release the lock. If the stamp came first, two writers of a
    /// key could store their values in the opposite order of their stamps.
    /// - Parameters:
    ///   - stamp: The write's stamp. If it is `nil`, `makeStamp` is called once with the key's latest known stamp.
    ///   - pending: The memory allocated by earlier attempts. It is empty again when the result is `.done`.
    ///   - mayWait: `false` if other shards cannot free any more memory. A write that does not fit is then discarded.
    ///   - mayChooseDonor: Whether to prefer evicting from a shard that has much older values.
    mutating func write(
        _ request: WriteRequest,
        stamp: Stamp?,
        _ pending: inout PendingWrite,
        mayWait: Bool,
        mayChooseDonor: Bool,
        makeStamp: (Stamp) -> Stamp?
    ) -> WriteStep {
        let step = attempt(request, stamp: stamp, &pending, mayWait: mayWait, mayChooseDonor: mayChooseDonor, makeStamp: makeStamp)
        if case .done = step, pending.chunk | pending.entry | pending.pieces != 0 {
            release(&pending)
        }
        return step
    }

    @inline(__always)
    private mutating func attempt(
        _ request: WriteRequest,
        stamp: Stamp?,
        _ pending: inout PendingWrite,
        mayWait: Bool,
        mayChooseDonor: Bool,
        makeStamp: (Stamp) -> Stamp?
    ) -> WriteStep {
        guard slots.isStored(request.id.slot.index) else {
            return .done(.notReplica, .zero)
        }
        slots.prefetchWatermark(request.id.bucket)  // A new key needs the watermark. Load it while the index is searched.
        now = request.now
        if wheel.isBehind(request.now) {
            _ = expire(now: request.now, dropsMax: Self.expiriesPerWrite, scanMax: 64)
        }
        var found = findUncleared(request)
        if let stamp, let rejected = rejection(request, stamp, found, isNewStamp: false) {
            return .done(rejected, stamp)
        }

        let isTooLarge =
            request.key.count > WriteRequest.keyBytesMax || request.contentBytes > shared.budget.pointee.valueBytesMax
            || !makeQuotaRoom(request, sparing: found)
        var hasRoom = false
        if !isTooLarge, !isExpiredForAnyStamp(request) {
            switch makeRoom(request, &found, &pending, mayWait: mayWait, mayChooseDonor: mayChooseDonor) {
            case .ready, .progress:
                hasRoom = true
            case .none:
                break
            case .step(let step):
                return step
            }
        }

        guard let writeStamp = stamp ?? makeStamp(stampToExceed(request, found)) else {
            return .done(.aborted, .zero)
        }
        if stamp == nil, let rejected = rejection(request, writeStamp, found, isNewStamp: true) {
            return .done(rejected, writeStamp)
        }
        // In a versioned cache, a tombstone without a source version would be useless, because any versioned write could replace it. So
        // drop the entry and raise the eviction watermark instead. The watermark rejects writes with older stamps.
        if request.isTombstone, request.value.isEmpty, shared.caches.pointee.isVersioned(request.id.cache.value) {
            lastInvalidation[request.id.cache.value] = max(lastInvalidation[request.id.cache.value] ?? .zero, writeStamp)
            return discard(request, writeStamp, found, .removed)
        }
        if !request.tags.isEmpty, mustDiscardForRemovedTag(request, writeStamp) {
            // One of the value's tags has already been removed. Act as if the value had been stored just before that tag removal.
            _ = discard(request, writeStamp.successor, found, .tagged)
            return .done(request.isExplicit ? .stored : .discarded, writeStamp)
        }
        let lifetime = request.expiry(writeStamp)
        guard hasRoom, !isExpired(lifetime) else {
            let cause: RemovalCause = isExpired(lifetime) ? .expired : .notStored
            return discard(request, writeStamp, found, request.isTombstone ? .removed : cause)
        }
        store(request, writeStamp, lifetime, found, &pending)
        publishAge()
        return .done(.stored, writeStamp)
    }

    // MARK: Stamp checks

    /// Returns the handle of the key's entry, or 0. A cleared entry is dropped and treated as missing.
    @inline(__always)
    private mutating func findUncleared(_ request: WriteRequest) -> UInt32 {
        let handle = find(request.id, request.key)
        guard handle != 0, isCleared(entries[handle]) else { return handle }
        drop(handle, .cleared)
        return 0
    }

    private func stampToExceed(_ request: WriteRequest, _ found: UInt32) -> Stamp {
        found == 0 ? watermark(request.id) : entries[found].stamp
    }

    /// Returns the reason for rejecting a write, or `nil` if its source version and stamp allow it to proceed.
    private mutating func rejection(_ request: WriteRequest, _ stamp: Stamp, _ found: UInt32, isNewStamp: Bool) -> WriteResult? {
        switch compareVersions(request, stamp, found, isNewStamp: isNewStamp) {
        case .older:
            return .superseded
        case .newer:
            return nil
        case nil:
            break
        }
        let latest = stampToExceed(request, found)
        if stamp > latest {
            return nil
        }
        if found != 0 {
            return stamp == latest ? .stored : .superseded
        }
        recordRejection(of: request)
        return .discarded
    }

    private func isExpired(_ lifetime: WriteRequest.Expiry) -> Bool {
        if case .expired = lifetime {
            true
        } else {
            false
        }
    }

    private func isExpiredForAnyStamp(_ request: WriteRequest) -> Bool {
        switch request.content {
        case .value(_, let ttl, _):
            ttl.map { $0 <= .zero && request.staleWindow == 0 } ?? false
        case .absence(let ttl):
            ttl <= .zero
        case .tombstone:
            isExpired(request.expiry(.zero))
        }
    }

    /// Handles a write that cannot be stored. It acts as if the write had been stored and evicted, so the key's old value is removed too.
    private mutating func discard(_ request: WriteRequest, _ stamp: Stamp, _ found: UInt32, _ cause: RemovalCause) -> WriteStep {
        if found != 0 {
            drop(found, .discarded(cause))
        }
        if case .value = request.content {
            counts.droppedValues.increment(cause)
            order.removalCauses.insert(request.hash, cause, now: now)
        }
        raiseWatermark(hash: request.hash, to: stamp, of: request.id.cache.value)
        publishAge()
        return .done(.discarded, stamp)
    }

    // MARK: Storing

    /// Writes the entry into the pending memory and publishes it. The index must have room for it.
    @inline(__always)
    private mutating func store(
        _ request: WriteRequest,
        _ stamp: Stamp,
        _ lifetime: WriteRequest.Expiry,
        _ found: UInt32,
        _ pending: inout PendingWrite
    ) {
        fill(pending, request)
        let handle = found == 0 ? pending.entry : found
        let entry = entries[handle]
        var old = UInt32(0)
        var wasChain = false
        var replaced: (state: EntryRef.State, era: UInt8, cost: Int)? = nil  // This is set if the entry keeps its eviction position.
        if found != 0 {
            account(entry, sign: -1)
            let state = entry.state
            old = entry.chunk
            wasChain = state.isChain
            if state.expires {
                wheel.remove(handle, entries)
            }
            recordOverwrite(of: entry, by: request)
            if state.isTombstone {
                tombstones.remove(handle, entries)
            } else if request.isTombstone {
                order.removed(handle, entries)
            } else {
                replaced = (state, entry.era, charge(entry))
            }
        }
        var expiry: Tick? = nil
        if case .until(let tick) = lifetime {
            expiry = tick
        }
        let state = EntryRef.State(
            isTombstone: request.isTombstone,
            isChain: request.layout.isChain,
            expires: expiry != nil,
            policy: replaced?.state.bits ?? 0
        )
        let hash = request.hash
        let chunk = pending.chunk
        let isNew = found == 0
        seqLock.write {
            entry.publish(
                hash: hash,
                chunk: chunk,
                length: request.length,
                expiry: expiry?.value ?? 0,
                stamp: stamp,
                cache: request.id.cache.value,
                state: state,
                era: replaced?.era ?? 0
            )
            if isNew {
                let isInserted = index.insert(hash, handle)
                assert(isInserted)
            }
        }
        pending.chunk = 0
        pending.pieces = 0
        pending.pieceCount = 0
        if isNew {
            pending.entry = 0
        }
        if old != 0 {
            freeChunks(old, isChain: wasChain)
        }
        account(entry, sign: 1)
        recordSample(of: request, entry, expiry)
        if let expiry {
            wheel.insert(handle, expiry: expiry, entries)
        }
        if request.isTombstone {
            tombstones.pushFront(handle, entries)
        } else if let replaced {
            order.replaced(handle, costBefore: replaced.cost, explicit: request.isExplicit, entries)
        } else {
            order.inserted(handle, explicit: request.isExplicit, count: counts.entries, now: request.now, entries)
            if order.isResizeDue {
                order.resizeUnlessRefused(BudgetedMemory(shared))
            }
        }
    }
}
