internal import PeerCacheProtocol

/// Simulates callers. The library's ``CallerOperation`` decides which peer they contact, how long they wait, and when they give up.
extension SimulatedReplicas {
    private static let callerTimeout: Int64 = 2_000_000_000
    /// How often a waiting caller checks whether it can continue, in nanoseconds.
    private static let pollInterval: Int64 = 5_000_000

    mutating func begin(_ id: OperationID) {
        guard let operation = operations[id] else { return }
        let call = callerOperation(for: operation)
        operations[id]?.callerState = call
        operations[id]?.startedAt = now
        resumeCaller(id, after: .started)
    }

    private func callerOperation(for operation: Operation) -> CallerOperation {
        let kind: CallerOperation.Kind =
            switch operation.use {
            case .increment:
                .update
            case .read:
                .read(loads: false, waitsForOwner: true)
            case .logout, nil:
                operation.isRead ? .read(loads: true) : .write
            }
        return CallerOperation(kind, timeout: Self.callerTimeout, now: now)
    }

    mutating func resumeCaller(_ id: OperationID, after event: CallerOperation.Event) {
        guard var operation = operations[id] else { return }
        let caller = operation.caller
        let placement = peers[caller].placement
        guard peers[caller].isAlive, pause?.peer != caller else {
            return end(id)
        }
        if scenario.mutant == .restartsDeadline, event == .waited(wasSignalled: true) {
            operation.callerState = callerOperation(for: operation)
        }
        operation.isWriting = false
        let step = operation.callerState.next(after: event, owner: placement.owner(of: slot(operation.key)), now: now)
        if case .wait(let other, let nanoseconds) = step {
            operation.waitsFor = other
            operation.waitsUntil = now + nanoseconds
        } else {
            operation.requestPlacementDigest = placement.digest
        }
        operations[id] = operation
        switch step {
        case .send(let owner):
            guard let index = peers.firstIndex(where: { $0.id == owner }) else { return }
            if now - operation.startedAt > Self.callerTimeout {
                problem = "operation \(id) is retried after its deadline, at \(now / 1_000_000) ms"
            }
            if operation.use == .increment || operation.use == .read {
                send(caller, index, .readVersioned(id, key: operation.key))
            } else if operation.isRead {
                send(caller, index, .get(id, key: operation.key))
            } else {
                send(caller, index, .write(id, key: operation.key, row: operation.row, seen: nil))
            }
        // The library would now read from the replicas because the owner is unresponsive. Such a read may be stale, so the simulator treats
        // it as a miss.
        case .readReplicas:
            resumeCaller(id, after: .missedAtReplicas(wasOwnerConnected: true))
        case .wait(_, let nanoseconds):
            queue.push(.pollCaller(id), at: now + min(nanoseconds, Self.pollInterval))
        case .load where operation.use == .read:
            end(id)
        case .load:
            let row = rows[operation.key]
            send(caller, caller, .getResponse(id, row: row.exists ? row.version : nil, isHit: false))
        case .fail:
            if !operation.callerState.isAmbiguous, !scenario.mayTimeOut {
                problem = "operation \(id) found no owner, at \(now / 1_000_000) ms"
            }
            statistics.failures += 1
            end(id)
        }
    }

    /// Resumes a waiting caller if the awaited peer is reachable, the placement has changed, or the wait has timed out.
    mutating func pollCaller(_ id: OperationID) {
        guard let operation = operations[id] else { return }
        if let end = stallEnd(operation.caller) {
            return queue.push(.pollCaller(id), at: end)
        }
        let other = operation.waitsFor.flatMap { id in peers.firstIndex { $0.id == id } }
        let isConnected = other.map { peers[$0].isAlive && side[$0] == side[operation.caller] } ?? false
        let hasUpdate = isConnected || peers[operation.caller].placement.digest != operation.requestPlacementDigest
        guard hasUpdate || now >= operation.waitsUntil else {
            return queue.push(.pollCaller(id), at: now + Self.pollInterval)
        }
        resumeCaller(id, after: .waited(wasSignalled: hasUpdate))
    }

    /// Handles the loss of a request or its response.
    mutating func handleLostRequest(_ id: OperationID) {
        guard let operation = operations[id] else { return }
        resumeCaller(id, after: .unanswered(.closed, mayHaveWritten: operation.use == .increment ? operation.isWriting : !operation.isRead))
    }

    private mutating func end(_ id: OperationID) {
        guard let operation = operations.removeValue(forKey: id) else { return }
        if operation.use == .increment, operation.callerState.isAmbiguous || operation.isWriting {
            counts[operation.key - scenario.keys].indeterminate += 1
        }
        if operation.use == nil, !operation.isRead {
            isBeingWritten[operation.key] = false
        }
    }
}
