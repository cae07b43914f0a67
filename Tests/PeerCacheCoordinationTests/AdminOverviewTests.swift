import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// Tests what the overview of one peer shows about the features that the peers use.
@Suite(.simulated, .timeLimit(.minutes(2))) struct AdminOverviewTests {
    /// Returns the overview as text, with a bar after each cell. It first waits until no cached status can be used.
    private func overview(of peer: CachePeer) async throws -> String {
        try await ClusterClock.sleep(for: .seconds(3))
        let html = AdminPage(await peer.clusterStatus(), now: "").overview.text
        return html.replacing("</td>", with: "|").replacing(/<[^>]*>/, with: "")
    }

    @Test func limiterShowsTheLastMinuteOfAllPeers() async throws {
        try await withCluster(of: 2) { peers in
            let limiters = peers.map { $0.rateLimiter("logins", key: Int.self, limit: 3, per: .hours(1)) }
            for index in 0..<10 {
                _ = await limiters[index % 2].take(1)
            }
            let page = try await overview(of: peers[0])
            #expect(page.contains("logins|3|7|0|"))
            #expect(!page.contains("peercache.limit"))

            try await ClusterClock.sleep(for: .seconds(80))
            #expect(try await overview(of: peers[0]).contains("logins|0|0|0|"))
        }
    }

    @Test func singletonShowsItsHolderAndItsPollingIsNotARead() async throws {
        try await withCluster(of: 3) { peers in
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                for peer in peers {
                    let singleton = peer.singleton("job") { try await ClusterClock.sleep(for: .hours(1)) }
                    group.addTask { try await singleton.run() }
                }
                try await ClusterClock.sleep(for: .seconds(30))
                let holder = try #require(peers.first { $0.metric("singleton_running", "job") == 1 })
                let viewer = try #require(peers.first { $0.id != holder.id })
                let status = await viewer.clusterStatus()
                let title = try #require(status.members.first { $0.id == holder.id }).title
                #expect(status.trend(\.readTrend).max() == 0)
                #expect(status.reported.map(\.readsPerSecond) == [0, 0, 0])

                let page = try await overview(of: viewer)
                #expect(page.contains("job|\(title)|1|0|"))
                #expect(page.contains("Reads0 /s"))
                #expect(!page.contains("peercache.singletons"))
                #expect(!page.contains("Claims"))
            }
        }
    }

    @Test func channelsAndClaimsOfOtherPeersAreShown() async throws {
        try await withCluster(of: 3) { peers in
            let channel = peers[1].channel("news", message: String.self)
            let subscription = channel.subscribe(to: "all")
            await channel.publish("one", to: "all")
            await channel.publish("two", to: "all")
            for peer in peers {
                _ = try await peer.claim("report", for: .hours(1))
            }
            let page = try await overview(of: peers[0])
            #expect(page.contains("news|1|2|0|0|"))
            #expect(page.contains("granted|1|refused|2|"))
            withExtendedLifetime(subscription) {}
        }
    }

    @Test func dependenciesAndAuditsOfOtherPeersAreShown() async throws {
        try await withCluster(of: 2) { peers in
            let prices = peers[1].cache("prices", key: Int.self, value: Int.self, options: .reloadable().with(audit: .every(.seconds(1)))) {
                $0
            }
            let names = peers[1].cache("names", key: Int.self, value: Int.self, options: .reloadable())
            let offers = peers[1].cache("offers", key: Int.self, value: Int.self, options: .reloadable().with(dependsOn: [prices, names]))
            _ = peers[1].cache("lists", key: Int.self, value: Int.self, options: .reloadable().with(dependsOn: [offers]))
            let page = try await overview(of: peers[0])
            #expect(page.contains("lists|offers|offers|names, prices|"))
            #expect(page.contains("prices|0|0|–|"))
            #expect(!page.contains("names|0|"))
        }
    }

    @Test func feedShowsItsProgressAndItsFaults() async throws {
        struct Outage: Error {}
        try await withCluster(of: 2) { peers in
            let isDown = Lock(false)
            let table = Lock<[(id: Int64, cache: String)]>([(1, "users"), (2, "users"), (3, "unknown")])
            _ = peers[1].cache("users", key: Int.self, value: Int.self, options: .reloadable())
            let feed = peers[1].changeFeed("database") { after, _ in
                guard !isDown.withLock({ $0 }) else { throw Outage() }
                let rows = table.withLock { $0 }.filter { $0.id > after }
                return rows.map { ChangeFeed.Row(id: $0.id, cache: $0.cache, kind: "key", value: "7") }
            } acknowledge: { ids in
                table.withLock { rows in rows.removeAll { ids.contains($0.id) } }
            }
            var page = try await overview(of: peers[0])
            #expect(page.contains("No member runs change feed database"))
            #expect(page.contains("database|no member|–|0|0|–|"))

            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await feed.run() }
                try await eventually("the row is rejected") { peers[1].metric("feed_rejected_rows", "database") == 1 }
                page = try await overview(of: peers[0])
                #expect(page.contains("|0 s|2|0|1|"))
                #expect(page.contains("Change feed database rejects 1 row"))
                #expect(!page.contains("No member runs"))

                isDown.withLock { $0 = true }
                try await ClusterClock.sleep(for: .seconds(35))
                page = try await overview(of: peers[0])
                #expect(page.contains("Change feed database is lagging"))
                #expect(page.contains("Its queries are failing."))
                #expect(!page.contains("No member runs"))
            }
        }
    }

    @Test func feedShowsItsTriggerProblems() async throws {
        try await withCluster(of: 2) { peers in
            let feed = peers[1].changeFeed("database", triggers: .sqlite([.all(table: "users", cache: "users")])) { _ in [] }
            let running = Task { try await feed.run() }
            defer { running.cancel() }
            try await eventually("the check has failed") { peers[1].metric("feed_trigger_problems", "database") == 1 }
            #expect(try await overview(of: peers[0]).contains("Change feed database has 1 trigger problem"))
        }
    }

    @Test func cachePageShowsTheRulesOfItsFeed() async throws {
        try await withCluster(of: 2) { peers in
            _ = peers[1].cache("users", key: Int.self, value: Int.self, options: .reloadable())
            let triggers = ChangeFeed.Triggers.sqlite([
                .key(table: "users", column: "id", cache: "users").watching(["name"]),
                .tag(table: "roles", column: "user_id", prefix: "user:", cache: "users"),
                .all(table: "products", cache: "products"),
            ])
            _ = peers[1].changeFeed("database", triggers: triggers) { _ in [] }

            let page = AdminPage(await peers[0].clusterStatus(), now: "")
            let text = try #require(page.cache(name: "users")?.main.text)
            #expect(text.contains("A change to name in users invalidates the key in its id column"))
            #expect(text.contains("A change to roles invalidates the tag user:&lt;user_id&gt;"))
            #expect(!text.contains("products"))
        }
    }

    @Test func feedShowsThatAFailedTriggerClearsACache() async throws {
        try await withCluster(of: 2) { peers in
            let table = ChangeTable()
            _ = peers[1].cache("users", key: Int.self, value: Int.self, options: .reloadable())
            try await table.withFeeds(on: [peers[1]]) { _, _ in
                table.insert("users", "all", "any other value")
                try await eventually("the ordinary row is applied") { table.count == 0 }
                #expect(try await !overview(of: peers[0]).contains("a trigger fails"))

                table.insert("users", "all", "peercache.error:42703")
                try await eventually("the error's row is applied") { table.count == 0 }
                #expect(try await overview(of: peers[0]).contains("Change feed db clears caches because a trigger fails"))
            }
        }
    }

    @Test func feedShowsThatItsInstancesUseDifferentDatabases() async throws {
        try await withCluster(of: 2) { peers in
            let triggers = ChangeFeed.Triggers.sqlite([.all(table: "users", cache: "users")])
            let feeds = peers.enumerated().map { index, peer in
                peer.changeFeed("database", triggers: triggers) { $0 == triggers.statements.identity ? ["\"file \(index)\""] : [] }
            }
            let tasks = feeds.map { feed in Task { try await feed.run() } }
            defer {
                for task in tasks {
                    task.cancel()
                }
            }
            try await eventually("the mismatch is found", seconds: 30) { feeds.contains { $0.status.hasDatabaseMismatch } }
            let page = try await overview(of: peers[0])
            #expect(page.contains("Change feed database reads different databases"))
            #expect(page.contains("|other database|"))
        }
    }

    @Test func everyMetricThatThePageReadsIsReported() throws {
        let peer = try CachePeer.alone()
        _ = peer.rateLimiter("a", key: Int.self, limit: 1, per: .seconds(1))
        _ = peer.channel("a", message: Int.self)
        _ = peer.changeFeed("a", fetch: { _, _ in [] }, acknowledge: { _ in })
        let report = FeatureReport(peer.statistics, since: [])
        for metric in FeatureMetric.allCases {
            #expect(!report[metric].isEmpty, "\(metric)")
        }
    }

    @Test func featuresThatExceedAFrameDoNotHideTheStatus() async throws {
        try await withCluster(of: 2) { peers in
            _ = peers[1].cache("users", key: Int.self, value: Int.self, options: .reloadable())
            for number in 0..<60 {
                // JSON needs six bytes for each of these characters.
                let name = String(repeating: "\u{1}", count: 98) + "\(number)"
                _ = peers[1].channel(name, message: Int.self)
                _ = peers[1].singleton(name) {}
            }
            let status = await peers[0].clusterStatus()
            let report = try #require(status.reported.first { $0.id == peers[1].id })
            #expect(report.features == nil)
            #expect(report.caches.contains { $0.name == "users" })
        }
    }
}
