internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// Simulates a paused process. The other peers declare the paused peer dead and continue without it. When the peer resumes, it does not
/// know that it was declared dead. The cluster then returns to the placement from before the pause.
extension SimulatedReplicas {
    struct Pause {
        let peer: Int
        /// Whether the peer's state machine stops as well. Otherwise only its connections stall.
        let stopsStateMachine: Bool
        let end: Int64
    }

    /// Messages sent within this many nanoseconds before a connection breaks may be lost.
    private static let inFlightWindow: Int64 = 200_000_000

    mutating func pause(_ members: [Int]) {
        guard let peer = members.randomElement(using: &random) else { return }
        statistics.pauses += 1
        side[peer] = 1
        trace?("\(now / 1_000_000) peer \(peer) stands still")
        for key in acknowledgedAt.indices where now - acknowledgedAt[key] < Self.inFlightWindow && isOwner(peer, key) {
            for replica in replicas(of: key, by: peers[peer].placement) {
                peers[peer].machine.markDirty(slot(key), at: replica)
            }
        }
        for key in durableStamps.indices where isOwner(peer, key) {
            allowLossIfUnreplicated(peer, has: key)
        }
        now += Self.failureDetection
        pause = Pause(
            peer: peer,
            stopsStateMachine: Bool.random(using: &random),
            end: now + Int64.random(in: 150_000_000..<1_500_000_000, using: &random)
        )
        let others = members.filter { $0 != peer }
        publish(placed: others, present: others)
    }

    /// Allows the owner's latest write to be lost if no other replica has received it. Such a loss can happen with `ackedBy: 1`.
    ///
    /// Even if the write is lost, the key's previous value must not come back. The checks expect the caller's journal to replace the
    /// previous value with a tombstone. The tombstone's stamp is just below the stamp of the lost write.
    mutating func allowLossIfUnreplicated(_ owner: Int, has key: Int) {
        guard scenario.ackedBy == 1, now - acknowledgedAt[key] < Self.inFlightWindow, storedEntry(owner, key)?.stamp == durableStamps[key]
        else { return }
        let isReplicated = peers.indices.contains {
            $0 != owner && peers[$0].isAlive && (storedEntry($0, key)?.stamp ?? .zero) >= durableStamps[key]
        }
        if !isReplicated {
            durableStamps[key] = durableStamps[key].predecessor
        }
    }

    mutating func resume(_ pause: Pause) {
        guard now >= pause.end, let table else {
            return queue.push(.change, at: pause.end)
        }
        queue.push(.change, at: now + Int64(Int.random(in: scenario.changeInterval, using: &random)) * 1_000_000)
        trace?("\(now / 1_000_000) peer \(pause.peer) is back")
        self.pause = nil
        side[pause.peer] = 0
        for key in durableStamps.indices {
            let replicaIndices = replicas(of: key, by: table.placement).compactMap { id in peers.firstIndex { $0.id == id } }
            let isStored = replicaIndices.allSatisfy { index in
                storedEntry(index, key).map { $0.row != nil && $0.stamp >= durableStamps[key] } ?? false
            }
            stampsAtResume[key] = isStored ? durableStamps[key] : .zero
        }
        let members = table.placed + [pause.peer]
        publish(placed: members, present: members, digest: peers[pause.peer].placement.digest)
        // The resumed peer first learns that it was declared dead. It gets its slots back some time later.
        queue.push(.returned(pause.peer), at: now)
    }

    /// Called when a read misses at the owner. Reports a failure if the owner should have had an acknowledged write for the key.
    mutating func checkMiss(_ index: Int, _ key: Int) {
        // In a scenario with derived values, an existing row may have been invalidated, so a miss proves nothing.
        guard scenario.levels == 1 else { return }
        if scenario.ackedBy > 1, !isBeingWritten[key], rows[key].exists, rows[key].version == acknowledgedVersions[key],
            durableStamps[key] > .zero
        {
            problem = "key \(key): its owner \(index) lacks a write that two replicas acknowledged, at \(now / 1_000_000) ms"
        }
        guard pause == nil, rows[key].exists, stampsAtResume[key] > .zero, stampsAtResume[key] == durableStamps[key], isServing(index, key)
        else { return }
        problem =
            "key \(key): all replicas had \(durableStamps[key]) during a peer's pause, but owner \(index) has no entry, at \(now / 1_000_000) ms"
    }
}
