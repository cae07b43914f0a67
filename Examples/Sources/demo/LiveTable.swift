import NIOCore
import ShopAPI

/// Displays a table of each running shop's activity and refreshes it once per second.
struct LiveTable {
    private let shops: Shops
    private let screen: Screen
    private var clients: [String: ShopClient] = [:]
    private var previous: [String: ShopStatistics] = [:]
    /// The time at which each shop's entry in `previous` was received.
    private var previousTimes: [String: ContinuousClock.Instant] = [:]

    init(shops: Shops, screen: Screen) {
        self.shops = shops
        self.screen = screen
    }

    private static let header =
        "instance   members   requests/s  failed    near %   own %  peer %  miss %   database/s    p50 ms    p99 ms"

    /// Explains the columns. It is printed once, before the table first appears.
    static let legend = """
        The table shows the background traffic, refreshed every second:
          members           cluster members that the instance sees
          requests/s        successful requests per second
          failed            requests that returned an error or timed out since the last refresh (not failed checks)
          near, own, peer   reads served by the near cache, by this instance's store, or by another instance
          miss              reads served by none of these
          database/s        database queries per second
          p50, p99          latency of successful requests, as the clients see it
        Expect failed requests in (g), where uncached products cannot be loaded, and in (h), where requests to the paused instance time out.
        Early in (h), the other instances briefly drop to about 0 requests/s and show a high p99. Their reads of the paused instance's keys
        wait until it is found to be unresponsive, and each client waits for its response before it sends another request.
        """

    /// Refreshes the table until the task is cancelled.
    mutating func run() async {
        var last = ContinuousClock.now
        while !Task.isCancelled {
            do {
                try await Task.sleep(until: last + .seconds(1))
            } catch {
                return
            }
            let now = ContinuousClock.now
            let seconds = (now - last) / .seconds(1)
            last = now
            var lines: [String] = []
            // Take all intervals first, because waiting for an unresponsive shop's statistics would distort the rates of later rows.
            let running = shops.all
            let intervals = running.map { $0.recorder.takeInterval() }
            for (shop, interval) in zip(running, intervals) {
                lines.append(await line(shop, interval: interval, seconds: seconds))
            }
            if !lines.isEmpty {
                screen.show(header: Self.header, lines)
            }
        }
    }

    private mutating func line(_ shop: ShopProcess, interval: Recorder.Interval, seconds: Double) async -> String {
        let name = column(shop.name, 10, left: true)
        // The clients count these requests, so the counts are available even if the shop does not respond.
        let traffic = column("\(Int((Double(interval.requests) / seconds).rounded()))", 13) + column("\(interval.failures)", 8)
        let client = clients[shop.name] ?? ShopClient(shop)
        clients[shop.name] = client
        guard shop.isListening, let statistics = try? await client.statistics(timeout: .milliseconds(900)) else {
            return name + column("-", 8) + traffic + "    not responding"
        }
        let now = ContinuousClock.now
        let previousTime = previousTimes.updateValue(now, forKey: shop.name)
        let querySeconds: Double = previousTime.map { (now - $0).milliseconds / 1_000 } ?? seconds
        let before = previous.updateValue(statistics, forKey: shop.name)
        let cache = statistics.cache
        let old = before?.cache ?? ShopStatistics.Cache()
        let near = cache.nearHits - old.nearHits
        let own = cache.ownHits - old.ownHits
        let peer = cache.peerHits - old.peerHits
        let misses = cache.misses - old.misses
        let reads = Double(max(1, near + own + peer + misses))
        let queries = statistics.databaseQueries - (before?.databaseQueries ?? 0)
        return name + column("\(statistics.memberCount)", 8) + traffic
            + column(percent(near, of: reads), 10) + column(percent(own, of: reads), 8) + column(percent(peer, of: reads), 8)
            + column(percent(misses, of: reads), 8) + column("\(Int((Double(queries) / querySeconds).rounded()))", 13)
            + column(decimal(interval.millisecondsP50, 2), 10) + column(decimal(interval.millisecondsP99, 2), 10)
    }

    private func percent(_ part: Int, of whole: Double) -> String {
        decimal(100 * Double(part) / whole, 1)
    }

    private func column(_ text: String, _ width: Int, left: Bool = false) -> String {
        let padding = String(repeating: " ", count: max(0, width - text.count))
        return left ? text + padding : padding + text
    }
}
