package import PeerCacheCore

/// What happened to a key that has no value here.
package struct KeyPast: Hashable, Sendable {
    package var fate: KeyFate
    /// Milliseconds since 1970 of the cluster's time, cut to 38 bits, of the event; of some that is the latest time at which it can have been.
    package var at: Tick
    /// Of a removal, as long as it is remembered for itself.
    package var stamp: Stamp?
}

extension ByteStore {
    /// Why nothing is held for a key, or was not before the value that is held. Nil: it was never held here, or that was long ago.
    /// - Parameter now: as for a read. O(1), under the shard's lock.
    package func past(_ id: KeyID, _ key: RawSpan, now: Tick) -> KeyPast? { withShard(of: id, key) { $0.past(id, $1, now: now) } }

    /// What half and double the memory would change.
    /// - Parameter memory: of this store, read just now.
    package func outlook(_ memory: StoreMemory) -> MemoryOutlook {
        // Pages that are not full, sketches and the like grow with the memory, and so do not all of the tables.
        let rest = Double(max(0, memory.counted - memory.charged - fixedBytes)) / Double(max(1, memory.limit))
        // They keep their sizes, and are in no sample.
        let bounded = quotas.withLock(\.self).reduce(0) { $0 + shared.caches.pointee.valueBytes($1) }
        func room(_ limit: Int, shards: Int) -> Int {
            max(0, limit - Int(rest * Double(limit)) - bounded - FixedPlan(limit: limit, shards: shards).bytes)
        }
        return shared.sample.pointee.outlook(
            MemoryRoom(
                half: room(memory.limit / 2, shards: max(1, shardCount / 2)), same: room(memory.limit, shards: shardCount),
                double: room(2 * memory.limit, shards: shardCount)))
    }
}

extension Shard {
    func past(_ id: KeyID, _ key: UnsafeRawBufferPointer, now: Tick) -> KeyPast? {
        let handle = find(id, key)
        if handle != 0 {
            let entry = entries[handle]
            if let fate = fateOfUnreadable(entry, now: now) {
                switch fate {
                case .expired: return KeyPast(fate: fate, at: Tick(entry.expiry))
                case .removed, .evicted, .tagged:
                    let stamp = entry.state.isTombstone ? entry.stamp : shared.caches.pointee.floor(entry.cache)
                    guard fate == .removed else { return KeyPast(fate: fate, at: now) }
                    return KeyPast(fate: fate, at: Tick(milliseconds: stamp.milliseconds), stamp: stamp)
                }
            }
        }
        return order.fates.last(UInt32(truncatingIfNeeded: id.hash &>> 32)).map { KeyPast(fate: $0.fate, at: $0.at) }
    }

    /// Why readers do not get the entry; nil: they do, or the loader said that there is no value.
    func fateOfUnreadable(_ entry: EntryRef, now: Tick) -> KeyFate? {
        if entry.state.isTombstone { return .removed }
        if entry.isAbsence { return nil }
        if isCleared(entry) { return entry.tagCount > 0 && hasRemovedTag(entry) ? .tagged : .removed }
        return entry.isDead(at: now) ? .expired : nil
    }

    /// Nil: the entry was no value.
    func fate(of entry: EntryRef, _ reason: DropReason) -> KeyFate? {
        if let fate = fateOfUnreadable(entry, now: now) { return fate }
        if entry.isAbsence { return nil }
        switch reason {
        case .evicted, .discarded: return .evicted
        case .expired, .due: return .expired
        case .collected, .cleared, .requested: return .removed
        }
    }

    /// Tells of a write of a sampled key, unless its cache has a quota: more memory is not for that.
    @inline(__always)
    func noteSample(of request: WriteRequest, _ entry: EntryRef, _ expiry: Tick?) {
        let hash = request.id.hash, sample = shared.sample
        guard sample.pointee.has(hash) else { return }
        if request.isTombstone || order.hasSet(of: entry.cache) { return sample.pointee.removed(hash) }
        sample.pointee.wrote(hash, cost: charge(entry), expiry: expiry, explicit: request.isExplicit)
    }
}
