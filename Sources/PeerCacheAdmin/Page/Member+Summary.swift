internal import PeerCacheMembership

/// Describes a member's state for the findings and the pages.
extension ClusterStatus.Member {
    private var reportsStall: Bool { reported?.conditions.contains { $0.kind == .stalledProcess } ?? false }

    var hasSteppedBack: Bool { status == .alive && reported?.hasSteppedBack == true }

    /// The reasons why the member is not ready. This is empty if it is ready or did not report its status.
    var unreadyReasons: [String] { reported?.reasons ?? [] }

    var causeText: String {
        guard let cause else { return "dead" }
        return "\(cause)"
    }

    var timeSinceDepartureText: String { NumberFormat.span(timeSinceDeparture ?? .zero) }

    /// The severity of the member's state, which determines the colour of its card.
    var level: Finding.Level {
        if status == .dead || reportsStall {
            return .wrong
        }
        guard status == .alive, let reported, reported.reasons.isEmpty, !hasSteppedBack else {
            return .moving
        }
        return .good
    }

    /// A summary of the member's state in two or three words.
    var statusSummary: String {
        switch status {
        case .dead:
            "\(causeText) \(timeSinceDepartureText) ago"
        case .suspect:
            "not responding"
        case .leaving:
            "leaving"
        case .left:
            "left"
        case .alive:
            aliveSummary
        }
    }

    private var aliveSummary: String {
        guard let reported else {
            return "no status"
        }
        if reportsStall {
            return "stalling"
        }
        if hasSteppedBack {
            return "stepped back"
        }
        if reported.unsettled > 0 {
            return "fetching \(NumberFormat.count(reported.unsettled, "slot", "slots"))"
        }
        if !reported.reasons.isEmpty {
            return "not ready"
        }
        if !zone.isEmpty {
            return zone
        }
        return "up \(NumberFormat.span(uptime ?? .seconds(reported.seconds)))"
    }
}
