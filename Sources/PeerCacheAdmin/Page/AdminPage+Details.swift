internal import PeerCacheCore
internal import PeerCacheMembership

extension AdminPage {
    // MARK: Peer page

    func peer(id: String) -> (title: String, HTML)? {
        guard let member = status.members.first(where: { $0.id == id }) else { return nil }
        var fields: [(String, HTML)] = [
            ("State", "\(member.status == .alive ? "alive" : member.statusSummary)"), ("Address", "<code>\(member.address)</code>"),
            ("ID", "<code>\(member.id)</code>"),
        ]
        if !member.zone.isEmpty {
            fields.append(("Zone", .name(member.zone)))
        }
        if let seconds = member.uptimeSeconds {
            fields.append(("Started", "\(NumberFormat.span(seconds: seconds)) ago"))
        }
        fields.append(("Owns", "\(NumberFormat.percent(Double(member.ownedSlots), of: Double(Slot.count))) of the keys"))
        guard let peerStatus = member.reported else {
            return (
                member.title, "\(section(.name(member.title), fields))<section><p class=\"soft\">This peer is not responding.</p></section>"
            )
        }
        let pendingSlots = [
            ("waiting to be fetched", peerStatus.unsettled), ("awaiting handoff", peerStatus.owed),
            ("with an out-of-sync replica", peerStatus.dirty),
            ("for which this peer is not voting", peerStatus.silent),
        ]
        .filter { $0.1 > 0 }.map { "\(NumberFormat.count($0.1)) slots \($0.0)" }
        let statusFields: [(String, HTML)?] = [
            ("Ready", peerStatus.reasons.isEmpty ? "yes" : "no: \(peerStatus.reasons.joined(separator: "; "))"),
            ("Rebalancing", "\(pendingSlots.isEmpty ? "no" : pendingSlots.joined(separator: ", "))"),
            (
                "Store",
                "\(NumberFormat.bytes(peerStatus.storeBytes)) of \(NumberFormat.bytes(peerStatus.storeLimit)), \(NumberFormat.count(peerStatus.entries)) entries"
            ),
            ("Evictions", "\(NumberFormat.perSecond(peerStatus.evictions, peerStatus.window))"),
            ("Near-cache entries", "\(NumberFormat.count(peerStatus.nearEntries))"),
            ("Connections", "\(peerStatus.connections)\(encryption(peerStatus))"),
            peerStatus.redisClients.map {
                ("Redis clients", "\($0.clients) of \($0.clientsMax), \(NumberFormat.count($0.commandsPerSecond)) commands/s")
            },
            peerStatus.caches.contains { $0.hasLoader != false } ? ("Loaders", "\(peerStatus.loadersRunning) running") : nil,
            (
                "Event loops",
                "\(peerStatus.loopDelay.map { "p99 delay below " + NumberFormat.duration(nanoseconds: $0 * 1_000_000) } ?? "–")"
            ),
            ("Process", "\(process(peerStatus))"),
            ("Member list", "<code>\(peerStatus.digest)</code>, unchanged for \(NumberFormat.span(seconds: peerStatus.digestSeconds))"),
        ]
        let regions: [(String, HTML)] = (peerStatus.regions ?? []).map { region in
            let state = region.isReached ? "up to date" : "unreachable"
            let delayText = "invalidations delayed by \(NumberFormat.span(seconds: Int(region.behindMilliseconds / 1_000)))"
            return (
                "Region \(region.name)",
                .name(region.behindMilliseconds < 1_000 ? state : region.isReached ? delayText : "\(state), \(delayText)")
            )
        }
        let peerPage = AdminPage(ClusterStatus(cluster: status.cluster, me: status.me, members: [member]), now: now)
        return (
            member.title,
            """
            <div class="columns">\(section(.name(member.title), fields))\(section("Status", statusFields.compactMap { $0 } + regions))</div>\(peerPage.cachesTable)\
            \(Self.hotKeys(peerStatus.hotKeys, "Most read keys on this peer"))
            """
        )
    }

    private func encryption(_ peerStatus: PeerStatus) -> String {
        switch peerStatus.plainConnections {
        case nil:
            ""
        case 0?:
            peerStatus.connections == 0 ? "" : ", encrypted"
        case let plain?:
            ", \(plain) not encrypted"
        }
    }

    private func process(_ peerStatus: PeerStatus) -> String {
        [
            peerStatus.processor.map { NumberFormat.percent($0, of: 1) + " of a core" },
            peerStatus.residentBytes.map { NumberFormat.bytes($0) + " resident" },
        ]
        .compactMap { $0 }.joined(separator: ", ")
    }

