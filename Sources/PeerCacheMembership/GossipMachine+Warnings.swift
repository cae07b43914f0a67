internal import PeerCacheCore

/// Limits how often the machine emits an event about the same lasting problem.
extension GossipMachine {
    /// The problems whose events are rate-limited.
    enum Warning: Comparable, Sendable {
        case duplicate
        case duplicateSuspected
        case unreachable
        case conflict(PeerID)
    }

    private static let warningsMax = 1_024

    /// Whether the warning was emitted within the last `warningEvery`.
    func hasWarned(_ warning: Warning) -> Bool {
        isRecent(warnings[warning], within: configuration.warningEvery)
    }

    /// Emits the event, unless the warning was emitted recently or too many other warnings are being tracked.
    mutating func warn(_ warning: Warning, with event: MembershipEvent) {
        guard !hasWarned(warning) else { return }
        if warnings.count >= Self.warningsMax {
            warnings.removeAll { _, warnedAt in now - warnedAt >= configuration.warningEvery }
        }
        guard warnings.count < Self.warningsMax else { return }
        warnings[warning] = now
        emit(event)
    }
}
