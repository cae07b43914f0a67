/// Simulates several peers joining or leaving within a few hundred milliseconds.
extension SimulatedReplicas {
    private static let peersMax = 9

    mutating func surge(_ placed: [Int]) {
        let count = Int.random(in: 2...5, using: &random)
        if Bool.random(using: &random) {
            join(min(count, Self.peersMax - placed.count - pendingMembershipChanges))
        } else if pendingMembershipChanges == 0 {
            for leaver in placed.shuffled(using: &random).prefix(max(0, min(count, placed.count - 2))) {
                pendingMembershipChanges += 1
                statistics.surges += 1
                queue.push(.leave(leaver), at: randomTime(400))
            }
        }
    }

    private mutating func randomTime(_ milliseconds: Int64) -> Int64 {
        now + Int64.random(in: 0..<milliseconds * 1_000_000, using: &random)
    }

    /// Starts `count` peers, either individually or in groups that find each other before they find the cluster.
    private mutating func join(_ count: Int) {
        var remaining = count
        while remaining > 0 {
            let group = Bool.random(using: &random) ? 1 : Int.random(in: 1...remaining, using: &random)
            remaining -= group
            pendingMembershipChanges += group
            statistics.surges += group
            queue.push(.start(group), at: randomTime(400))
        }
    }

    mutating func start(_ count: Int) throws {
        let group = Array(peers.count..<peers.count + count)
        for _ in group {
            try addPeer()
        }
        statistics.joins += count
        if count == 1, Bool.random(using: &random) {
            return mergeGroup(group)
        }
        // Until the new peers find the cluster, they form a separate group that owns all slots and has no entries.
        statistics.isolatedJoins += count
        publish(placed: group, present: group, isIsolated: true)
        queue.push(.mergeGroup(group), at: randomTime(800))
    }

    mutating func mergeGroup(_ group: [Int]) {
        pendingMembershipChanges -= group.count
        guard let table else { return }
        publish(placed: table.placed + group, present: table.present + group)
    }

    mutating func leave(_ index: Int) {
        pendingMembershipChanges -= 1
        guard let table, peers[index].isAlive, table.placed.contains(index), table.placed.count > 1 else { return }
        statistics.leaves += 1
        peers[index].leavesAt = now + 500_000_000
        publish(placed: table.placed.filter { $0 != index }, present: table.present)
    }
}
