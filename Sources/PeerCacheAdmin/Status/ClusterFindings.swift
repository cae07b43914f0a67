internal import PeerCacheMembership

// This file diagnoses the cluster's members. `CacheFindings.swift` diagnoses its caches. Each check returns nil if it finds nothing.

extension ClusterStatus {
    /// Member lists differ briefly during a deploy. If they differ for this long, the cluster is considered partitioned.
    private static let convergenceTime = Duration.seconds(20)
    /// The time within which a supervisor is expected to restart a dead process.
    private static let restartTime = Duration.seconds(120)
    /// The delay of invalidations to a remote region above which the region is reported.
    private static let regionDelayMax = Duration.seconds(10)
    /// The delay of invalidations to a remote region from which an operator should act.
    private static let urgentRegionDelay = Duration.seconds(120)

    /// All findings, starting with those that need an operator. A healthy cluster gets a single `good` finding in addition to any advice.
    var findings: [Finding] {
        let problems = membershipFindings + conditionFindings + peerHealthFindings + feedFindings + cacheFindings(of: allCaches)
        let advice = advice(without: silenced)
        if problems.isEmpty {
            return advice + [healthyCluster]
        }
        let urgent = problems.filter { $0.level == .wrong }
        var transient = problems.filter { $0.level != .wrong }
        // Without enough peers, these problems do not resolve by themselves, so "Nothing to do" would contradict the urgent remedy.
        if mayBePartitioned || hasLapsedLease {
            for index in transient.indices {
                transient[index].remedy = ""
            }
        }
        return urgent + transient + advice
    }

    private var healthyCluster: Finding {
        let count = present.count
        guard count > 1 else {
            return .good(title: "The only peer is healthy", detail: "No other peers are known, so this peer owns all keys.")
        }
        return .good(title: "All \(count) peers are healthy", detail: "They agree on key ownership, and no keys are moving.")
    }

    // MARK: Membership

    private var membershipFindings: [Finding] {
        [isolation, differingMemberLists, deadMembers, suspectMembers, leavingMembers].compactMap { $0 }
    }

    private var isolation: Finding? {
        guard mayBePartitioned else { return nil }
        return .wrong(
            title: "This peer may be partitioned",
            detail: "It lost contact with most other peers at once.",
            remedy: "Open the admin page of a peer on another host. If that peer sees the others, check this host's network."
        )
    }

    private var differingMemberLists: Finding? {
        let groups = Dictionary(grouping: reported, by: \.digest)
        guard groups.count > 1 else { return nil }

        let groupSizes = groups.values.map(\.count).sorted(by: >)
        let sizes = groupSizes.map { "\($0)" }.joined(separator: " and ")
        let isPersistent = reported.allSatisfy { Duration.seconds($0.digestSeconds) >= Self.convergenceTime }
        guard isPersistent else {
            return .moving(title: "The member list is changing", detail: "Groups of \(sizes) peers should converge shortly.")
        }
        return .wrong(
            title: "The cluster is partitioned",
            detail: "Groups of \(sizes) peers have different member lists, so some keys have more than one owner.",
            remedy: "Check that all peers can reach each other at their advertised addresses."
        )
    }

    private var deadMembers: Finding? {
        let dead = unreplacedDead
        guard !dead.isEmpty else { return nil }

        let title = Finding.title(for: dead, singular: "died", plural: "peers died")
        let detail: String
        let pronoun: String
        if dead.count == 1 {
            let cause = Finding.capitalized(dead[0].causeText)
            detail = "\(cause), \(dead[0].timeSinceDepartureText) ago. Its keys move to other peers."
            pronoun = "it"
        } else {
            let causes = dead.map { "\($0.title) (\($0.causeText), \($0.timeSinceDepartureText) ago)" }
            detail = "\(Finding.list(causes)). Their keys move to other peers."
            pronoun = "them"
        }

        let mayStillRestart = dead.allSatisfy { ($0.timeSinceDeparture ?? .zero) < Self.restartTime }
        if mayStillRestart {
            return .moving(title: title, detail: detail, remedy: "Nothing to do if your supervisor restarts \(pronoun).")
        }
        let remedy = "No replacement has joined. Restart \(pronoun), unless you meant to scale down."
        return .wrong(title: title, detail: detail, remedy: remedy)
    }

    private var suspectMembers: Finding? {
        let suspects = members.filter { $0.status == .suspect }
        guard !suspects.isEmpty else { return nil }
        return .moving(
            title: Finding.title(for: suspects, singular: "is not responding", plural: "peers are not responding"),
            detail: "\(Finding.list(suspects)) will be declared dead in a few seconds if there is no response."
        )
    }

