package import PeerCacheCore

/// How far an owner's writes have got to the other holders, without an answer to each: now and then a round closes the set of writes, waits until
/// all of them have been sent, and asks the holders to confirm that they have taken in what was sent before.
package struct CopyProgress: Sendable {
    /// The other holders have all writes up to this clock.
    package private(set) var through: UInt64 = 0
    /// Clock of the round under way.
    private var round: UInt64?
    /// Writes of the present and of the round under way: those that have begun and not ended, and the slots that were sent to each holder.
    private var writers = [0, 0]
    private var sent: [[PeerID: SlotSet]] = [[:], [:]]
    private var side = 0
    /// The last round did not succeed.
    private var isBehind = false
    /// A replica has not confirmed the writes of the current round.
    private var isRoundIncomplete = false

    package init() {}

    /// A write begins; its stamp is minted after this.
    /// - Returns: for ``sends(_:slot:to:)``, and for ``ended(_:)``, which must follow.
    package mutating func began() -> Int {
        writers[side] += 1
        return side
    }

    /// The write is about to be sent to these: a connection that breaks from now on may lose it.
    package mutating func sends(_ side: Int, slot: Slot, to holders: [PeerID]) {
        for holder in holders { sent[side][holder, default: SlotSet()].insert(slot) }
    }

    /// The write has been sent: the holders get it before whatever is sent to them from now on.
    package mutating func ended(_ side: Int) { writers[side] -= 1 }

    /// Begins a round unless one is under way or nothing was written. `clock` was minted just now: later writes have higher stamps.
    package mutating func beginRound(clock: UInt64) {
        guard round == nil, writers[side] > 0 || !sent[side].isEmpty || isBehind else { return }
        round = clock
        side = 1 - side
    }

    /// Clocks of before say nothing any more.
    package mutating func startOver() { (through, round) = (0, nil) }

    /// What the round waits for, once all its writes have been sent; nil before, and when there is none.
    package var sentInRound: [(holder: PeerID, slots: SlotSet)]? {
        guard round != nil, writers[1 - side] == 0 else { return nil }
        return sent[1 - side].sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Slots of which writes may still be on their way to a holder.
    package func slots(sentTo holder: PeerID) -> SlotSet { (sent[0][holder] ?? SlotSet()).union(sent[1][holder] ?? SlotSet()) }

    /// Records the result of asking a replica of ``sentInRound``.
    ///
    /// - Parameter connectionCount: The number of open connections to the replica.
    /// - Returns: The slots whose writes the replica may have missed, or `nil` if there are none.
    package mutating func recordCheck(of replica: PeerID, isAnswered: Bool, connectionCount: Int) -> SlotSet? {
        guard !isAnswered || connectionCount > 1, let slots = sent[1 - side][replica] else { return nil }
        isRoundIncomplete = true
        guard isAnswered else { return slots }
        // The answer says nothing about writes that are stuck on a replaced connection. They stay tracked until it has either delivered
        // them or broken.
        sent[side][replica, default: SlotSet()].formUnion(slots)
        return nil
    }

    /// Ends the round after every replica has been checked.
    ///
    /// - Parameter hasUnreportedMisses: Whether a replica has missed an earlier write and has not been told yet.
    package mutating func endRound(hasUnreportedMisses: Bool) {
        isBehind = isRoundIncomplete || hasUnreportedMisses
        if !isBehind, let round { through = round }
        isRoundIncomplete = false
        round = nil
        sent[1 - side] = [:]
    }
}
