/// The write path at a key's owner: it stamps and stores the write, and then passes it to the ``ReplicaWriter``.
extension KeyOwner {
    /// The parameters of a write at the owner.
    package struct Write {
        package var content: Content
        /// The remote caller's deadline in milliseconds since 1970, or `nil` for a local caller. The owner refuses the write after this
        /// time. Otherwise, an owner that resumes after a pause could apply old requests. These would overwrite writes that the next owner
        /// has acknowledged in the meantime.
        package var deadlineMilliseconds: UInt64?
        /// The time at which a remote caller began this attempt. It is zero if the ``WriteFence`` does not apply to the write.
        var start = Stamp.zero
        /// For an update, the state of the key from which the new value was computed.
        package var versionedValue: VersionedValue?
        /// For a journal replay, the stamp of the journaled write. The replay removes the key's entry only if it is older than this stamp.
        package var olderThan: Stamp?
        /// Whether other regions are not notified. This applies to a write from another region, because that region notifies all others.
        package var staysInRegion = false

        package init(
            content: Content,
            deadlineMilliseconds: UInt64? = nil,
            start: Stamp = .zero,
            versionedValue: VersionedValue? = nil,
            olderThan: Stamp? = nil
        ) {
            self.content = content
            self.deadlineMilliseconds = deadlineMilliseconds
            self.start = start
            self.versionedValue = versionedValue
            self.olderThan = olderThan
        }
    }

    package struct Stored {
        /// The next step, such as replicating the write or rejecting the request.
        package var step: OwnerWrite.Step
        package var stamp = Stamp.zero
        var others: [PeerID] = []

        package var status: ResponseStatus {
            switch step {
            case .replicate:
                .ok
            case .superseded:
                .superseded
            case .tooLate:
                .tooLate
            case .conflict:
                .conflict
            case .refuse:
                .notOwner
            }
        }
    }

    /// Performs a write, and waits for as many replica acknowledgements as it needs.
    /// - Parameter deadline: The deadline of a caller in this process.
    /// - Throws: `.indeterminate` if fewer than `ackedBy` peers have acknowledged the write, or if the lease lapsed meanwhile.
    package func write(_ write: Write, to key: HashedKey, deadline: Deadline? = nil) async throws -> Stored {
        let generation = replicator.lease.generation
        // Track the write only briefly, because no later write can be reported as replicated in the meantime. Tracking starts after the
        // wait for the key's lock, and ends before the wait for the tier.
        var bufferIndex: Int?
        defer {
            if let bufferIndex {
                writes.replication.endWrite(bufferIndex)
            }
        }
        let stored = await updateQueue.write(
            key.bytes,
            updateLock: write.versionedValue?.updateLock,
            until: deadline?.nanoseconds ?? .max
        ) {
            if cache.ackedBy < cache.copies {
                bufferIndex = writes.replication.beginWrite()
            }
            return store(write, to: key)
        }
        guard case .replicate(let count, let isRequired) = stored.step else { return stored }
        if count == 0 {
            replicaWriter.send(write.content, of: key, stamp: stored.stamp, to: stored.others)
        } else {
            let timeout = isRequired ? deadline?.remaining ?? cluster.requestTimeout : .milliseconds(250)
            let isConfirmed: Bool
            if write.content.large == nil {
                isConfirmed = await replicaWriter.replicateAndWait(
                    write.content,
                    of: key,
                    stamp: stored.stamp,
                    by: count,
                    of: stored.others,
                    within: timeout
                )
            } else {
                let trackedWrite = bufferIndex.take()
                isConfirmed = await replicaWriter.replicateLargeAndWait(
                    write.content,
                    of: key,
                    stamp: stored.stamp,
                    by: count,
                    of: stored.others,
                    within: timeout,
                    ending: trackedWrite
                )
            }
            guard isConfirmed || !isRequired else { throw unacknowledgedError }
            // Some replicas have not confirmed the write, so keep tracking it. The write could still be lost, because the peers that have
            // stored it may be on the minority side of an undetected partition.
            if !isConfirmed || count < stored.others.count {
                if let bufferIndex {
                    writes.replication.willSend(bufferIndex, key.hash, to: stored.others)
                }
                if write.deadlineMilliseconds == nil {
                    writes.journal.record(key, of: cache, stored.stamp, at: cluster.me)
                }
            }
            let lease = replicator.lease
            guard OwnerWrite.mayAcknowledge(storedIn: generation, current: lease.generation, holdsLease: lease.isHeld) else {
                throw EngineError(.indeterminate, "The key's owner did not confirm the write, because it lost contact with the cluster.")
            }
        }
        if let bufferIndex = bufferIndex.take() {
            writes.replication.endWrite(bufferIndex)
        }
        if let store = backingStore {
            await withCheckedContinuation { continuation in store.whenWritten(OwnedKey(key, of: cache)) { continuation.resume() } }
        }
        return stored
    }

