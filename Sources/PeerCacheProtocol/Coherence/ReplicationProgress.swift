package import PeerCacheCore

/// Tracks how far an owner's writes have been replicated, without an acknowledgement for each write. The owner periodically starts a round.
/// It waits until all earlier writes have been sent, and then asks each replica to confirm that it has received them.
package struct ReplicationProgress: Sendable {
    /// The replicas have all writes up to this clock reading.
    package private(set) var replicatedThrough = ClockReading.zero
    /// The clock reading at which the running round began, or `nil` if no round is running.
    private var roundStart: ClockReading?
    // `sent` is double-buffered. New writes go into one buffer, while the running round checks the other.
    /// For each replica, the slots of the writes that were sent to it.
    private var sent: [[PeerID: SlotSet]] = [[:], [:]]
    /// The buffer that receives new writes. A write must choose its buffer before its stamp is created.
    package private(set) var bufferIndex = 0
    /// The buffer that the running round checks.
    private var roundBufferIndex: Int { 1 - bufferIndex }
    /// Whether the last round failed. If so, another round is needed even if there are no new writes.
    private var didLastRoundFail = false
    /// Whether a replica has failed to confirm the writes of the running round.
    private var isRoundIncomplete = false

    package init() {}

    /// Returns whether every write so far has been replicated.
    package func isComplete(hasUnfinishedWrites: (Int) -> Bool) -> Bool {
        guard roundStart == nil, !didLastRoundFail else { return false }
        return sent.indices.allSatisfy { sent[$0].isEmpty && !hasUnfinishedWrites($0) }
    }

    /// For each replica, the slots whose writes may still be in flight.
    package var unverifiedSlots: [PeerID: SlotSet] {
        sent[bufferIndex].merging(sent[roundBufferIndex]) { $0.union($1) }
    }

    /// Records that the write is about to be sent to these replicas. From now on, a broken connection may lose it.
    package mutating func willSend(_ bufferIndex: Int, slot: Slot, to replicas: [PeerID]) {
        for replica in replicas {
            sent[bufferIndex][replica, default: SlotSet()].insert(slot)
        }
    }

    /// Begins a round, unless one is running or there is nothing to confirm.
    /// - Parameter clock: A clock reading taken just before this call, so that all later writes get higher stamps.
    /// - Parameter hasWrites: Returns whether the given buffer has writes, apart from those that were recorded as sent.
    package mutating func beginRound(clock: ClockReading, hasWrites: (Int) -> Bool) {
        guard roundStart == nil else { return }
        let hasNewWrites = hasWrites(bufferIndex) || !sent[bufferIndex].isEmpty
        guard hasNewWrites || didLastRoundFail else { return }

        roundStart = clock
        bufferIndex = roundBufferIndex  // This swaps the buffers.
    }

    /// Resets the progress when earlier clock readings have become invalid.
    package mutating func reset() {
        replicatedThrough = .zero
        roundStart = nil
    }

    /// Returns the replicas and slots to confirm in this round, or `nil` if no round is running or the round still has unsent writes.
    package func sentInRound(hasUnfinishedWrites: (Int) -> Bool) -> [(replica: PeerID, slots: SlotSet)]? {
        guard roundStart != nil, !hasUnfinishedWrites(roundBufferIndex) else { return nil }
        let inReplicaOrder = sent[roundBufferIndex].sorted { $0.key < $1.key }
        return inReplicaOrder.map { (replica: $0.key, slots: $0.value) }
    }

    /// Returns the slots whose writes may still be in flight to a replica.
    package func slots(sentTo replica: PeerID) -> SlotSet {
        let recent = sent[bufferIndex][replica] ?? SlotSet()
        let inRound = sent[roundBufferIndex][replica] ?? SlotSet()
        return recent.union(inRound)
    }

    /// Records the result of checking one of the replicas in ``sentInRound(hasUnfinishedWrites:)``.
    /// - Parameter connectionCount: The number of open connections to the replica.
    /// - Returns: The slots whose writes the replica may have missed, or `nil` if there are none.
    package mutating func recordCheck(of replica: PeerID, isAnswered: Bool, connectionCount: Int) -> SlotSet? {
        let isConfirmed = isAnswered && connectionCount <= 1
        guard !isConfirmed, let slots = sent[roundBufferIndex][replica] else { return nil }
        isRoundIncomplete = true
        guard isAnswered else { return slots }
        // Some writes may be stuck on an older connection, and a response on another connection does not confirm them. Keep tracking their
        // slots until the older connection either delivers the writes or fails.
        sent[bufferIndex][replica, default: SlotSet()].formUnion(slots)
        return nil
    }

    /// Ends the round after every replica has been checked.
    /// - Parameter hasUnreportedMisses: Whether a replica has missed an earlier write and has not been notified yet.
    package mutating func endRound(hasUnreportedMisses: Bool) {
        didLastRoundFail = isRoundIncomplete || hasUnreportedMisses
        if !didLastRoundFail, let roundStart {
            replicatedThrough = roundStart
        }
        isRoundIncomplete = false
        roundStart = nil
        sent[roundBufferIndex] = [:]
    }
}
