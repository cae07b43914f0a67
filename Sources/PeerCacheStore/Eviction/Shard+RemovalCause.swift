internal import PeerCacheCore

/// Records why each value leaves the shard, and looks the causes up again.
extension Shard {
    func lastRemoval(_ id: KeyID, _ key: UnsafeRawBufferPointer, now: Tick) -> RemovalRecord? {
        let handle = find(id, key)
        if handle != 0 {
            let entry = entries[handle]
            switch causeIfUnreadable(entry, now: now) {
            case .expired:
                return RemovalRecord(cause: .expired, at: entry.expiry)
            case .removed:
                let stamp = entry.state.isTombstone ? entry.stamp : shared.caches.pointee.watermark(entry.cache)
                return RemovalRecord(cause: .removed, at: Tick(at: stamp.time), stamp: stamp)
            case let cause?:
                return RemovalRecord(cause: cause, at: now)
            case nil:
                break
            }
        }
        guard let removal = order.removalCauses.last(id.storedHash) else { return nil }
        return RemovalRecord(cause: removal.cause, at: removal.at)
    }

    /// Returns the reason why reading this entry is a miss. Returns `nil` for a readable value, and for an absence that was not removed.
    func causeIfUnreadable(_ entry: EntryRef, now: Tick) -> RemovalCause? {
        if entry.state.isTombstone {
            return .removed
        }
        if isCleared(entry) {
            return isRemovedByTag(entry) ? .tagged : .removed
        }
        if entry.isAbsence {
            return nil
        }
        return entry.isExpired(at: now) ? .expired : nil
    }

    /// Returns the removal cause to record for an entry that is being dropped. Returns `nil` for an absence that was not removed.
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
        if !entry.state.isTombstone, !entry.isAbsence {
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
        guard case .value = request.content, request.isExplicit else { return }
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
    func recordSample(of request: WriteRequest, _ entry: EntryRef, expiry: Tick?) {
        let hash = request.id.hash
        let estimator = shared.estimator
        guard estimator.pointee.isSampled(hash) else { return }
        if request.isTombstone || order.hasSet(of: entry.cache) {
            estimator.pointee.removed(hash)
        } else {
            estimator.pointee.recordWrite(hash, cost: charge(entry), expiry: expiry, explicit: request.isExplicit)
        }
    }
}
