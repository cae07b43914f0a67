import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates the two mechanisms that protect a write if its owner crashes. First, several replicas can acknowledge the write. Second, each
/// caller keeps its writes in a journal until they are replicated.
///
/// The simulator drives the library's `CallerJournal` and `ReplicationProgress` in the same way as `ReplicationTracker` and `WriteJournal`
/// do.
extension SimulatedReplicas {
    /// A period during which a peer processes no events.
    struct Stall {
        let peer: Int
        let end: Int64
    }

    struct PendingWrite {
        let caller: Int
        let stamp: Stamp
        let leaseGeneration: UInt64
        let isRequired: Bool
        var confirmations: WriteConfirmations
    }

    struct ReplicationTracking {
        var progress = ReplicationProgress()
        var journal = CallerJournal()
        /// The replicas that have yet to confirm the writes of the current round, or nil if no round is pending.
        var pendingReplicas: [Int]?
    }

    // MARK: Crashes

    func stallEnd(_ index: Int) -> Int64? {
        stall.flatMap { $0.peer == index && now < $0.end ? $0.end : nil }
    }

    /// Schedules a crash and stalls another peer, so that the victim's last messages may reach only some replicas.
    mutating func scheduleCrash(_ victim: Int, _ table: Table) {
        let others = table.placed.filter { $0 != victim }
        guard let other = others.randomElement(using: &random) else { return }
        stall = Stall(peer: other, end: now + Int64.random(in: 50_000_000..<900_000_000, using: &random))
        trace?("\(now / 1_000_000) peer \(other) stands still")
        queue.push(.crash(victim), at: now + Int64.random(in: 20_000_000..<400_000_000, using: &random))
    }

    // MARK: Acknowledgements

    /// Handles a replica's response to a replicated write.
    /// - Parameter stamp: Identifies the attempt that the response belongs to. A write can have several attempts, because a caller that
    ///   gets no response retries at another owner.
    mutating func handleReplicated(
        _ id: OperationID,
        _ key: Int,
        _ stamp: Stamp,
        _ response: WriteConfirmations.Response,
        by replica: Int,
        to owner: Int
    ) {
        if response == .missed {
            peers[owner].machine.markDirty(slot(key), at: peers[replica].id)
        }
        guard var write = unconfirmed[id], write.stamp == stamp else { return }
        write.confirmations.record(isConfirmed: response == .confirmed)
        unconfirmed[id] = write.confirmations.isFinished ? nil : write
        guard write.confirmations.isFinished else { return }
        guard peers[owner].isAlive, write.confirmations.isConfirmed || !write.isRequired else {
            return handleLostRequest(id)
        }
        let generation = peers[owner].lease.generation
        guard OwnerWrite.mayAcknowledge(storedIn: write.leaseGeneration, current: generation, holdsLease: holdsLease(owner)) else {
            return handleLostRequest(id)
        }
        send(owner, write.caller, .written(id, stamp, isIsolated: false))
    }

    // MARK: The journal

    mutating func recordInJournal(_ operation: Operation, _ stamp: Stamp, at owner: Int) {
        guard CallerJournal.isNeeded(ackedBy: ackedBy(of: operation.key), copies: scenario.copies[cache(of: operation.key)]) else { return }
        let entry = CallerJournal.Entry(cache: id(operation.key).cache, key: Array("\(operation.key)".utf8), stamp: stamp)
        if !peers[operation.caller].replication.journal.record(entry, at: peers[owner].id) {
            problem = "a journal is full"
        }
    }

