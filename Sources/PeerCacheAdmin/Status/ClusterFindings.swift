internal import PeerCacheMembership

extension ClusterStatus {
    /// Member lists differ briefly during a deploy. If they differ for this long, the cluster is considered partitioned.
    private static let convergenceSeconds = 20
    /// The time within which a supervisor is expected to restart a dead process.
    static let restartSeconds = 120
    /// The event-loop delay, in milliseconds, above which a process counts as stalled. Membership uses the same threshold.
    static let loopDelayMax = 200.0

    /// All findings, starting with those that need an operator. A healthy cluster gets a single `good` finding in addition to any advice.
    var findings: [Finding] {
        let found = membershipFindings + operationalFindings + cacheFindings(of: caches)
        let wrong = found.filter { $0.level == .wrong }
        let advice = advice(without: silenced)
        if !found.isEmpty {
            return wrong + found.filter { $0.level != .wrong } + advice
        }
        let count = present.count
        guard count > 1 else {
            return advice + [.good("The only peer is healthy", "No other peers are known, so this peer owns all keys.")]
        }
        return advice + [.good("All \(count) peers are healthy", "They agree on key ownership, and no keys are moving.")]
    }

    // MARK: Membership

    private var membershipFindings: [Finding] {
        var found: [Finding] = []
        if mayBePartitioned {
            found.append(
                .wrong(
                    "This peer may be partitioned",
                    "It lost contact with most other peers at once.",
                    remedy: "Open the admin page of a peer on another host. If that peer sees the others, check this host's network."
                )
            )
        }
        let digests = Dictionary(grouping: reported, by: \.digest)
        if digests.count > 1 {
            let isPersistent = reported.allSatisfy { $0.digestSeconds >= Self.convergenceSeconds }
            let sizes = digests.values.map(\.count).sorted(by: >).map { "\($0)" }.joined(separator: " and ")
            found.append(
                isPersistent
                    ? .wrong(
                        "The cluster is partitioned",
                        "Groups of \(sizes) peers have different member lists, so some keys have more than one owner.",
                        remedy: "Check that all peers can reach each other at their advertised addresses."
                    )
                    : .moving("The member list is changing", "Groups of \(sizes) peers should converge shortly.")
            )
        }
        if !unreplacedDead.isEmpty {
            found.append(deaths(of: unreplacedDead))
        }
        let suspects = members.filter { $0.status == .suspect }
        let leaving = members.filter { $0.status == .leaving }
        if !suspects.isEmpty {
            found.append(
                .moving(
                    Self.title(suspects, "is not responding", "peers are not responding"),
                    Self.list(suspects.map(\.title)) + " will be declared dead in a few seconds if there is no response."
                )
            )
        }
        if !leaving.isEmpty {
            found.append(
                .moving(
                    Self.title(leaving, "is leaving", "peers are leaving"),
                    leaving.count == 1
                        ? "It is handing off its keys to other peers."
                        : "These peers are handing off their keys: \(Self.list(leaving.map(\.title)))."
                )
            )
        }
        return found
    }

    private func deaths(of dead: [Member]) -> Finding {
        let title = Self.title(dead, "died", "peers died")
        let pronoun = dead.count == 1 ? "it" : "them"
        let causes = dead.map { member in
            let cause = "\(member.cause.map { "\($0)" } ?? "dead"), \(NumberFormat.span(seconds: member.secondsSinceDeparture ?? 0)) ago"
            return dead.count == 1 ? cause.prefix(1).uppercased() + cause.dropFirst() : "\(member.title) (\(cause))"
        }
        let detail = "\(Self.list(causes)). Other peers now serve \(dead.count == 1 ? "its" : "their") keys."
        return dead.allSatisfy { $0.secondsSinceDeparture ?? 0 < Self.restartSeconds }
            ? .moving(title, detail, remedy: "Nothing to do if your supervisor restarts \(pronoun).")
            : .wrong(title, detail, remedy: "No replacement has joined. Restart \(pronoun), unless you meant to scale down.")
    }

    // MARK: Peer health

