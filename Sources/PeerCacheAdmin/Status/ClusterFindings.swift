internal import PeerCacheMembership

/// A diagnosis of the cluster's health and its remedy. Findings appear at the top of the overview page.
package struct Finding: Sendable, Hashable {
    /// The severity. `advice` is not urgent, `moving` resolves by itself, and `wrong` needs an operator.
    enum Level: Int, Comparable, Sendable {
        case good, advice, moving, wrong
        static func < (left: Level, right: Level) -> Bool { left.rawValue < right.rawValue }
    }
    var level: Level
    package var title: String
    package var detail: String
    /// The remedy, or a note that no action is needed. It is empty if the cluster is healthy.
    package var toDo: String
    /// The kind of advice, by which the finding can be silenced. It is nil for other findings.
    package var advice: AdviceKind?

    static func good(_ title: String, _ detail: String) -> Finding { Finding(level: .good, title: title, detail: detail, toDo: "") }

    static func moving(_ title: String, _ detail: String, toDo: String = "Nothing to do.") -> Finding {
        Finding(level: .moving, title: title, detail: detail, toDo: toDo)
    }

    static func wrong(_ title: String, _ detail: String, toDo: String) -> Finding {
        Finding(level: .wrong, title: title, detail: detail, toDo: toDo)
    }

    static func advice(_ advice: AdviceKind, _ title: String, _ detail: String, toDo: String) -> Finding {
        Finding(level: .advice, title: title, detail: detail, toDo: toDo, advice: advice)
    }
}

extension ClusterStatus {
    /// Member lists that differ for this long indicate a partition rather than a deploy that is still being gossiped.
    private static let agreementSeconds = 20
    /// The time within which a supervisor is expected to restart a dead process.
    static let restartSeconds = 120
    /// The event-loop delay, in milliseconds, above which a process counts as stalled. Membership uses the same threshold.
    static let loopDelayMax = 200.0

    /// All findings, starting with those that need an operator. A healthy cluster gets a single `good` finding in addition to any advice.
    var findings: [Finding] {
        let found = membership + work + contents(of: caches), wrong = found.filter { $0.level == .wrong }
        let advice = advice(without: silenced)
        if !found.isEmpty { return wrong + found.filter { $0.level != .wrong } + advice }
        let count = present.count
        guard count > 1 else {
            return advice + [.good("One peer, and it is well", "No other peer is known: it answers for all keys itself.")]
        }
        return advice + [.good("All \(count) peers are well", "They agree on who answers for which key, and nothing is being moved.")]
    }

    // MARK: Membership

    private var membership: [Finding] {
        var found: [Finding] = []
        if isCutOff {
            found.append(
                .wrong(
                    "This peer may be cut off", "It lost most of the others at once.",
                    toDo: "Look at the page of a peer on another host. If that one sees the others, check this host's network."))
        }
        let digests = Dictionary(grouping: told, by: \.digest)
        if digests.count > 1 {
            let isOld = told.allSatisfy { $0.digestSeconds >= Self.agreementSeconds }
            let sizes = digests.values.map(\.count).sorted(by: >).map { "\($0)" }.joined(separator: " and ")
            found.append(
                isOld
                    ? .wrong(
                        "The peers are divided",
                        "Groups of \(sizes) have different member lists, and each has an owner of its own for some keys.",
                        toDo: "See that every peer reaches every other at its address.")
                    : .moving("The member list is changing", "Groups of \(sizes) will agree in a moment."))
        }
        if !lost.isEmpty { found.append(deaths(of: lost)) }
        let suspects = members.filter { $0.status == .suspect }, leaving = members.filter { $0.status == .leaving }
        if !suspects.isEmpty {
            found.append(
                .moving(
                    Self.title(suspects, "does not answer", "peers do not answer"),
                    Self.list(suspects.map(\.title)) + ": dead in a few seconds, unless an answer comes."))
        }
        if !leaving.isEmpty {
            found.append(
                .moving(
                    Self.title(leaving, "is leaving", "peers are leaving"),
                    leaving.count == 1
                        ? "Others fetch what only it holds." : "Others fetch what only they hold: \(Self.list(leaving.map(\.title)))."))
        }
        return found
    }

