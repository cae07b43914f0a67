import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates joins, departures, crashes and partitions, and the delay until other peers learn of them.
extension SimulatedReplicas {
    mutating func addPeer() throws {
        let id = PeerID(high: UInt64.random(in: 1 ... .max, using: &random), low: UInt64.random(in: 1 ... .max, using: &random))
        let store = try ByteStore(limit: 2 << 20, policy: scenario.policy, shards: 1)
        var configuration = ReplicaConfiguration()
        configuration.transferBytesPerSecond = 1 << (scenario.surges ? Int.random(in: 20...30, using: &random) : 30)
        configuration.repairCycle = .seconds(8)
        for cache in scenario.copies.indices {
            let index = try store.register("\(cache)")
            store.setWatermarkIsolated(true, index)
            guard isReloadable(cache: cache) else { continue }
            if scenario.expires {
                store.setStaleWindow(index, ticks: Self.staleWindowTicks)
            }
            if scenario.hasLoaders, scenario.mutant != .evictsWithoutPreference {
                try store.setReloadable(index)
            }
        }
        peers.append(
            Peer(
                id: id,
                machine: ReplicaMachine(configuration, me: id),
                store: store,
                lease: OwnershipLease(
                    me: id,
                    duration: Self.leaseDuration,
                    writeDuration: Self.writeLeaseDuration,
                    isolationTimeout: isolationTimeout
                ),
                offset: UInt64.random(in: 0..<400, using: &random)
            )
        )
        side.append(0)
        peers[peers.count - 1].startClock = reading(peers.count - 1)
        queue.push(.tick(peers.count - 1), at: now + 1)
        queue.push(.trackReplication(peers.count - 1), at: now + 100_000_000)
    }

    /// The latest member table of the main cluster. Tables of new peers that have not found the cluster yet are ignored.
    var table: Table? { tables.last { !$0.isIsolated } }

    func isIsolated(_ index: Int) -> Bool {
        peers[index].version >= 0 && tables[peers[index].version].isIsolated
    }

    /// Whether a new peer has stopped searching for the main cluster and is running a separate cluster.
    func hasFoundedOwnGroup(_ index: Int) -> Bool {
        isIsolated(index) && !peers[index].isSearching
    }

    mutating func publish(placed: [Int], present: [Int], isIsolated: Bool = false, digest: UInt64? = nil) {
        let members = placed.map { PlacementMember(id: peers[$0].id, started: peers[$0].startClock) }
        guard let placement = try? Placement.build(members: members, digest: digest ?? UInt64(tables.count) + 1, ranks: 7) else { return }
        tables.append(Table(placed: placed, present: present, isIsolated: isIsolated, placement: placement))
        trace?("\(now / 1_000_000) table \(tables.count - 1): \(placed) placed, \(present) there")
        let version = tables.count - 1
        for peer in present {
            queue.push(.learn(peer, version: version), at: now + Int64.random(in: 0..<150_000_000, using: &random))
        }
    }

    mutating func learn(_ index: Int, _ version: Int) {
        guard peers[index].isAlive, version > peers[index].version else { return }
        let table = tables[version]
        peers[index].version = version
        defer { updateLeaseMembers(index, table) }
        // The new table may have the same placement as the peer's current table. For example, a paused peer misses the table in which it
        // was removed. It then receives the table in which it was added back.
        if table.placement.digest == peers[index].placement.digest {
            return
        }
        trace?("\(now / 1_000_000) peer \(index) learns table \(version)")
        let present = table.present.filter { $0 != index && peers[$0].isAlive }.map { peers[$0].id }.sorted()
        step(index, .placement(table.placement, present: present, copies: Set(scenario.copies).sorted()), table.placement)
    }