    private var leavingMembers: Finding? {
        let leaving = members.filter { $0.status == .leaving }
        guard !leaving.isEmpty else { return nil }

        let title = Finding.title(for: leaving, singular: "is leaving", plural: "peers are leaving")
        if leaving.count == 1 {
            return .moving(title: title, detail: "It is handing off its keys to other peers.")
        }
        return .moving(title: title, detail: "These peers are handing off their keys: \(Finding.list(leaving)).")
    }

    // MARK: Peer health

    private var peerHealthFindings: [Finding] {
        var findings: [Finding?] = [unreadyPeers, steppedBackPeers]
        findings += delayedRegions
        findings += [unacknowledgedInvalidations, refusedRedisClients, missingReports]
        return findings.compactMap { $0 }
    }

    private var unreadyPeers: Finding? {
        let unready = present.filter { $0.status != .leaving && !$0.unreadyReasons.isEmpty }
        guard let first = unready.first else { return nil }

        // A rejected peer knows no other members, so it is the only peer in the list.
        if let reason = first.reported?.joinRejections.first {
            return .wrong(
                title: "\(first.title) cannot join the cluster",
                detail: "\(Finding.capitalized(reason)).",
                remedy: "Fix the cause, and restart any peer whose settings you change."
            )
        }

        var detail: String
        if unready.count == 1 {
            detail = "\(Finding.list(first.unreadyReasons))."
        } else {
            detail = "\(Finding.list(unready))."
            let unsettledSlots = unready.compactMap(\.reported?.unsettled).reduce(0, +)
            if unsettledSlots > 0 {
                detail += " Rebalancing: \(NumberFormat.count(unsettledSlots, "slot", "slots")) remaining."
            }
        }
        return .moving(
            title: Finding.title(for: unready, singular: "is not ready", plural: "peers are not ready"),
            detail: detail,
            remedy: "Nothing to do, unless it lasts for minutes."
        )
    }

    private var steppedBackPeers: Finding? {
        let peers = members.filter(\.hasSteppedBack)
        guard !peers.isEmpty else { return nil }
        return .moving(
            title: Finding.title(for: peers, singular: "has stepped back", plural: "peers have stepped back"),
            detail: "Other peers found \(Finding.list(peers)) slow, and own all keys. A peer that stays healthy takes its keys back.",
            remedy: "Nothing to do, unless it recurs. In that case, check for blocking calls, CPU limits and network delays."
        )
    }

    private var delayedRegions: [Finding] {
        let reports = reported.flatMap(\.regions)
        let delayed = reports.filter { !$0.isReached || $0.delay > Self.regionDelayMax }
        let reportsByRegion = Dictionary(grouping: delayed, by: \.name)
        return reportsByRegion.sorted { $0.key < $1.key }.map { name, reports in
            let longestDelay = reports.map(\.delay).max() ?? .zero
            return delayedRegion(name, by: longestDelay)
        }
    }

    private func delayedRegion(_ name: String, by delay: Duration) -> Finding {
        let title = "Invalidations to region \(name) are delayed"
        guard delay >= .seconds(1) else {
            return .moving(title: title, detail: "The region is unreachable.")
        }
        let detail = "The oldest has been queued for \(NumberFormat.span(delay)), so that region may serve stale values."
        if delay < Self.urgentRegionDelay {
            return .moving(title: title, detail: detail)
        }
        return .wrong(title: title, detail: detail, remedy: "Check that the peers of both regions can reach each other.")
    }

    private var unacknowledgedInvalidations: Finding? {
        let count = reported.map(\.unconfirmedRemovals).reduce(0, +)
        guard count > 0 else { return nil }
        return .moving(
            title: "\(NumberFormat.count(count, "invalidation is", "invalidations are")) unacknowledged",
            detail: "Some peers may still return stale values. The invalidations are retried until the owners acknowledge them.",
            remedy: "Nothing to do, unless it lasts for minutes. In that case, check that the peers can reach each other."
        )
    }

    private var refusedRedisClients: Finding? {
        let refusing = redisPorts.filter { $0.activity.refusedConnections > 0 }
        guard !refusing.isEmpty else { return nil }
        return .wrong(
            title: "Redis clients are being refused",
            detail: "The connection limit was reached on \(Finding.list(refusing.map(\.title))).",
            remedy: "Use smaller connection pools in the clients, or spread the clients over more peers."
        )
    }

    private var missingReports: Finding? {
        let unreported = present.filter { $0.reported == nil && $0.status == .alive }
        guard !unreported.isEmpty else { return nil }
        return .moving(
            title: Finding.title(for: unreported, singular: "did not report its status", plural: "peers did not report their status"),
            detail: "The status request got no response from \(Finding.list(unreported)).",
            remedy: "Nothing to do, unless it lasts for minutes."
        )
    }
}