    private func deaths(of lost: [Member]) -> Finding {
        let title = Self.title(lost, "died", "peers died"), pronoun = lost.count == 1 ? "it" : "them"
        let causes = lost.map { member in
            let cause = "\(member.cause.map { "\($0)" } ?? "dead"), \(Figures.span(seconds: member.goneSeconds ?? 0)) ago"
            return lost.count == 1 ? cause.prefix(1).uppercased() + cause.dropFirst() : "\(member.title) (\(cause))"
        }
        let detail = "\(Self.list(causes)). Others answer for \(lost.count == 1 ? "its" : "their") keys."
        return lost.allSatisfy { $0.goneSeconds ?? 0 < Self.restartSeconds }
            ? .moving(title, detail, toDo: "Nothing to do if something starts \(pronoun) again.")
            : .wrong(title, detail, toDo: "Nothing has started \(pronoun) again: do that, unless you wanted fewer peers.")
    }

    // MARK: Peer health

    private var work: [Finding] {
        var found: [Finding] = []
        let waiting = present.filter { member in member.status != .leaving && member.told.map { !$0.reasons.isEmpty } == true }
        if !waiting.isEmpty {
            let slots = waiting.reduce(0) { $0 + ($1.told?.unsettled ?? 0) }
            let reasons = waiting.count == 1 ? (waiting[0].told?.reasons ?? []) : waiting.map(\.title)
            found.append(
                .moving(
                    Self.title(waiting, "is not ready", "peers are not ready"),
                    Self.list(reasons)
                        + (slots > 0 && waiting.count > 1 ? ". Keys are on the move: \(Figures.count(slots)) slots to go." : "."),
                    toDo: "Nothing to do, unless it lasts for minutes."))
        }
        let regions = Dictionary(
            grouping: told.flatMap { $0.regions ?? [] }.filter { !$0.isReached || $0.behindMilliseconds > 10_000 }, by: \.name)
        for (name, told) in regions.sorted(by: { $0.key < $1.key }) {
            let seconds = Int((told.map(\.behindMilliseconds).max() ?? 0) / 1_000)
            let title = "Region \(name) is told later what is written here"
            let detail =
                seconds > 0
                ? "The oldest write waits for \(Figures.span(seconds: seconds)): what it replaced may still be read there."
                : "It does not answer."
            found.append(
                seconds < Self.restartSeconds
                    ? .moving(title, detail) : .wrong(title, detail, toDo: "See that the peers of both regions reach each other."))
        }
        let unconfirmed = told.reduce(0) { $0 + ($1.unconfirmedRemovals ?? 0) }
        if unconfirmed > 0 {
            found.append(
                .moving(
                    "\(Figures.count(unconfirmed)) removals wait for an owner",
                    "These keys were invalidated, and some peers may still answer with what was before. It is tried again until their owners confirm it.",
                    toDo: "Nothing to do, unless it lasts for minutes: then see that the peers reach each other."))
        }
        let late = present.filter { ($0.told?.loopDelay ?? 0) > Self.loopDelayMax }
        if !late.isEmpty {
            found.append(
                .wrong(
                    Self.title(late, "answers late", "peers answer late"),
                    "Something blocks the event loops, or there is too little processor time: \(Self.list(late.map(\.title))).",
                    toDo: "Look for calls that block, and at the limits of the processor."))
        }
        let refusing = redisPorts.filter { $0.figures.refusedConnections > 0 }
        if !refusing.isEmpty {
            found.append(
                .wrong(
                    "Redis clients are being refused", "The connection limit was reached on \(Self.list(refusing.map(\.title))).",
                    toDo: "Use smaller connection pools in the clients, or spread the clients over more peers."))
        }
        let silent = present.filter { $0.told == nil && $0.status == .alive }
        if !silent.isEmpty {
            found.append(
                .moving(
                    Self.title(silent, "tells nothing", "peers tell nothing"),
                    "Members that did not answer this page: \(Self.list(silent.map(\.title))).",
                    toDo: "Nothing to do, unless it lasts for minutes."))
        }
        return found
    }

    // MARK: Caches

