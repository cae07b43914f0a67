internal import PeerCacheCore

/// Writes an entry into a shard. The caller holds the shard's lock.
extension Shard {
    /// The maximum number of entries that a writer evicts without releasing the lock.
    static let evictionsMax = 256
    /// The maximum number of expired entries that a writer drops before it writes.
    private static let expiriesPerWrite = 16
    /// The maximum number of timer wheel entries that a writer examines to find them.
    private static let expiryScansPerWrite = 64

    /// Where a write can put its key and value.
    private enum Room {
        case unavailable
        /// The memory of the ``PendingWrite``.
        case allocated
        /// The chunk of the entry that the write replaces.
        case inPlace
    }

    /// Implements `set`, `remove` and `apply`. It finds the entry, checks the stamp, allocates memory, and then stores the new entry.
    ///
    /// A new stamp is created only after the allocation, because allocating may release the lock. If the stamp came first, two writers of a
    /// key could store their values in the opposite order of their stamps.
    /// - Parameters:
    ///   - stamp: The write's stamp. If it is `nil`, `makeStamp` is called once with the key's latest known stamp.
    ///   - pending: The memory allocated by earlier attempts. It is empty again when the result is `.done`.
    mutating func write(
        _ request: WriteRequest,
        stamp: Stamp?,
        _ pending: inout PendingWrite,
        strategy: RoomStrategy,
        makeStamp: (Stamp) -> Stamp?
    ) -> WriteStep {
        let step = attempt(request, stamp: stamp, &pending, strategy: strategy, makeStamp: makeStamp)
        if case .done = step, !pending.isEmpty {
            release(&pending)
        }
        return step
    }

    private mutating func attempt(
        _ request: WriteRequest,
        stamp: Stamp?,
        _ pending: inout PendingWrite,
        strategy: RoomStrategy,
        makeStamp: (Stamp) -> Stamp?
    ) -> WriteStep {
        guard slots.isStored(request.id.slot.index) else {
            return .done(.notReplica, .zero)
        }
        slots.prefetchWatermark(request.id.bucket)  // A new key needs the watermark. Load it while the index is searched.
        // Storing even an unchanged time would take the cache line away from the other cores.
        if now != request.now {
            now = request.now
        }
        if wheel.isBehind(request.now) {
            _ = expire(now: request.now, dropsMax: Self.expiriesPerWrite, scanMax: Self.expiryScansPerWrite)
        }

        var existing = findUncleared(request)
        // Check a given stamp first, so that a write that will be rejected evicts nothing. A new stamp is checked once it exists.
        if let stamp, let rejected = rejection(request, stamp: stamp, existing: existing, isNewStamp: false) {
            return .done(rejected, stamp)
        }

        let needsKeeping = isKept(request) && !request.isExpiredForAnyStamp
        let exceededLimit = needsKeeping ? limitExceeded(by: request, replacing: existing, isAtOwner: stamp == nil) : nil
        var room = Room.unavailable
        var isStorable = exceededLimit == nil && isWithinSizeLimits(request)
        if isStorable {
            isStorable = makeQuotaRoom(request, sparing: existing)
        }
        let needsRoom = isStorable && !request.isExpiredForAnyStamp
        if needsRoom, fitsInPlace(request, existing: existing) {
            room = .inPlace
        } else if needsRoom {
            switch makeRoom(request, &existing, &pending, strategy: strategy) {
            case .ready:
                room = .allocated
            case .noRoom:
                break
            case .interrupted(let step):
                return step
            }
        }

        if needsKeeping, room == .unavailable, stamp == nil {
            return .done(.full(exceededLimit ?? .store), .zero)
        }

        // Any other write that finds no room still needs a stamp, because discarding it removes the old value and raises the watermark.
        let chosenStamp = stamp ?? makeStamp(stampToExceed(request, existing: existing))
        guard let writeStamp = chosenStamp else {
            return .done(.aborted, .zero)
        }
        if stamp == nil, let rejected = rejection(request, stamp: writeStamp, existing: existing, isNewStamp: true) {
            return .done(rejected, writeStamp)
        }
        return commit(request, stamp: writeStamp, existing: existing, room: room, &pending)
    }

    /// Completes a write whose stamp has been accepted, by either storing or discarding it.
    private mutating func commit(
        _ request: WriteRequest,
        stamp writeStamp: Stamp,
        existing: UInt32,
        room: Room,
        _ pending: inout PendingWrite
    ) -> WriteStep {
        // In a versioned cache, a tombstone without a source version would be useless, because any versioned write could replace it. So
        // drop the entry and raise the eviction watermark instead. The watermark rejects writes with older stamps.
        let cache = request.id.cache.value
        if request.isTombstone, request.value.isEmpty, shared.caches.pointee.isVersioned(cache) {
            lastInvalidation[cache] = max(lastInvalidation[cache] ?? .zero, writeStamp)
            return discard(request, stamp: writeStamp, existing: existing, cause: .removed)
        }
        if !request.tags.isEmpty, mustDiscardForRemovedTag(request, writeStamp) {
            // One of the value's tags has already been removed. Act as if the value had been stored just before that tag removal.
            _ = discard(request, stamp: writeStamp.successor, existing: existing, cause: .tagged)
            return .done(request.isExplicit ? .stored : .discarded, writeStamp)
        }
        let lifetime = request.expiry(writeStamp)
        guard room != .unavailable, !lifetime.isExpired else {
            let cause: RemovalCause =
                if request.isTombstone {
                    .removed
                } else if lifetime.isExpired {
                    .expired
                } else {
                    .notStored
                }
            if cause == .notStored, request.isExplicit, isKept(request) {
                recordLoss(in: cache)
            }
            return discard(request, stamp: writeStamp, existing: existing, cause: cause)
        }

        if room == .inPlace {
            storeInPlace(request, stamp: writeStamp, expiry: lifetime.tick, existing: existing)
        } else {
            store(request, stamp: writeStamp, expiry: lifetime.tick, existing: existing, &pending)
        }
        publishAge()
        return .done(.stored, writeStamp)
    }

