/// The guarantees that apply to every call, whatever its feature.
package enum CallRules {
    /// A request that is sent just before the deadline still gets 250 ms, and a read may then try each replica in turn.
    private static let deadlineOverrun = Duration.seconds(1)
    /// Covers the load timeouts of three levels of derived values, each of which may wait for two loads.
    private static let loadDurationMax = Duration.seconds(60)
    /// An owner may write for 500 ms after its last contact with a majority.
    static let writeLeaseDuration = Duration.milliseconds(550)
    private static let stoppingFaults: [Episode.Kind] = [.pause, .throttling, .blockedPool, .unnoticedHandoff, .storm]
    private static let isolatingFaults: [Episode.Kind] = [
        .partition, .oneWayPartition, .longPartition, .firewall, .firewalledPair, .failingDiscovery,
    ]

    /// Returns a description of each broken guarantee.
    package static func violations(in history: History) -> [String] {
        history.calls.compactMap { call in
            if missesDeadline(call, in: history) {
                return "A call outlasted its deadline: \(call)"
            }
            if failsWithoutCause(call, in: history) {
                return "A call failed without a fault: \(call)"
            }
            if isAcknowledgedWithoutMajority(call, in: history) {
                return "A write succeeded on an instance without contact to the majority: \(call)"
            }
            if call.queuedUntil != nil, history.isSteady(from: call.start, to: call.end) {
                return "An invalidation was queued in a steady cluster: \(call)"
            }
            return nil
        }
    }

    private static func missesDeadline(_ call: Call, in history: History) -> Bool {
        let processMayHaveStopped = history.faults.contains { fault in
            stoppingFaults.contains(fault.kind) && fault.victims.contains(call.instance) && fault.overlaps(call)
        }
        guard !processMayHaveStopped else { return false }
        let overrun = deadlineOverrun * call.operation.keyCount
        let mayLoad = call.operation.kind == .load || call.operation.kind == .reload
        let limit = mayLoad ? loadDurationMax : Deployment.requestTimeout + overrun
        let end = min(call.end, history.lifetimes[call.instance].endedAt)
        return end - call.start > limit
    }

    private static func failsWithoutCause(_ call: Call, in history: History) -> Bool {
        switch call.outcome {
        case .succeeded, .databaseFailed, .refusedAsExpected, .unfinished:
            false
        case .failed:
            history.isUndisturbed(call) && (!call.mayLackQuorum || history.isSteady(from: call.start, to: call.end))
        case .threw:
            true
        }
    }

    private static func isAcknowledgedWithoutMajority(_ call: Call, in history: History) -> Bool {
        let kind = call.operation.kind
        guard [.write, .quorumWrite, .confirmedInvalidation].contains(kind), call.outcome == .succeeded else { return false }
        return history.faults.contains { fault in
            guard isolatingFaults.contains(fault.kind), fault.victims.contains(call.instance) else { return false }
            // Two instances can be a minority of the cluster, but a quorum of one key's voters.
            guard kind != .quorumWrite || fault.victims.count == 1 else { return false }
            return call.start > fault.start + writeLeaseDuration && call.end < fault.repairedAt
        }
    }
}
