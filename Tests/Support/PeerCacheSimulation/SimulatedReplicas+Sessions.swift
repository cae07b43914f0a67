internal import PeerCacheTestTools

/// Injects faults that every session and every increment must survive. Each fault starts only after the cluster has settled.
extension SimulatedReplicas {
    private enum Fault: CaseIterable {
        case join
        case startAlone
        case leave
        case crash
        case pause
        case partition
    }

    mutating func injectSessionFault(_ table: Table) throws {
        guard table.present.count == table.placed.count, let victim = table.placed.randomElement(using: &random) else { return }
        // If no cache has a loader, inject only leaves and crashes, so that no peer joins. Without loaders, a full store has no reloadable
        // values that it could evict first, so it evicts by recency alone. The data that a joining peer receives could then evict a session
        // that is still in use.
        let faults: [Fault] = scenario.hasLoaders ? Fault.allCases : [.leave, .crash]
        let duration = Int64.random(in: 1_200_000_000..<3_500_000_000, using: &random)
        checkSessionCopies()
        switch faults.randomElement(using: &random) {
        case .join where table.placed.count < 6:
            try join(table)
        case .startAlone where table.placed.count < 6:
            try addPeer()
            let newcomer = peers.count - 1
            peers[newcomer].isSearching = Bool.random(using: &random)
            pendingMembershipChanges = pendingMembershipChanges + 1
            statistics.joins = statistics.joins + 1
            statistics.isolatedJoins = statistics.isolatedJoins + 1
            publish(placed: [newcomer], present: [newcomer], isIsolated: true)
            queue.push(.mergeGroup([newcomer]), at: now + duration)
        case .leave where table.placed.count > 3:
            pendingMembershipChanges += 1
            leave(victim)
        case .crash where table.placed.count > 3:
            crash(victim, table)
        case .pause:
            statistics.pauses += 1
            stall = Stall(peer: victim, end: now + duration)
            lose(victim, for: duration)
        case .partition:
            statistics.splits += 1
            side[victim] = 1
            lose(victim, for: duration)
        default:
            break
        }
    }

    private mutating func lose(_ victim: Int, for duration: Int64) {
        trace?("\(now / 1_000_000) peer \(victim) is \(side[victim] == 0 ? "paused" : "cut off")")
        pendingMembershipChanges += 1
        queue.push(.declareDead(victim), at: now + Self.failureDetection)
        // A paused peer runs for a moment before it hears that it was declared dead.
        queue.push(.rejoin(victim), at: now + duration + 150_000_000)
    }

    mutating func declareDead(_ victim: Int) {
        guard let others = table?.placed.filter({ $0 != victim }) else { return }
        if side[victim] != 0 {
            publish(placed: [victim], present: [victim])
        }
        publish(placed: others, present: others)
    }

    mutating func rejoin(_ victim: Int) {
        guard let members = table.map({ $0.placed + [victim] }) else { return }
        side[victim] = 0
        stall = nil
        pendingMembershipChanges = pendingMembershipChanges - 1
        handleDeclaredDead(victim)
        publish(placed: members, present: members)
    }

    /// Checks that in a settled cluster every replica has all active sessions, and that no replica has a logged-out session.
    mutating func checkSessionCopies() {
        guard let table, scenario.sessions > 0, problem == nil else { return }
        for (number, count) in counts.enumerated().suffix(scenario.sessions) where count.acknowledgedCount > 0 {
            let key = scenario.keys + number
            guard count.logout != .unknown, now - count.changedAt > 100_000_000 else { continue }
            for replica in replicas(of: key, by: table.placement).compactMap(index(of:))
            where (storedEntry(replica, key)?.row == nil) != (count.logout == .acknowledged) {
                let text = count.logout == nil ? "is missing" : "is back after its logout"
                problem = "session \(key) \(text) at peer \(replica), at \(now / 1_000_000) ms"
            }
        }
    }
}
