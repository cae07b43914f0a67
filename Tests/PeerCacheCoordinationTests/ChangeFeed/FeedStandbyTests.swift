import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// An instance keeps those of its caches fresh that the holder does not cover.
@Suite(.simulated, .timeLimit(.minutes(2)), .enabled(if: SQLite.isInstalled)) struct FeedStandbyTests {
    /// One instance's connection to the database.
    private final class Connection: Sendable {
        let pollCount = Lock(0)
        let identity = Lock("shop")
    }

    private static let prices = ChangeFeed.Rule.key(table: "products", column: "id", cache: "prices")
    private static let offers = ChangeFeed.Rule.key(table: "products", column: "id", cache: "offers")
    /// A few polls, but far less than a check or a sweep.
    private static let usualDelay = Duration.milliseconds(200)

    private let database: SQLite
    private let log = RecordedLog()

    init() throws {
        database = try SQLite()
        try database.execute(all: ["CREATE TABLE products (id INTEGER, price TEXT)", "INSERT INTO products VALUES (1, '0')"])
        try database.execute(all: ChangeFeed.Triggers.sqlite([Self.prices, Self.offers]).migration())
    }

    private func cache(_ name: String, on peer: CachePeer) -> Cache<Int, String> {
        peer.cache(name, key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { [database] _ in
            try database.execute("SELECT price FROM products").first
        }
    }

    private func feed(_ rules: [ChangeFeed.Rule], on peer: CachePeer, through connection: Connection = Connection()) -> ChangeFeed {
        for rule in rules {
            _ = cache(rule.target.cache, on: peer)
        }
        let triggers = ChangeFeed.Triggers.sqlite(rules)
        return peer.changeFeed("db", triggers: triggers) { [database] statement in
            guard statement != triggers.statements.identity else { return [connection.identity.withLock { "\"\($0)\"" }] }
            if statement.contains("WHERE id >") {
                connection.pollCount.withLock { $0 += 1 }
            }
            return try database.execute(statement)
        }
    }

    private func withPeers(_ body: (TestCluster) async throws -> Void) async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { [log] configuration in
            configuration.logger = log.logger
            configuration.resumeDelay = .seconds(60)
        }
        try await withTestCluster(3, configure: configure, body)
    }

    /// Runs a service during `body`, which starts once the service has had time to take a free lease.
    private func running(_ service: some Service, _ body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await service.run() }
            try await ClusterClock.sleep(for: .seconds(2))
            try await body()
        }
    }

    private func expectFollows(_ cache: Cache<Int, String>, within delay: Duration = usualDelay) async throws {
        for _ in 0..<3 {
            _ = try await cache.get(1)
            let price = try database.execute("UPDATE products SET price = price + 1 RETURNING price")
            try await ClusterClock.sleep(for: delay)
            try await cache.expect(1, price[0])
        }
    }

    @Test func addedCacheIsFreshUnderAnOldHolderAndAfterItTakesOver() async throws {
        try await withPeers { cluster in
            let old = feed([Self.prices], on: cluster.peers[0])
            let oldTask = Task { try await old.run() }
            defer { oldTask.cancel() }
            try await eventually("the old instance holds the feed") { old.status.isHolder }

            let canary = feed([Self.prices, Self.offers], on: cluster.peers[1])
            try await running(canary) {
                try await expectFollows(cache("offers", on: cluster.peers[1]))
                #expect(old.status.isHolder)
                #expect(canary.status.acknowledgedRows == 3, "it leaves the other cache's rows to the holder")
                #expect(canary.status.rejectedRows == 0)

                oldTask.cancel()
                try await eventually("the canary holds the feed") { canary.status.isHolder }
                try await expectFollows(cache("offers", on: cluster.peers[1]))
                #expect(try database.execute("SELECT id FROM peercache_changes") == [])
            }
        }
    }

    @Test func instanceDoesNotPollWhileTheHolderCoversItsCaches() async throws {
        try await withPeers { cluster in
            let connection = Connection()
            try await running(feed([Self.prices, Self.offers], on: cluster.peers[0])) {
                try await running(feed([Self.prices], on: cluster.peers[1], through: connection)) {
                    try await expectFollows(cache("prices", on: cluster.peers[1]))
                    #expect(connection.pollCount.withLock { $0 } == 0)

                    _ = cache("late", on: cluster.peers[1])
                    try await eventually("the instance polls for its late cache") { connection.pollCount.withLock { $0 } > 0 }
                    _ = cache("late", on: cluster.peers[0])
                    try await ClusterClock.sleep(for: .seconds(2))
                    connection.pollCount.withLock { $0 = 0 }
                    try await ClusterClock.sleep(for: .seconds(30))
                    #expect(connection.pollCount.withLock { $0 } == 0)
                }
            }
        }
    }

    @Test func ruleThatTheHolderLacksIsCheckedByItsOwnInstance() async throws {
        try database.execute(all: ChangeFeed.Triggers.sqlite([Self.prices]).reversal())
        let unrelated = ChangeFeed.Triggers.sqlite([.all(table: "settings", cache: "prices")])
        try database.execute(all: ["CREATE TABLE settings (id)"] + unrelated.migration())
        try await withPeers { cluster in
            let canary = feed([Self.prices], on: cluster.peers[1])
            try await running(feed(unrelated.statements.rules, on: cluster.peers[0])) {
                try await running(canary) {
                    #expect(canary.status.triggerProblems.first?.contains("a trigger is missing") == true)
                    try await expectFollows(cache("prices", on: cluster.peers[1]), within: .seconds(11))
                }
            }
        }
    }

    @Test func isolatedInstanceLeavesTheRowsInTheTable() async throws {
        try await withPeers { cluster in
            let canary = feed([Self.offers], on: cluster.peers[1])
            try await running(feed([Self.prices], on: cluster.peers[0])) {
                try await running(canary) {
                    for index in [0, 2] {
                        try cluster.peers[1].setLink(to: cluster.peers[index], isBlocked: true)
                    }
                    try database.execute("INSERT INTO peercache_changes (cache, kind) VALUES ('offers', 'all')")
                    try await ClusterClock.sleep(for: .seconds(30))
                    #expect(try database.execute("SELECT cache FROM peercache_changes") == ["offers"])
                    #expect(canary.status.unconfirmedRows > 0)
                }
            }
        }
    }

    @Test func onlyALastingDifferenceBetweenTheDatabasesIsReported() async throws {
        try await withPeers { cluster in
            let connections = [Connection(), Connection()]
            let other = feed([Self.prices], on: cluster.peers[1], through: connections[1])
            try await running(feed([Self.prices], on: cluster.peers[0], through: connections[0])) {
                try await running(other) {
                    for connection in connections {
                        connection.identity.withLock { $0 = "restarted" }
                    }
                    try await ClusterClock.sleep(for: .seconds(60))
                    #expect(!log.lines.contains { $0.contains("different databases") })

                    connections[0].identity.withLock { $0 = "stray" }
                    try await eventually("the mismatch is reported", seconds: 30) { other.status.hasDatabaseMismatch }
                    #expect(other.status.triggerProblems.first?.contains("reads stray, but this instance reads restarted") == true)
                    #expect(log.lines.contains { $0.contains("different databases") })

                    connections[0].identity.withLock { $0 = "restarted" }
                    try await eventually("the report ends", seconds: 30) { other.status.triggerProblems.isEmpty }
                }
            }
        }
    }
}
