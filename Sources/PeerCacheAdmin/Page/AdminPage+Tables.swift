/// The tables of caches and of hot keys, which appear on several pages.
extension AdminPage {
    private static let cachesShown = 50

    // MARK: Caches

    var cachesTable: HTML {
        guard !caches.isEmpty else {
            return """
                <section><h2>Caches</h2><p class="soft">None yet. Caches appear when the application registers them with \
                <code>peer.cache(…)</code>.</p></section>
                """
        }

        // All peers have the same caches. Each peer lists only its most frequently read caches, and reports how many others it left out.
        var totalCount = caches.count
        for report in status.reported {
            totalCount = max(totalCount, report.applicationCaches.count &+ report.cachesLeftOut)
        }

        let used = caches.filter { !$0.isIdle }
        let shown = used.prefix(Self.cachesShown)
        let isTruncated = shown.count < used.count || caches.count < totalCount
        let countText = isTruncated ? "the \(shown.count) most read of \(totalCount)" : "\(totalCount)"
        let totals = ClusterStatus.totals(caches)
        let size = "\(NumberFormat.count(totals.entries, "entry", "entries")) and \(NumberFormat.bytes(totals.bytes)), including replicas"
        return "<section><h2>Caches <small>\(countText) · \(HTML.unbroken(size))</small></h2>\(table(of: shown))\(idleCaches)</section>"
    }

    private func table(of caches: ArraySlice<CacheTotals>) -> HTML {
        guard !caches.isEmpty else { return .none }

        let showsLoads = caches.contains(where: \.hasLoader)
        let loadsHeading: HTML = "<th>Loads</th>"
        let loadTimeHeading: HTML = "<th class=\"wide\">Loader p99</th>"
        let rows = caches.map { row(for: $0, showsLoads: showsLoads) }
        let legend: [HTML] = [
            .legendEntry("near cache", styleClass: "near"),
            .legendEntry("local store", styleClass: "own"),
            .legendEntry("another peer", styleClass: "peer-hit"),
            .legendEntry(showsLoads ? "load or miss" : "miss", styleClass: "miss"),
        ]
        return """
            <div class="scroll"><table><thead><tr><th>Cache</th><th>Reads</th><th>Hit ratio</th>\(loadsHeading.only(if: showsLoads))
            <th class="wide">Writes</th><th>Evictions</th><th class="wide">p50</th><th>p99</th>
            \(loadTimeHeading.only(if: showsLoads))<th class="wide">Entries</th><th>Size</th></tr></thead>
            <tbody>\(rows)</tbody></table></div>
            <p class="legend">Read source: \(HTML.joined(legend, separator: " "))</p>
            """
    }

    private func row(for cache: CacheTotals, showsLoads: Bool) -> HTML {
        let loadTime: HTML = "<td class=\"wide\">\(cache.loadTimeText(quantile: 0.99))</td>"
        return """
            <tr><td>\(HTML.cacheLink(cache.name))</td><td>\(NumberFormat.rate(cache.readCount))</td>
            <td>\(HTML.readSourcesBar(cache))<span class="share">\(cache.hitRatioText)</span>\(missCause(of: cache))</td>
            \(loadsCell(for: cache).only(if: showsLoads))\
            <td class="wide">\(NumberFormat.rate(cache.writes))</td><td>\(NumberFormat.rate(cache.evictions))</td>
            <td class="wide">\(cache.readTimeText(quantile: 0.5))</td>
            <td>\(cache.readTimeText(quantile: 0.99))</td>\(loadTime.only(if: showsLoads))
            <td class="wide">\(NumberFormat.count(cache.entries))</td><td>\(NumberFormat.bytes(cache.bytes))</td></tr>
            """
    }

    private func missCause(of cache: CacheTotals) -> HTML {
        guard let cause = cache.causeOfLowHitRatio else { return .none }
        return "<br><small>\(cause.summary(hasLoader: cache.hasLoader))</small>"
    }

    private func loadsCell(for cache: CacheTotals) -> HTML {
        let rate = NumberFormat.rate(cache.loads)
        if cache.loadErrors > 0 {
            return "<td class=\"wrong\">\(rate) · \(cache.loadErrorRatioText) fail</td>"
        }
        return "<td>\(rate)</td>"
    }

    /// Lists the unused caches on a single line. `peercache-node` has 16 databases, and most applications use only one or two of them.
    private var idleCaches: HTML {
        let idle = caches.filter(\.isIdle)
        guard !idle.isEmpty else { return .none }

        let links = idle.prefix(Self.cachesShown).map { HTML.cacheLink($0.name) }
        let rest = idle.count > links.count ? " and \(idle.count - links.count) more" : ""
        return "<p class=\"idle\">Empty and unused: \(HTML.joined(links, separator: ", "))\(rest)</p>"
    }

    // MARK: Hot keys

    /// Renders a table of keys, which must be sorted by their share of the reads. The bars are relative to the first key.
    static func hotKeysTable(_ keys: [PeerStatus.HotKey], title: String) -> HTML {
        guard let maxShare = keys.first?.share, maxShare > 0 else { return .none }

        let rows = keys.map { key -> HTML in
            let bar = HTML.bar(key.share / maxShare, kind: .share)
            let share = NumberFormat.percent(key.share, of: 1)
            return """
                <tr><td><code>\(HTML.name(key.key))</code></td><td class="left soft">\(HTML.name(key.cache))</td>
                <td>\(bar)<span class="share">\(share)</span></td><td>\(NumberFormat.rate(key.readsPerSecond))</td></tr>
                """
        }
        return """
            <section><h2>\(title) <small>sampled, including near hits</small></h2><div class="scroll"><table><thead><tr><th>Key</th>
            <th class="left">Cache</th><th>Share of reads</th><th>Reads</th></tr></thead><tbody>\(rows)</tbody></table></div></section>
            """
    }
}
