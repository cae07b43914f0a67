/// The overview's sections on the features that the application uses. A feature that it does not use has no section.
extension AdminPage {
    private static let period = "in the last minute"

    var featureSections: HTML {
        let tables = [everywhereValues, limiters, singletons, channels, feeds, dependencies, audits, claims]
        let sections = HTML.joined(tables.map(\.html), separator: "")
        guard !sections.text.isEmpty else { return .none }
        return "<div class=\"features\">\(sections)</div>\(missingReportsNote)"
    }

    private var missingReportsNote: HTML {
        guard !features.missingMembers.isEmpty else { return .none }
        let names = HTML.name(Finding.list(features.missingMembers))
        return "<p class=\"idle\">These counts and holders omit peers that sent no report: \(names).</p>"
    }

    private var everywhereValues: Table {
        var table = Table(title: "Everywhere values", note: "the oldest copy on any instance", headings: ["Value", "Age", "Not loaded"])
        for (name, ages) in features.everywhereAges.sorted(by: { $0.key < $1.key }) {
            let loaded = ages.compactMap { $0 }
            let oldest = loaded.max().map { NumberFormat.span(.seconds($0)) } ?? NumberFormat.unknown
            table.addRow(.name(name), [.text(oldest), .faults(ages.count - loaded.count)])
        }
        return table
    }

    // MARK: Coordination

    private var limiters: Table {
        // A limiter that only observers use is known by its cache alone.
        var bytesByName: [String: Int] = [:]
        for cache in allCaches where cache.name.hasPrefix(LibraryCaches.limiterPrefix) {
            let name = String(cache.name.trimmingPrefix(LibraryCaches.limiterPrefix))
            bytesByName[name] = cache.bytes
        }

        var table = Table(title: "Rate limiters", note: Self.period, headings: ["Limiter", "Allowed", "Denied", "Fallbacks", "Size"])
        for name in features.names(with: .limiterAllowed, and: Array(bytesByName.keys)) {
            let size = bytesByName[name].map(NumberFormat.bytes) ?? NumberFormat.unknown
            let cells = [count(.limiterAllowed, of: name), count(.limiterDenied, of: name), faults(.limiterLocal, of: name), .text(size)]
            table.addRow(.name(name), cells)
        }
        return table
    }

    private var singletons: Table {
        var table = Table(title: "Singletons", note: Self.period, headings: ["Singleton", "Holder", "Starts", "Failures"])
        for name in features.names(with: .singletonRunning) {
            let events = [count(.singletonStarts, of: name), faults(.singletonFailures, of: name)]
            table.addRow(.name(name), [holders(.singletonRunning, of: name)] + events)
        }
        return table
    }

    private var channels: Table {
        var table = Table(title: "Channels", note: Self.period, headings: ["Channel", "Subscribers", "Published", "Rejected", "Missed"])
        for name in features.names(with: .channelPublished) {
            let activity = [count(.channelSubscribers, of: name), count(.channelPublished, of: name)]
            let losses = [faults(.channelRejected, of: name), faults(.channelMissed, of: name)]
            table.addRow(.name(name), activity + losses)
        }
        return table
    }

    private var claims: Table {
        var table = Table(title: "Claims", note: Self.period, headings: ["Result", "Claims"])
        // Singletons share the plug-in that reports this metric, so only the cache shows that claims are in use.
        guard allCaches.contains(where: { $0.name == LibraryCaches.claims }) else { return table }
        for result in features.names(with: .claims) {
            table.addRow(.name(result), [count(.claims, of: result)])
        }
        return table
    }

    // MARK: Invalidation

    private var feeds: Table {
        var table = Table(title: "Change feeds", note: Self.period, headings: ["Feed", "Holder", "Lag", "Rows", "Failures", "Rejected"])
        for feed in features.feeds {
            var lag = Table.Cell.text(NumberFormat.unknown)
            var rejected = Table.Cell.text(NumberFormat.unknown)
            if feed.hasHolder || feed.isLagging {
                let lagText = NumberFormat.span(feed.lag)
                lag = feed.isLagging ? .warning(lagText) : .text(lagText)
                rejected = .faults(feed.rejectedRows)
            }
            if feed.mismatchedInstances > 0 {
                lag = .warning("other database")
            }
            let holder = holders(.feedRunning, of: feed.name)
            let failures = Table.Cell.faults(feed.databaseFailures + feed.unconfirmedRows + feed.triggerErrors)
            table.addRow(.name(feed.name), [holder, lag, count(.feedAcknowledged, of: feed.name), failures, rejected])
        }
        return table
    }

    private var dependencies: Table {
        var table = Table(title: "Dependencies", note: "a changed input removes what was built from it", headings: ["Cache", "Built from"])
        for (cache, inputs) in features.inputsByCache.sorted(by: { $0.key < $1.key }) {
            let links = inputs.sorted().prefix(FeatureReport.dependenciesMax).map(HTML.cacheLink)
            table.addRow(.cacheLink(cache), [.list(links)])
        }
        return table
    }

    private var audits: Table {
        var table = Table(title: "Audits", note: "in the last hour", headings: ["Cache", "Checked", "Stale", "Oldest stale"])
        for cache in caches.filter(\.isAudited).sorted(naturallyBy: \.name) {
            let audit = cache.audit
            let oldest = audit.stale > 0 ? NumberFormat.span(.seconds(audit.oldestSeconds)) : NumberFormat.unknown
            table.addRow(.cacheLink(cache.name), [.count(audit.checked), .faults(audit.stale), .text(oldest)])
        }
        return table
    }

    // MARK: Cells

    private func holders(_ metric: FeatureMetric, of name: String) -> Table.Cell {
        let links = features.holders(metric, of: name).map { holder -> HTML in
            guard let member = holder.member else { return "this observer" }
            return .peerLink(id: member.id, title: member.title)
        }
        guard links.isEmpty else { return .list(links) }
        return features.missingMembers.isEmpty ? .warning("no member") : .text("unknown")
    }

    private func count(_ metric: FeatureMetric, of name: String) -> Table.Cell {
        .count(features.sum(metric, of: name))
    }

    private func faults(_ metric: FeatureMetric, of name: String) -> Table.Cell {
        .faults(features.sum(metric, of: name))
    }
}

extension Table.Cell {
    fileprivate static func count(_ value: Int?) -> Table.Cell {
        guard let value else { return .text(NumberFormat.unknown) }
        return .text(NumberFormat.count(value))
    }

    /// A count that is highlighted unless it is zero.
    fileprivate static func faults(_ value: Int?) -> Table.Cell {
        guard let value, value > 0 else { return count(value) }
        return .warning(NumberFormat.count(value))
    }
}