    private func isWithinSizeLimits(_ request: WriteRequest) -> Bool {
        request.key.count <= WriteRequest.keyBytesMax && request.contentBytes <= shared.budget.pointee.valueBytesMax
    }

    // MARK: Stamp checks

    /// Returns the handle of the key's entry, or 0. A cleared entry is dropped and treated as missing.
    private mutating func findUncleared(_ request: WriteRequest) -> UInt32 {
        let handle = find(request.id, request.key)
        guard handle != 0, isCleared(entries[handle]) else { return handle }
        drop(handle, .cleared)
        return 0
    }

    private func stampToExceed(_ request: WriteRequest, existing: UInt32) -> Stamp {
        existing == 0 ? watermark(request.id) : entries[existing].stamp
    }

    /// Returns the reason for rejecting a write, or `nil` if its source version and stamp allow it to proceed.
    private mutating func rejection(_ request: WriteRequest, stamp: Stamp, existing: UInt32, isNewStamp: Bool) -> WriteResult? {
        switch compareVersions(request, stamp: stamp, existing: existing, isNewStamp: isNewStamp) {
        case .older:
            return .superseded
        case .newer:
            return nil
        case nil:
            break
        }
        let latest = stampToExceed(request, existing: existing)
        if stamp > latest {
            return nil
        }
        if existing != 0 {
            // An equal stamp means that this very write has already been stored.
            return stamp == latest ? .stored : .superseded
        }
        recordRejection(of: request)
        return .discarded
    }

    /// Handles a write that cannot be stored. It acts as if the write had been stored and evicted, so the key's old value is removed too.
    private mutating func discard(_ request: WriteRequest, stamp: Stamp, existing: UInt32, cause: RemovalCause) -> WriteStep {
        if existing != 0 {
            drop(existing, .discarded(cause))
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

    /// What a write still needs to know about the entry that it overwrites.
    private struct OverwrittenEntry {
        var chunk: UInt32
        var isChain: Bool
        /// This is set if a value replaces a value, which keeps its place in the eviction order.
        var position: EvictionPosition?
    }

    private struct EvictionPosition {
        var policyBits: UInt8
        var era: UInt8
        var cost: Int
    }

    /// Writes the entry into the pending memory and publishes it. The index must have room for it.
    private mutating func store(_ request: WriteRequest, stamp: Stamp, expiry: Tick?, existing: UInt32, _ pending: inout PendingWrite) {
        fill(pending, request)
        let isNew = existing == 0
        let handle = isNew ? pending.entry : existing
        let entry = entries[handle]
        let overwritten = isNew ? nil : detach(handle, for: request)
        let position = overwritten?.position

        let state = EntryRef.State(
            isTombstone: request.isTombstone,
            isChain: request.layout.isChain,
            expires: expiry != nil,
            policy: position?.policyBits ?? 0
        )
        let status = EntryRef.Status(cache: request.id.cache.value, state: state, era: position?.era ?? 0, isLoaded: request.isLoaded)
        let hash = request.hash
        let chunk = pending.chunk
        seqLock.write {
            entry.publish(hash: hash, chunk: chunk, length: request.length, expiry: expiry ?? Tick(0), stamp: stamp, status: status)
            if isNew {
                let isInserted = index.insert(hash, handle)
                assert(isInserted)
            }
        }

        // The entry owns the pending memory now. An overwrite leaves the header that an earlier attempt may have allocated.
        pending = PendingWrite(entry: isNew ? 0 : pending.entry)
        if let overwritten {
            freeChunks(overwritten.chunk, isChain: overwritten.isChain)
        }
        account(entry, sign: 1)
        recordSample(of: request, entry, expiry: expiry)
        if let expiry {
            wheel.insert(handle, expiry: expiry, entries)
        }
        addToEvictionOrder(handle, for: request, replacing: position)
    }

    /// Takes an entry that is about to be overwritten out of the counters and lists. It stays in the index.
    private mutating func detach(_ handle: UInt32, for request: WriteRequest) -> OverwrittenEntry {
        let entry = entries[handle]
        account(entry, sign: -1)
        let state = entry.state
        var overwritten = OverwrittenEntry(chunk: entry.chunk, isChain: state.isChain)
        if state.expires {
            wheel.remove(handle, entries)
        }
        recordOverwrite(of: entry, by: request)

        if state.isTombstone {
            tombstones.remove(handle, entries)
        } else if request.isTombstone || !hasSameLists(request, as: entry) {
            order.removed(handle, entries)
        } else {
            overwritten.position = EvictionPosition(policyBits: state.bits, era: entry.era, cost: charge(entry))
        }
        return overwritten
    }

    private mutating func addToEvictionOrder(_ handle: UInt32, for request: WriteRequest, replacing position: EvictionPosition?) {
        if request.isTombstone {
            tombstones.pushFront(handle, entries)
        } else if let position {
            order.replaced(handle, costBefore: position.cost, explicit: request.isExplicit, entries)
        } else {
            order.inserted(handle, explicit: request.isExplicit, count: counts.entries, now: request.now, entries)
            if order.isResizeDue {
                order.resizeUnlessRefused(BudgetedMemory(shared))
            }
        }
    }
}
