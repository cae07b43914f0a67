import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore

/// The invariants that are checked after a crash and at the end of a run.
extension SimulatedReplicas {
    /// Checks that every replica in a settled cluster has all acknowledged writes. The cluster must not rely on anti-entropy to deliver a
    /// missing write, because the replicas that have the write could leave before anti-entropy runs.
    mutating func checkReplicas() {
        guard scenario.requiresDurability, let table, problem == nil else { return }
        statistics.checks += 1
        for key in durableStamps.indices where durableStamps[key] > .zero && now - acknowledgedAt[key] > Self.replicationDelayMax {
            for replica in replicas(of: key, by: table.placement).compactMap({ id in peers.firstIndex { $0.id == id } }) {
                let stamp = storedEntry(replica, key)?.stamp ?? .zero
                if stamp >= durableStamps[key] {
                    continue
                }
                problem =
                    "key \(key), \(scenario.copies[cache(of: key)]) copies: peer \(replica) holds \(stamp), and \(durableStamps[key]) "
                    + "was confirmed, at \(now / 1_000_000) ms"
            }
            replicatedStamps[key] = durableStamps[key]
        }
    }

    /// The maximum time, in nanoseconds, until a write reaches a replica or the sender learns that delivery has failed.
    private static let replicationDelayMax: Int64 = 10_000_000

    /// Updates the checks' expectations after a crash. If only the crashed peer had a key's latest write, the checks expect the newest
    /// surviving write instead.
    ///
    /// A single crash must not lose a fully replicated write, so this method reports such a loss as a failure. With `ackedBy: 1`, the loss
    /// is accepted if slots were moving at the time of the crash. During a move, the old replicas may drop their data before the new
    /// replicas have received it.
    mutating func discardLostWrites(with victim: Int) {
        let isSettled = table.map { self.isSettled($0) } ?? false
        for key in durableStamps.indices where durableStamps[key] > .zero {
            let isStored = peers.indices.contains { peers[$0].isAlive && (storedEntry($0, key)?.stamp ?? .zero) >= durableStamps[key] }
            let wasReplicated = scenario.ackedBy > 1 || (isSettled && replicatedStamps[key] >= durableStamps[key])
            if wasReplicated, !isStored, scenario.copies[cache(of: key)] > 1, scenario.requiresDurability {
                problem = "key \(key): all copies of \(durableStamps[key]) are lost with peer \(victim), at \(now / 1_000_000) ms"
            }
            if !wasReplicated || !isStored {
                durableStamps[key] = .zero
            }
            replicatedStamps[key] = .zero
        }
        for key in acknowledgedStamps.indices
        where latestKnownStamp(victim, key) >= acknowledgedStamps[key] && !isKnown(key, acknowledgedStamps[key]) {
            trace?("\(now / 1_000_000) key \(key): \(acknowledgedStamps[key].clock) is lost")
            acknowledgedStamps[key] = peers.indices.filter { peers[$0].isAlive }.map { latestKnownStamp($0, key) }.max() ?? .zero
            acknowledgedVersions[key] = 0
        }
    }

    /// Whether every slot is available on as many peers as each cache requires.
    private func isFullyReplicated(_ table: Table) -> Bool {
        let indices = table.placement.members.map { member in peers.firstIndex { $0.id == member.id } ?? 0 }
        return Slot.all.allSatisfy { slot in
            table.placement.peerIndices(of: slot, copies: scenario.copies.max() ?? 0).allSatisfy { member in
                let peer = indices[Int(member)]
                return peers[peer].store.isStored(slot) && peers[peer].availability[slot.index] != .unavailable
            }
        }
    }

    /// Checks that the replicas agree, that no replication work is pending, and that no stale value remains.
    mutating func checkEnd() {
        guard let table else { return }
        for index in table.present where peers[index].isAlive {
            let machine = peers[index].machine
            if machine.unsettledCount + machine.pendingHandoffCount + machine.dirtyCount > 0 {
                problem =
                    "peer \(index): \(machine.unsettledCount) slots unsettled, \(machine.pendingHandoffCount) owed, \(machine.dirtyCount) dirty at the end"
            }
            if let violation = peers[index].store.checkInvariants() {
                problem = "peer \(index): \(violation)"
            }
        }
        if scenario.surges, problem == nil, !isFullyReplicated(table) {
            problem = "a slot is missing a replica"
        }
        checkReplicas()
        checkCounts()
        checkSessionCopies()
        for key in 0..<scenario.keys {
            guard let any = table.placed.first else { return }
            let replicaIndices = replicas(of: key, by: peers[any].placement).compactMap { id in peers.firstIndex { $0.id == id } }
            let stamps = replicaIndices.map { storedEntry($0, key)?.stamp }
            // If a replica missed a removal without anyone noticing, the replicas may end up with different tombstones for the key.
            // Anti-entropy does not repair this, because it skips entries near the eviction watermark.
            let differOnlyInRemovals = scenario.silentLosses > 0 && replicaIndices.allSatisfy { storedEntry($0, key)?.row == nil }
            if Set(stamps.compactMap { $0 }).count > 1, !differOnlyInRemovals {
                problem = "key \(key): replicas \(replicaIndices) differ: \(stamps)"
            }
            // Check that no overwritten value has come back. With `ackedBy: 1`, the latest writes can be lost if their owner is cut off.
            // The other replicas then still have the values that those writes replaced. Each caller keeps a journal of its writes so that
            // it can remove such values.
            for (replica, stamp) in zip(replicaIndices, stamps) where scenario.sessions == 0 {
                // If a write is lost, the caller replays its journal entry as a tombstone. The tombstone's stamp is just below the stamp of
                // the lost write, so accept that stamp too.
                guard let stamp,
                    stamp < (scenario.splits || scenario.pauses ? acknowledgedStamps[key].predecessor : acknowledgedStamps[key])
                else { continue }
                // A replica may keep an outdated tombstone because it missed a later write. It normally receives that write during a
                // repair, or when a partition heals. However, the written value is not sent if it has already expired or been removed by
                // tag. The outdated tombstone is then harmless, because all replicas return a miss.
                let mayBeUndelivered = scenario.silentLosses > 0 || scenario.splits && (scenario.tags > 0 || scenario.expires)
                if mayBeUndelivered, replicaIndices.allSatisfy({ storedEntry($0, key)?.row == nil }) {
                    continue
                }
                problem = "key \(key): peer \(replica) holds \(stamp) at the end, but \(acknowledgedStamps[key]) was acknowledged"
            }
            // Skip the version check after partitions. The clocks of the two sides differ, so an older version may have the higher stamp.
            guard !scenario.splits, let owner = replicaIndices.first, let row = storedEntry(owner, key)?.row,
                row < acknowledgedVersions[key]
            else {
                continue
            }
            problem = "key \(key): version \(row) is stored at the end, but \(acknowledgedVersions[key]) was written"
        }
    }
}
