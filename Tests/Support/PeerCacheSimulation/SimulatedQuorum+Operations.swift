import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates the callers of a strict cache, using the library's `QuorumRead` and `QuorumWrite`.
extension SimulatedQuorum {
    enum Work: Sendable {
        case write(Int?)
        case read
        /// A read that runs a loader if it misses.
        case load
    }

    enum Progress {
        case idle
        case reading(QuorumRead)
        case writing(QuorumWrite)
        /// The caller is announcing its lease to a quorum of voters.
        case leasing(QuorumWrite, lease: Stamp)
        case loading(lease: Stamp, placement: UInt64)
    }

    struct Operation {
        var key: Int
        var work: Work
        var caller = -1
        var started: Int64 = 0
        var progress = Progress.idle
        var attempt = 0
        var placement: UInt64 = 0
        var voters: [Int] = []
        /// The stamp of the write. Retries reuse the stamp of the first attempt.
        var stamp: Stamp?
        var content = Content()
        var values: [Int: Int] = [:]  // Keyed by voter.
        /// The completion time. It is nil if the operation has not completed, and `.max` if the outcome of a write is unknown.
        var ended: Int64?
        var hit: Int?
        var isDiscarded = false
        /// For a read, this is the newest version that had been acknowledged when the read started. For a write, it is the version to
        /// write.
        var minimumVersion = 0
    }

    static let deadline: Int64 = 150_000_000

    mutating func draw() -> OperationID {
        let key = Int.random(in: 0..<keys.count, using: &random)
        let choice = Int.random(in: 0..<10, using: &random)
        let work: Work = scenario.loads && choice < 3 ? .load : choice < 6 ? .read : .write(choice == 9 ? nil : 0)
        var operation = Operation(key: key, work: work)
        if Int.random(in: 0..<1_000, using: &random) < scenario.expiring {
            operation.content.ttlMilliseconds = Int.random(in: 1...3, using: &random) * 64
        }
        operations.append(operation)
        return operations.count - 1
    }

    mutating func begin(_ id: OperationID) {
        let alive = peers.indices.filter { peers[$0].isAlive && peers[$0].version >= 0 }
        guard let caller = alive.randomElement(using: &random) else { return }
        let key = operations[id].key
        if case .write(let value) = operations[id].work {
            // Allow only one writer per key at a time, so that the row versions are ordered.
            if scenario.loads, isBeingWritten[key] {
                operations[id].isDiscarded = true
                return
            }
            operations[id].work = .write(value == nil ? nil : (rows[key] + 1) * 64)
        }
        if Int.random(in: 0..<1_000, using: &random) < scenario.evictions {
            evict()
        }
        if scenario.repairs > 0, Int.random(in: 0..<1_000, using: &random) < scenario.repairs {
            repair()
        }
        begin(id, at: caller)
    }

    mutating func begin(_ id: OperationID, at caller: Int) {
        let key = operations[id].key
        if case .write(let value) = operations[id].work {
            isBeingWritten[key] = true
            rows[key] += 1
            operations[id].minimumVersion = rows[key]
            operations[id].content.value = value
        } else {
            operations[id].minimumVersion = confirmed[key]
        }
        operations[id].caller = caller
        operations[id].started = now
        trace?("\(now / 1_000) operation \(id) \(operations[id].work) key \(key) at peer \(caller)")
        schedule(.timeOut(id, attempt: 0, isLast: true), at: now + Self.deadline)
        startAttempt(id)
    }

