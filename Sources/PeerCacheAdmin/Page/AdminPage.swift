internal import PeerCacheCore
internal import PeerCacheMembership

/// Renders the admin pages for ``AdminRouter``. The output depends only on the ``ClusterStatus`` and `now`, and no clock is read.
struct AdminPage: Sendable {
    let status: ClusterStatus
    let caches: [CacheTotals]
    /// The formatted time of day that the page header shows.
    let now: String

    init(_ status: ClusterStatus, now: String) {
        self.status = status.withoutSecretKeys
        self.now = now
        caches = status.caches
    }

    static let refreshSeconds = 5

    /// Wraps `main` in a complete HTML document. `nonce` is the value that the Content-Security-Policy requires on the style sheet.
    func document(_ title: String, current: String, refreshes: Bool = true, nonce: String, _ main: HTML) -> HTML {
        let refresh: HTML = refreshes ? "<meta http-equiv=\"refresh\" content=\"\(Self.refreshSeconds)\">" : .none
        let level = status.findings.filter { $0.advice == nil }.map(\.level).max() ?? .good
        func link(_ path: String, _ text: String) -> HTML {
            "<a href=\"\(path)\"\(path == current ? " aria-current=\"page\"" : HTML.none)>\(text)</a>"
        }
        let me = status.members.first { $0.id == status.me }
        let subtitle: HTML = "as seen by \(me.map { HTML.name($0.title) } ?? "an observer") at \(now) UTC"
        return """
            <!doctype html>
            <html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width,initial-scale=1">\(refresh)
            <title>\(level == .good ? "" : level == .moving ? "○ " : "● ")\(title)</title>
            <link rel="icon" href="data:image/svg+xml,\(HTML.percentEncoded(Self.icon(level)))">
            <style nonce="\(nonce)">\(HTML(trusted: AdminStyle.text))</style></head>
            <body><header><h1><a href="/">\(HTML.name(status.cluster))</a></h1><small>\(subtitle)</small>
            <nav>\(link("/", "Overview"))\(link("/key", "Find a key"))\(link("/metrics", "Metrics"))</nav></header>
            <main>\(main)</main>
            <footer>Rates, ratios and latencies cover the last minute. \(refreshes ? "This page refreshes every \(Self.refreshSeconds) seconds." : "")</footer>
            </body></html>

            """
    }

    var overview: HTML { "\(findings)\(tiles)\(peers)\(cachesTable)\(redisClients)\(hotKeys)" }

    // MARK: Summary

    private var findings: HTML { "<div class=\"findings\">\(status.findings.prefix(8).map { finding in HTML.finding(finding) })</div>" }

    private var tiles: HTML {
        let sum = ClusterStatus.totals(caches)
        let reports = status.reported
        let fullest = reports.max { $0.memoryUtilization < $1.memoryUtilization }
        let used = reports.reduce(0) { $0 + $1.storeBytes }
        let failed = sum.loadErrors > 0 ? ", \(NumberFormat.percent(sum.loadErrors, of: sum.loads)) of them failed" : ""
        let misses = sum.hasLoader ? "\(NumberFormat.count(sum.loads)) loads/s\(failed)" : "\(NumberFormat.count(sum.misses)) misses/s"
        let loadTime: HTML =
            sum.hasLoader
            ? "<span class=\"note\">loaders: median \(NumberFormat.duration(nanoseconds: sum.loadHistogram.quantile(0.5, .loads)))</span>"
            : .none
        let evictions = reports.reduce(0) { $0 + Double($1.evictions) / max(1, $1.window) }
        return """
            <div class="tiles">
            <div class="tile"><span class="label">Reads</span><span class="value">\(NumberFormat.count(sum.readCount))<small> /s</small></span>
            \(HTML.trend(status.trend(\.readTrend)))</div>
            <div class="tile"><span class="label">Hit ratio</span>
            <span class="value">\(NumberFormat.percent(sum.hits, of: sum.readCount))</span>
            <span class="note">\(misses)</span>\(HTML.readSourcesBar(sum))</div>
            <div class="tile"><span class="label">Read latency, p99</span>
            <span class="value">\(NumberFormat.duration(nanoseconds: sum.readHistogram.quantile(0.99, .calls)))</span>
            <span class="note">excluding near hits; median \(NumberFormat.duration(nanoseconds: sum.readHistogram.quantile(0.5, .calls)))</span>
            \(loadTime)</div>
            <div class="tile"><span class="label">Fullest store</span>
            <span class="value">\(fullest.map { NumberFormat.percent($0.memoryUtilization, of: 1) } ?? "–")</span>
            <span class="note">\(NumberFormat.count(sum.entries)) entries, \(NumberFormat.bytes(used)) in total</span>
            <span class="note">\(evictions > 0 ? "\(NumberFormat.count(evictions)) evictions/s" : "no evictions")</span>\(hitRatioEstimates)\(HTML.bar(fullest?.memoryUtilization ?? 0))</div>
            </div>
            """
    }

    private var hitRatioEstimates: HTML {
        guard let ratios = status.hitRatios else { return .none }
        func percent(_ ratio: Double) -> String {
            NumberFormat.percent(ratio, of: 1)
        }
        return
            "<span class=\"note\">Hit ratio with half the memory: \(percent(ratios.half)), now: \(percent(ratios.now)), double: \(percent(ratios.double))</span>"
    }

    // MARK: Peers

    private var peers: HTML {
        // List failed peers first and then sort by name, so that peers keep their positions between refreshes.
        let shown = (status.unreplacedDead + status.present).map { member in
            (member: member, sortKey: (member.level == .wrong ? 0 : 1, NaturalOrder(member.title)))
        }.sorted { $0.sortKey < $1.sortKey }.map(\.member)
        let left = status.members.count { $0.status == .left }
        let note = left > 0 ? ", \(left) left in the last ten minutes" : ""
        return """
            <section><h2>Peers <small>\(status.present.count)\(note) · bars show store usage</small></h2>
            <div class="peers\(shown.count > 12 ? " many" : "")">\(shown.map { peer($0) })</div></section>
            """
    }

    private func peer(_ member: ClusterStatus.Member) -> HTML {
        let peerStatus = member.reported
        let reads = peerStatus.map { report in NumberFormat.perSecond(report.caches.reduce(0) { $0 + $1.readCount }, report.window) } ?? ""
        return """
            <a class="peer \("\(member.level)")" href="/peers/\(member.id)" title="\(member.title), \(member.address)">
            <span class="name">\(HTML.name(abbreviated(member.title)))</span>
            <span class="row"><span>\(member.statusSummary)</span><span>\(reads)</span></span>
            \(HTML.bar(peerStatus?.memoryUtilization ?? 0))</a>
            """
    }

    /// Shortens a long peer name by dropping leading words that also begin another peer's name. Pod and host names often share a prefix.
    func abbreviated(_ title: String) -> String {
        guard title.count > 18 else { return title }
        let common = status.members.map(\.title).filter { $0 != title }.map { zip($0, title).prefix { $0 == $1 }.count }.max()
        guard let common, let separator = title.prefix(common).lastIndex(where: { !$0.isLetter && !$0.isNumber }) else { return title }
        let rest = title[title.index(after: separator)...]
        return rest.isEmpty ? title : "…" + rest
    }

    // MARK: Caches and keys

    private static let cachesShown = 50

    var cachesTable: HTML {
        guard !caches.isEmpty else {
            return """
                <section><h2>Caches</h2><p class="soft">None yet. Caches appear when the application registers them with \
                <code>peer.cache(…)</code>.</p></section>
                """
        }
        // All peers have the same caches. Each peer lists only its most frequently read caches, and reports how many others it left out.
        let count = status.reported.reduce(caches.count) { max($0, $1.caches.count &+ $1.cachesLeftOut) }
        let used = caches.filter { !$0.isIdle }
        let shown = used.prefix(Self.cachesShown)
        let countText = shown.count < used.count || caches.count < count ? "the \(shown.count) most read of \(count)" : "\(count)"
        return "<section><h2>Caches <small>\(countText)</small></h2>\(shown.isEmpty ? .none : table(of: shown))\(idleCaches)</section>"
    }

    private func table(of caches: ArraySlice<CacheTotals>) -> HTML {
        let showsLoads = caches.contains(where: \.hasLoader)
        return """
            <div class="scroll"><table><thead><tr><th>Cache</th><th>Reads</th><th>Hit ratio</th>\(showsLoads ? "<th>Loads</th>" : HTML.none)
            <th class="wide">Writes</th><th>Evictions</th><th class="wide">p50</th><th>p99</th>
            \(showsLoads ? "<th class=\"wide\">Loader p99</th>" : HTML.none)<th class="wide">Entries</th><th>Size</th></tr></thead>
            <tbody>\(caches.map { row($0, showsLoads: showsLoads) })</tbody></table></div>
            <p class="legend">Read source: \(HTML.legendEntry("near", "near cache")) \(HTML.legendEntry("own", "local store")) \
            \(HTML.legendEntry("peer-hit", "another peer")) \(HTML.legendEntry("miss", showsLoads ? "load or miss" : "miss"))</p>
            """
    }

    private func row(_ cache: CacheTotals, showsLoads: Bool) -> HTML {
        let errorNote = cache.loadErrors > 0 ? " · \(NumberFormat.percent(cache.loadErrors, of: cache.loads)) fail" : ""
        let loads: HTML = "<td\(errorNote.isEmpty ? HTML.none : " class=\"wrong\"")>\(NumberFormat.count(cache.loads))/s\(errorNote)</td>"
        let loadTime: HTML = "<td class=\"wide\">\(NumberFormat.duration(nanoseconds: cache.loadHistogram.quantile(0.99, .loads)))</td>"
        return """
            <tr><td>\(link(to: cache))</td><td>\(NumberFormat.count(cache.readCount))/s</td>
            <td>\(HTML.readSourcesBar(cache))<span class="share">\(NumberFormat.percent(cache.hits, of: cache.readCount))</span></td>
            \(showsLoads ? loads : .none)<td class="wide">\(NumberFormat.count(cache.writes))/s</td><td>\(NumberFormat.count(cache.evictions))/s</td>
            <td class="wide">\(NumberFormat.duration(nanoseconds: cache.readHistogram.quantile(0.5, .calls)))</td>
            <td>\(NumberFormat.duration(nanoseconds: cache.readHistogram.quantile(0.99, .calls)))</td>\(showsLoads ? loadTime : .none)
            <td class="wide">\(NumberFormat.count(cache.entries))</td><td>\(NumberFormat.bytes(cache.bytes))</td></tr>
            """
    }

    /// Lists the unused caches on a single line. `peercache-node` has 16 databases, and most applications use only one or two of them.
    private var idleCaches: HTML {
        let idle = caches.filter(\.isIdle)
        guard !idle.isEmpty else { return .none }
        let links = idle.prefix(Self.cachesShown).enumerated().map { ($0.offset == 0 ? HTML.none : ", ") + link(to: $0.element) }
        let rest = idle.count > links.count ? " and \(idle.count - links.count) more" : ""
        return "<p class=\"idle\">Empty and unused: \(links)\(rest)</p>"
    }

    private func link(to cache: CacheTotals) -> HTML {
        "<a href=\"/caches/\(HTML.percentEncoded(cache.name))\">\(HTML.name(cache.name))</a>"
    }

    private var hotKeys: HTML { Self.hotKeys(Array(status.hotKeys.prefix(10)), "Most read keys") }

    static func hotKeys(_ keys: [PeerStatus.HotKey], _ title: String) -> HTML {
        guard let maxShare = keys.first?.share, maxShare > 0 else { return .none }
        let rows = keys.map { key -> HTML in
            """
            <tr><td><code>\(HTML.name(key.key))</code></td><td class="left soft">\(HTML.name(key.cache))</td>
            <td>\(HTML.bar(key.share / maxShare, warnsIfFull: false))<span class="share">\(NumberFormat.percent(key.share, of: 1))</span></td><td>\(NumberFormat.count(key.readsPerSecond))/s</td></tr>
            """
        }
        return """
            <section><h2>\(title) <small>sampled, including near hits</small></h2><div class="scroll"><table><thead><tr><th>Key</th>
            <th class="left">Cache</th><th>Share of reads</th><th>Reads</th></tr></thead><tbody>\(rows)</tbody></table></div></section>
            """
    }

    private static func icon(_ level: Finding.Level) -> String {
        let colour = level == .good ? "#1c9c75" : level == .moving ? "#e59b35" : "#d63342"
        return "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'><circle cx='8' cy='8' r='7' fill='\(colour)'/></svg>"
    }
}

extension PeerStatus {
    /// The fraction of the store's memory limit that is in use, 0...1.
    var memoryUtilization: Double { storeLimit > 0 ? min(1, Double(storeBytes) / Double(storeLimit)) : 0 }
}