    private func section(_ title: HTML, _ fields: [(String, HTML)]) -> HTML {
        "<section><h2>\(title)</h2><dl>\(fields.map { "<dt>\($0.0)</dt><dd>\($0.1)</dd>" as HTML })</dl></section>"
    }

    // MARK: Cache page

    func cache(name: String) -> (title: String, HTML)? {
        guard let cache = caches.first(where: { $0.name == name }) else { return nil }
        let rows = status.members.compactMap { member -> (Double, HTML)? in
            guard let peerStatus = member.reported, let peerCache = peerStatus.caches.first(where: { $0.name == name }) else { return nil }
            var sum = CacheTotals(name: name, isStrict: peerCache.isStrict, copies: peerCache.copies)
            sum.add(peerCache, window: max(1, peerStatus.window))
            return (
                sum.readCount,
                """
                <tr><td><a href="/peers/\(member.id)">\(HTML.name(member.title))</a></td><td>\(NumberFormat.count(sum.readCount))/s</td>
                <td>\(HTML.readSourcesBar(sum))<span class="share">\(NumberFormat.percent(sum.near + sum.own + sum.peer, of: sum.readCount))</span></td>
                \(cache.hasLoader ? "<td>\(NumberFormat.count(sum.loads))/s</td>" : HTML.none)<td>\(NumberFormat.count(sum.evictions))/s</td>
                <td>\(NumberFormat.duration(nanoseconds: sum.readHistogram.quantile(0.99, .calls)))</td><td>\(NumberFormat.count(sum.entries))</td>
                <td>\(NumberFormat.bytes(sum.bytes))</td></tr>
                """
            )
        }
        let keys = status.hotKeys.filter { $0.cache == name }.prefix(20)
        let loads: HTML =
            "<dt>Loads</dt><dd>\(NumberFormat.count(cache.loads))/s, \(NumberFormat.percent(cache.loadErrors, of: cache.loads)) of them failed</dd>"
        let readTimes = distribution("Reads that miss the near cache", cache.readHistogram, .calls)
        return (
            name,
            """
            <section><h2>\(HTML.name(name)) <small>\(cache.copies == 1 ? "1 copy" : "\(cache.copies) copies")\(cache.isStrict ? ", strict" : "")</small></h2>
            <dl><dt>Reads</dt><dd>\(NumberFormat.count(cache.readCount))/s, \(NumberFormat.percent(cache.hits, of: cache.readCount)) hits</dd>
            \(cache.hasLoader ? loads : .none)<dt>Writes</dt><dd>\(NumberFormat.count(cache.writes))/s</dd>
            <dt>Evictions</dt><dd>\(NumberFormat.count(cache.evictions))/s</dd>
            <dt>Size</dt><dd>\(NumberFormat.count(cache.entries)) entries, \(NumberFormat.bytes(cache.bytes)), including replicas</dd></dl></section>
            \(cache.hasLoader ? "<div class=\"columns\">\(readTimes)\(distribution("Loader calls", cache.loadHistogram, .loads))</div>" : readTimes)
            <section><h2>By peer</h2><div class="scroll"><table><thead><tr><th>Peer</th><th>Reads</th><th>Served from cache</th>
            \(cache.hasLoader ? "<th>Loads</th>" : HTML.none)<th>Evictions</th><th>p99</th>
            <th>Entries</th><th>Size</th></tr></thead><tbody>\(rows.sorted { $0.0 > $1.0 }.map { $0.1 })</tbody></table></div></section>
            \(Self.hotKeys(Array(keys), "Most read keys"))
            """
        )
    }

    /// Renders a latency histogram, up to the last bucket that is not empty.
    private func distribution(_ title: String, _ counts: [UInt64], _ buckets: DurationBuckets) -> HTML {
        let total = counts.reduce(0, &+)
        let maxCount = counts.max() ?? 0
        guard total > 0, let last = counts.lastIndex(where: { $0 > 0 }) else {
            return "<section><h2>\(title)</h2><p class=\"soft\">None in the last minute.</p></section>"
        }
        let rows = counts[...last].enumerated().map { index, count -> HTML in
            let bound =
                index < buckets.nanoseconds.count
                ? "up to " + NumberFormat.duration(nanoseconds: Double(buckets.nanoseconds[index])) : "longer"
            return """
                <tr><td class="soft">\(bound)</td><td>\(HTML.bar(Double(count) / Double(maxCount), warnsIfFull: false))\
                <span class="share">\(count == 0 ? "0 %" : NumberFormat.percent(Double(count), of: Double(total)))</span></td></tr>
                """
        }
        return "<section><h2>\(title)</h2><table><tbody>\(rows)</tbody></table></section>"
    }
}
