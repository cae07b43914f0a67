package import PeerCacheCore

/// Describes why and when a key lost its value. The engine uses it to report the cause of a miss.
package struct RemovalRecord: Hashable, Sendable {
    package var cause: RemovalCause
    /// The cluster time of the removal. If the exact time is unknown, this is the latest time at which it can have happened.
    package var at: Tick
    /// The stamp of an explicit removal. It is only known while the key still has a tombstone or a cleared entry.
    package var stamp: Stamp?
}

extension ByteStore {
    /// Returns why a key last lost its value, even if the key has a new value by now. This takes O(1), under the shard's lock. Returns
    /// `nil` if the key was never stored here or was removed long ago. Pass the same `now` as for a read.
    package func lastRemoval(_ id: KeyID, _ key: RawSpan, now: Tick) -> RemovalRecord? {
        withShard(of: id, key) { $0.lastRemoval(id, $1, now: now) }
    }

    /// Records that a large value, which another peer has announced in a transfer batch, will not be stored.
    package func recordFailedTransfer(of id: KeyID, now: Tick) {
        shard(of: id).pointee.withLock { $0.recordRejection(hash: UInt32(truncatingIfNeeded: id.hash >> 32), now: now) }
    }

    /// Estimates how the number of hits would change if the memory limit were halved or doubled.
    /// - Parameter memory: The current statistics of this store.
    package func missRatioEstimate(_ memory: StoreStatistics) -> MissRatioEstimate {
        // Sketches and partly filled pages take a constant share of the limit. `fixedBytes` does not, so it is subtracted here.
        let overheadFraction = Double(max(0, memory.usedBytes - memory.entryBytes - fixedBytes)) / Double(max(1, memory.limit))
        // Caches with a quota are not sampled, and their size does not depend on the limit.
        let quotaBytes = quotas.withLock(\.self).reduce(0) { $0 + shared.caches.pointee.valueBytes($1) }
        func room(_ limit: Int, shards: Int) -> Int {
            max(0, limit - Int(overheadFraction * Double(limit)) - quotaBytes - FixedLayout(limit: limit, shards: shards).bytes)
        }
        return shared.estimator.pointee.estimate(
            ModelCapacities(
                half: room(memory.limit / 2, shards: max(1, shardCount / 2)),
                same: room(memory.limit, shards: shardCount),
                double: room(2 * memory.limit, shards: shardCount)
            )
        )
    }
}

extension Shard {
    func lastRemoval(_ id: KeyID, _ key: UnsafeRawBufferPointer, now: Tick) -> RemovalRecord? {
        let handle = find(id, key)
        if handle != 0 {
            let entry = entries[handle]
            switch causeIfUnreadable(entry, now: now) {
            case .expired:
                return RemovalRecord(cause: .expired, at: Tick(entry.expiry))
            case .removed:
                let stamp = entry.state.isTombstone ? entry.stamp : shared.caches.pointee.watermark(entry.cache)
                return RemovalRecord(cause: .removed, at: Tick(milliseconds: stamp.milliseconds), stamp: stamp)
            case let cause?:
                return RemovalRecord(cause: cause, at: now)
            case nil:
                break
            }
        }
        return order.removalCauses.last(UInt32(truncatingIfNeeded: id.hash &>> 32)).map { RemovalRecord(cause: $0.cause, at: $0.at) }
    }

    /// Returns the reason why reading this entry is a miss. Returns `nil` for a readable value and for a cached "not found" result.
    func causeIfUnreadable(_ entry: EntryRef, now: Tick) -> RemovalCause? {
        if entry.state.isTombstone {
            return .removed
        }
        if entry.isAbsence {
            return nil
        }
        if isCleared(entry) {
            return entry.tagCount > 0 && hasRemovedTag(entry) ? .tagged : .removed
        }
        return entry.isExpired(at: now) ? .expired : nil
    }

    /// Returns the removal cause to record for an entry that is being dropped. Returns `nil` for a cached "not found" result.
    func cause(of entry: EntryRef, _ reason: DropReason) -> RemovalCause? {
        if let cause = causeIfUnreadable(entry, now: now) {
            return cause
        }
        if entry.isAbsence {
            return nil
        }
        switch reason {
        case .evicted:
            return .evicted
        case .expired, .due:
            return .expired
        case .collected, .cleared:
            return .removed
        case .outdated:
            return .outdated
        case .released:
            return .released
        case .discarded(let cause):
            return cause
        }
    }

    /// Remembers why an entry is leaving, and counts it if it is a value.
    mutating func recordRemoval(of entry: EntryRef, _ cause: RemovalCause) {
        order.removalCauses.insert(entry.hash, cause, now: now)
        if !entry.state.isTombstone {
            counts.droppedValues.increment(cause)
        }
    }

    /// Records the loss of an entry that `request` overwrites. Replacing a readable value with another value is not a loss.
    mutating func recordOverwrite(of entry: EntryRef, by request: WriteRequest) {
        let cause = causeIfUnreadable(entry, now: request.now.later(by: request.staleWindow))
        if request.isTombstone {
            // The tombstone itself explains the next miss.
            guard !entry.state.isTombstone, !entry.isAbsence else { return }
            counts.droppedValues.increment(cause ?? .removed)
        } else if let cause {
            recordRemoval(of: entry, cause)
        } else if case .absence = request.content, !entry.isAbsence {
            recordRemoval(of: entry, .removed)
        }
    }

    /// Records that a watermark has rejected a value. A loaded value does not count, because it can be loaded again.
    mutating func recordRejection(of request: WriteRequest) {
        guard case .value(_, _, .explicit) = request.content else { return }
        recordRejection(hash: request.hash, now: now)
    }

    mutating func recordRejection(hash: UInt32, now: Tick) {
        counts.droppedValues.increment(.notStored)
        // If the key's own removal raised the watermark, that removal is the better explanation.
        let earlier = order.removalCauses.last(hash)?.cause
        if earlier != .removed, earlier != .tagged {
            order.removalCauses.insert(hash, .notStored, now: now)
        }
    }

    /// Reports a write to the miss ratio estimator if the key is sampled. Caches with a quota are skipped, because their size is fixed.
    @inline(__always)
    func recordSample(of request: WriteRequest, _ entry: EntryRef, _ expiry: Tick?) {
        let hash = request.id.hash
        let sample = shared.estimator
        guard sample.pointee.isSampled(hash) else { return }
        if request.isTombstone || order.hasSet(of: entry.cache) {
            return sample.pointee.removed(hash)
        }
        sample.pointee.recordWrite(hash, cost: charge(entry), expiry: expiry, explicit: request.isExplicit)
    }
}
