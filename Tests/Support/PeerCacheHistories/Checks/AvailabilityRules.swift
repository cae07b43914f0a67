/// Checks that one sick instance does not harm the calls on the others (`availability.md, "The five rules"`).
package enum AvailabilityRules {
    /// How long a call may wait for other peers, in each cache that it passes through. This covers finding that a peer is sick, and one
    /// wait for its successor.
    package static let waitMax = Duration.milliseconds(350)
    /// By this time, a minority's read lease of three seconds has lapsed, and it has waited a second for the majority to return.
    private static let cutOffDetectionTime = Duration.milliseconds(4_500)
    /// A process is more patient with its peers for up to this long after it was delayed itself.
    private static let ownDelayMemory = Duration.seconds(5)

    private static let instanceFaults: [Episode.Kind] = [
        .kill, .killAfterReset, .machineLoss, .pause, .throttling, .blockedPool, .partition, .oneWayPartition, .firewall,
    ]
    private static let delayingFaults: [Episode.Kind] = [.pause, .throttling, .blockedPool, .busyJoin, .unnoticedHandoff, .storm]
    private static let isolatingFaults: [Episode.Kind] = [.partition, .longPartition, .firewall]

    /// Returns a description of each broken rule.
    package static func violations(in history: History) -> [String] {
        history.calls.compactMap { call in
            if failsSlowlyInMinority(call, in: history) {
                return "A call in a minority did not fail at once: \(call)"
            }
            if failsBecauseOfBlockedPool(call, in: history) {
                return "A call failed while another instance's pool was blocked: \(call)"
            }
            guard call.operation.hasFallback, call.outcome != .unfinished, isProtected(call, in: history) else { return nil }
            if case .failed = call.outcome {
                return "A call with a fallback failed on a healthy instance: \(call)"
            }
            if call.duration > call.databaseTime + waitMax * call.operation.levelCount {
                return "A call with a fallback was slow, although the database took \(call.databaseTime.millisecondsText): \(call)"
            }
            return nil
        }
    }

    /// Whether a call ran on a ready and healthy instance, while at most one other instance or one link was faulty.
    static func isProtected(_ call: Call, in history: History) -> Bool {
        guard call.start >= history.lifetimes[call.instance].readyAt else { return false }
        let faults = history.faults
        return faults.filter { $0.overlaps(call) }.allSatisfy { fault in
            let followsDelay = faults.contains { earlier in
                earlier.start < fault.start && delayingFaults.contains(earlier.kind) && call.start < earlier.repairedAt + ownDelayMemory
            }
            let hitsOneOther = instanceFaults.contains(fault.kind) && fault.victims.count == 1 && fault.victims != [call.instance]
            return !followsDelay && (hitsOneOther || fault.kind == .brokenLink)
        }
    }

    private static func failsBecauseOfBlockedPool(_ call: Call, in history: History) -> Bool {
        guard case .failed = call.outcome, call.start >= history.lifetimes[call.instance].readyAt else { return false }
        // A reload needs every instance to decode the new value.
        guard call.operation.kind != .reload else { return false }
        guard !call.mayLackQuorum else { return false }
        let faults = history.faults.filter { $0.overlaps(call) }
        return !faults.isEmpty && faults.allSatisfy { $0.kind == .blockedPool && !$0.victims.contains(call.instance) }
    }

    private static func failsSlowlyInMinority(_ call: Call, in history: History) -> Bool {
        guard case .failed = call.outcome, call.operation.kind != .reload else { return false }
        return history.faults.contains { fault in
            guard isolatingFaults.contains(fault.kind), fault.victims.contains(call.instance) else { return false }
            let end = min(call.end, fault.repairedAt)
            return call.start > fault.start + cutOffDetectionTime && end - call.start > call.databaseTime + waitMax
        }
    }
}
