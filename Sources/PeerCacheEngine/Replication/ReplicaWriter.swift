/// Sends the writes and loaded values of a key's owner to the other replicas, and reports the replicas that may have missed one.
package final class ReplicaWriter: Sendable {
    private static let retryDelay = Duration.milliseconds(10)
    /// Each attempt sends the whole value again, so a value that needs chunks is retried less often.
    private static let largeRetryDelay = Duration.milliseconds(100)

    /// The sending of one write to one replica.
    private struct Delivery: Sendable {
        let content: Content
        let key: HashedKey
        let stamp: Stamp
        let replica: PeerID
        let policy: WaitPolicy
        let retryDeadline: MonotonicTime
        /// For a large value, returns whether its caller has stopped waiting.
        var isAbandoned: (@Sendable () -> Bool)?
    }

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let replicator: Replicator
    private let writes: WriteTracking

    init(services: PeerServices, local: LocalLayer) {
        cluster = local.cluster
        cache = local.descriptor
        replicator = services.replicator
        writes = services.writes
    }

    package func otherReplicas(_ hash: UInt64) -> [PeerID] {
        guard cache.copies != 1 else { return [] }
        let routing = cluster.routing
        guard routing.placement.ranks > 1 || !routing.isOwned(hash) else { return [] }
        return routing.replicas(hash, copies: cache.copies).filter { $0 != routing.me }
    }

    /// Sends a write to the replicas without waiting for acknowledgements.
    package func send(_ content: Content, of key: HashedKey, stamp: Stamp, to replicas: [PeerID], timing: WriteTiming = .immediate) {
        for replica in replicas {
            let isSent = cluster.post(cache.message(.replicate(stamp), key: key.bytes, content: content), to: replica, timing: timing)
            cluster.counters.add(isSent ? .copiesSent : .copiesDropped)
            if !isSent {
                replicator.missed(key.hash, by: replica)
            }
        }
    }

    /// Makes replicas drop an entry that this owner no longer has, as if they had evicted it. They would otherwise go on reading it.
    func dropCopies(of key: HashedKey, below stamp: Stamp, at replicas: [PeerID]) {
        // An absence that has already expired removes the older entry, and leaves nothing that a repair could send back.
        let absence = Content.absence(ttl: .zero, tags: .empty)
        sendTracked(absence, of: key, stamp: stamp, to: replicas, bufferIndex: writes.replication.beginWrite())
    }

    /// Like ``send(_:of:stamp:to:timing:)``, but also reports to ``ReplicationTracker`` when the write has been sent.
    func sendTracked(_ content: Content, of key: HashedKey, stamp: Stamp, to others: [PeerID], bufferIndex: Int) {
        if content.large != nil {
            // Wait for the replicas to acknowledge a large value. ``ReplicationTracker`` cannot verify its delivery, because the value is
            // sent in chunks and the tracker's request could arrive before the last chunk.
            let task = cluster.tasks.start { [self] in
                let timeout = cluster.requestTimeout
                cluster.counters.add(.copiesSent, UInt64(others.count))
                await withTaskGroup(of: Bool.self) { group in
                    for replica in others {
                        group.addTask {
                            await self.replicateLarge(
                                content,
                                of: key,
                                stamp: stamp,
                                to: replica,
                                within: timeout,
                                retryingUntil: .distantPast
                            )
                        }
                    }
                }
                writes.replication.willSend(bufferIndex, key.hash, to: others)
                writes.replication.endWrite(bufferIndex)
            }
            if task != nil {
                return
            }
        }
        writes.replication.willSend(bufferIndex, key.hash, to: others)
        send(content, of: key, stamp: stamp, to: others)
        writes.replication.endWrite(bufferIndex)
    }

    /// Sends a small write to the replicas, and waits until `count` of them have it or a newer entry. Returns whether they did in time.
    /// - Parameter retryDeadline: Until when to retry a replica that is out of reach, or not ready for the write yet.
    func replicateAndWait(
        _ content: Content,
        of key: HashedKey,
        stamp: Stamp,
        by count: Int,
        of replicas: [PeerID],
        within timeout: Duration,
        retryingUntil retryDeadline: MonotonicTime,
        callerPolicy: WaitPolicy = .untilTimeout
    ) async -> Bool {
        let pending = makeConfirmations(by: count, of: replicas, retryingUntil: retryDeadline)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                replicateSmall(
                    content,
                    of: key,
                    stamp: stamp,
                    to: replicas,
                    within: timeout,
                    retryingUntil: retryDeadline,
                    callerPolicy: callerPolicy,
                    collectingIn: pending
                ) { continuation.resume(returning: $0) }
            }
        } onCancel: {
            pending.cancel()
        }
    }

    func makeConfirmations(by count: Int, of replicas: [PeerID], retryingUntil retryDeadline: MonotonicTime) -> PendingConfirmations {
        let needsMajority = needsMajority(by: count, of: replicas, retryingUntil: retryDeadline)
        return PendingConfirmations(needed: count, replicas: replicas.count, needsMajority: needsMajority)
    }

    /// A write that is not retried succeeds without any confirmation, so it needs no majority either.
    private func needsMajority(by count: Int, of replicas: [PeerID], retryingUntil retryDeadline: MonotonicTime) -> Bool {
        guard retryDeadline != .distantPast else { return false }
        return WriteConfirmations.needsMajority(needed: count, replicas: replicas.count, members: replicator.lease.memberCount)
    }

    /// Sends a small write to one or more replicas. A task is started only for a replica that has to be retried.
    /// - Parameter completion: Called exactly once, on any thread, with whether enough replicas have confirmed the write in time.
    func replicateSmall(
        _ content: Content,
        of key: HashedKey,
        stamp: Stamp,
        to replicas: [PeerID],
        within timeout: Duration,
        retryingUntil retryDeadline: MonotonicTime,
        callerPolicy: WaitPolicy = .untilTimeout,
        collectingIn pending: PendingConfirmations,
        completion: @escaping @Sendable (Bool) -> Void
    ) {
        cluster.counters.add(.copiesSent, UInt64(replicas.count))
        let policy = waitPolicy(for: content, retryingUntil: retryDeadline, callerPolicy: callerPolicy)
        let timeout = RequestTimeout(timeout)
        for replica in replicas {
            let delivery = Delivery(
                content: content,
                key: key,
                stamp: stamp,
                replica: replica,
                policy: policy,
                retryDeadline: retryDeadline
            )
            let request = cluster.send(message(for: delivery), to: replica, timeout: timeout, waiting: policy) { [self] response in
                handleFirstResponse(response, to: delivery, pending, completion: completion)
            }
            if let request {
                pending.add(.request(request))
            }
        }
        if pending.needsMajority {
            let id = writes.majority.wait(until: retryDeadline) { pending.record(.majority(hasAnswered: $0), ifLast: completion) }
            pending.add(.majority(id: id, in: writes.majority))
        }
    }

    private func handleFirstResponse(
        _ response: Response,
        to delivery: Delivery,
        _ pending: PendingConfirmations,
        completion: @escaping @Sendable (Bool) -> Void
    ) {
        trackIfInFlight(delivery, after: response)
        if shouldRetry(delivery, after: response) {
            let task = writes.retries.start { [self] in
                let lastResponse = await retry(delivery, after: response)
                pending.record(.replica(isConfirmed: conclude(delivery, with: lastResponse)), ifLast: completion)
            }
            if let task {
                pending.add(.retryTask(id: task, in: writes.retries))
                return
            }
        }
        pending.record(.replica(isConfirmed: conclude(delivery, with: response)), ifLast: completion)
    }

    /// Like ``replicateAndWait(_:of:stamp:by:of:within:retryingUntil:callerPolicy:)``, but waits for the slower replicas in the background.
    ///
    /// Only a response proves that a large value has arrived, so cancelling a request marks its replica as stale. Two writes could then
    /// leave all replicas stale, and a crash of the owner would lose the whole slot.
    /// - Parameter bufferIndex: The result of ``ReplicationTracker/beginWrite()``. The write ends when the last request has finished.
    func replicateLargeAndWait(
        _ content: Content,
        of key: HashedKey,
        stamp: Stamp,
        by count: Int,
        of replicas: [PeerID],
        within timeout: Duration,
        retryingUntil retryDeadline: MonotonicTime,
        ending bufferIndex: Int?
    ) async -> Bool {
        // While its caller waits, a value queues for the connections. Refusing it would mark all replicas as stale after a short burst.
        let byteCount = content.large?.readableBytes ?? 0
        let awaitedBytes = replicator.awaitedLargeBytes.withLock { total -> Int in
            total += byteCount
            return total
        }
        let hasReturned = Lock(false)
        let isAbandoned: (@Sendable () -> Bool)?
        if awaitedBytes <= Replicator.awaitedLargeBytesMax {
            isAbandoned = { hasReturned.withLock { $0 } }
        } else {
            isAbandoned = nil
        }

        // A value beyond the limit is not retried, because nothing would end the retries when its caller returns.
        let replicaDeadline = isAbandoned == nil ? .distantPast : retryDeadline

        let eventCountMax = replicas.count + 1
        let (events, continuation) = AsyncStream<WriteConfirmations.Event>.makeStream(bufferingPolicy: .bufferingOldest(eventCountMax))
        let pendingReplicas = Lock(replicas)
        let recordResult: @Sendable (PeerID, _ isConfirmed: Bool) -> Void = { replica, isConfirmed in
            pendingReplicas.withLock { pending in pending.removeAll { $0 == replica } }
            continuation.yield(.replica(isConfirmed: isConfirmed))
        }
        let replicateToAll: @Sendable () async -> Void = { [self] in
            await withTaskGroup(of: Void.self) { group in
                for replica in replicas {
                    group.addTask {
                        let isConfirmed = await self.replicateLarge(
                            content,
                            of: key,
                            stamp: stamp,
                            to: replica,
                            within: timeout,
                            retryingUntil: replicaDeadline,
                            isAbandoned: isAbandoned
                        )
                        recordResult(replica, isConfirmed)
                    }
                }
            }
            if let bufferIndex {
                // The tracker only starts a round if it has something to check, and callers trim their journals only after a round.
                writes.replication.willSend(bufferIndex, key.hash, to: replicas)
                writes.replication.endWrite(bufferIndex)
            }
        }
        cluster.counters.add(.copiesSent, UInt64(replicas.count))

        let task = cluster.tasks.start(replicateToAll)
        if task == nil {
            await replicateToAll()
        }
        let needsMajority = needsMajority(by: count, of: replicas, retryingUntil: retryDeadline)
        var majorityWait: UInt64?
        if needsMajority {
            let isSending: @Sendable () -> Bool = { [cluster] in
                let pending = pendingReplicas.withLock { $0 }
                return pending.contains { cluster.health[$0].isAnswering }
            }
            majorityWait = writes.majority.wait(until: retryDeadline, isSending: isSending) { hasAnswered in
                continuation.yield(.majority(hasAnswered: hasAnswered))
            }
        }
        var confirmations = WriteConfirmations(needed: count, replicas: replicas.count, needsMajority: needsMajority)
        for await event in events {
            confirmations.record(event)
            guard !confirmations.isFinished else { break }
        }
        if let majorityWait {
            writes.majority.cancel(majorityWait)
        }
        hasReturned.withLock { $0 = true }
        replicator.awaitedLargeBytes.withLock { $0 -= byteCount }
        return confirmations.isConfirmed
    }

    private func replicateLarge(
        _ content: Content,
        of key: HashedKey,
        stamp: Stamp,
        to replica: PeerID,
        within timeout: Duration,
        retryingUntil retryDeadline: MonotonicTime,
        isAbandoned: (@Sendable () -> Bool)? = nil
    ) async -> Bool {
        let policy = waitPolicy(for: content, retryingUntil: retryDeadline, callerPolicy: .untilTimeout)
        var delivery = Delivery(content: content, key: key, stamp: stamp, replica: replica, policy: policy, retryDeadline: retryDeadline)
        delivery.isAbandoned = isAbandoned
        let firstResponse = await attempt(delivery, timeout: RequestTimeout(timeout))
        let lastResponse = await retry(delivery, after: firstResponse)
        return conclude(delivery, with: lastResponse)
    }

    private func message(for delivery: Delivery) -> Message {
        cache.message(.replicate(delivery.stamp), key: delivery.key.bytes, content: delivery.content)
    }

    private func attempt(_ delivery: Delivery, timeout: RequestTimeout) async -> Response {
        let response = await cluster.call(
            delivery.replica,
            message(for: delivery),
            timeout: timeout,
            waiting: delivery.policy,
            isAbandoned: delivery.isAbandoned
        )
        trackIfInFlight(delivery, after: response)
        return response
    }

    private func trackIfInFlight(_ delivery: Delivery, after response: Response) {
        if mayStillArrive(delivery.content, after: response) {
            writes.replication.sent(delivery.key.hash, to: delivery.replica)
        }
    }

    private func shouldRetry(_ delivery: Delivery, after response: Response) -> Bool {
        guard mayRetry(delivery.content, at: delivery.replica, after: response) else { return false }
        guard ClusterClock.monotonicNow < delivery.retryDeadline else { return false }
        return !cluster.health.shouldAvoid(delivery.replica, under: delivery.policy)
    }

    /// Sends the write again for as long as that can help, and returns the last response.
    private func retry(_ delivery: Delivery, after firstResponse: Response) async -> Response {
        let replica = delivery.replica
        var response = firstResponse
        while shouldRetry(delivery, after: response) {
            try? await ClusterClock.sleep(for: delivery.content.large == nil ? Self.retryDelay : Self.largeRetryDelay)
            let hasCallerLeft = Task.isCancelled || delivery.isAbandoned?() == true || ClusterClock.monotonicNow >= delivery.retryDeadline
            guard !hasCallerLeft, !cluster.tasks.isStopped, otherReplicas(delivery.key.hash).contains(replica) else { break }
            // If this owner may have been replaced, a newer write of its successor could count as a confirmation.
            guard replicator.lease.allowsWrites else { break }
            guard cluster.directory.connection(to: replica) != nil, cluster.health[replica] != .unresponsive else { continue }
            response = await attempt(delivery, timeout: RequestTimeout(cluster.makeDeadline(at: delivery.retryDeadline)))
        }
        return response
    }

    /// Returns whether the replica's last response confirms the write. If the replica has missed the write, this reports it.
    private func conclude(_ delivery: Delivery, with response: Response) -> Bool {
        let content = delivery.content
        guard !mayStillArrive(content, after: response) else { return false }

        var result = WriteConfirmations.Response.missed
        if let status = response.status {
            result = WriteConfirmations.Response(status, needsEntry: !content.isRemoval && !hasExpired(content, delivery.stamp))
        }
        if result == .missed {
            replicator.missed(delivery.key.hash, by: delivery.replica)
        }
        return result == .confirmed
    }

    private func waitPolicy(for content: Content, retryingUntil retryDeadline: MonotonicTime, callerPolicy: WaitPolicy) -> WaitPolicy {
        guard content.large == nil else { return .untilTimeout }
        // A write that does not require this acknowledgement falls back on the journal. It is sent to a slow replica nonetheless.
        let isOptional = retryDeadline == .distantPast
        if isOptional || (content.isRemoval && callerPolicy.hasFallback) {
            return .unlessSlow()
        }
        // The write goes on waiting between its retries, where it notices at once if this peer loses its lease.
        return .unlessUnresponsive()
    }

    /// Whether ``ReplicationTracker`` has to verify the write's delivery. This does not work for a large write, because the tracker's
    /// request could arrive before the value's last chunk.
    private func mayStillArrive(_ content: Content, after response: Response) -> Bool {
        switch response {
        case .unanswered(.cancelled), .unanswered(.timedOut):
            content.large == nil
        default:
            false
        }
    }

    /// A peer that has just joined may lack a connection or the placement. A peer that has just failed will return or be replaced soon.
    private func mayRetry(_ content: Content, at replica: PeerID, after response: Response) -> Bool {
        switch response {
        case .unanswered(.unreachable), .unanswered(.closed):
            cluster.health[replica] != .longDisconnected
        case .unanswered(.timedOut):
            content.large == nil
        default:
            response.status == .notReplica
        }
    }

    /// Returns whether the value has expired or will expire within 128 ms. Replicas need not keep such a value. The margin exists because a
    /// store can expire a value 64 ms too early, and the peers' clocks can differ by another 64 ms.
    private func hasExpired(_ content: Content, _ stamp: Stamp) -> Bool {
        guard case .value(_, let ttl?, _, _) = content else { return false }
        let nextTick = cluster.clock.tick().later(by: TickSpan(ticks: 1))
        return Lifetime.expiry(of: stamp, ttl: ttl, staleWindow: cache.staleWindow, now: nextTick) == nil
    }
}
