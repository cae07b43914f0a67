import PeerCacheCore
internal import PeerCacheTestTools

/// Simulates counters and sessions, which are keys without a data source.
///
/// Counters are incremented by `update`, and every acknowledged increment must count exactly once. A session is modelled as a counter too:
/// the login increments it once, requests read it, and the logout removes it.
extension SimulatedReplicas {
    enum SessionUse {
        case increment
        case read
        case logout
    }

    struct Count {
        enum Logout {
            case unknown
            case acknowledged
        }

        /// The number of acknowledged increments, and the number of increments whose outcome is unknown.
        var acknowledgedCount = 0
        var indeterminate = 0
        var logout: Logout?
        var changedAt: Int64 = 0
    }

    /// Whether every acknowledged increment must survive. With `ackedBy: 1`, crashes and partitions may lose increments.
    private var requiresAllIncrements: Bool { scenario.sessions > 0 || scenario.requiresDurability && !scenario.allowsStaleReads }

    // MARK: Callers

    mutating func beginCount() {
        let candidates = scenario.sessions > 0 ? Array(peers.indices) : table?.placed ?? []
        let callers = candidates.filter { index in
            peers[index].isAlive && peers[index].version >= 0 && stallEnd(index) == nil && (scenario.sessions > 0 || !isIsolated(index))
        }
        guard let caller = callers.randomElement(using: &random) else { return }
        // Sometimes start two operations at once, so that they conflict.
        for _ in 0..<Int.random(in: 1...2, using: &random) {
            let number = Int.random(in: counts.indices, using: &random)
            guard let use = chooseUse(of: number, by: caller) else { continue }
            if use == .logout {
                counts[number].logout = .unknown
            }
            lastOperation += 1
            operations[lastOperation] = Operation(
                key: scenario.keys + number,
                caller: caller,
                isRead: use == .read,
                minimumVersion: counts[number].acknowledgedCount,
                use: use
            )
            queue.push(.begin(lastOperation), at: now)
        }
    }

    private mutating func chooseUse(of number: Int, by caller: Int) -> SessionUse? {
        let count = counts[number]
        // An isolated peer is one that has not found the cluster yet. Do not let such a peer create a key. The cluster would have no entry
        // for that key, so the isolated peer's value would survive the merge.
        if count.acknowledgedCount == 0 {
            return isIsolated(caller) ? nil : .increment
        }
        if number < scenario.counters {
            return .increment
        }
        // An isolated peer's clock may be behind the cluster's. Wait a second after the login, so that the logout gets the higher stamp.
        if isIsolated(caller), count.logout == nil, now - count.changedAt > 1_000_000_000, Int.random(in: 0..<40, using: &random) == 0 {
            return .logout
        }
        // If the other caches have loaders, never read half of the sessions. These idle sessions must survive too, because the store must
        // evict reloadable values first.
        return count.logout != nil || scenario.hasLoaders && number.isMultiple(of: 2) ? nil : .read
    }

    mutating func handleVersionedValue(_ id: OperationID, _ row: Int?, _ seen: Stamp, by owner: Int, isIsolated: Bool) {
        guard let operation = operations[id] else { return }
        if row ?? 0 < operation.minimumVersion, requiresAllIncrements, !isIsolated, counts[operation.key - scenario.keys].logout == nil {
            problem =
                "counter \(operation.key) is \(row ?? 0) at peer \(owner), after \(operation.minimumVersion) increments, at \(now / 1_000_000) ms"
        }
        guard operation.use == .increment else {
            statistics.sessionReads += 1
            operations[id] = nil
            return
        }
        operations[id]?.isWriting = true
        send(operation.caller, owner, .write(id, key: operation.key, row: (row ?? 0) + 1, seen: seen))
    }

    mutating func recordAcknowledged(_ operation: Operation, isIsolated: Bool) {
        let number = operation.key - scenario.keys
        counts[number].changedAt = now
        if isIsolated {
            statistics.isolatedWrites += 1
        }
        if operation.use == .logout {
            counts[number].logout = .acknowledged
        } else if !isIsolated {
            // Count an increment only if it happened in the main cluster. An isolated peer does not have the counter's value, so it starts
            // from zero.
            counts[number].acknowledgedCount += 1
            statistics.increments += 1
        }
    }

    // MARK: Owners

    mutating func handleVersionedRead(_ index: Int, _ caller: Int, _ id: OperationID, _ key: Int) {
        guard admitRequest(index, key, from: caller) else {
            return send(index, caller, .notOwner(id))
        }
        send(index, caller, .versionedValue(id, row: read(index, key), latestKnownStamp(index, key), isIsolated: hasFoundedOwnGroup(index)))
    }

    // MARK: Final checks

    mutating func checkCounts() {
        guard requiresAllIncrements, problem == nil, let any = table?.placed.first else { return }
        for (number, count) in counts.enumerated() where count.logout == nil {
            let key = scenario.keys + number
            guard let owner = replicas(of: key, by: peers[any].placement).first.flatMap(index(of:)) else { continue }
            let row = storedEntry(owner, key)?.row ?? 0
            if !(count.acknowledgedCount...count.acknowledgedCount + count.indeterminate ~= row) {
                problem =
                    "counter \(key) is \(row) at the end, after \(count.acknowledgedCount) acknowledged and \(count.indeterminate) indeterminate increments"
            }
        }
    }
}
