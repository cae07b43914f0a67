/// The steps that all ways to write share (`KeyOwner+Writes.swift`). They hold the safety rules of a write, and none of them suspends.
extension KeyOwner {
    /// Stores a write. If the result's step is `replicate`, the caller must send the write and then end its tracking.
    func begin(_ write: Write, to key: HashedKey) -> Stored {
        let leaseGeneration = replicator.lease.generation
        // Begin tracking before the stamp is created. Otherwise, the tracker could report that stamp as replicated too early.
        let bufferIndex = cache.copies > 1 ? writes.replication.beginWrite() : nil
        var stored = store(write, to: key)
        stored.leaseGeneration = leaseGeneration
        stored.bufferIndex = bufferIndex
        if stored.status != .ok {
            endTracking(&stored)
        } else if let bufferIndex, stored.confirmationCount < stored.others.count {
            // The tracker verifies the delivery to the replicas that need not confirm the write.
            writes.replication.willSend(bufferIndex, key.hash, to: stored.others)
        }
        // The readers are asked now, so that they respond while the write is being replicated.
        if !write.isBatched, stored.status == .ok || stored.status == .superseded {
            stored.pendingReaders = askReaders(.key(key.hash), except: write.caller)
        }
        return stored
    }

    /// Asks the readers to acknowledge the invalidations of the writes that have been stored. Returns `nil` if none is outstanding.
    func askReaders(_ scope: ReaderLedger.Scope, except caller: PeerID? = nil) -> PendingReaders? {
        // Most writes end here, without retaining objects that other threads use too. Measured with the `owned` benchmark.
        guard invalidations.mayHaveUnacknowledged, let wait = nearCache.readerWait else { return nil }
        return nearCache.coherence.acknowledgements.request(scope, waiting: wait, except: caller)
    }

    /// Redirects an unconfirmed write to the key's new replicas, and returns whether to send it again. It keeps its stamp, and earlier
    /// confirmations do not count.
    func startOver(_ stored: inout Stored, of key: HashedKey, until deadline: MonotonicTime) -> Bool {
        guard stored.requiresConfirmation, ClusterClock.monotonicNow < deadline, !cluster.tasks.isStopped else { return false }
        let others = replicaWriter.otherReplicas(key.hash)
        guard others != stored.others, hasServed(key, since: stored) else { return false }
        stored.others = others
        stored.step = .replicate(confirmations: min(cache.ackedBy - 1, others.count), isRequired: true)
        return true
    }

    /// Whether this peer could accept the write again now, and no takeover can have replaced the slot's data since it was stored.
    private func hasServed(_ key: HashedKey, since stored: Stored) -> Bool {
        guard cluster.routing.isOwned(key.hash), replicator.acceptsWrites(key.hash) else { return false }
        return replicator.takeoverCounts[Slot(hash: key.hash)] == stored.takeoverCount
    }

    /// Ends the wait for the replicas, and decides whether the owner may acknowledge the write.
    func finish(_ write: Write, to key: HashedKey, _ stored: inout Stored, isConfirmed: Bool) -> WriteOutcome {
        defer { endTracking(&stored) }
        let isConfirmedByAll = isConfirmed && stored.confirmationCount >= stored.others.count
        if !isConfirmedByAll, let bufferIndex = stored.bufferIndex {
            writes.replication.willSend(bufferIndex, key.hash, to: stored.others)
        }
        guard isConfirmed || !stored.requiresConfirmation else { return .tooFewReplicas }

        // A write that some replicas have not confirmed could still be lost, because the peers that have stored it may be on the minority
        // side of an undetected partition.
        if !isConfirmedByAll, write.isCallerLocal {
            writes.journal.record(key, of: cache, stored.stamp, isRemoval: write.content.isRemoval, at: cluster.me)
        }
        stored.isReplicated = isConfirmed && !stored.others.isEmpty
        return holdsLease(unchangedSince: stored.leaseGeneration) ? .acknowledged : .leaseLapsed
    }