    /// Runs a peer's replication checks, every 100 ms.
    ///
    /// The peer has two roles. As an owner, it checks that the replicas have received its writes. As a caller, it keeps a journal of its
    /// writes, and asks their owners whether those writes have been replicated. If an owner departed before it replicated a write, the peer
    /// sends the journal entry to the key's new owner.
    mutating func trackReplication(_ index: Int) {
        guard peers[index].isAlive else { return }
        queue.push(.trackReplication(index), at: now + 100_000_000)
        guard stallEnd(index) == nil, peers[index].version >= 0 else { return }
        peers[index].replication.progress.beginRound(clock: makeStamp(index, above: .zero).clock)
        if peers[index].replication.pendingReplicas == nil, let sent = peers[index].replication.progress.sentInRound {
            let replicaIndices = sent.compactMap { sent in peers.firstIndex { $0.id == sent.replica } }
            peers[index].replication.pendingReplicas = replicaIndices
            for replica in replicaIndices {
                send(index, replica, .requestProgress(isRound: true))
            }
            endRound(index)
        }
        replayJournal(index, holdsLease: holdsLease(index))
        for owner in peers[index].replication.journal.owners(after: nil).compactMap(self.index(of:)) {
            send(index, owner, .requestProgress(isRound: false))
        }
    }

    private mutating func replayJournal(_ index: Int, holdsLease: Bool) {
        let present = tables[peers[index].version].present.map { peers[$0].id }
        let generation = peers[index].lease.generation
        let entries = peers[index].replication.journal.takeEntriesToReplay(
            holdsLease: holdsLease,
            generation: generation,
            isPresent: present.contains
        )
        for entry in entries {
            replay(index, entry, 0)
        }
    }

    /// Tells a peer that the cluster has declared it dead.
    mutating func handleDeclaredDead(_ index: Int) {
        step(index, .returned)
        if peers[index].version >= 0 {
            replayJournal(index, holdsLease: false)
        }
    }

    /// - Parameter clock: The other peer's replication progress, or nil if it did not respond.
    mutating func handleProgress(_ index: Int, _ other: Int, through clock: UInt64?, isRound: Bool) {
        guard isRound else {
            return peers[index].replication.journal.removeReplicated(through: clock ?? 0, by: peers[other].id)
        }
        let missed = peers[index].replication.progress.recordCheck(of: peers[other].id, isAnswered: clock != nil, connectionCount: 1)
        for slot in missed?.slots ?? [] {
            peers[index].machine.markDirty(slot, at: peers[other].id)
        }
        peers[index].replication.pendingReplicas?.removeAll { $0 == other }
        endRound(index)
    }

    private mutating func endRound(_ index: Int) {
        guard peers[index].replication.pendingReplicas?.isEmpty == true else { return }
        peers[index].replication.progress.endRound(hasUnreportedMisses: peers[index].machine.dirtyCount > 0)
        peers[index].replication.pendingReplicas = nil
    }

    mutating func replay(_ index: Int, _ entry: CallerJournal.Entry, _ tries: Int) {
        guard peers[index].isAlive else { return }
        let key = entry.key.withUnsafeBytes(Self.key)
        let owner = peers[index].placement.owner(of: slot(key)).flatMap { id in peers.firstIndex { $0.id == id } }
        if let owner {
            send(index, owner, .removeOlder(entry, tries: tries))
        }
    }

    mutating func removedOlder(_ index: Int, _ entry: CallerJournal.Entry, _ tries: Int, isDone: Bool) {
        if isDone, CallerJournal.isReplayFinal(isObserver: false, holdsLease: holdsLease(index)) {
            statistics.replays += 1
            return
        }
        if tries < 1_000 {
            queue.push(.replay(index, entry, tries: tries + 1), at: now + 20_000_000)
        }
    }

    /// Applies a replayed journal entry at the key's owner. Returns false if this peer does not currently serve the key.
    mutating func removeOlder(_ index: Int, _ entry: CallerJournal.Entry) -> Bool {
        let key = entry.key.withUnsafeBytes(Self.key)
        guard admitRequest(index, key) else { return false }
        var write = OwnerWrite(removingOlderThan: entry.stamp)
        let (result, stamp) = put(index, key, nil, &write)
        if case .replicate = write.next(after: result, others: 1) {
            replicate(index, key, stamp, nil)
        }
        return true
    }
}