    /// Performs a write without waiting for the replicas, so this can run on an event loop. ``ReplicationTracker`` verifies delivery.
    package func writeNow(_ write: Write, to key: HashedKey) -> Stored {
        if cache.copies == 1 {
            return store(write, to: key)
        }
        // Begin tracking before the stamp is created. Otherwise, the tracker could report that stamp as replicated too early.
        let bufferIndex = writes.replication.beginWrite()
        let stored = store(write, to: key)
        if case .replicate = stored.step, !stored.others.isEmpty {
            replicaWriter.sendTracked(write.content, of: key, stamp: stored.stamp, to: stored.others, bufferIndex: bufferIndex)
        } else {
            writes.replication.endWrite(bufferIndex)
        }
        return stored
    }

    /// Stamps a write and applies it to the local store. The result tells the caller how to proceed.
    package func store(_ write: Write, to key: HashedKey) -> Stored {
        defer {
            if let versioned = write.versionedValue {
                updateQueue.release(key.bytes, versioned.updateLock)
            }
        }
        // Skip the stamp comparison if the caller's transaction has locked the key, because no other write can have changed the key. The
        // comparison would fail needlessly whenever an eviction raises the watermark.
        let lockToken = write.versionedValue?.updateLock
        let isLocked = updateQueue.isLocked(key.bytes, by: lockToken)
        let expected = isLocked ? nil : write.versionedValue?.latestKnownStamp
        var isBlocked = false
        var decision =
            write.olderThan.map { OwnerWrite(removingOlderThan: $0) }
            ?? OwnerWrite(ackedBy: cache.ackedBy, isCallerLocal: write.deadlineMilliseconds == nil, expectedStamp: expected)
        guard replicator.admitRequest(for: key.hash, cluster.routing) else {
            return Stored(step: .refuse)
        }
        let observers = observers.filter { $0.observes(write, in: cache) }
        let (result, stamp) = key.withView { view in
            write.content.withView { content in
                entries.write(content, to: view) {
                    // This closure runs under the store's lock. If a transaction locks the key concurrently, either this check sees the key
                    // lock, or the transaction reads the new value. A write that holds the key lock must check that it has not expired.
                    let queue = updateQueue
                    let isLockedOut =
                        isLocked ? !queue.isLocked(key.bytes, by: lockToken) : queue.blocksWrite(of: key.bytes, updateLock: lockToken)
                    isBlocked = isLockedOut || writes.fence.rejects(start: write.start)
                    if isBlocked {
                        return nil
                    }
                    let stamp = decision.stamp(
                        above: $0,
                        makeStamp: { cluster.makeStamp(above: $0, until: write.deadlineMilliseconds) },
                        isServing: { replicator.acceptsWrites(key.hash) }
                    )
                    if let stamp {
                        for observer in observers {
                            observer.willStore(OwnedKey(key, of: cache), hash: key.hash, stamp)
                        }
                    }
                    return stamp
                }
            }
        }
        if isBlocked {
            return Stored(step: .refuse)
        }
        if stamp > .zero {
            for observer in observers {
                observer.stored(OwnedKey(key, of: cache))
            }
        }
        let others = replicaWriter.otherReplicas(key.hash)
        let step = decision.next(after: result, others: others.count)
        if case .replicate = step {
            nearCache.invalidateNearEntries(of: key, below: stamp)
        }
        return Stored(step: step, stamp: stamp, others: others)
    }

    package var unacknowledgedError: EngineError {
        EngineError(.indeterminate, "Fewer than \(cache.ackedBy) replicas acknowledged the write in time.")
    }
}
