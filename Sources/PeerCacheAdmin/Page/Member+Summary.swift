internal import PeerCacheMembership

extension ClusterStatus.Member {
    var level: Finding.Level {
        if status == .dead || (reported?.loopDelay ?? 0) > ClusterStatus.loopDelayMax {
            return .wrong
        }
        if status != .alive || reported?.reasons.isEmpty == false {
            return .moving
        }
        return reported == nil ? .moving : .good
    }

    /// A summary of the member's state in two or three words.
    var statusSummary: String {
        switch status {
        case .dead:
            return "\(cause.map { "\($0)" } ?? "dead") \(NumberFormat.span(seconds: secondsSinceDeparture ?? 0)) ago"
        case .suspect:
            return "not responding"
        case .leaving:
            return "leaving"
        case .left:
            return "left"
        case .alive:
            break
        }
        guard let reported else {
            return "no status"
        }
        if (reported.loopDelay ?? 0) > ClusterStatus.loopDelayMax {
            return "slow to respond"
        }
        if reported.unsettled > 0 {
            return "fetching \(NumberFormat.count(reported.unsettled)) slots"
        }
        if !reported.reasons.isEmpty {
            return "not ready"
        }
        return zone.isEmpty ? "up \(NumberFormat.span(seconds: uptimeSeconds ?? reported.seconds))" : zone
    }
}
