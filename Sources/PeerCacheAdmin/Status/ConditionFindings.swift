// This file turns the conditions that the peers report into findings. There is at most one finding of each kind.

extension ClusterStatus {
    private struct Report {
        let reporter: String
        let condition: Condition
    }

    var conditionFindings: [Finding] {
        let findings = [
            peersInDoubt, tierOutage, lapsedLeases, stalledProcesses, sickPeers, waitingTakeovers, loadOutliers,
            differingFields,
        ]
        return findings.compactMap { $0 }
    }

    var hasLapsedLease: Bool { !reports(of: .lapsedLease).isEmpty }

    private var tierOutage: Finding? {
        let reports = reports(of: .tierOutage)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: title(for: reports, singular: "cannot use the tier", plural: "peers cannot use the tier"),
            detail: "Writes and misses fail in caches that require the tier, such as sessions. Other caches continue without it.",
            remedy: "Check the tier's server. The log of \(Finding.list(addresses(in: reports))) has the cause."
        )
    }

    private var sickPeers: Finding? {
        namedPeers(
            in: reports(of: .sickPeer),
            singular: "is slow or unreachable",
            plural: "peers are slow or unreachable",
            remedy: "Check for blocking calls, CPU limits and network faults."
        )
    }

    private var differingFields: Finding? {
        let reports = reports(of: .differingFields)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: "Two releases share values with different fields",
            detail: reasons(in: reports),
            remedy: "Finish the deploy, which empties a reloadable cache. To run both releases for longer, give the cache a new version."
        )
    }

    private var loadOutliers: Finding? {
        namedPeers(
            in: reports(of: .loadOutlier),
            singular: "has failing or slow loads",
            plural: "peers have failing or slow loads",
            remedy: "Loads succeed on other peers, so compare the database connections, pools and releases."
        )
    }

    /// Returns a finding about the peers that the reports name, rather than about the reporters.
    private func namedPeers(in reports: [Report], singular: String, plural: String, remedy: String) -> Finding? {
        guard let first = reports.first else { return nil }

        let addresses = addresses(in: reports)
        let reporters = Finding.list(Set(reports.map(\.reporter)).sorted())
        guard addresses.count == 1 else {
            return .wrong(
                title: "\(addresses.count) \(plural)",
                detail: "\(Finding.list(addresses)). Reported by \(reporters).",
                remedy: remedy
            )
        }
        let address = addresses[0]
        let member = present.first { $0.address == address }
        return .wrong(
            title: "\(member?.title ?? address) \(singular)",
            detail: "\(address): \(first.condition.reason). Reported by \(reporters).",
            remedy: remedy
        )
    }

    private var stalledProcesses: Finding? {
        let reports = reports(of: .stalledProcess)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: title(for: reports, singular: "is stalling", plural: "peers are stalling"),
            detail: reasons(in: reports),
            remedy: "Check for blocking calls in async code, CPU limits and swapping."
        )
    }

    private var lapsedLeases: Finding? {
        let reports = reports(of: .lapsedLease)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: title(for: reports, singular: "is not serving", plural: "peers are not serving"),
            detail: "Sessions and claims fail there, and no singleton runs. \(reasons(in: reports))",
            remedy: "Start the missing instances or open the peer port to them. Check that discovery lists all of them, and no retired one."
        )
    }

    private var peersInDoubt: Finding? {
        let reports = reports(of: .inDoubt)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: title(for: reports, singular: "cannot reach any discovered peer", plural: "peers cannot reach any discovered peer"),
            detail: "Loaded values are kept for at most 5 s, and confirmed invalidations fail. \(reasons(in: reports))",
            remedy: "Make \(Finding.list(addresses(in: reports))) reachable, or correct the discovery."
        )
    }

    private var waitingTakeovers: Finding? {
        let reports = reports(of: .waitingTakeover)
        guard !reports.isEmpty else { return nil }
        return .wrong(
            title: title(for: reports, singular: "is waiting to take over keys", plural: "peers are waiting to take over keys"),
            detail: "Writes to those keys wait for \(Finding.list(addresses(in: reports))).",
            remedy: "Check that the awaited peers are running and reachable."
        )
    }

    private func reports(of kind: Condition.Kind) -> [Report] {
        var reports = observerConditions.map { Report(reporter: "This observer", condition: $0) }
        for member in members {
            let conditions = member.reported?.conditions ?? []
            reports += conditions.map { Report(reporter: member.title, condition: $0) }
        }
        return reports.filter { $0.condition.kind == kind }
    }

    private func title(for reports: [Report], singular: String, plural: String) -> String {
        reports.count == 1 ? "\(reports[0].reporter) \(singular)" : "\(reports.count) \(plural)"
    }

    private func addresses(in reports: [Report]) -> [String] {
        Set(reports.flatMap(\.condition.addresses)).sorted()
    }

    private func reasons(in reports: [Report]) -> String {
        let reasons = reports.map { "\($0.reporter): \($0.condition.reason)" }
        return "\(Finding.list(reasons))."
    }
}
