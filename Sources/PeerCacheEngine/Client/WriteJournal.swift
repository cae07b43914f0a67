/// Remembers this peer's writes until their owners have replicated them (`Protocol.md, "The caller's journal"`). If an owner crashes or is cut
/// off first, ``PendingRemovals`` tells its successor to drop the older entry, so the write may be lost but no older value comes back.
package final class WriteJournal: Sendable {
    private struct State {
        var journal: CallerJournal
        /// Owners that are being asked: one that is silent holds up no other.
        var asked: Set<PeerID> = []  // asked for membership, never iterated
        /// The next round begins behind it: each has its turn.
        var last: PeerID?

        mutating func begin(at owner: PeerID) -> Bool {
            guard asked.count < WriteJournal.askedMax, asked.insert(owner).inserted else { return false }
            last = owner
            return true
        }
    }
    private let state: Lock<State>
    private static let askedMax = 8
    private let cluster: Cluster
    private let lease: LeaseKeeper
    private let copies: CopyTracker
    private let pendingRemovals: PendingRemovals

    init(cluster: Cluster, lease: LeaseKeeper, copies: CopyTracker, pendingRemovals: PendingRemovals, bytesMax: Int) {
        (self.cluster, self.lease, self.copies, self.pendingRemovals) = (cluster, lease, copies, pendingRemovals)
        state = Lock(State(journal: CallerJournal(bytesMax: min(4 << 20, bytesMax))))
    }

    /// Entries that wait for copies.
    package var count: Int { state.withLock { $0.journal.count } }

    /// Records a write that an owner has acknowledged.
    package func note(_ key: HashedKey, of cache: UntypedCache, _ stamp: Stamp, at owner: PeerID) {
        let entry = CallerJournal.Entry(cache: cache.index, key: key.bytes, stamp: stamp)
        if !state.withLock({ $0.journal.note(entry, at: owner) }) { cluster.counters.add(.journalOverflows) }
    }

    /// For a peer whose clock goes back: what it wrote went nowhere.
    package func startOver() {
        state.withLock { state in for owner in state.journal.owners(after: nil) { _ = state.journal.take(of: owner) } }
    }

    /// Called every 100 ms and when members change: asks owners that are there how far they are, and has the next owners told of what those wrote that
    /// are gone.
    ///
    /// - Parameter wasDeclaredDead: Replays all entries, as a lapsed lease does. If connections are refused, the other members can declare
    ///   this peer dead before its lease has lapsed.
    package func tick(wasDeclaredDead: Bool = false) {
        let view = cluster.routing.view, generation = lease.generation
        let holdsLease = !wasDeclaredDead && (cluster.isObserver || lease.isHeld)
        let replayed = state.withLock { state in
            state.journal.takeEntriesToReplay(holdsLease: holdsLease, generation: generation) { view?.member($0)?.status.isPresent == true }
        }
        for entry in replayed { pendingRemovals.remember(.older(HeldKey(cache: entry.cache, bytes: entry.key), than: entry.stamp)) }
        for owner in state.withLock({ $0.journal.owners(after: $0.last) }) {
            guard state.withLock({ $0.begin(at: owner) }) else { continue }
            let isStarted = cluster.tasks.start { [self] in
                let clock = owner == cluster.me ? copies.copiedThrough : await copies.copiedThrough(at: owner)
                self.state.withLock { state in
                    if let clock { state.journal.copied(through: clock, by: owner) }
                    state.asked.remove(owner)
                }
            }
            if isStarted == nil { state.withLock { _ = $0.asked.remove(owner) } }
        }
    }
}
