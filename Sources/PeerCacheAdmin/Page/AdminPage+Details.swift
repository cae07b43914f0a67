internal import PeerCacheCore
internal import PeerCacheMembership

extension AdminPage {
    // MARK: Peer page

    /// Renders the detail page of a peer, or returns nil if no member has that ID.
    func peer(id: String) -> (title: String, HTML)? {
        guard let member = status.members.first(where: { $0.id == id }) else { return nil }
        var facts: [(String, HTML)] = [
            ("State", "\(member.status == .alive ? "alive" : member.note)"), ("Address", "<code>\(member.address)</code>"),
            ("ID", "<code>\(member.id)</code>"),
        ]
        if !member.zone.isEmpty { facts.append(("Zone", .name(member.zone))) }
        if let seconds = member.seconds { facts.append(("Started", "\(Figures.span(seconds: seconds)) ago")) }
        facts.append(("Owns", "\(Figures.percent(Double(member.ownedSlots), of: Double(Slot.count))) of the keys"))
        guard let told = member.told else {
            return (
                member.title, "\(section(.name(member.title), facts))<section><p class=\"soft\">This peer is not responding.</p></section>"
            )
        }
        let moving = [
            ("waiting to be fetched", told.unsettled), ("awaiting handoff", told.owed), ("with an out-of-sync replica", told.dirty),
            ("for which this peer is not voting", told.silent),
        ]
        .filter { $0.1 > 0 }.map { "\(Figures.count($0.1)) slots \($0.0)" }
        let work: [(String, HTML)?] = [
            ("Ready", told.reasons.isEmpty ? "yes" : "no: \(told.reasons.joined(separator: "; "))"),
            ("Rebalancing", "\(moving.isEmpty ? "no" : moving.joined(separator: ", "))"),
            ("Store", "\(Figures.bytes(told.storeBytes)) of \(Figures.bytes(told.storeLimit)), \(Figures.count(told.entries)) entries"),
            ("Evictions", "\(Figures.perSecond(told.evictions, told.window))"),
            ("Near-cache entries", "\(Figures.count(told.nearEntries))"),
            ("Connections", "\(told.connections)\(encryption(told))"),
            told.redisClients.map {
                ("Redis clients", "\($0.clients) of \($0.clientsMax), \(Figures.count($0.commandsPerSecond)) commands/s")
            },
            told.caches.contains { $0.hasLoader != false } ? ("Loaders", "\(told.loadersRunning) running") : nil,
            (
                "Event loops",
                "\(told.loopDelay.map { "p99 delay below " + Figures.duration(nanoseconds: $0 * 1_000_000) } ?? "–")"
            ),
            ("Process", "\(process(told))"),
            ("Member list", "<code>\(told.digest)</code>, unchanged for \(Figures.span(seconds: told.digestSeconds))"),
        ]
        let regions: [(String, HTML)] = (told.regions ?? []).map { region in
            let state = region.isReached ? "up to date" : "unreachable"
            let behind = "invalidations delayed by \(Figures.span(seconds: Int(region.behindMilliseconds / 1_000)))"
            return (
                "Region \(region.name)",
                .name(region.behindMilliseconds < 1_000 ? state : region.isReached ? behind : "\(state), \(behind)")
            )
        }
        let own = AdminPage(
            ClusterStatus(cluster: status.cluster, me: status.me, members: [member]), now: now)
        return (
            member.title,
            """
            <div class="columns">\(section(.name(member.title), facts))\(section("Status", work.compactMap { $0 } + regions))</div>\(own.cachesTable)\
            \(Self.hotKeys(told.hotKeys, "Most read keys on this peer"))
            """
        )
    }

    /// Returns the note on encryption that follows the connection count.
    private func encryption(_ told: PeerStatus) -> String {
        switch told.plainConnections {
        case nil: ""
        case 0?: told.connections == 0 ? "" : ", encrypted"
        case let plain?: ", \(plain) not encrypted"
        }
    }

    private func process(_ told: PeerStatus) -> String {
        [told.processor.map { Figures.percent($0, of: 1) + " of a core" }, told.residentBytes.map { Figures.bytes($0) + " resident" }]
            .compactMap { $0 }.joined(separator: ", ")
    }

