internal import PeerCacheCore

/// The page of a single cache.
extension AdminPage {
    private static let hotKeysOfCacheShown = 20

    /// One member's part in a cache's statistics.
    private struct MemberTotals {
        var member: ClusterStatus.Member
        var totals: CacheTotals
    }

    /// Returns nil if no peer reports a cache with this name.
    func cache(name: String) -> Content? {
        guard let cache = allCaches.first(where: { $0.name == name }) else { return nil }

        let hotKeys = status.hotKeys.filter { $0.cache == name }.prefix(Self.hotKeysOfCacheShown)
        let main: HTML = """
            \(cache.lowHitRatioFinding.map(HTML.finding) ?? .none)
            \(summary(of: cache))
            \(setUp(ofCache: name))
            \(latencies(of: cache))
            \(tableByPeer(of: cache))
            \(Self.hotKeysTable(Array(hotKeys), title: "Most read keys"))
            """
        return Content(title: name, main: main)
    }

    private func summary(of cache: CacheTotals) -> HTML {
        var replication = cache.copies == 1 ? "1 copy" : "\(cache.copies) copies"
        if cache.isStrict {
            replication += ", strict"
        }
        let failures = cache.loads > 0 ? ", \(cache.loadErrorRatioText) of them failed" : ""
        let loads: HTML = "<dt>Loads</dt><dd>\(NumberFormat.rate(cache.loads))\(failures)</dd>"
        let size = "\(NumberFormat.count(cache.entries, "entry", "entries")), \(NumberFormat.bytes(cache.bytes))"
        return """
            <section><h2>\(HTML.name(cache.name)) <small>\(replication)</small></h2>
            <dl><dt>Reads</dt><dd>\(NumberFormat.rate(cache.readCount)), \(cache.hitRatioText) hits</dd>
            \(loads.only(if: cache.hasLoader))<dt>Writes</dt><dd>\(NumberFormat.rate(cache.writes))</dd>
            <dt>Evictions</dt><dd>\(NumberFormat.rate(cache.evictions))</dd>
            <dt>Size</dt><dd>\(size), including replicas</dd></dl></section>
            """
    }

    // MARK: Set-up

    /// Shows the cache's kind, options and feed rules. If the peers disagree, each variant names its peers.
    private func setUp(ofCache name: String) -> HTML {
        var variants: [(profile: CacheProfile, members: [ClusterStatus.Member])] = []
        for member in status.members {
            guard let profile = member.reported?.caches.first(where: { $0.name == name })?.profile else { continue }
            if let index = variants.firstIndex(where: { $0.profile == profile }) {
                variants[index].members.append(member)
            } else {
                variants.append((profile, [member]))
            }
        }

        let sections = variants.map { profile, members -> HTML in
            let peers: HTML = " <small>on \(Finding.list(members))</small>"
            return "<section><h2>Set-up\(peers.only(if: variants.count > 1))</h2>\(fields(of: profile).html)</section>"
        }
        return .joined(sections, separator: .none)
    }

    private func fields(of profile: CacheProfile) -> FieldList {
        let options = profile.options.map { option -> HTML in "<code>\(option)</code>" }
        let rules = profile.feedRules.map { rule -> HTML in "\(rule)" }
        var fields = FieldList()
        fields.add("Kind", text: profile.kind)
        fields.add("Options", .joined(options, separator: "<br>"))
        fields.add("Feed rules", rules.isEmpty ? "none" : .joined(rules, separator: "<br>"))
        return fields
    }

    // MARK: Latencies

    private func latencies(of cache: CacheTotals) -> HTML {
        let reads = histogram(cache.readHistogram, buckets: .calls, title: "Reads that miss the near cache")
        guard cache.hasLoader else { return reads }
        let loads = histogram(cache.loadHistogram, buckets: .loads, title: "Loader calls")
        return "<div class=\"columns\">\(reads)\(loads)</div>"
    }

    /// Renders a latency histogram, up to the last bucket that is not empty.
    private func histogram(_ counts: [UInt64], buckets: DurationBuckets, title: String) -> HTML {
        let total = counts.reduce(0, &+)
        let maxCount = counts.max() ?? 0
        guard total > 0, let last = counts.lastIndex(where: { $0 > 0 }) else {
            return "<section><h2>\(title)</h2><p class=\"soft\">None in the last minute.</p></section>"
        }

        let rows = counts[...last].enumerated().map { index, count -> HTML in
            // The last bucket has no upper bound.
            var bound = "longer"
            if index < buckets.bounds.count {
                bound = "up to " + NumberFormat.duration(MeasuredTime(buckets.bounds[index]))
            }
            let bar = HTML.bar(Double(count) / Double(maxCount), kind: .share)
            let share = NumberFormat.percent(Double(count), of: Double(total))
            return "<tr><td class=\"soft\">\(bound)</td><td>\(bar)<span class=\"share\">\(share)</span></td></tr>"
        }
        return "<section><h2>\(title)</h2><table><tbody>\(rows)</tbody></table></section>"
    }

    // MARK: Peers

    private func tableByPeer(of cache: CacheTotals) -> HTML {
        let loadsHeading: HTML = "<th>Loads</th>"
        let rows = totalsByMember(ofCache: cache.name).map { row(for: $0, showsLoads: cache.hasLoader) }
        return """
            <section><h2>By peer</h2><div class="scroll"><table><thead><tr><th>Peer</th><th>Reads</th><th>Served from cache</th>
            \(loadsHeading.only(if: cache.hasLoader))<th>Evictions</th><th>p99</th>
            <th>Entries</th><th>Size</th></tr></thead><tbody>\(rows)</tbody></table></div></section>
            """
    }

    /// Returns the statistics of each member that reports the cache, starting with the member that reads most.
    private func totalsByMember(ofCache name: String) -> [MemberTotals] {
        var result: [MemberTotals] = []
        for member in status.members {
            guard let report = member.reported, let cache = report.caches.first(where: { $0.name == name }) else { continue }
            var totals = CacheTotals(name: name, isStrict: cache.isStrict, copies: cache.copies)
            totals.add(cache, window: report.rateWindow)
            result.append(MemberTotals(member: member, totals: totals))
        }
        return result.sorted { $0.totals.readCount > $1.totals.readCount }
    }

    private func row(for entry: MemberTotals, showsLoads: Bool) -> HTML {
        let totals = entry.totals
        let link = HTML.peerLink(id: entry.member.id, title: entry.member.title)
        let servedShare = NumberFormat.percent(totals.near + totals.own + totals.peer, of: totals.readCount)
        let loads: HTML = "<td>\(NumberFormat.rate(totals.loads))</td>"
        return """
            <tr><td>\(link)</td><td>\(NumberFormat.rate(totals.readCount))</td>
            <td>\(HTML.readSourcesBar(totals))<span class="share">\(servedShare)</span></td>
            \(loads.only(if: showsLoads))<td>\(NumberFormat.rate(totals.evictions))</td>
            <td>\(totals.readTimeText(quantile: 0.99))</td><td>\(NumberFormat.count(totals.entries))</td>
            <td>\(NumberFormat.bytes(totals.bytes))</td></tr>
            """
    }
}
