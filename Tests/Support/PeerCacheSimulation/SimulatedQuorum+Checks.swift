internal import PeerCacheProtocol

/// The checks at the end of a run.
extension SimulatedQuorum {
    mutating func checkEnd() {
        checkHistories()
        let nonVoting = peers.filter(\.isAlive).reduce(0) { $0 + $1.machine.nonVotingCount }
        if nonVoting == 0 || problem != nil {
            return
        }
        statistics.nonVotingRuns += 1
        // Slots must become available again unless too many voters crashed. How many crashes are tolerable depends on the number of voters,
        // so compute that limit for every member table of the run.
        let toleratedCrashes = tables.map { table in
            let n = min(scenario.quorumSizes.copies, table.members.count)
            return n - scenario.quorumSizes.sealQuorum(of: n)
        }
        // A new voter must find out which peers voted on the slot before. Only a peer that has voted can tell it. If a live peer has never
        // voted, a slot may therefore stay unavailable even though there is no bug.
        let allHaveVoted = peers.allSatisfy { !$0.isAlive || $0.hasVoted }
        if crashed <= toleratedCrashes.min() ?? 0, allHaveVoted, scenario.mutant == nil {
            problem = "\(nonVoting) slots are still not voting"
        }
    }

    /// Checks that the history of each key is linearizable.
    mutating func checkHistories() {
        for key in keys.indices {
            var history = RegisterHistory()
            for operation in operations where operation.key == key && operation.caller >= 0 {
                switch operation.work {
                case .write(let value):
                    guard operation.stamp != nil else { continue }  // The write had no effect.
                    history.events.append(.init(.write(value), start: operation.started, end: operation.ended ?? .max))
                case .read:
                    if let hit = operation.hit, let ended = operation.ended {
                        history.events.append(.init(.read(hit), start: operation.started, end: ended))
                    }
                case .load:
                    if let value = operation.content.value {
                        history.events.append(.init(.write(value), start: operation.started, end: .max))
                    }
                    if let hit = operation.hit, let ended = operation.ended {
                        history.events.append(.init(.read(hit), start: operation.started, end: ended))
                    }
                }
            }
            if !history.isLinearizable {
                problem = "key \(key): the history is not linearizable: \(history.events)"
                return
            }
        }
    }
}
