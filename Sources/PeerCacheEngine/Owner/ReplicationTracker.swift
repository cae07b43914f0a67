/// Tracks how far this owner's writes have been replicated. Callers poll it to trim their journals (`protocol.md, "The caller's journal"`).
package final class ReplicationTracker: Sendable {
    private let progress = Lock(ReplicationProgress())
    private let unfinished = UnfinishedWrites()
    private let isChecking = Atomic(false)
    /// Whether a write has ended since the last round began. Its caller waits for a round even if no replica has anything to confirm.
    private let hasEndedWrites = Atomic(false)
    private let cluster: Cluster
    private let replicator: Replicator

    init(cluster: Cluster, replicator: Replicator) {
        self.cluster = cluster
        self.replicator = replicator
    }

    /// The clock reading up to which all of this peer's writes have been replicated.
    var replicatedThrough: ClockReading { progress.withLock { $0.replicatedThrough } }

    /// How far all writes so far have been replicated.
    var currentProgress: ReplicaSubscription.Progress {
        progress.withLock { progress in
            if progress.isComplete(hasUnfinishedWrites: { unfinished.contains(in: $0) }) {
                return .complete
            }
            return .partial(replicatedThrough: progress.replicatedThrough, now: cluster.clock.nextReading(above: .zero))
        }
    }

    /// For each replica, the slots whose writes may still be in flight.
    var unverifiedSlots: [PeerID: SlotSet] { progress.withLock { $0.unverifiedSlots } }

    /// Starts tracking a write. Call this before creating the write's stamp, and pass the result to `endWrite`.
    package func beginWrite() -> Int {
        unfinished.begin()
    }

    /// Records the replicas that a write is about to be sent to.
    /// - Parameter buffer: The buffer index that ``beginWrite()`` returned.
    func willSend(_ buffer: Int, _ hash: UInt64, to replicas: [PeerID]) {
        progress.withLock { $0.willSend(buffer, slot: Slot(hash: hash), to: replicas) }
    }

    /// Records that the write has been sent. Any message sent from now on reaches the replicas after the write.
    package func endWrite(_ buffer: Int) {
        unfinished.end(in: buffer)
        // Load first, so that concurrent writers do not contend for the cache line.
        if !hasEndedWrites.load(ordering: .relaxed) {
            hasEndedWrites.store(true, ordering: .relaxed)
        }
    }

    /// Records a write that was sent to a replica but not acknowledged. The next ``tick()`` checks whether the write arrived.
    func sent(_ hash: UInt64, to replica: PeerID) {
        progress.withLock { progress in
            progress.willSend(progress.bufferIndex, slot: Slot(hash: hash), to: [replica])
        }
    }

    /// Marks the in-flight writes to a replica as missed, because its connection has broken.
    func connectionLost(to replica: PeerID) {
        let slots = progress.withLock { $0.slots(sentTo: replica) }
        if !slots.isEmpty {
            replicator.missed(slots, by: replica)
        }
    }

    /// Resets the progress after the clock has moved backwards. This is safe because the earlier writes never reached other peers.
    package func reset() {
        progress.withLock { $0.reset() }
    }

    /// Checks that the replicas have received the writes that were sent to them. Called every 100 ms.
    func tick() {
        // Set the flag before reading the round. Otherwise, the previous check could end the round just after it was read. The result of
        // this check would then be counted for the wrong round.
        let wasChecking = isChecking.exchange(true, ordering: .acquiringAndReleasing)
        guard !wasChecking else { return }
        let sentInRound = progress.withLock { progress in
            // The clock is read before the buffers are switched, so every write in the new buffer gets a higher stamp.
            progress.beginRound(clock: cluster.clock.nextReading(above: .zero)) { buffer in
                hasEndedWrites.exchange(false, ordering: .acquiringAndReleasing) || unfinished.contains(in: buffer)
            }
            unfinished.directNewWrites(to: progress.bufferIndex)
            return progress.sentInRound { unfinished.contains(in: $0) }
        }
        guard let sentInRound else {
            isChecking.store(false, ordering: .releasing)
            return
        }

        if sentInRound.isEmpty {
            endRound()
            return
        }
        let uncheckedCount = Atomic(sentInRound.count)
        for (replica, _) in sentInRound {
            askForProgress(of: replica) { [self] clock in
                recordCheck(of: replica, isAnswered: clock != nil)
                let remainingCount = uncheckedCount.subtract(1, ordering: .acquiringAndReleasing).newValue
                if remainingCount == 0 {
                    endRound()
                }
            }
        }
    }

    /// This needs a task, because an event loop must not wait for the replicator's lock. Without one, the next tick repeats the checks.
    private func endRound() {
        let task = cluster.tasks.start { [self] in
            let hasUnreportedMisses = replicator.hasUnreportedMisses
            progress.withLock { $0.endRound(hasUnreportedMisses: hasUnreportedMisses) }
            isChecking.store(false, ordering: .releasing)
        }
        if task == nil {
            isChecking.store(false, ordering: .releasing)
        }
    }

    /// Reports the slots in which a replica may have missed a write of this round.
    private func recordCheck(of replica: PeerID, isAnswered: Bool) {
        let connectionCount = cluster.directory.connectionCount(to: replica)
        let missed = progress.withLock { $0.recordCheck(of: replica, isAnswered: isAnswered, connectionCount: connectionCount) }
        if let missed {
            replicator.missed(missed, by: replica)
        }
    }

    /// Asks another peer how far its own writes have been replicated. A response also proves that the peer has applied all earlier messages
    /// from this peer.
    /// - Parameter completion: Receives `nil` if the peer does not respond. It may run on an event loop.
    func askForProgress(of other: PeerID, completion: @escaping @Sendable (ClockReading?) -> Void) {
        cluster.counters.add(.peerRequests)
        guard let connection = cluster.directory.connection(to: other) else {
            cluster.counters.add(.peerErrors)
            completion(nil)
            return
        }
        // The duration is not recorded, because it includes the time for which the request was deferred.
        let deadline = ClusterClock.monotonicNow + cluster.defaultTimeout.timeSpan
        connection.call(Message(.readClock), until: deadline, timing: .deferrable) { [cluster] response in
            if case .unanswered = response {
                cluster.counters.add(.peerErrors)
            }
            if case .clock(let clock, _) = response {
                completion(clock)
            } else {
                completion(nil)
            }
        }
    }
}
