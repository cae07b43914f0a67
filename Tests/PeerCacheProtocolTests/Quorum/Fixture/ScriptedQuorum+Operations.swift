import PeerCacheCore
import PeerCacheProtocol

/// The reads, writes and loads that a test starts and advances.
extension ScriptedQuorum {
    enum Work {
        case write
        case read
        /// A read that runs a loader if it misses.
        case load
    }

    enum Outcome: Hashable {
        case pending
        case hit(Int)
        /// The operation ended without a result.
        case miss
        case done
        /// The write timed out, and may still take effect.
        case unknown
    }

    enum Progress {
        case idle
        case reading(QuorumRead)
        case writing(QuorumWrite)
        /// The caller is announcing its lease to a quorum of voters.
        case leasing(QuorumWrite, lease: Stamp)
        case loading(lease: Stamp)
    }

    struct Operation {
        var work: Work
        var caller: Int
        var content: Content
        var startedAt: Int64
        /// The completion time, or `.max` if the operation has not completed.
        var endedAt = Int64.max
        var outcome = Outcome.pending
        var progress = Progress.idle
        var attempt = 0
        /// The placement digest of the current attempt.
        var placement: UInt64 = 0
        var voters: [Int] = []
        /// The stamp of the write. Retries reuse the stamp of the first attempt.
        var stamp: Stamp?
        /// The values that the voters have returned, by their position in `voters`.
        var values: [Int: Int] = [:]
    }

    /// Starts a write, or a removal if `value` is nil.
    mutating func beginSet(_ value: Int?, at caller: Int, ttl: Int? = nil) -> Int {
        begin(.write, at: caller, content: Content(value: value, ttl: ttl))
    }

    mutating func beginGet(at caller: Int) -> Int {
        begin(.read, at: caller)
    }

    /// Starts a read that runs a loader if it misses.
    mutating func beginLoad(at caller: Int) -> Int {
        begin(.load, at: caller)
    }

    private mutating func begin(_ work: Work, at caller: Int, content: Content = Content()) -> Int {
        now += 1_000_000
        let id = operations.count
        operations.append(Operation(work: work, caller: caller, content: content, startedAt: now))
        startAttempt(id)
        return id
    }

    /// Restarts the operation under the caller's current placement.
    mutating func retry(_ id: Int) {
        startAttempt(id)
    }

    /// Makes a pending operation time out.
    mutating func timeOut(_ id: Int) {
        guard outcome(id) == .pending else { return }
        let mayHaveWritten = operations[id].work == .write && operations[id].stamp != nil
        operations[id].outcome = mayHaveWritten ? .unknown : .miss
    }

    func outcome(_ id: Int) -> Outcome {
        operations[id].outcome
    }

    func isLoading(_ id: Int) -> Bool {
        guard case .loading = operations[id].progress else { return false }
        return true
    }

    /// Runs both phases of a write. First, the peers in `queried` are asked for their latest stamp. Then the peers in `reached` receive the
    /// value. Messages to other peers stay in flight.
    @discardableResult mutating func set(
        _ value: Int?,
        at caller: Int,
        asking queried: [Int],
        reaching reached: [Int]? = nil,
        ttl: Int? = nil
    ) -> Int {
        let id = beginSet(value, at: caller, ttl: ttl)
        drive(id, asking: queried, reaching: reached ?? queried)
        return id
    }

    /// Like ``set(_:at:asking:reaching:ttl:)``, but returns the outcome of the write.
    mutating func write(_ value: Int?, at caller: Int, asking queried: [Int], reaching reached: [Int]? = nil) -> Outcome {
        let id = set(value, at: caller, asking: queried, reaching: reached)
        return outcome(id)
    }

    /// Runs a read whose messages reach only `voters`.
    mutating func get(at caller: Int, from voters: [Int]) -> Outcome {
        let id = beginGet(at: caller)
        drive(id, asking: voters, reaching: voters)
        lose { $0.operation == id }
        timeOut(id)
        return outcome(id)
    }

    /// Advances an operation, delivering its queries only to `queried` and its writes only to `reached`.
    mutating func drive(_ id: Int, asking queried: [Int], reaching reached: [Int]) {
        let mayArrive = { (envelope: Envelope) in
            guard envelope.operation == id else { return false }
            switch envelope.kind {
            case .query:
                return queried.contains(envelope.to)
            case .apply:
                return reached.contains(envelope.to)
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
}
