/// How far the writes of this peer, as the owner of keys, have copies (`Protocol.md, "The caller's journal"`). Callers ask for it.
package final class CopyTracker: Sendable {
    private let progress = Lock(CopyProgress())
    /// A round is under way.
    private let isAsking = Atomic(false)
    private let cluster: Cluster
    private let replicator: Replicator

    init(cluster: Cluster, replicator: Replicator) {
        (self.cluster, self.replicator) = (cluster, replicator)
    }

    /// Clock up to which all writes of this peer have copies.
    var copiedThrough: UInt64 { progress.withLock { $0.through } }

    /// A write begins whose caller may keep a journal. Before its stamp is minted.
    package func began() -> Int { progress.withLock { $0.began() } }

    /// Before copies are sent.
    /// - Parameter side: from ``began()``.
    func sends(_ side: Int, _ hash: UInt64, to holders: [PeerID]) {
        progress.withLock { $0.sends(side, slot: Slot(hash: hash), to: holders) }
    }

    package func ended(_ side: Int) { progress.withLock { $0.ended(side) } }

    /// A copy was sent, and nobody waits for its answer any more: the next round finds out whether it arrived.
    func sent(_ hash: UInt64, to holder: PeerID) {
        progress.withLock { progress in
            let side = progress.began()
            progress.sends(side, slot: Slot(hash: hash), to: [holder])
            progress.ended(side)
        }
    }

    /// The connection to a holder broke, and with it what was on its way.
    func lost(to holder: PeerID) {
        let slots = progress.withLock { $0.slots(sentTo: holder) }
        if !slots.isEmpty { replicator.missed(slots, by: holder) }
    }

    /// For a peer whose clock goes back: what it wrote went nowhere.
    package func startOver() { progress.withLock { $0.startOver() } }

    /// Called every 100 ms: asks the holders whether they have what was sent to them.
    package func tick() {
        // The flag is set before the round is read, because a check of a round that has just ended would complete the next one.
        guard !isAsking.exchange(true, ordering: .acquiringAndReleasing) else { return }
        let copies = progress.withLock { progress in
            // Minted under the lock: whoever begins a write after this gets a higher stamp.
            progress.beginRound(clock: cluster.clock.mint(above: 0))
            return progress.sentInRound
        }
        guard let copies else { return isAsking.store(false, ordering: .releasing) }
        let isStarted = cluster.tasks.start { [self] in
            for (holder, _) in copies {
                let isAnswered = await copiedThrough(at: holder) != nil, count = cluster.directory.connectionCount(to: holder)
                let missed = self.progress.withLock { $0.recordCheck(of: holder, isAnswered: isAnswered, connectionCount: count) }
                if let missed { replicator.missed(missed, by: holder) }
            }
            let hasUnreportedMisses = replicator.hasUnreportedMisses
            self.progress.withLock { $0.endRound(hasUnreportedMisses: hasUnreportedMisses) }
            self.isAsking.store(false, ordering: .releasing)
        }
        if isStarted == nil { isAsking.store(false, ordering: .releasing) }
    }

    /// How far a peer's writes have copies. Its answer comes after it has taken in what was sent to it before. Nil: none came.
    func copiedThrough(at other: PeerID) async -> UInt64? {
        guard case .clock(let clock) = await cluster.call(other, Message(.readClock), patience: cluster.requestPatience) else { return nil }
        return clock
    }
}
