import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates loads at owners and at callers, failing loaders, and the stale values that are served when a load fails.
extension SimulatedReplicas {
    /// The TTL of a value, in milliseconds. `staleWindowTicks` is how long an expired value is kept, in the store's time unit.
    static let ttlMilliseconds: Int64 = 1_500
    static let staleWindowTicks: UInt32 = 300

    func ttl(of key: Int) -> Duration? {
        scenario.expires && key < scenario.keys ? .milliseconds(Self.ttlMilliseconds) : nil
    }

    mutating func load(_ index: Int, _ operation: OperationID, _ key: Int) {
        checkMiss(index, key)
        let lease = makeStamp(index, above: latestKnownStamp(index, key))
        let digest = peers[index].placement.digest
        if scenario.callersLoad, Bool.random(using: &random), let caller = operations[operation]?.caller {
            return send(index, caller, .loadAtCaller(operation, key: key, lease: lease, digest: digest))
        }
        beginLoad(at: index, for: index, operation, key, lease, digest)
    }

    /// Reads the data source now and delivers the result after a random delay.
    mutating func beginLoad(at index: Int, for owner: Int, _ operation: OperationID, _ key: Int, _ lease: Stamp, _ digest: UInt64) {
        if let input = input(of: key) {
            return readInput(input, at: index) { .loaded(index, operation, key: key, lease: lease, row: $0, digest: digest, owner: owner) }
        }
        let row = rows[key]
        let hasFailed = scenario.failingLoads > 0 && Int.random(in: 0..<100, using: &random) < scenario.failingLoads
        queue.push(
            .loaded(
                index,
                operation,
                key: key,
                lease: lease,
                row: hasFailed ? nil : row.exists ? row.version : -1,
                digest: digest,
                owner: owner
            ),
            at: now + Int64.random(in: 1_000_000..<60_000_000, using: &random)
        )
    }

    /// - Parameter row: The loaded version, -1 if the row does not exist, or nil if the loader failed.
    mutating func loaded(_ index: Int, _ id: OperationID, _ key: Int, _ lease: Stamp, _ row: Int?, _ digest: UInt64, owner: Int) {
        guard operations[id] != nil, peers[index].isAlive else { return }
        if index == owner {
            return fill(index, id, key, lease, row, digest)
        }
        send(index, owner, .fill(id, key: key, lease: lease, row: row, digest: digest))
    }

    /// Stores a loaded value at the owner, unless a newer write has arrived in the meantime.
    mutating func fill(_ index: Int, _ id: OperationID, _ key: Int, _ lease: Stamp, _ row: Int?, _ digest: UInt64) {
        guard let operation = operations[id] else { return }
        guard let row else {
            statistics.failedLoads += 1
            // Fall back to an expired value, but never to a removed one.
            let isReplica = replicas(of: key, by: peers[index].placement).contains(peers[index].id)
            guard let expired = access(index, key).isReadable(isReplica: isReplica) ? storedEntry(index, key, orExpired: true)?.row : nil
            else {
                return queue.push(.begin(id), at: now + 5_000_000)
            }
            statistics.expiredHits += 1
            return send(index, operation.caller, .getResponse(id, row: expired, isHit: true))
        }
        let isCurrent = access(index, key).mayFill(loadedUnder: digest, current: peers[index].placement.digest)
        if row >= 0, isCurrent, apply(index, key, lease, row) == .stored {
            replicate(index, key, lease, row)
        }
        send(index, operation.caller, .getResponse(id, row: row >= 0 ? row : nil, isHit: false))
    }
}
