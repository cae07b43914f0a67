/// Records this peer's writes until the keys' owners have replicated them (`protocol.md, "The caller's journal"`). If an owner fails before
/// replicating a write, the new owner may still have the old value. The journal then *replays* the write, which means that it asks
/// ``PendingRemovals`` to remove the old value. The write may be lost, but the old value cannot reappear.
package final class WriteJournal: Sendable {
    private struct State {
        var journal: CallerJournal
        /// The owners that are being polled. Each is polled independently, so an unresponsive one does not delay the others.
        var polling: Set<PeerID> = []  // Used only for lookups.
        /// The owner that was polled last. The next round starts after it, so that no owner is starved.
        var lastPolled: PeerID?

        /// Returns `false` if the owner is already being polled, or if too many polls are running.
        mutating func beginPoll(of owner: PeerID) -> Bool {
            guard polling.count < WriteJournal.concurrentPollsMax, !polling.contains(owner) else { return false }
            polling.insert(owner)
            lastPolled = owner
            return true
        }

        mutating func endPoll(of owner: PeerID, replicatedThrough clock: ClockReading?) {
            if let clock {
                journal.removeReplicated(through: clock, by: owner)
            }
            polling.remove(owner)
        }
    }

    private static let concurrentPollsMax = 8
    private static let inlineTrimCountMax = 256
    /// The journal's memory limit, unless the peer is configured with a lower one.
    private static let defaultBytesMax = 4 * 1024 * 1024

    private let state: Lock<State>
    private let cluster: Cluster
    private let lease: LeaseKeeper
    private let replication: ReplicationTracker
    private let pendingRemovals: PendingRemovals

    init(cluster: Cluster, lease: LeaseKeeper, replication: ReplicationTracker, pendingRemovals: PendingRemovals, bytesMax: Int) {
        self.cluster = cluster
        self.lease = lease
        self.replication = replication
        self.pendingRemovals = pendingRemovals
        state = Lock(State(journal: CallerJournal(bytesMax: min(Self.defaultBytesMax, bytesMax))))
    }

    package var count: Int { state.withLock { $0.journal.count } }

    /// The keys whose old values may still be on a replica, because a write is journaled or a removal is pending. Keys can repeat.
    var unreplicatedKeys: [OwnedKey] {
        // Read both under the journal's lock, because keys move between the journal and the pending removals.
        state.withLock { $0.journal.keys + pendingRemovals.pendingKeys }
    }

    package func record(_ key: HashedKey, of cache: CacheDescriptor, _ stamp: Stamp, isRemoval: Bool = false, at owner: PeerID) {
        let entry = CallerJournal.Entry(cache: cache.index, key: key.bytes, stamp: stamp, isRemoval: isRemoval)
        let isRecorded = state.withLock { $0.journal.record(entry, at: owner) }
        guard !isRecorded else { return }
        pendingRemovals.recordJournalOverflow(of: OwnedKey(key, of: cache), replayLimit: entry.replayLimit)
    }

    /// Empties the journal after the clock has moved backwards. The recorded writes need no replay, because they never reached other peers.
    package func reset() {
        state.withLock { state in
            for owner in state.journal.owners(after: nil) {
                _ = state.journal.take(of: owner)
            }
        }
    }

    /// Asks live owners how far they have replicated, and replays the writes of the others. Called every 100 ms.
    func tick() {
        replayOrphanedWrites()
        let owners = state.withLock { $0.journal.owners(after: $0.lastPolled) }
        for owner in owners {
            startPoll(of: owner)
        }
    }

    /// Replays the writes that were sent to owners that are gone. Call this whenever the membership changes.
    /// - Parameter wasDeclaredDead: Whether this peer was declared dead. If so, all entries are replayed, even if this peer's ownership
    ///   lease is still valid. Members can declare a peer dead before its lease lapses if their connections to it are refused.
    func replayOrphanedWrites(wasDeclaredDead: Bool = false) {
        let view = cluster.routing.view
        let generation = lease.generation
        let holdsLease = !wasDeclaredDead && (cluster.isObserver || lease.isHeld)
        state.withLock { state in
            let replayed = state.journal.takeEntriesToReplay(holdsLease: holdsLease, generation: generation) { owner in
                view?.member(owner)?.status.isPresent == true
            }
            // Queue the replays under the lock, so that `unreplicatedKeys` cannot miss them.
            for entry in replayed {
                pendingRemovals.enqueue(.older(OwnedKey(cache: entry.cache, bytes: entry.key), than: entry.replayLimit))
            }
        }
    }

    /// Asks an owner how far it has replicated, and removes the writes up to that point from the journal.
    private func startPoll(of owner: PeerID) {
        let mayPoll = state.withLock { $0.beginPoll(of: owner) }
        guard mayPoll else { return }
        if owner == cluster.me {
            endPoll(of: owner, replicatedThrough: replication.replicatedThrough)
            return
        }
        // An observer connects on demand. This poll then fails, and the next one uses the connection.
        if cluster.isObserver, cluster.directory.connection(to: owner) == nil {
            cluster.lifecycle.transport?.connect(to: owner)
        }
        replication.askForProgress(of: owner) { self.endPoll(of: owner, replicatedThrough: $0) }
    }

    /// A long journal is trimmed in a task, so that it cannot stall an event loop.
    private func endPoll(of owner: PeerID, replicatedThrough clock: ClockReading?) {
        let hasEnded = state.withLockIfAvailable { state in
            guard state.journal.count <= Self.inlineTrimCountMax else { return false }
            state.endPoll(of: owner, replicatedThrough: clock)
            return true
        }
        guard hasEnded != true else { return }

        let task = cluster.tasks.start { [self] in
            state.withLock { $0.endPoll(of: owner, replicatedThrough: clock) }
        }
        if task == nil {
            state.withLock { $0.endPoll(of: owner, replicatedThrough: nil) }
        }
    }
}