    /// Call this before the wait for the tier, because no later write can be reported as replicated while this one is tracked.
    func endTracking(_ stored: inout Stored) {
        if let bufferIndex = stored.bufferIndex.take() {
            writes.replication.endWrite(bufferIndex)
        }
    }

    /// Whether the write needs ``complete(_:of:then:)``. Callers check this first, so that other writes do not allocate the closure.
    func isIncomplete(_ stored: Stored) -> Bool {
        stored.pendingReaders != nil || (backingStore != nil && stored.status == .ok)
    }

    /// The last step before a write is acknowledged. It waits for the readers of the old value, and for the tier.
    func complete(_ stored: Stored, of key: HashedKey, then next: @escaping @Sendable (Stored) -> Void) {
        guard let readers = stored.pendingReaders else {
            waitForTier(toWrite: key, stored, then: next)
            return
        }
        waitForTier(toWrite: key, stored) { stored in
            readers.whenFinished { outcome in
                var result = stored
                result.readerOutcome = outcome
                next(result)
            }
        }
    }

    private func waitForTier(toWrite key: HashedKey, _ stored: Stored, then next: @escaping @Sendable (Stored) -> Void) {
        guard let tier = backingStore, stored.status == .ok else {
            next(stored)
            return
        }
        let isRequired = cache.requiresTier
        tier.whenWritten(OwnedKey(key, of: cache)) { isWritten in
            let needsValue = isRequired && !stored.isRemoval
            let isDropped = needsValue && tier.mayHaveDroppedValue(hash: key.hash, writtenAt: stored.stamp)
            var result = stored
            result.isMissingFromTier = (isRequired && !isWritten) || isDropped
            next(result)
        }
    }

    /// Whether the ownership lease has been held without a lapse since it had this generation.
    func holdsLease(unchangedSince generation: UInt64) -> Bool {
        let lease = replicator.lease
        return OwnerWrite.mayAcknowledge(storedIn: generation, current: lease.generation, holdsLease: lease.isHeld)
    }

    // MARK: Storing

    /// Returns why ``store(_:to:)`` has just refused a write.
    func writeRefusalReason(for key: HashedKey) -> RefusalReason? {
        if let reason = replicator.refusalReason(for: key.hash) {
            return reason
        }
        return updateQueue.blocksWrite(of: key.bytes, updateLock: nil) ? .lockedKey : nil
    }

    private func interestedObservers(of write: Write, to key: HashedKey) -> [any WriteObserver] {
        var observed = write
        // A merge's replay shares the clock of the entry that it overrules, whereas a lost write has advanced the clock. The merged removal
        // may stand for another region's overwrite, so sending it back would remove that region's current value. With replicated values,
        // however, that region may have the overruled value itself.
        if let limit = write.olderThan, limit.clock == entries.knownStamp(key).clock, !cache.options.sendsValuesToRegions {
            observed.staysInRegion = true
        }
        return observers.filter { $0.observes(observed, in: cache) }
    }

