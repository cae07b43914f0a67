internal import PeerCacheCore
internal import PeerCacheMembership

/// The page of a single peer.
extension AdminPage {
    /// Returns nil if no member has this ID.
    func peer(id: String) -> Content? {
        guard let member = status.members.first(where: { $0.id == id }) else { return nil }

        let identity = identitySection(of: member)
        guard let report = member.reported else {
            return Content(title: member.title, main: "\(identity)<section><p class=\"soft\">This peer is not responding.</p></section>")
        }

        // Render the caches as if this peer were the whole cluster.
        let onlyThisPeer = ClusterStatus(cluster: status.cluster, me: status.me, members: [member])
        let caches = AdminPage(onlyThisPeer, now: now).cachesTable
        let hotKeys = Self.hotKeysTable(onlyThisPeer.hotKeys, title: "Most read keys on this peer")
        return Content(title: member.title, main: "<div class=\"columns\">\(identity)\(statusSection(of: report))</div>\(caches)\(hotKeys)")
    }

    private func identitySection(of member: ClusterStatus.Member) -> HTML {
        var fields = FieldList()
        fields.add("State", text: member.status == .alive ? "alive" : member.statusSummary)
        fields.add("Address", "<code>\(member.address)</code>")
        fields.add("ID", "<code>\(member.id)</code>")
        if !member.zone.isEmpty {
            fields.add("Zone", .name(member.zone))
        }
        if let uptime = member.uptime {
            fields.add("Started", "\(NumberFormat.span(uptime)) ago")
        }
        fields.add("Owns", "\(NumberFormat.percent(Double(member.ownedSlots), of: Double(Slot.count))) of the keys")
        return "<section><h2>\(HTML.name(member.title))</h2>\(fields.html)</section>"
    }

    private func statusSection(of report: PeerStatus) -> HTML {
        var fields = FieldList()
        fields.add("Ready", text: report.readinessText)
        fields.add("Rebalancing", text: report.rebalancingText)
        fields.add("Store", text: report.storeText)
        fields.add("Evictions", text: NumberFormat.rate(Double(report.evictions) / report.rateWindow))
        fields.add("Near-cache entries", text: NumberFormat.count(report.nearEntries))
        fields.add("Connections", text: report.connectionsText)
        if let redis = report.redisClients {
            let commands = NumberFormat.count(redis.commandsPerSecond)
            fields.add("Redis clients", "\(redis.clients) of \(redis.clientsMax), \(commands) commands/s")
        }
        if report.caches.contains(where: \.hasLoader) {
            fields.add("Loaders", "\(report.loadersRunning) running")
        }
        fields.add("Event loops", text: report.loopDelayText)
        fields.add("Process", text: report.processText)
        fields.add("Member list", "<code>\(report.digest)</code>, unchanged for \(NumberFormat.span(.seconds(report.digestSeconds)))")
        for region in report.regions {
            fields.add("Region \(region.name)", .name(region.stateText))
        }
        return "<section><h2>Status</h2>\(fields.html)</section>"
    }
}

extension PeerStatus {
    fileprivate var readinessText: String {
        reasons.isEmpty ? "yes" : "no: \(reasons.joined(separator: "; "))"
    }

    fileprivate var rebalancingText: String {
        let slotCounts: KeyValuePairs = [
            "waiting to be fetched": unsettled,
            "awaiting handoff": owed,
            "with an out-of-sync replica": dirty,
            "for which this peer is not voting": silent,
        ]
        var parts: [String] = []
        for (state, count) in slotCounts where count > 0 {
            parts.append("\(NumberFormat.count(count, "slot", "slots")) \(state)")
        }
        return parts.isEmpty ? "no" : parts.joined(separator: ", ")
    }

    fileprivate var storeText: String {
        "\(NumberFormat.bytes(storeBytes)) of \(NumberFormat.bytes(storeLimit)), \(NumberFormat.count(entries, "entry", "entries"))"
    }

    fileprivate var connectionsText: String {
        if plainConnections != 0 {
            return "\(connections), \(plainConnections) not encrypted"
        }
        return connections == 0 ? "0" : "\(connections), encrypted"
    }

    fileprivate var loopDelayText: String {
        guard let loopDelay else {
            return NumberFormat.unknown
        }
        return "p99 delay below \(NumberFormat.duration(MeasuredTime(milliseconds: loopDelay)))"
    }

    fileprivate var processText: String {
        var parts: [String] = []
        if let processor {
            parts.append("\(NumberFormat.percent(processor, of: 1)) of a core")
        }
        if let residentBytes {
            parts.append("\(NumberFormat.bytes(residentBytes)) resident")
        }
        return parts.joined(separator: ", ")
    }
}
