import ShopAPI

/// Displays a table of each running shop's activity and refreshes it once per second.
struct LiveTable {
    /// A shop's statistics and the time at which they were received.
    private struct Sample {
        var statistics: ShopStatistics
        var receivedAt: ContinuousClock.Instant
    }

    private static let refreshInterval = Duration.seconds(1)
    private static let statisticsTimeout = Duration.milliseconds(900)

    private let shops: Shops
    private let screen: Screen
    /// The client and the latest sample of each shop, by the shop's name.
    private var clients: [String: ShopClient] = [:]
    private var samples: [String: Sample] = [:]

    init(shops: Shops, screen: Screen) {
        self.shops = shops
        self.screen = screen
    }

    /// The column titles. The widths in ``row(for:interval:elapsed:)`` match them.
    private static let header =
        "instance   members   requests/s  failed    near %   own %  peer %  miss %   database/s    p50 ms    p99 ms"

    /// Explains the columns. It is printed once, before the table first appears.
    static let legend = """
        The table shows the background traffic of one second. It is refreshed on a terminal, or with --verbose:
          members           cluster members that the instance sees
          requests/s        successful requests per second
          failed            requests that returned an error or timed out since the last refresh (not failed checks)
          near, own, peer   reads served by the near cache, by this instance's store, or by another instance
          miss              reads served by none of these
          database/s        database queries per second
          p50, p99          latency of successful requests, as the clients see it
        Expect failed requests in (g) and (n), where uncached products cannot be loaded, and in (h), where the paused instance times out.
        The other instances keep serving in (h) and (l). They read the sick instance's keys from a replica or the database.
        """

    /// Refreshes the table until the task is cancelled.
    mutating func run() async {
        var lastRefresh = ContinuousClock.now
        while !Task.isCancelled {
            do {
                try await Task.sleep(until: lastRefresh + Self.refreshInterval)
            } catch {
                return
            }
            let now = ContinuousClock.now
            await refresh(elapsed: now - lastRefresh)
            lastRefresh = now
        }
    }

    private mutating func refresh(elapsed: Duration) async {
        // Take all intervals first, because waiting for an unresponsive shop's statistics would distort the rates of later rows.
        let running = shops.all
        let intervals = running.map { $0.recorder.takeInterval() }

        var rows: [String] = []
        for (shop, interval) in zip(running, intervals) {
            rows.append(await row(for: shop, interval: interval, elapsed: elapsed))
        }
        if !rows.isEmpty {
            screen.showTable(header: Self.header, rows: rows)
        }
    }

    private mutating func row(for shop: ShopProcess, interval: Recorder.Interval, elapsed: Duration) async -> String {
        let name = leftAligned(shop.name, width: 10)
        // The clients count these requests, so the counts are available even if the shop does not respond.
        let requests = rightAligned(rate(interval.requests, in: elapsed), width: 13)
        let failures = rightAligned("\(interval.failures)", width: 8)
        guard let sample = await fetchSample(from: shop) else {
            return [name, rightAligned("-", width: 8), requests, failures, "    not responding"].joined()
        }

        let previous = samples.updateValue(sample, forKey: shop.name)
        var queries = sample.statistics.databaseQueries
        var queryPeriod = elapsed
        if let previous {
            queries -= previous.statistics.databaseQueries
            queryPeriod = sample.receivedAt - previous.receivedAt
        }

        let columns = [
            name,
            rightAligned("\(sample.statistics.memberCount)", width: 8),
            requests,
            failures,
            readSourceColumns(sample.statistics.cache, since: previous?.statistics.cache ?? ShopStatistics.Cache()),
            rightAligned(rate(queries, in: queryPeriod), width: 13),
            rightAligned(decimal(interval.latencyP50.milliseconds, places: 2), width: 10),
            rightAligned(decimal(interval.latencyP99.milliseconds, places: 2), width: 10),
        ]
        return columns.joined()
    }

    /// Returns nil if the shop is not listening yet or does not respond in time.
    private mutating func fetchSample(from shop: ShopProcess) async -> Sample? {
        let client = clients[shop.name] ?? ShopClient(shop)
        clients[shop.name] = client
        guard shop.isListening, let statistics = try? await client.statistics(timeout: Self.statisticsTimeout) else { return nil }
        return Sample(statistics: statistics, receivedAt: .now)
    }

    private func readSourceColumns(_ cache: ShopStatistics.Cache, since old: ShopStatistics.Cache) -> String {
        let near = cache.nearHits - old.nearHits
        let own = cache.ownHits - old.ownHits
        let peer = cache.peerHits - old.peerHits
        let misses = cache.misses - old.misses
        let reads = Double(max(1, near + own + peer + misses))

        func column(_ count: Int, width: Int) -> String {
            rightAligned(decimal(100 * Double(count) / reads, places: 1), width: width)
        }
        return [column(near, width: 10), column(own, width: 8), column(peer, width: 8), column(misses, width: 8)].joined()
    }

    private func rate(_ count: Int, in period: Duration) -> String {
        let perSecond = Double(count) / (period / .seconds(1))
        return "\(Int(perSecond.rounded()))"
    }

    private func leftAligned(_ text: String, width: Int) -> String {
        text + padding(for: text, width: width)
    }

    private func rightAligned(_ text: String, width: Int) -> String {
        padding(for: text, width: width) + text
    }

    private func padding(for text: String, width: Int) -> String {
        String(repeating: " ", count: max(0, width - text.count))
    }
}
