internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// The simulated network between callers and voters.
extension SimulatedQuorum {
    /// Sends a message, which may be lost, duplicated or reordered as the scenario specifies.
    mutating func send(_ from: Int, _ to: Int, _ message: Message) {
        if isScripted {
            return inFlight.append(.init(from: from, to: to, message: message))
        }
        if to == from {
            return schedule(.deliver(from: from, to: to, message), at: now + 1_000)
        }
        let isLost = !isHealed && Int.random(in: 0..<1_000, using: &random) < scenario.lost
        let copies = !isHealed && Int.random(in: 0..<1_000, using: &random) < scenario.duplicated ? 2 : 1
        if isLost || side[from] != side[to] || !peers[to].isAlive {
            return handleLostMessage(from, to, message)
        }
        for _ in 0..<copies {
            // Most messages are fast, but some arrive long after their operation has finished.
            let isSlow = !isHealed && Int.random(in: 0..<1_000, using: &random) < scenario.slow
            let delayMax = Int64(isSlow ? scenario.delayMax : 2) * 1_000_000
            schedule(.deliver(from: from, to: to, message), at: now + Int64.random(in: 100_000..<delayMax, using: &random))
        }
    }

    mutating func handleLostMessage(_ from: Int, _ to: Int, _ message: Message) {
        let (requester, id): (Int, VoterMachine.CallID)
        switch message {
        case .sealed(let call, _), .transferBatch(let call, _, _):
            requester = to
            id = call
        case .seal(let call, _), .pull(let call, _):
            requester = from
            id = call
        default:
            return
        }
        if isScripted {
            noResponse(requester, id)
        } else {
            schedule(.noResponse(requester, id), at: now + 20_000_000)
        }
    }

    mutating func noResponse(_ index: Int, _ id: VoterMachine.CallID) {
        if peers[index].isAlive {
            step(index, .answered(id, .none))
        }
    }

    mutating func deliver(_ message: Message, from: Int, to: Int) {
        guard peers[to].isAlive else {
            return handleLostMessage(from, to, message)
        }
        _ = peers[to].clock.merge(reading(from), wallMilliseconds: wall(to), offsetMillisecondsMax: 10_000)
        switch message {
        case .seal(let id, let bytes):
            send(to, from, .sealed(id, answer(to, bytes, from: from)))
        case .sealed(let id, let bytes):
            sealed(to, id, bytes)
        case .pull(let id, let pull):
            send(to, from, .transferBatch(id, pull, page(to, pull)))
        case .transferBatch(let id, let pull, let bytes):
            handleTransferBatch(to, from: from, id, pull, bytes)
        case .query(let attempt, let wantsValue):
            handleQuery(to, attempt, wantsValue: wantsValue)
        case .queryResponse(let attempt, let answer, let value):
            handleQueryResponse(attempt, answer, value: value)
        case .apply(let attempt, let stamp, let content):
            apply(to, attempt, stamp, content)
        case .applied(let attempt, let stamp, let result):
            applied(attempt, stamp, result)
        case .compare(let pull):
            send(to, from, .compared(pull, page(to, pull)))
        case .compared(let pull, let bytes):
            handleComparison(to, with: from, pull, batch: bytes)
        case .repairEntry(let key, let stamp, let content):
            shipped(to, key: key, stamp, content)
        }
    }

    /// Syncs two peers whose placements differ, by sending the newer member table to the peer that is behind.
    mutating func synchronize(_ one: Int, _ other: Int) {
        let version = max(peers[one].version, peers[other].version)
        guard version >= 0, side[one] == side[other] else { return }
        let lagging = peers[one].version < peers[other].version ? one : other
        guard tables[version].members.contains(lagging) else { return }
        schedule(.learn(lagging, version: version), at: now + 1_000_000)
    }
}
