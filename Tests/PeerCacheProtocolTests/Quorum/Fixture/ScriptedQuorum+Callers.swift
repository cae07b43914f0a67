import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore

/// Drives each operation's `QuorumRead` or `QuorumWrite`, and handles the responses that callers receive.
extension ScriptedQuorum {
    /// Identifies one attempt of an operation, so that responses to other attempts can be ignored.
    struct Attempt {
        var operation: Int
        var caller: Int
        var number: Int
        /// The voter's position in the voter list.
        var voter: Int
        var placement: UInt64
    }

    /// The maximum number of steps that an operation performs without receiving a response.
    private static let stepsMax = 32

    private func isActive(_ id: Int) -> Bool {
        outcome(id) == .pending && peers[operations[id].caller].isAlive
    }

    mutating func startAttempt(_ id: Int) {
        guard isActive(id) else { return }
        let caller = operations[id].caller
        let placement = peers[caller].machine.placement
        let voters = placement.peers(of: key.slot, copies: quorumSizes.copies).compactMap(index(of:))
        operations[id].attempt += 1
        operations[id].placement = placement.digest
        operations[id].voters = voters
        operations[id].values = [:]

        switch operations[id].work {
        case .read, .load:
            operations[id].progress = .reading(QuorumRead(quorumSizes, voters: voters.count))
        case .write:
            if mutant == .restampOnRefusal {
                operations[id].stamp = nil
            }
            if mutant == .onePhaseStamp, operations[id].stamp == nil {
                let stamp = makeStamp(caller, above: latestKnownStamp(caller))
                operations[id].stamp = stamp
            }
            operations[id].progress = .writing(QuorumWrite(quorumSizes, voters: voters.count, stamp: operations[id].stamp))
        }
        performSteps(id)
    }

    /// Simulates slow voters, which makes the operation query all remaining voters.
    mutating func queryRemainingVoters(_ id: Int) {
        switch operations[id].progress {
        case .reading(var read):
            let remaining = read.queryRemainingVoters()
            operations[id].progress = .reading(read)
            query(id, remaining, valueFrom: 0)
        case .writing(var write):
            let remaining = write.queryRemainingVoters()
            operations[id].progress = .writing(write)
            query(id, remaining)
        case .leasing(var write, let lease):
            let remaining = write.queryRemainingVoters()
            operations[id].progress = .leasing(write, lease: lease)
            query(id, remaining)
        case .idle, .loading:
            break
        }
    }

    /// Completes the operation's loader with `value`.
    mutating func finishLoad(_ id: Int, _ value: Int) {
        guard case .loading(var lease) = operations[id].progress, isActive(id) else { return }
        let caller = operations[id].caller
        // A lease is valid only as long as the placement stays the same.
        guard peers[caller].machine.placement.digest == operations[id].placement else {
            operations[id].outcome = .miss
            return
        }
        if mutant == .leaseAtEnd {
            lease = makeStamp(caller, above: latestKnownStamp(caller))
        }
        operations[id].attempt += 1
        operations[id].content.value = value
        operations[id].stamp = lease
        operations[id].progress = .writing(QuorumWrite(quorumSizes, voters: operations[id].voters.count, stamp: lease))
        performSteps(id)
    }

    // MARK: Requests

    private func attempt(_ id: Int, voter: Int) -> Attempt {
        let operation = operations[id]
        return Attempt(operation: id, caller: operation.caller, number: operation.attempt, voter: voter, placement: operation.placement)
    }

    /// Asks the voters at `positions` for their latest known stamp. The voter at position `valueFrom` also returns its value.
    private mutating func query(_ id: Int, _ positions: [Int], valueFrom: Int? = nil) {
        for voter in positions {
            let message = Message.query(attempt(id, voter: voter), wantsValue: voter == valueFrom)
            send(message, from: operations[id].caller, to: operations[id].voters[voter])
        }
    }

    private mutating func apply(_ id: Int, _ stamp: Stamp, _ content: Content, to positions: [Int]) {
        for voter in positions {
            let message = Message.apply(attempt(id, voter: voter), stamp, content)
            send(message, from: operations[id].caller, to: operations[id].voters[voter])
        }
    }

    // MARK: Steps

    /// Advances an operation until it has ended or must wait.
    private mutating func performSteps(_ id: Int) {
        for _ in 0..<Self.stepsMax {
            guard outcome(id) == .pending else { return }
            let continues: Bool
            switch operations[id].progress {
            case .idle, .loading:
                continues = false
            case .reading(var read):
                let step = read.next()
                operations[id].progress = .reading(read)
                continues = performReadStep(id, step)
            case .writing(var write):
                let step = write.next()
                operations[id].progress = .writing(write)
                continues = performWriteStep(id, step)
            case .leasing(var write, let lease):
                let step = write.next()
                operations[id].progress = .leasing(write, lease: lease)
                continues = performLeaseStep(id, step, lease: lease)
            }
            guard continues else { return }
        }
    }