    mutating func startAttempt(_ id: OperationID) {
        guard operations[id].ended == nil, !operations[id].isDiscarded, peers[operations[id].caller].isAlive else { return }
        let caller = operations[id].caller
        let key = operations[id].key
        let placement = peers[caller].machine.placement
        let list = placement.peers(of: keys[key].id.slot, copies: scenario.quorumSizes.copies)
        operations[id].attempt += 1
        operations[id].placement = placement.digest
        operations[id].voters = list.compactMap { id in peers.firstIndex { $0.id == id } }
        operations[id].values = [:]
        var existingStamp = operations[id].stamp
        if scenario.mutant == .restampOnRefusal {
            existingStamp = nil
        }
        switch operations[id].work {
        case .read, .load:
            operations[id].progress = .reading(QuorumRead(scenario.quorumSizes, voters: list.count))
        case .write:
            if scenario.mutant == .onePhaseStamp, existingStamp == nil {
                existingStamp = makeStamp(caller, above: latestKnownStamp(caller, key))
            }
            operations[id].stamp = existingStamp
            operations[id].progress = .writing(QuorumWrite(scenario.quorumSizes, voters: list.count, stamp: existingStamp))
        }
        schedule(.timeOut(id, attempt: operations[id].attempt, isLast: false), at: now + 8_000_000)
        advance(id)
    }

    mutating func timedOut(_ id: OperationID, _ attempt: Int, isLast: Bool) {
        guard operations[id].ended == nil, !operations[id].isDiscarded else { return }
        if isLast {
            return giveUp(id)
        }
        guard operations[id].attempt == attempt, peers[operations[id].caller].isAlive else { return }
        // A voter is slow, so query all of them. If that does not help either, restart the operation.
        queryRemainingVoters(id)
        schedule(.retry(id, attempt: attempt), at: now + 15_000_000)
    }

    mutating func queryRemainingVoters(_ id: OperationID) {
        switch operations[id].progress {
        case .reading(var read):
            let more = read.queryRemainingVoters()
            operations[id].progress = .reading(read)
            query(id, more)
        case .writing(var write):
            let more = write.queryRemainingVoters()
            operations[id].progress = .writing(write)
            query(id, more)
        case .leasing(var write, let lease):
            let more = write.queryRemainingVoters()
            operations[id].progress = .leasing(write, lease: lease)
            query(id, more)
        case .idle, .loading:
            break
        }
    }

    mutating func giveUp(_ id: OperationID) {
        switch operations[id].work {
        case .read, .load:
            operations[id].isDiscarded = true
        case .write:
            if operations[id].stamp == nil {
                operations[id].isDiscarded = true
            } else {
                statistics.indeterminate += 1
            }
            statistics.noQuorum += operations[id].stamp == nil ? 1 : 0
            if operations[id].stamp == nil {
                isBeingWritten[operations[id].key] = false
            }
        }
        operations[id].attempt += 1_000
        if case .write = operations[id].work, operations[id].stamp != nil {
            operations[id].ended = .max
        }
    }

    // MARK: Steps

    private func attempt(_ id: OperationID, _ voter: Int) -> Attempt {
        let operation = operations[id]
        return Attempt(
            operation: id,
            caller: operation.caller,
            key: operation.key,
            number: operation.attempt,
            voter: voter,
            placement: operation.placement
        )
    }

    private mutating func query(_ id: OperationID, _ positions: [Int], value: Bool = false) {
        let isRead =
            if case .reading = operations[id].progress {
                true
            } else {
                false
            }
        for voter in positions {
            let wantsValue = isRead && (value || voter == 0)
            send(operations[id].caller, operations[id].voters[voter], .query(attempt(id, voter), wantsValue: wantsValue))
        }
    }

    private mutating func write(_ id: OperationID, _ stamp: Stamp, _ content: Content, to positions: [Int]) {
        for voter in positions {
            send(operations[id].caller, operations[id].voters[voter], .apply(attempt(id, voter), stamp, content))
        }
    }

    mutating func advance(_ id: OperationID) {
        for _ in 0..<32 {
            guard operations[id].ended == nil, !operations[id].isDiscarded else { return }
            switch operations[id].progress {
            case .idle, .loading:
                return
            case .reading(var read):
                let step = read.next()
                operations[id].progress = .reading(read)
                if !performReadStep(id, step) {
                    return
                }
            case .writing(var write):
                let step = write.next()
                operations[id].progress = .writing(write)
                if !performWriteStep(id, step) {
                    return
                }
            case .leasing(var write, let lease):
                let step = write.next()
                operations[id].progress = .leasing(write, lease: lease)
                if !performLeaseStep(id, step, lease) {
                    return
                }
            }
        }
    }

