/// The three ways to write at a key's owner. They differ in how they wait for the replicas: not at all, in a task, or with a callback.
/// Their decisions are in `KeyOwner+WriteSteps.swift`.
extension KeyOwner {
    /// How long a write waits for replicas whose acknowledgements it does not require.
    static let optionalAcknowledgementTimeout = Duration.milliseconds(250)

    /// Performs a write without waiting for the replicas, so this can run on an event loop. ``ReplicationTracker`` verifies delivery.
    /// If the cache has a tier or a near cache, the caller must then wait for those before it acknowledges the write.
    package func writeNow(_ write: Write, to key: HashedKey) -> Stored {
        var stored = begin(write, to: key)
        if !stored.others.isEmpty, let bufferIndex = stored.bufferIndex.take() {
            replicaWriter.sendTracked(write.content, of: key, stamp: stored.stamp, to: stored.others, bufferIndex: bufferIndex)
        } else {
            endTracking(&stored)
        }
        return stored
    }

    // MARK: Waiting in a task

    /// Performs a write, and waits for as many replica acknowledgements as it needs.
    /// - Parameter deadline: The deadline of a caller in this process.
    /// - Throws: `.indeterminate` if fewer than `ackedBy` peers have acknowledged the write, or if the lease lapsed meanwhile.
    ///   `.storeFull` if a caller in this process has written a value for which there is no room.
    package func write(
        _ write: Write,
        to key: HashedKey,
        deadline: Deadline? = nil,
        waiting policy: WaitPolicy = .untilTimeout
    ) async throws -> Stored {
        let updateLock = write.versionedValue?.updateLock
        var stored = await updateQueue.write(key.bytes, updateLock: updateLock, until: deadline?.time ?? .distantFuture) {
            begin(write, to: key)
        }
        if let limit = stored.exceededLimit, write.isCallerLocal, !write.staysInRegion {
            throw entries.storeFullError(limit)
        }
        if stored.status == .ok {
            if stored.confirmationCount == 0 {
                replicaWriter.send(write.content, of: key, stamp: stored.stamp, to: stored.others)
                endTracking(&stored)
            } else {
                try await confirm(write, to: key, &stored, callerDeadline: deadline, waiting: policy)
            }
        }
        guard isIncomplete(stored) else { return stored }

        let completed = await withCheckedContinuation { [stored] continuation in
            complete(stored, of: key) { continuation.resume(returning: $0) }
        }
        if completed.readerOutcome == .interrupted {
            throw interruptedError
        }
        // A journal replay or another region would only repeat a removal that is already queued for the tier.
        let isRepeatedRemoval = write.olderThan != nil || write.staysInRegion
        if completed.isMissingFromTier, write.isCallerLocal, !isRepeatedRemoval {
            throw cache.missingFromTierError(at: completed.stamp)
        }
        return completed
    }

    private func confirm(
        _ write: Write,
        to key: HashedKey,
        _ stored: inout Stored,
        callerDeadline: Deadline?,
        waiting policy: WaitPolicy
    ) async throws {
        var timeout = Self.optionalAcknowledgementTimeout
        if stored.requiresConfirmation {
            timeout = callerDeadline?.remaining ?? cluster.requestTimeout
        }
        let deadline = ClusterClock.monotonicNow + TimeSpan(timeout)
        var isConfirmed = await replicate(write.content, of: key, &stored, until: deadline, waiting: policy)
        while !isConfirmed, !Task.isCancelled, startOver(&stored, of: key, until: deadline) {
            isConfirmed = await replicate(write.content, of: key, &stored, until: deadline, waiting: policy)
        }
        switch finish(write, to: key, &stored, isConfirmed: isConfirmed) {
        case .acknowledged:
            return
        case .tooFewReplicas:
            throw unacknowledgedError
        case .leaseLapsed:
            throw EngineError(.indeterminate, "The key's owner did not confirm the write, because it lost contact with the cluster.")
        }
    }