    /// Performs one step of a read. Returns false if the read has ended or must wait.
    private mutating func performReadStep(_ id: Int, _ step: QuorumRead.Step) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters, valueFrom: 0)
            return true
        case .fetchValue(let voter):
            query(id, [voter], valueFrom: voter)
            return true
        case .write(let stamp, let voters):
            return writeBack(id, stamp, to: voters)
        case .hit(let stamp, let voter):
            if let value = operations[id].values[voter] {
                end(id, with: .hit(value))
            } else {
                problem = "operation \(id): a hit of \(stamp) without a value"
            }
            return false
        case .miss(let highest):
            guard operations[id].work == .load else {
                operations[id].outcome = .miss
                return false
            }
            beginLease(id, above: highest)
            return true
        case .wait, .noQuorum:
            return false
        }
    }

    /// Sends the entry that a read has found to the voters that lack it. Returns false if the read cannot continue.
    private mutating func writeBack(_ id: Int, _ stamp: Stamp, to voters: [Int]) -> Bool {
        guard let content = contents[stamp] else {
            problem = "operation \(id): \(stamp) is stored but was never written"
            return false
        }
        if mutant != .noWriteBack {
            apply(id, stamp, content, to: voters)
        }
        guard mutant == .noWriteBack || mutant == .lateWriteBack else { return true }
        if let value = content.value {
            end(id, with: .hit(value))
        } else {
            operations[id].outcome = .miss
        }
        return false
    }

    private mutating func beginLease(_ id: Int, above highest: Stamp) {
        let lease = makeStamp(operations[id].caller, above: highest)
        var sizes = quorumSizes
        sizes.readFrom = sizes.leaseQuorum
        operations[id].attempt += 1
        operations[id].progress = .leasing(QuorumWrite(sizes, voters: operations[id].voters.count, stamp: nil), lease: lease)
    }

    /// Performs one step of announcing a lease to the voters. Each request advances the voter's clock to the caller's clock. After the
    /// announcement, the voters therefore create only stamps that are higher than the lease.
    private mutating func performLeaseStep(_ id: Int, _ step: QuorumWrite.Step, lease: Stamp) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters)
            return true
        case .makeStamp(let highest):
            if highest >= lease {
                beginLease(id, above: highest)
                return true
            }
            operations[id].progress = .loading(lease: lease)
            operations[id].attempt += 1
            return false
        case .noQuorum:
            operations[id].outcome = .miss
            return false
        case .write, .done, .unstorable, .wait:
            return false
        }
    }

    /// Performs one step of a write. Returns false if the write has ended or must wait.
    private mutating func performWriteStep(_ id: Int, _ step: QuorumWrite.Step) -> Bool {
        switch step {
        case .query(let voters):
            query(id, voters)
            return true
        case .makeStamp(let highest):
            let stamp = makeStamp(operations[id].caller, above: highest)
            guard case .writing(var write) = operations[id].progress else { return false }
            write.setStamp(stamp)
            operations[id].stamp = stamp
            operations[id].progress = .writing(write)
            return true
        case .write(let stamp):
            apply(id, stamp, operations[id].content, to: Array(operations[id].voters.indices))
            return true
        case .done:
            end(id, with: .done)
            return false
        case .unstorable:
            if operations[id].work == .write {
                timeOut(id)
            }
            return false
        case .wait, .noQuorum:
            return false
        }
    }

    private mutating func end(_ id: Int, with outcome: Outcome) {
        operations[id].outcome = outcome
        operations[id].endedAt = now
    }

    // MARK: Responses

    /// Whether a response is still valid. It must belong to the operation's current attempt, and the caller's placement must be unchanged.
    private func isCurrent(_ attempt: Attempt) -> Bool {
        guard isActive(attempt.operation) else { return false }
        let operation = operations[attempt.operation]
        if mutant == .acksSurviveRestart {
            return operation.attempt >= attempt.number
        }
        return operation.attempt == attempt.number && peers[operation.caller].machine.placement.digest == attempt.placement
    }

    mutating func handleQueryResponse(_ attempt: Attempt, _ response: QuorumRead.Response?, value: Int?) {
        guard isCurrent(attempt) else { return }
        let id = attempt.operation
        switch operations[id].progress {
        case .idle, .loading:
            return
        case .reading(var read):
            if let response {
                read.answered(attempt.voter, response)
            } else {
                read.failed(attempt.voter)
            }
            if let value {
                operations[id].values[attempt.voter] = value
            }
            operations[id].progress = .reading(read)
        case .writing(var write):
            record(response, from: attempt.voter, in: &write)
            operations[id].progress = .writing(write)
        case .leasing(var write, let lease):
            record(response, from: attempt.voter, in: &write)
            operations[id].progress = .leasing(write, lease: lease)
        }
        performSteps(id)
    }

    private func record(_ response: QuorumRead.Response?, from voter: Int, in write: inout QuorumWrite) {
        if let response {
            write.answered(voter, latestKnownStamp: response.latestKnownStamp)
        } else {
            write.failed(voter)
        }
    }

    mutating func handleApplyResponse(_ attempt: Attempt, _ stamp: Stamp, _ result: WriteResult?) {
        guard isCurrent(attempt) else { return }
        let id = attempt.operation
        switch operations[id].progress {
        case .reading(var read):
            if let result, result != .notReplica {
                read.acked(attempt.voter, stamp)
            } else {
                read.failed(attempt.voter)
            }
            operations[id].progress = .reading(read)
        case .writing(var write):
            guard write.stamp == stamp || mutant == .acksSurviveRestart else { return }
            switch result {
            case .stored, .superseded:
                write.acked(attempt.voter)
            case .discarded where operations[id].content.value == nil || mutant == .countsForgottenAcks:
                write.acked(attempt.voter)
            case .discarded:
                write.recordUnstorable(attempt.voter)
            case .notReplica, .aborted, .full, nil:
                write.refused(attempt.voter)
            }
            operations[id].progress = .writing(write)
        case .idle, .loading, .leasing:
            return
        }
        performSteps(id)
    }
}
