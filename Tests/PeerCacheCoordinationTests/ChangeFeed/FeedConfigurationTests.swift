import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct FeedConfigurationTests {
    /// Like `PSQLError`, this error shows its reason only in its debug description.
    private struct DiscreetError: Error, CustomStringConvertible, CustomDebugStringConvertible {
        let description = "placeholder"
        let debugDescription = "private reason"
    }

    /// Returns the warning of a feed whose statements all have the same outcome.
    private func warning(
        configure: (inout CachePeerConfiguration) -> Void = { _ in },
        execute: @escaping @Sendable (String) throws -> [String] = { _ in throw DiscreetError() }
    ) async throws -> String {
        let log = RecordedLog()
        let peer = try CachePeer.alone { configuration in
            configuration.logger = log.logger
            configure(&configuration)
        }
        let feed = peer.changeFeed("db", triggers: .sqlite([.all(table: "a", cache: "a")]), execute: execute)
        let running = Task { try await feed.run() }
        defer { running.cancel() }
        try await eventually("a query fails") { feed.status.databaseFailures > 1 }
        return try #require(log.lines.first { $0.contains("Change feed query failed") })
    }

    @Test func errorDetailsAreLoggedOnlyOnRequest() async throws {
        let plain = try await warning()
        #expect(plain.contains("placeholder"))
        #expect(!plain.contains("private reason"))

        let described = try await warning(configure: { $0.describeError = { "a \(type(of: $0))" } })
        #expect(described.contains("a DiscreetError"))
    }

    @Test func developmentModeShowsErrorDetails() throws {
        var configuration = try CachePeerConfiguration.fromEnvironment(cluster: "feed", environment: [:])
        configuration.memory = .megabytes(16)
        #expect(try CachePeer(configuration: configuration).describeError(DiscreetError()) == "private reason")
    }

    @Test(arguments: [[], ["secret"]]) func closureThatReturnsWrongResultsIsReported(result: [String]) async throws {
        let warning = try await warning(execute: { _ in result })
        #expect(warning.contains("must return the unchanged text"))
        #expect(!warning.contains("secret"))
    }

    @Test(arguments: [
        ChangeFeed.Triggers.postgreSQL([]),
        .postgreSQL(schema: "", [.all(table: "a", cache: "a")]),
        .postgreSQL([.key(table: "a", column: "", cache: "a")]),
        .postgreSQL([.all(table: String(repeating: "é", count: 32), cache: "a")]),
        .postgreSQL([.tag(table: "a", column: "a", prefix: "$peercache$", cache: "a")]),
        .postgreSQL([.all(table: "a", cache: "a").watching(["$peercache_body$"])]),
        .postgreSQL([.all(table: "a", cache: "a").watching([String(repeating: "é", count: 32)])]),
        .sqlite([.all(table: "a", cache: "a").watching([])]),
        .sqlite([.all(table: "a", cache: "a").watching([""])]),
        .sqlite([.all(table: "a\0", cache: "a")]),
        .sqlite([.all(schema: "main", table: "a", cache: "a")]),
    ])
    func invalidTriggersHaveNoStatementsAndKeepThePeerFromStarting(triggers: ChangeFeed.Triggers) async throws {
        try await expectError(.invalidConfiguration) { _ = try triggers.migration() }
        try await expectError(.invalidConfiguration) { _ = try triggers.reversal() }
        let peer = try CachePeer(configuration: testConfiguration { $0.logger = RecordedLog().logger })
        _ = peer.changeFeed("db", triggers: triggers) { _ in [] }
        try await expectError(.invalidConfiguration) { try await peer.run() }
    }

    @Test func checkIntervalIsValidated() {
        var options = ChangeFeed.Options()
        options.checkInterval = .zero
        #expect(options.problem?.contains("checkInterval") == true)
    }

    /// Databases keep these names, so a new formula would make every feed report missing triggers.
    @Test func triggerNamesNeverChange() {
        let triggers = ChangeFeed.Triggers.postgreSQL([.tag(table: "products", column: "category", prefix: "category:", cache: "lists")])
        #expect(triggers.statements.rules.map(\.name) == ["peercache_tag_cf3ae42510a0096c"])
    }

    @Test func triggerNamesDependOnTheWatchedColumnsButNotOnTheirOrder() {
        let rule = ChangeFeed.Rule.all(table: "a", cache: "a")
        #expect(rule.watching(["b", "c"]).name == rule.watching(["c", "b", "b"]).name)
        #expect(Set([rule, rule.watching(["b"]), rule.watching(["b", "c"])].map(\.name)).count == 3)
    }

    @Test(arguments: [CacheOptions.reloadable(), .strict]) func explainShowsWhetherAValueHasATag(options: CacheOptions) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 3 }) { cluster in
            let caches = cluster.peers.map { peer in
                peer.cache("lists", key: Int.self, value: Int.self, codec: .json, options: options) { key, _ in Loaded(key, tags: ["A"]) }
            }
            try await cluster.settle()
            _ = try await caches[0].get(1)
            try await ClusterClock.sleep(for: .seconds(1))
            for cache in caches {
                #expect(try await cache.explain(1, tag: "A").hasTag == true)
                #expect(try await cache.explain(1, tag: "a").description.contains("does not have the tag"))
                #expect(try await cache.explain(2, tag: "A").hasTag == nil)
            }
        }
    }
}