    private func section(_ title: HTML, _ facts: [(String, HTML)]) -> HTML {
        "<section><h2>\(title)</h2><dl>\(facts.map { "<dt>\($0.0)</dt><dd>\($0.1)</dd>" as HTML })</dl></section>"
    }

    // MARK: Cache page

    func cache(name: String) -> (title: String, HTML)? {
        guard let cache = caches.first(where: { $0.name == name }) else { return nil }
        let rows = status.members.compactMap { member -> (Double, HTML)? in
            guard let told = member.told, let own = told.caches.first(where: { $0.name == name }) else { return nil }
            var sum = CacheSum(name: name, isStrict: own.isStrict, copies: own.copies)
            sum.add(own, window: max(1, told.window))
            return (
                sum.readCount,
                """
                <tr><td><a href="/peers/\(member.id)">\(HTML.name(member.title))</a></td><td>\(Figures.count(sum.readCount))/s</td>
                <td>\(HTML.sources(sum))<span class="share">\(Figures.percent(sum.near + sum.own + sum.peer, of: sum.readCount))</span></td>
                \(cache.hasLoader ? "<td>\(Figures.count(sum.loads))/s</td>" : HTML.none)<td>\(Figures.count(sum.evictions))/s</td>
                <td>\(Figures.duration(nanoseconds: sum.reads.quantile(0.99, .calls)))</td><td>\(Figures.count(sum.entries))</td>
                <td>\(Figures.bytes(sum.bytes))</td></tr>
                """
            )
        }
        let keys = status.hotKeys.filter { $0.cache == name }.prefix(20)
        let loads: HTML =
            "<dt>Loads</dt><dd>\(Figures.count(cache.loads))/s, \(Figures.percent(cache.loadErrors, of: cache.loads)) of them failed</dd>"
        let readTimes = distribution("Reads that miss the near cache", cache.reads, .calls)
        return (
            name,
            """
            <section><h2>\(HTML.name(name)) <small>\(cache.copies == 1 ? "1 copy" : "\(cache.copies) copies")\(cache.isStrict ? ", strict" : "")</small></h2>
            <dl><dt>Reads</dt><dd>\(Figures.count(cache.readCount))/s, \(Figures.percent(cache.hits, of: cache.readCount)) hits</dd>
            \(cache.hasLoader ? loads : .none)<dt>Writes</dt><dd>\(Figures.count(cache.writes))/s</dd>
            <dt>Evictions</dt><dd>\(Figures.count(cache.evictions))/s</dd>
            <dt>Size</dt><dd>\(Figures.count(cache.entries)) entries, \(Figures.bytes(cache.bytes)), including replicas</dd></dl></section>
            \(cache.hasLoader ? "<div class=\"columns\">\(readTimes)\(distribution("Loader calls", cache.loaders, .loads))</div>" : readTimes)
            <section><h2>By peer</h2><div class="scroll"><table><thead><tr><th>Peer</th><th>Reads</th><th>Served from cache</th>
            \(cache.hasLoader ? "<th>Loads</th>" : HTML.none)<th>Evictions</th><th>p99</th>
            <th>Entries</th><th>Size</th></tr></thead><tbody>\(rows.sorted { $0.0 > $1.0 }.map { $0.1 })</tbody></table></div></section>
            \(Self.hotKeys(Array(keys), "Most read keys"))
            """
        )
    }

    /// Renders a latency histogram, up to the last bucket that is not empty.
    private func distribution(_ title: String, _ counts: [UInt64], _ buckets: DurationBuckets) -> HTML {
        let total = counts.reduce(0, &+), most = counts.max() ?? 0
        guard total > 0, let last = counts.lastIndex(where: { $0 > 0 }) else {
            return "<section><h2>\(title)</h2><p class=\"soft\">None in the last minute.</p></section>"
        }
        let rows = counts[...last].enumerated().map { index, count -> HTML in
            let bound =
                index < buckets.nanoseconds.count
                ? "up to " + Figures.duration(nanoseconds: Double(buckets.nanoseconds[index])) : "longer"
            return """
                <tr><td class="soft">\(bound)</td><td>\(HTML.bar(Double(count) / Double(most), warns: false))\
                <span class="share">\(count == 0 ? "0 %" : Figures.percent(Double(count), of: Double(total)))</span></td></tr>
                """
        }
        return "<section><h2>\(title)</h2><table><tbody>\(rows)</tbody></table></section>"
    }
}
