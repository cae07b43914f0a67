package import PeerCacheCore
package import PeerCacheProtocol
internal import PeerCacheStore

/// Lets a test script the exact schedule of a strict cache. Messages are delivered and time advances only when the test says so.
///
/// As in ``SimulatedQuorum``, the stores, state machines, reads and writes are the library's own code.
package struct ScriptedQuorum {
    package enum Kind: Sendable {
        case seal
        case sealed
        case pull
        case transferBatch
        case query
        case queryResponse
        case apply
        case applied
        case repair
    }

    /// Describes a message in flight, so that a test can decide whether to deliver it.
    package struct Envelope: Sendable {
        package var from: Int
        package var to: Int
        package var kind: Kind
        /// The read or write that the message belongs to, if any.
        package var operation: Int?

        /// Whether both the sender and the receiver are in `peers`.
        package func isAmong(_ peers: [Int]) -> Bool {
            peers.contains(from) && peers.contains(to)
        }
    }

    package enum Outcome: Hashable, Sendable {
        case pending
        case hit(Int)
        case miss
        case done
        case unknown
    }

    private static let placements = Result { try PlacementCache() }
    private var quorum: SimulatedQuorum
    /// The maximum number of messages that one call to `run` delivers.
    private static let deliveriesMax = 10_000

    /// - Parameter offsets: How far each peer's wall clock is ahead, in milliseconds. One peer is created per element.
    package init(
        offsets: [UInt64],
        keys: Int = 1,
        quorumSizes: QuorumSizes = .majorityOfThree,
        minimumPeers: Int? = nil,
        mutant: QuorumScenario.Mutant? = nil
    ) throws {
        var scenario = QuorumScenario(seed: 1, profile: .plain, mutant: mutant)
        scenario.quorumSizes = quorumSizes
        scenario.peers = offsets.count
        scenario.keys = keys
        scenario.sharesBucket = true
        scenario.skew = 0
        scenario.minimumPeers = minimumPeers
        quorum = try SimulatedQuorum(scenario, Self.placements.get(), isScripted: true)
        for (index, offset) in offsets.enumerated() {
            quorum.peers[index].offset = offset
        }
    }

    /// Creates `count` peers with synchronized clocks.
    package init(
        peers count: Int,
        keys: Int = 1,
        quorumSizes: QuorumSizes = .majorityOfThree,
        mutant: QuorumScenario.Mutant? = nil
    )
        throws
    {
        try self.init(offsets: Array(repeating: 0, count: count), keys: keys, quorumSizes: quorumSizes, mutant: mutant)
    }

    // MARK: Members

    /// Creates a new member table and delivers it immediately to `peers`. If `peers` is nil, every member of the table receives it.
    /// - Returns: The table's version. Pass it to `learn` to deliver the table to another peer later.
    @discardableResult package mutating func table(_ members: [Int], knownTo peers: [Int]? = nil) -> Int {
        let version = quorum.addTable(members)
        for peer in peers ?? members {
            learn(version, peer)
        }
        return version
    }

    package mutating func learn(_ version: Int, _ peer: Int) {
        quorum.learn(peer, version)
    }

    package mutating func crash(_ peer: Int) {
        quorum.crash(peer)
    }

    /// Adds a process with a new ID and an empty store.
    package mutating func addPeer() throws -> Int {
        try quorum.addPeer()
    }

    /// Delivers messages and advances time, so that `peers` can finish taking over as voters.
    /// - Parameter droppingSealsFrom: The seals that these peers send are not delivered. A seal is a request to take over as a voter. These
    ///   peers still respond to the seals that they receive.
    package mutating func settle(_ peers: [Int], droppingSealsFrom: [Int] = []) {
        for _ in 0..<20 {
            run { $0.operation == nil && $0.isAmong(peers) && !($0.kind == .seal && droppingSealsFrom.contains($0.from)) }
            advance(50, peers)
        }
    }

    /// Returns the peers ranked by the placement for the test's slot, with the preferred peer first. For any member list, the slot's voters
    /// are the highest-ranked members.
    package static func order(of count: Int) throws -> [Int] {
        let quorum = try ScriptedQuorum(peers: count).quorum
        var order: [Int] = []
        while order.count < count {  // A placement ranks only a limited number of peers, so repeat with the peers that are still unranked.
            let placement = quorum.placements.placement(of: (0..<count).filter { !order.contains($0) }, digest: 1)
            let next = placement.peers(of: quorum.keys[0].id.slot, copies: count)
            if next.isEmpty {
                break
            }
            order += next.compactMap { id in quorum.peers.firstIndex { $0.id == id } }
        }
        return order
    }

    package func votes(_ peer: Int) -> Bool {
        quorum.peers[peer].machine.voting.contains(quorum.keys[0].id.slot)
    }

    // MARK: Time and messages

    /// Advances the clock. Each of `peers` then expires its entries and runs its periodic timer work.
    package mutating func advance(_ milliseconds: Int64, _ peers: [Int] = []) {
        quorum.now += milliseconds * 1_000_000
        for peer in peers where quorum.peers[peer].isAlive {
            _ = quorum.peers[peer].store.expire(now: quorum.tick(peer), entriesMax: 100)
            quorum.step(peer, .tick)
        }
    }

    package mutating func setOffset(_ milliseconds: UInt64, of peer: Int) {
        quorum.peers[peer].offset = milliseconds
    }

    /// Delivers all messages that match `mayArrive` in order, including those sent in response. The others stay in flight.
    package mutating func run(_ mayArrive: (Envelope) -> Bool = { _ in true }) {
        for _ in 0..<Self.deliveriesMax {
            guard let position = quorum.inFlight.firstIndex(where: { mayArrive(Envelope($0)) }) else { return }
            let next = quorum.inFlight.remove(at: position)
            quorum.now += 1_000
            quorum.deliver(next.message, from: next.from, to: next.to)
        }
        quorum.problem = "the peers did not stop sending messages"
    }

    /// Drops the messages in flight that match `isLost`.
    package mutating func lose(_ isLost: (Envelope) -> Bool = { _ in true }) {
        let lost = quorum.inFlight.filter { isLost(Envelope($0)) }
        quorum.inFlight.removeAll { isLost(Envelope($0)) }
        for message in lost {
            quorum.handleLostMessage(message.from, message.to, message.message)
        }
    }

    // MARK: Operations

    /// Starts a write, or a removal if `value` is nil.
    package mutating func beginSet(_ value: Int?, key: Int = 0, at caller: Int, ttlMilliseconds: Int? = nil) -> Int {
        var operation = SimulatedQuorum.Operation(key: key, work: .write(value))
        operation.content.ttlMilliseconds = ttlMilliseconds
        return begin(operation, caller)
    }

    package mutating func beginGet(key: Int = 0, at caller: Int) -> Int {
        begin(.init(key: key, work: .read), caller)
    }

    /// Starts a read that runs a loader if it misses.
    package mutating func beginLoad(key: Int = 0, at caller: Int) -> Int {
        begin(.init(key: key, work: .load), caller)
    }

    private mutating func begin(_ operation: SimulatedQuorum.Operation, _ caller: Int) -> Int {
        quorum.now += 1_000_000
        quorum.operations.append(operation)
        quorum.begin(quorum.operations.count - 1, at: caller)
        return quorum.operations.count - 1
    }

    /// Completes the operation's loader with `value`.
    package mutating func finishLoad(_ id: Int, _ value: Int) {
        quorum.loaded(id, value)
    }

    package func isLoading(_ id: Int) -> Bool {
        if case .loading = quorum.operations[id].progress {
            true
        } else {
            false
        }
    }

    /// Simulates slow voters, which makes the operation query all remaining voters.
    package mutating func queryRemainingVoters(_ id: Int) {
        quorum.queryRemainingVoters(id)
    }

    /// Restarts the operation under the caller's current placement.
    package mutating func retry(_ id: Int) {
        quorum.startAttempt(id)
    }

    /// Makes the operation time out.
    package mutating func timeOut(_ id: Int) {
        quorum.giveUp(id)
    }

    /// Runs both phases of a write. First, the peers in `queried` are asked for their latest stamp. Then the peers in `reached` receive the
    /// value. Messages to other peers stay in flight.
    @discardableResult package mutating func set(
        _ value: Int?,
        key: Int = 0,
        at caller: Int,
        asking queried: [Int],
        reaching reached: [Int]? = nil,
        ttlMilliseconds: Int? = nil
    ) -> Int {
        let id = beginSet(value, key: key, at: caller, ttlMilliseconds: ttlMilliseconds)
        drive(id, asking: queried, reaching: reached ?? queried)
        return id
    }

    /// Like ``set(_:key:at:asking:reaching:ttlMilliseconds:)``, but returns the outcome of the write.
    package mutating func write(_ value: Int?, at caller: Int, asking queried: [Int], reaching reached: [Int]? = nil) -> Outcome {
        let id = set(value, at: caller, asking: queried, reaching: reached)
        return outcome(id)
    }

    /// Advances an operation, delivering its queries only to `queried` and its writes only to `reached`.
    package mutating func drive(_ id: Int, asking queried: [Int], reaching reached: [Int]) {
        let mayArrive = { (message: Envelope) in
            guard message.operation == id else { return false }
            switch message.kind {
            case .query:
                return queried.contains(message.to)
            case .apply:
                return reached.contains(message.to)
            default:
                return true
            }
        }
        for _ in 0..<3 {
            run(mayArrive)
            queryRemainingVoters(id)
        }
        run(mayArrive)
    }

    /// Runs a read whose messages reach only `voters`.
    package mutating func get(key: Int = 0, at caller: Int, from voters: [Int]) -> Outcome {
        let id = beginGet(key: key, at: caller)
        drive(id, asking: voters, reaching: voters)
        lose { $0.operation == id }
        if outcome(id) == .pending {
            timeOut(id)
        }
        return outcome(id)
    }

    package func outcome(_ id: Int) -> Outcome {
        let operation = quorum.operations[id]
        if let hit = operation.hit {
            return .hit(hit)
        }
        if operation.isDiscarded {
            return .miss
        }
        return operation.ended.map { $0 == .max ? .unknown : .done } ?? .pending
    }

    package mutating func evict(_ peer: Int, key: Int = 0) {
        quorum.evict(peer, key)
    }

    /// Makes the next write at `peer` fail for lack of room.
    package mutating func rejectNextWrite(at peer: Int) {
        quorum.peers[peer].rejectsNextWrite = true
    }

    package func latestKnownStamp(_ peer: Int, key: Int = 0) -> Stamp {
        quorum.latestKnownStamp(peer, key)
    }

    package func storedValue(_ peer: Int, key: Int = 0) -> Int? {
        quorum.known(peer, key: key, wantsValue: true).1
    }

    /// Describes the first failed check or linearizability violation, or is nil if there is none.
    package var violation: String? {
        if let problem = quorum.problem {
            return problem
        }
        var copy = quorum
        copy.checkHistories()
        return copy.problem
    }
}

extension ScriptedQuorum.Envelope {
    init(_ message: SimulatedQuorum.InFlightMessage) {
        from = message.from
        to = message.to
        switch message.message {
        case .seal:
            kind = .seal
        case .sealed:
            kind = .sealed
        case .pull:
            kind = .pull
        case .transferBatch:
            kind = .transferBatch
        case .query(let attempt, _):
            kind = .query
            operation = attempt.operation
        case .queryResponse(let attempt, _, _):
            kind = .queryResponse
            operation = attempt.operation
        case .apply(let attempt, _, _):
            kind = .apply
            operation = attempt.operation
        case .applied(let attempt, _, _):
            kind = .applied
            operation = attempt.operation
        case .compare, .compared, .repairEntry:
            kind = .repair
        }
    }
}