    private func contents(of caches: [CacheSum]) -> [Finding] {
        var found: [Finding] = []
        for cache in caches where cache.isIrreplaceable == true && cache.evictions > 0 {
            found.append(
                .wrong(
                    "\(cache.name) loses values, as the memory is full",
                    "\(Figures.count(cache.evictions)) entries a second give way, and no loader brings them back. Where they are sessions, users are "
                        + "logged out.",
                    toDo: "Raise \(memorySetting)\(hasOnlyRedisPeers ? "" : ", or give the caches that fill it a `memoryMax`")."))
        }
        let evicting = caches.filter { $0.evictions > 0 && !$0.hasLoader && $0.isIrreplaceable != true }
        if !evicting.isEmpty { found.append(evictions(from: evicting)) }
        found += failures(of: caches.filter { $0.loads > 0 && $0.loadErrors / $0.loads > 0.05 })
        let refused = caches.filter { $0.refused > 0 }
        if !refused.isEmpty {
            found.append(
                .wrong(
                    "Reads are refused", "Too many loaders run, or too many callers wait for one: \(Self.list(refused.map(\.name))).",
                    toDo: "Look at why the data source is slow."))
        }
        let held = caches.reduce(0) { $0 + $1.bytes }
        for cache in caches where cache.isHardlyRead && 2 * cache.bytes > held && told.contains(where: { $0.fill > 0.9 }) {
            found.append(
                .wrong(
                    "\(cache.name) fills the memory, and is hardly read",
                    "It has \(Figures.percent(Double(cache.bytes), of: Double(held))) of what is held. Of 100 values that it stores, fewer than 5 are "
                        + "read again, and others give way to them.",
                    toDo: hasOnlyRedisPeers
                        ? "Give its keys a short expiry, and avoid unique parts in keys."
                        : "Give it a `memoryMax`, and avoid unique parts in keys."))
        }
        return found
    }

    /// Whether every peer has a Redis port, as `peercache-node` does. Operators of such peers cannot set the options of a single cache.
    private var hasOnlyRedisPeers: Bool { told.allSatisfy { $0.redisClients != nil } }

    /// Reports evictions from caches without a loader. Only the operator knows whether clients can recompute those values.
    private func evictions(from caches: [CacheSum]) -> Finding {
        let names = caches.map(\.name)
        let peers = members.filter { $0.told?.caches.contains { names.contains($0.name) && $0.evictions ?? 0 > 0 } == true }
        return .moving(
            "Entries are being evicted from \(names.count == 1 ? names[0] : "\(names.count) caches")",
            "The memory of \(Self.list(peers.map(\.title))) is full. \(Figures.count(Self.all(caches).evictions)) entries per second are "
                + "evicted\(names.count == 1 ? "" : " from " + Self.list(names)), and no loader restores them.",
            toDo: "Nothing to do if clients can recompute these values. If they are sessions, locks or counters, raise \(memorySetting).")
    }

    /// Returns one finding per cause of load failures. Error messages that differ only in their digits count as the same cause.
    private func failures(of caches: [CacheSum]) -> [Finding] {
        let causes = Dictionary(grouping: caches) { $0.failure?.text.filter { !$0.isNumber } ?? "" }
        return causes.values.sorted { ($1.count, $0[0].name) < ($0.count, $1[0].name) }.map { caches in
            let all = Self.all(caches), failures = caches.compactMap(\.failure), stale = failures.map(\.staleSeconds).min() ?? 0
            var detail = caches.count == 1 ? "" : Self.list(caches.map(\.name)) + ": "
            detail += "\(Figures.percent(all.loadErrors, of: all.loads)) of the last minute's loader calls threw"
            if let text = failures.first?.text {
                detail += ", the last “\(text.split(whereSeparator: \.isNewline).joined(separator: " "))”"
            }
            detail +=
                stale > 0 && failures.count == caches.count
                ? ". Readers get older values for another \(Figures.span(seconds: stale))." : ". Reads that find no value fail."
            return .wrong(
                caches.count == 1 ? "Loads of \(caches[0].name) fail" : "Loads of \(caches.count) caches fail", detail,
                toDo: "Look at the data source.")
        }
    }

    // MARK: Formatting

    private static func title(_ members: [Member], _ one: String, _ many: String) -> String {
        members.count == 1 ? "\(members[0].title) \(one)" : "\(members.count) \(many)"
    }

    /// Joins up to five items. A longer list is cut to four items and a count of the rest.
    private static func list(_ items: [String]) -> String {
        items.count <= 5 ? items.joined(separator: ", ") : items.prefix(4).joined(separator: ", ") + " and \(items.count - 4) more"
    }
}

extension CacheSum {
    /// Whether the cache evicts entries to store new values, of which fewer than one in twenty is ever read.
    fileprivate var isHardlyRead: Bool { evictions > 0 && isIrreplaceable != true && loads + writes > 1 && 20 * hits < loads + writes }
}