    private var operationalFindings: [Finding] {
        var found: [Finding] = []
        let notReady = present.filter { member in member.status != .leaving && member.reported.map { !$0.reasons.isEmpty } == true }
        // A rejected peer knows no other members, so it is the only peer in the list. `CachePeer.readiness` produces this reason.
        if let reason = notReady.first?.reported?.reasons.first(where: { $0.contains(" cannot be joined: ") }) {
            let title = "\(notReady[0].title) cannot join the cluster"
            let detail = "\(reason.prefix(1).uppercased())\(reason.dropFirst())."
            found.append(.wrong(title, detail, remedy: "Fix the cause, and restart any peer whose settings you change."))
        } else if !notReady.isEmpty {
            let slots = notReady.reduce(0) { $0 + ($1.reported?.unsettled ?? 0) }
            let reasons = notReady.count == 1 ? (notReady[0].reported?.reasons ?? []) : notReady.map(\.title)
            found.append(
                .moving(
                    Self.title(notReady, "is not ready", "peers are not ready"),
                    Self.list(reasons)
                        + (slots > 0 && notReady.count > 1 ? ". Rebalancing: \(NumberFormat.count(slots)) slots remaining." : "."),
                    remedy: "Nothing to do, unless it lasts for minutes."
                )
            )
        }
        let regions = Dictionary(
            grouping: reported.flatMap { $0.regions ?? [] }.filter { !$0.isReached || $0.behindMilliseconds > 10_000 },
            by: \.name
        )
        for (name, reports) in regions.sorted(by: { $0.key < $1.key }) {
            let seconds = Int((reports.map(\.behindMilliseconds).max() ?? 0) / 1_000)
            let title = "Invalidations to region \(name) are delayed"
            let detail =
                seconds > 0
                ? "The oldest has been queued for \(NumberFormat.span(seconds: seconds)), so that region may serve stale values."
                : "The region is unreachable."
            found.append(
                seconds < Self.restartSeconds
                    ? .moving(title, detail) : .wrong(title, detail, remedy: "Check that the peers of both regions can reach each other.")
            )
        }
        let unconfirmed = reported.reduce(0) { $0 + ($1.unconfirmedRemovals ?? 0) }
        if unconfirmed > 0 {
            found.append(
                .moving(
                    "\(NumberFormat.count(unconfirmed)) invalidations are unacknowledged",
                    "Some peers may still return stale values. The invalidations are retried until the owners acknowledge them.",
                    remedy: "Nothing to do, unless it lasts for minutes. In that case, check that the peers can reach each other."
                )
            )
        }
        let slow = present.filter { ($0.reported?.loopDelay ?? 0) > Self.loopDelayMax }
        if !slow.isEmpty {
            found.append(
                .wrong(
                    Self.title(slow, "is slow to respond", "peers are slow to respond"),
                    "The event loops are blocked or the CPU is saturated on \(Self.list(slow.map(\.title))).",
                    remedy: "Check for blocking calls and CPU limits."
                )
            )
        }
        let refusing = redisPorts.filter { $0.stats.refusedConnections > 0 }
        if !refusing.isEmpty {
            found.append(
                .wrong(
                    "Redis clients are being refused",
                    "The connection limit was reached on \(Self.list(refusing.map(\.title))).",
                    remedy: "Use smaller connection pools in the clients, or spread the clients over more peers."
                )
            )
        }
        let unreported = present.filter { $0.reported == nil && $0.status == .alive }
        if !unreported.isEmpty {
            found.append(
                .moving(
                    Self.title(unreported, "did not report its status", "peers did not report their status"),
                    "The status request got no response from \(Self.list(unreported.map(\.title))).",
                    remedy: "Nothing to do, unless it lasts for minutes."
                )
            )
        }
        return found
    }

    // MARK: Caches