    mutating func change() throws {
        if isSplit {
            return heal()
        }
        if let pause {
            return resume(pause)
        }
        guard started < scenario.operations, scenario.silentLosses == 0 else { return }
        queue.push(.change, at: now + Int64(Int.random(in: scenario.changeInterval, using: &random)) * 1_000_000)
        guard let table, !scenario.prefillsKeys || started > scenario.keys else { return }
        if scenario.waitsUntilSettled || scenario.surges {
            let isSettled = isSettled(table)
            if isSettled, scenario.surges {
                checkReplicas()
            }
            if scenario.waitsUntilSettled, !isSettled {
                return
            }
        }
        if scenario.sessions > 0 {
            return try injectSessionFault(table)
        }
        if scenario.surges, Int.random(in: 0..<4, using: &random) > 0 {
            return surge(table.placed)
        }
        if table.present.count != table.placed.count {
            return
        }
        if scenario.pauses {
            return pause(table.placed)
        }
        if scenario.splits, Bool.random(using: &random) {
            return split(table.placed)
        }
        let isReplaced = table.placed.count < scenario.peers
        switch scenario.ackedBy > 1 ? (isReplaced ? 0 : 2) : Int.random(in: 0..<(scenario.crashes ? 3 : 2), using: &random) {
        case 0 where table.placed.count < 7:
            try join(table)
        case 1 where table.placed.count > 2:
            guard let leaver = table.placed.randomElement(using: &random) else { return }
            statistics.leaves += 1
            peers[leaver].leavesAt = now + 500_000_000
            publish(placed: table.placed.filter { $0 != leaver }, present: table.present)
        case 2 where table.placed.count > 2:
            guard let victim = table.placed.randomElement(using: &random) else { return }
            if scenario.ackedBy > 1 {
                return scheduleCrash(victim, table)
            }
            crash(victim, table)
        default:
            break
        }
    }

    mutating func join(_ table: Table) throws {
        try addPeer()
        statistics.joins += 1
        publish(placed: table.placed + [peers.count - 1], present: table.present + [peers.count - 1])
    }

    mutating func crash(_ victim: Int, _ table: Table) {
        statistics.crashes += 1
        peers[victim].isAlive = false
        trace?("\(now / 1_000_000) peer \(victim) crashes")
        peers[victim].hasCrashed = true
        if scenario.ackedBy > 1 {
            peers[victim].cutFrom = Set(table.placed.filter { stall?.peer == $0 || Bool.random(using: &random) })
        }
        discardLostWrites(with: victim)
        now += Self.failureDetection
        publish(placed: table.placed.filter { $0 != victim }, present: table.present.filter { $0 != victim })
    }

    func isSettled(_ table: Table) -> Bool {
        pendingMembershipChanges == 0
            && table.present.allSatisfy {
                let machine = peers[$0].machine
                return peers[$0].placement.digest == table.placement.digest
                    && machine.unsettledCount + machine.pendingHandoffCount + machine.dirtyCount == 0
            }
    }

    /// Partitions the network. Each side soon declares the other dead.
    private mutating func split(_ members: [Int]) {
        isSplit = true
        splitAt = now
        // Stop expecting writes from the last 10 ms to survive, because they may not have reached their replicas yet.
        for key in acknowledgedStamps.indices where now - acknowledgedAt[key] < 10_000_000 {
            acknowledgedStamps[key] = .zero
        }
        statistics.splits += 1
        for index in members {
            side[index] = Int.random(in: 0..<2, using: &random)
        }
        now += Self.failureDetection
        for part in 0..<2 {
            let members = members.filter { side[$0] == part }
            if !members.isEmpty {
                publish(placed: members, present: members)
            }
        }
    }

    private mutating func heal() {
        queue.push(.change, at: now + Int64(Int.random(in: scenario.changeInterval, using: &random)) * 1_000_000)
        isSplit = false
        let members = peers.indices.filter { peers[$0].isAlive }
        // A peer that learns that it was declared dead treats its entries as possibly stale.
        for index in members {
            queue.push(.returned(index), at: now + Int64.random(in: 0..<150_000_000, using: &random))
        }
        for index in side.indices {
            side[index] = 0
        }
        publish(placed: members, present: members)
    }

    mutating func leaveIfDone(_ index: Int) {
        guard let at = peers[index].leavesAt, now >= at, let table, peers[index].placement.digest == table.placement.digest else { return }
        guard peers[index].machine.pendingHandoffCount + peers[index].machine.dirtyCount == 0 || now - at > 20_000_000_000 else { return }
        peers[index].leavesAt = nil
        peers[index].isAlive = false
        publish(placed: table.placed, present: table.present.filter { $0 != index })
    }
}