    /// Stamps a write and applies it to the local store. The result tells the caller how to proceed.
    package func store(_ write: Write, to key: HashedKey) -> Stored {
        defer {
            if let versioned = write.versionedValue {
                updateQueue.release(key.bytes, versioned.updateLock)
            }
        }
        let lockToken = write.versionedValue?.updateLock
        let holdsKeyLock = updateQueue.isLocked(key.bytes, by: lockToken)
        var decision = makeDecision(for: write, holdsKeyLock: holdsKeyLock)
        guard replicator.admitRequest(for: key.hash, cluster.routing) else {
            replicator.recordRefusedWrite(of: key.hash)
            return Stored(step: .refuse)
        }

        let takeoverCount = replicator.takeoverCounts[Slot(hash: key.hash)]
        let observers = interestedObservers(of: write, to: key)
        let subscribers = nearCache.subscribers
        let invalidatesCopiesFirst = subscribers.includesPorts
        // The store calls the innermost closure under its lock. A `nil` stamp cancels the write.
        var isBlocked = false
        let (result, stamp) = key.withView { view in
            write.content.withView { content in
                entries.write(content, to: view) { latestStamp in
                    let isLocked = isLockedOut(of: key, lockToken: lockToken, heldKeyLock: holdsKeyLock)
                    isBlocked = isLocked || writes.fence.rejects(start: write.start)
                    if isBlocked {
                        return nil
                    }
                    let stamp = decision.stamp(
                        above: latestStamp,
                        makeStamp: { cluster.makeStamp(above: $0, until: write.writeLimit) },
                        isServing: { replicator.acceptsWrites(key.hash) }
                    )
                    if let stamp {
                        // A read that sees this write must also see that the key is not settled.
                        if invalidatesCopiesFirst {
                            subscribers.changed(key.hash, stamp, except: 0)
                        }
                        for observer in observers {
                            observer.willStore(OwnedKey(key, of: cache), hash: key.hash, stamp, isRemoval: write.content.isRemoval)
                        }
                    }
                    return stamp
                }
            }
        }
        if isBlocked {
            return Stored(step: .refuse)
        }
        if case .full(let limit) = result {
            // An outdated update is computed again, and may then need no room.
            return decision.isOutdated(by: entries.knownStamp(key)) ? Stored(step: .conflict) : Stored(step: .refuse, exceededLimit: limit)
        }
        if stamp > .zero {
            for observer in observers {
                observer.stored(OwnedKey(key, of: cache))
            }
        }

        let others = replicaWriter.otherReplicas(key.hash)
        let step = decision.next(after: result, others: others.count)
        switch step {
        case .replicate:
            let readers = nearCache.invalidateNearEntries(of: key, below: stamp, includesReplicas: !invalidatesCopiesFirst)
            if readers != 0 {
                nearCache.coherence.offers.send(write.content, of: key, stamp: stamp, in: cache, to: readers)
            }
        case .superseded:
            // The write that has superseded this one may not have sent its invalidations yet. If its value has been evicted, readers
            // and replicas must drop that one too.
            let known = entries.knownStamp(key)
            let isStored = key.withView(entries.storedInfo) != nil
            nearCache.invalidateNearEntries(of: key, below: isStored ? known : known.successor)
            if !isStored, known > .zero {
                replicaWriter.dropCopies(of: key, below: known.successor, at: others)
            }
        case .refuse, .tooLate, .conflict:
            break
        }
        return Stored(step: step, stamp: stamp, others: others, takeoverCount: takeoverCount, isRemoval: write.content.isRemoval)
    }

    private func makeDecision(for write: Write, holdsKeyLock: Bool) -> OwnerWrite {
        if let olderThan = write.olderThan {
            return OwnerWrite(removingOlderThan: olderThan)
        }
        // Skip the stamp comparison if the caller's transaction has locked the key, because no other write can have changed the key. The
        // comparison would fail needlessly whenever an eviction raises the watermark.
        let expected = holdsKeyLock ? nil : write.versionedValue?.latestKnownStamp
        return OwnerWrite(ackedBy: cache.ackedBy, isCallerLocal: write.isCallerLocal, expectedStamp: expected)
    }

    /// Returns whether another transaction has locked the key, or the key lock that the write held has expired.
    ///
    /// Call this under the store's lock. If a transaction locks the key concurrently, either this check sees the key lock, or the
    /// transaction reads the new value.
    private func isLockedOut(of key: HashedKey, lockToken: UInt64?, heldKeyLock: Bool) -> Bool {
        if heldKeyLock {
            return !updateQueue.isLocked(key.bytes, by: lockToken)
        }
        return updateQueue.blocksWrite(of: key.bytes, updateLock: lockToken)
    }
}