    /// Sends a stored write to the replicas, and returns whether enough of them confirmed it in time.
    private func replicate(
        _ content: Content,
        of key: HashedKey,
        _ stored: inout Stored,
        until deadline: MonotonicTime,
        waiting policy: WaitPolicy
    ) async -> Bool {
        guard !stored.others.isEmpty else { return true }
        let timeout = (deadline - ClusterClock.monotonicNow).duration
        let retryDeadline = stored.requiresConfirmation ? deadline : MonotonicTime.distantPast
        if content.large == nil {
            return await replicaWriter.replicateAndWait(
                content,
                of: key,
                stamp: stored.stamp,
                by: stored.confirmationCount,
                of: stored.others,
                within: timeout,
                retryingUntil: retryDeadline,
                callerPolicy: policy
            )
        }
        let trackedWrite = stored.bufferIndex.take()
        return await replicaWriter.replicateLargeAndWait(
            content,
            of: key,
            stamp: stored.stamp,
            by: stored.confirmationCount,
            of: stored.others,
            within: timeout,
            retryingUntil: retryDeadline,
            ending: trackedWrite
        )
    }

    package var unacknowledgedError: EngineError {
        EngineError(.indeterminate, cluster.explain("Too few replicas acknowledged the write in time."))
    }

    private var interruptedError: EngineError {
        EngineError(.indeterminate, "This peer stopped before a sick instance had dropped the old value from its near cache.")
    }

    // MARK: Waiting with a callback

    /// Performs a remote caller's write that requires acknowledgements, and whose value needs no chunks. It stays on the event loops unless
    /// a replica has to be retried. The write is refused if a transaction has locked the key.
    /// - Parameter completion: Called exactly once, on any thread. It receives `nil` if fewer than `ackedBy` peers have acknowledged the
    ///   write, or if the lease lapsed meanwhile.
    func writeSmall(_ write: Write, to key: HashedKey, completion: @escaping @Sendable (Stored?) -> Void) {
        let stored = begin(write, to: key)
        guard stored.status == .ok else {
            complete(stored, of: key) { completion($0) }
            return
        }
        let deadline = ClusterClock.monotonicNow + cluster.defaultTimeout.timeSpan
        replicate(stored, for: SmallWrite(write: write, key: key, deadline: deadline, completion: completion))
    }

    private struct SmallWrite: Sendable {
        let write: Write
        let key: HashedKey
        let deadline: MonotonicTime
        let completion: @Sendable (Stored?) -> Void
    }

    private func replicate(_ stored: Stored, for call: SmallWrite) {
        guard !stored.others.isEmpty else {
            resume(call, stored, isConfirmed: true)
            return
        }
        replicaWriter.replicateSmall(
            call.write.content,
            of: call.key,
            stamp: stored.stamp,
            to: stored.others,
            within: (call.deadline - ClusterClock.monotonicNow).duration,
            retryingUntil: call.deadline,
            collectingIn: replicaWriter.makeConfirmations(by: stored.confirmationCount, of: stored.others, retryingUntil: call.deadline)
        ) { [self] isConfirmed in
            resume(call, stored, isConfirmed: isConfirmed)
        }
    }

    private func resume(_ call: SmallWrite, _ stored: Stored, isConfirmed: Bool) {
        var stored = stored
        if !isConfirmed, startOver(&stored, of: call.key, until: call.deadline) {
            replicate(stored, for: call)
            return
        }
        let outcome = finish(call.write, to: call.key, &stored, isConfirmed: isConfirmed)
        if outcome != .acknowledged {
            call.completion(nil)
        } else if isIncomplete(stored) {
            complete(stored, of: call.key) { call.completion($0) }
        } else {
            call.completion(stored)
        }
    }

    // MARK: Repeating a removal

    /// Makes the key's replicas remove any entry up to `stamp`, and returns whether one of them confirmed that in time. A crash of this
    /// owner then cannot bring such an entry back. Newer entries stay.
    package func removeAtReplicas(_ key: HashedKey, through stamp: Stamp) async -> Bool {
        let generation = replicator.lease.generation
        let others = replicaWriter.otherReplicas(key.hash)
        guard !others.isEmpty else { return true }

        let timeout = cluster.requestTimeout
        let isConfirmed = await replicaWriter.replicateAndWait(
            .tombstone(),
            of: key,
            stamp: stamp,
            by: 1,
            of: others,
            within: timeout,
            retryingUntil: ClusterClock.monotonicNow + TimeSpan(timeout)
        )
        return isConfirmed && holdsLease(unchangedSince: generation)
    }
}