    /// Performs one step of a read. Returns false if the read has ended or must wait for responses.
    private mutating func performReadStep(_ id: OperationID, _ step: QuorumRead.Step) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters)
        case .fetchValue(let voter):
            query(id, [voter], value: true)
        case .write(let stamp, let voters):
            statistics.writeBacks += 1
            guard let content = contents[stamp] else {
                problem = "operation \(id): \(stamp) is stored but was never written"
                return false
            }
            if scenario.mutant == .lateWriteBack {
                write(id, stamp, content, to: voters)
            }
            if scenario.mutant == .noWriteBack || scenario.mutant == .lateWriteBack {
                end(id, hit: content.value)
                return false
            }
            write(id, stamp, content, to: voters)
        case .wait:
            return false
        case .hit(let stamp, let voter):
            guard let value = operations[id].values[voter] else {
                problem = "operation \(id): a hit of \(stamp) without a value"
                return false
            }
            end(id, hit: value)
            return false
        case .miss(let highest):
            guard case .load = operations[id].work else {
                statistics.misses += 1
                operations[id].isDiscarded = true
                return false
            }
            let lease = makeStamp(operations[id].caller, above: highest)
            begin(lease: lease, id)
        case .noQuorum:
            schedule(.retry(id, attempt: operations[id].attempt), at: now + 8_000_000)
            return false
        }
        return true
    }

    private mutating func begin(lease: Stamp, _ id: OperationID) {
        var sizes = scenario.quorumSizes
        sizes.readFrom = sizes.leaseQuorum
        operations[id].attempt += 1
        operations[id].progress = .leasing(QuorumWrite(sizes, voters: operations[id].voters.count, stamp: nil), lease: lease)
        schedule(.timeOut(id, attempt: operations[id].attempt, isLast: false), at: now + 8_000_000)
    }

    /// Performs one step of announcing a lease to the voters. Each request advances the voter's clock to the caller's clock. After the
    /// announcement, the voters therefore create only stamps that are higher than the lease.
    private mutating func performLeaseStep(_ id: OperationID, _ step: QuorumWrite.Step, _ lease: Stamp) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters)
        case .makeStamp(let highest):
            if highest >= lease {
                begin(lease: makeStamp(operations[id].caller, above: highest), id)
                return true
            }
            // The loader reads the row at some moment while it runs.
            let row = rows[operations[id].key]
            operations[id].progress = .loading(lease: lease, placement: operations[id].placement)
            operations[id].attempt += 1
            schedule(.loaded(id, value: row * 64 + 1 + id), at: now + Int64.random(in: 1_000_000..<60_000_000, using: &random))
            return false
        case .noQuorum:
            operations[id].isDiscarded = true
            return false
        case .write, .done, .unstorable, .wait:
            return false
        }
        return true
    }

    mutating func loaded(_ id: OperationID, _ value: Int) {
        guard case .loading(var lease, let placement) = operations[id].progress, operations[id].ended == nil, !operations[id].isDiscarded
        else {
            return
        }
        let caller = operations[id].caller
        guard peers[caller].isAlive else { return }
        if scenario.loads, value >> 6 < operations[id].minimumVersion {
            problem = "operation \(id) loaded an old row"
        }
        operations[id].hit = nil
        guard peers[caller].machine.placement.digest == placement else {
            statistics.voidLeases += 1
            operations[id].isDiscarded = true
            return
        }
        if scenario.mutant == .leaseAtEnd {
            lease = makeStamp(caller, above: latestKnownStamp(caller, operations[id].key))
        }
        operations[id].attempt += 1
        operations[id].content.value = value
        operations[id].stamp = lease
        operations[id].progress = .writing(QuorumWrite(scenario.quorumSizes, voters: operations[id].voters.count, stamp: lease))
        statistics.fills += 1
        advance(id)
    }

    private mutating func performWriteStep(_ id: OperationID, _ step: QuorumWrite.Step) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters)
        case .makeStamp(let highest):
            let stamp = makeStamp(operations[id].caller, above: highest)
            guard case .writing(var write) = operations[id].progress else { return false }
            write.setStamp(stamp)
            operations[id].stamp = stamp
            operations[id].progress = .writing(write)
        case .write(let stamp):
            write(id, stamp, operations[id].content, to: Array(operations[id].voters.indices))
        case .wait:
            return false
        case .done:
            if case .load = operations[id].work {
                operations[id].ended = now
            } else {
                statistics.writes += 1
                operations[id].ended = now
                isBeingWritten[operations[id].key] = false
                confirmed[operations[id].key] = max(confirmed[operations[id].key], operations[id].minimumVersion)
                trace?("\(now / 1_000) operation \(id) done with \(String(describing: operations[id].stamp))")
            }
            return false
        case .noQuorum:
            // Do not retry the write of a loaded value, because the load's lease is valid only as long as the placement stays the same.
            if case .load = operations[id].work {
                return false
            }
            schedule(.retry(id, attempt: operations[id].attempt), at: now + 8_000_000)
            return false
        case .unstorable:
            if case .write = operations[id].work {
                giveUp(id)
            }
            return false
        }
        return true
    }

    private mutating func end(_ id: OperationID, hit value: Int?) {
        trace?("\(now / 1_000) operation \(id) returns \(String(describing: value))")
        mix(UInt64(id << 32 | (value ?? 0xFFFF)))
        guard let value else {
            operations[id].isDiscarded = true
            return
        }
        statistics.hits += 1
        operations[id].ended = now
        operations[id].hit = value
        if scenario.loads, value >> 6 < operations[id].minimumVersion {
            problem = "operation \(id) began after version \(operations[id].minimumVersion) was written, and returned \(value >> 6)"
        }
    }

    // MARK: Responses

    /// Whether a response is still valid. It must belong to the operation's current attempt, and the caller's placement must be unchanged.
    private func isCurrent(_ attempt: Attempt) -> Bool {
        let operation = operations[attempt.operation]
        guard operation.ended == nil, !operation.isDiscarded, peers[operation.caller].isAlive else { return false }
        if scenario.mutant == .acksSurviveRestart {
            return operation.attempt >= attempt.number
        }
        return operation.attempt == attempt.number && peers[operation.caller].machine.placement.digest == attempt.placement
    }

    mutating func handleQueryResponse(_ attempt: Attempt, _ answer: QuorumRead.Response?, value: Int?) {
        let id = attempt.operation
        guard isCurrent(attempt) else { return }
        switch operations[id].progress {
        case .idle, .loading:
            return
        case .reading(var read):
            if let answer {
                read.answered(attempt.voter, answer)
            } else {
                read.failed(attempt.voter)
            }
            if let value {
                operations[id].values[attempt.voter] = value
            }
            operations[id].progress = .reading(read)
        case .writing(var write):
            if let answer {
                write.answered(attempt.voter, latestKnownStamp: answer.latestKnownStamp)
            } else {
                write.failed(attempt.voter)
            }
            operations[id].progress = .writing(write)
        case .leasing(var write, let lease):
            if let answer {
                write.answered(attempt.voter, latestKnownStamp: answer.latestKnownStamp)
            } else {
                write.failed(attempt.voter)
            }
            operations[id].progress = .leasing(write, lease: lease)
        }
        advance(id)
    }

    mutating func applied(_ attempt: Attempt, _ stamp: Stamp, _ result: WriteResult?) {
        let id = attempt.operation
        guard isCurrent(attempt) else { return }
        switch operations[id].progress {
        case .reading(var read):
            if let result, result != .notReplica {
                read.acked(attempt.voter, stamp)
            } else {
                read.failed(attempt.voter)
            }
            operations[id].progress = .reading(read)
        case .writing(var write):
            guard write.stamp == stamp || scenario.mutant == .acksSurviveRestart else { return }
            switch result {
            case .stored, .superseded:
                write.acked(attempt.voter)
            case .discarded where operations[id].content.value == nil || scenario.mutant == .countsForgottenAcks:
                write.acked(attempt.voter)
            case .discarded:
                write.recordUnstorable(attempt.voter)
            case .notReplica, .aborted, nil:
                write.refused(attempt.voter)
            }
            operations[id].progress = .writing(write)
        case .idle, .loading, .leasing:
            return
        }
        advance(id)
    }
}