    private func cacheFindings(of caches: [CacheTotals]) -> [Finding] {
        var found: [Finding] = []
        for cache in caches where cache.isIrreplaceable == true && cache.evictions > 0 {
            found.append(
                .wrong(
                    "\(cache.name) is losing values because memory is full",
                    "\(NumberFormat.count(cache.evictions)) entries per second are evicted, and no loader restores them. If they are sessions, "
                        + "users are logged out.",
                    remedy: "Increase \(memorySetting)\(hasOnlyRedisPeers ? "" : ", or give the caches that fill it a `memoryMax`")."
                )
            )
        }
        for cache in caches where cache.audit.stale > 0 {
            let audit = cache.audit
            found.append(
                .wrong(
                    "\(cache.name) had stale values",
                    "In the last hour, \(audit.stale) of \(audit.checked) checked values differed from the source; the oldest had been cached "
                        + "for \(NumberFormat.span(seconds: audit.oldestSeconds)).",
                    remedy: "Find the code that changes this data without invalidating it. The peers' logs name the keys that were removed."
                )
            )
        }
        let evicting = caches.filter { $0.evictions > 0 && !$0.hasLoader && $0.isIrreplaceable != true }
        if !evicting.isEmpty {
            found.append(evictions(from: evicting))
        }
        found += failures(of: caches.filter { $0.loads > 0 && $0.loadErrors / $0.loads > 0.05 })
        let refused = caches.filter { $0.refused > 0 }
        if !refused.isEmpty {
            found.append(
                .wrong(
                    "Reads are being rejected",
                    "Too many loaders are running, or too many callers are waiting for one load: \(Self.list(refused.map(\.name))).",
                    remedy: "Find out why the data source is slow."
                )
            )
        }
        let totalBytes = caches.reduce(0) { $0 + $1.bytes }
        for cache in caches
        where cache.isRarelyRead && 2 * cache.bytes > totalBytes && reported.contains(where: { $0.memoryUtilization > 0.9 }) {
            found.append(
                .wrong(
                    "\(cache.name) fills the memory but is rarely read",
                    "It holds \(NumberFormat.percent(Double(cache.bytes), of: Double(totalBytes))) of the cached data. Fewer than 5 % of its "
                        + "values are read again, and other entries are evicted to make room for them.",
                    remedy: hasOnlyRedisPeers
                        ? "Give its keys a short expiry, and avoid unique parts in keys."
                        : "Give it a `memoryMax`, and avoid unique parts in keys."
                )
            )
        }
        return found
    }

    /// Whether every peer has a Redis port, as `peercache-node` does. Operators of such peers cannot set options per cache.
    private var hasOnlyRedisPeers: Bool { reported.allSatisfy { $0.redisClients != nil } }

    /// Reports evictions from caches without a loader. Only the operator knows whether clients can recompute those values.
    private func evictions(from caches: [CacheTotals]) -> Finding {
        let names = caches.map(\.name)
        let peers = members.filter { $0.reported?.caches.contains { names.contains($0.name) && $0.evictions ?? 0 > 0 } == true }
        return .moving(
            "Entries are being evicted from \(names.count == 1 ? names[0] : "\(names.count) caches")",
            "The memory of \(Self.list(peers.map(\.title))) is full. \(NumberFormat.count(Self.totals(caches).evictions)) entries per second are "
                + "evicted\(names.count == 1 ? "" : " from " + Self.list(names)), and no loader restores them.",
            remedy:
                "Nothing to do if clients can recompute these values. If they are sessions, locks or counters, increase \(memorySetting)."
        )
    }

    /// Returns one finding per cause of load failures. Error messages that differ only in their digits count as the same cause.
    private func failures(of caches: [CacheTotals]) -> [Finding] {
        let causes = Dictionary(grouping: caches) { $0.failure?.text.filter { !$0.isNumber } ?? "" }
        return causes.values.sorted { ($1.count, $0[0].name) < ($0.count, $1[0].name) }.map { caches in
            let totals = Self.totals(caches)
            let failures = caches.compactMap(\.failure)
            let stale = failures.map(\.staleSeconds).min() ?? 0
            var detail = caches.count == 1 ? "" : Self.list(caches.map(\.name)) + ": "
            detail += "\(NumberFormat.percent(totals.loadErrors, of: totals.loads)) of the last minute's loader calls threw"
            if let text = failures.first?.text {
                detail += ", most recently “\(text.split(whereSeparator: \.isNewline).joined(separator: " "))”"
            }
            detail +=
                stale > 0 && failures.count == caches.count
                ? ". Stale values can be served for another \(NumberFormat.span(seconds: stale))." : ". Reads fail on a cache miss."
            return .wrong(
                caches.count == 1 ? "Loads are failing in \(caches[0].name)" : "Loads are failing in \(caches.count) caches",
                detail,
                remedy: "Check the data source."
            )
        }
    }

    // MARK: Formatting

    private static func title(_ members: [Member], _ singular: String, _ plural: String) -> String {
        members.count == 1 ? "\(members[0].title) \(singular)" : "\(members.count) \(plural)"
    }

    /// Joins up to five items. A longer list is cut to four items and a count of the rest.
    private static func list(_ items: [String]) -> String {
        items.count <= 5 ? items.joined(separator: ", ") : items.prefix(4).joined(separator: ", ") + " and \(items.count - 4) more"
    }
}

extension CacheTotals {
    /// Whether the cache evicts entries to store values that are rarely read. "Rarely" means less than one hit per twenty new values.
    fileprivate var isRarelyRead: Bool { evictions > 0 && isIrreplaceable != true && loads + writes > 1 && 20 * hits < loads + writes }
}
