import Foundation
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct ChangeFeedTests {
    private struct UserID: RawRepresentable, CacheKey {
        var rawValue: Int
    }

    private let rows = Rows()
    private let table = ChangeTable()
    private let log = RecordedLog()

    private var warnings: [String] { log.lines.filter { $0.contains("Change feed") } }

    private func products(_ peer: CachePeer) -> Cache<Int, String> {
        var options = CacheOptions.reloadable().with(nearFor: .zero)
        options.absentFor = .seconds(600)
        return peer.cache("products", key: Int.self, value: String.self, options: options) { [rows] in rows.query($0) }
    }

    private func commit(_ key: Int, _ value: String?, id: Int64? = nil) {
        rows.set(key, value)
        table.insert("products", "key", "\(key)", id: id)
    }

    private func withFeed(peers count: Int, _ body: (TestCluster, CachePeer, ChangeFeed) async throws -> Void) async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.failureDetection = .standard
            configuration.logger = log.logger
        }
        try await withTestCluster(count, configure: configure, prepare: { _ = products($0) }) { cluster in
            try await table.withFeeds(on: cluster.peers) { holder, feed in try await body(cluster, holder, feed) }
        }
    }

    private func drain() async throws {
        try await eventually("the table is empty", seconds: 60) { table.count == 0 }
    }

    @Test(arguments: ["key", "all"]) func rowForACacheOnlyCacheIsRejected(kind: String) async throws {
        try await withFeed(peers: 1) { _, holder, _ in
            let carts = holder.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
            try await carts.set(1, "cart")
            table.insert("carts", kind, "1")
            try await eventually("the row is applied or rejected") { table.count == 0 || warnings.contains { $0.contains("rejected") } }
            #expect(table.count == 1)
            try await carts.expect(1, "cart")
        }
    }

    /// The triggers still name "products", and the feed runs on the old or on the new release.
    @Test(arguments: ["products", "goods"], [0, 1]) func rowsReachOtherVersionsAndRenamedCaches(newName: String, holder: Int) async throws {
        try await withTestCluster(2) { cluster in
            let options = CacheOptions.reloadable().with(nearFor: .zero, version: 2, replaces: newName == "products" ? nil : "products")
            let new = cluster.peers[1].cache(newName, key: Int.self, value: String.self, options: options) { [rows] in rows.query($0) }
            let caches = [products(cluster.peers[0]), new]
            try await cluster.settle()
            try await table.withFeeds(on: [cluster.peers[holder]]) { _, feed in
                for value in ["inserted", "updated"] {
                    commit(1, value)
                    try await drain()
                    for cache in caches {
                        try await cache.expect(1, value)
                    }
                }
                #expect(feed.status.rejectedRows == 0)
            }
        }
    }

    @Test func insertsUpdatesAndDeletesReachEveryPeer() async throws {
        try await withFeed(peers: 3) { cluster, holder, _ in
            for value in [nil, "inserted", "updated", nil] {
                commit(1, value)
                try await drain()
                for peer in cluster.peers {
                    try await products(peer).expect(1, value)
                }
            }
            try await eventually("the rows are counted") { holder.metric("feed_acknowledged_rows_total", "db") == 4 }
            #expect(cluster.peers.compactMap { $0.metric("feed_running", "db") }.sorted() == [0, 0, 1])
            #expect(warnings.isEmpty)
        }
    }

    @Test func rowsInvalidateTagsAndWholeCaches() async throws {
        try await withFeed(peers: 3) { _, holder, _ in
            let cache = products(holder)
            try await cache.set(1, "tagged", tags: ["a"])
            try await cache.set(2, "other", tags: ["b"])
            table.insert("products", "tag", "a")
            try await drain()
            try await cache.expect(1, nil)
            try await cache.expect(2, "other")
            table.insert("products", "all", nil)
            try await drain()
            try await cache.expect(2, nil)
        }
    }

    @Test func keysOfTheUsualTypesAreParsedOnAStandalonePeer() async throws {
        let peer = try CachePeer.alone()
        func check<Key: CacheKey>(_ key: Key, _ text: String) async throws {
            let cache = peer.cache("\(Key.self)", key: Key.self, value: String.self, options: .reloadable())
            try await cache.set(key, "old")
            table.insert(cache.name, "key", text)
            try await drain()
            try await cache.expect(key, nil)
        }
        let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
        try await table.withFeeds(on: [peer]) { _, _ in
            try await check("é 1", "é 1")
            try await check(-7, "-7")
            try await check(UInt64.max, "18446744073709551615")
            try await check(try #require(UUID(uuidString: uuid.uppercased())), uuid)
            try await check([0, 0xAF] as [UInt8], #"\x00af"#)
            try await check(UserID(rawValue: 3), "3")
        }
        for text in ["00", #"\x0"#, #"\x+1"#] {
            #expect([UInt8](keyText: text) == nil)
        }
    }

    @Test func duplicatesInABatchAreInvalidatedOnce() async throws {
        try await withFeed(peers: 1) { _, holder, _ in
            for _ in 0..<20 {
                commit(1, "new")
            }
            try await drain()
            #expect(products(holder).untyped.statistics.counters.value(.removes) == 1)
        }
    }

    @Test func rejectedRowsStayUntilTheyAreValidOrDeleted() async throws {
        try await withFeed(peers: 1) { _, holder, feed in
            table.insert("products", "key", "secret")
            table.insert("products", "key", nil)
            table.insert("products", "row", "1")
            table.insert("peercache.singletons", "all", nil)
            table.insert("next", "key", "1")
            commit(1, "new")
            try await ClusterClock.sleep(for: .seconds(25))
            #expect(table.count == 5)
            #expect(holder.metric("feed_rejected_rows", "db") == 5)
            #expect(holder.metric("feed_lag_seconds", "db") == 0)
            #expect(warnings.count == 4)
            #expect(!warnings.joined().contains("secret"))

            _ = holder.cache("next", key: Int.self, value: String.self, options: .reloadable())
            try await eventually("the new cache's row is acknowledged") { table.count == 4 }
            table.deleteAll()
            try await eventually("the deleted rows are forgotten") { feed.status.rejectedRows == 0 }
        }
    }

    @Test func thousandBatchesOfRejectedRowsDoNotDelayNewRows() async throws {
        try await withFeed(peers: 1) { _, holder, feed in
            for _ in 0..<20_000 {
                table.insert("next", "all", nil)
            }
            try await eventually("all rows are rejected") { feed.status.rejectedRows == 20_000 }
            let fetchesBefore = table.fetchCount
            for round in 0..<400 {
                commit(1, "\(round)")
                try await ClusterClock.sleep(for: .milliseconds(100))
                try await products(holder).expect(1, "\(round)")
            }
            #expect(table.fetchCount - fetchesBefore < 40 * 70, "at most 20 polls and 50 batches of a sweep per second")
            #expect(feed.status.rejectedRows == 20_000)
            #expect(warnings.count == 1)
        }
    }

    @Test(arguments: [0, 3, 200]) func rowThatCommitsLateIsApplied(rejectedCount: Int) async throws {
        try await withFeed(peers: 1) { _, holder, _ in
            try await products(holder).expect(1, nil)
            let lateID = table.nextID()
            for _ in 0..<rejectedCount {
                table.insert("next", "all", nil)
            }
            commit(2, "early")
            try await ClusterClock.sleep(for: .seconds(1))
            commit(1, "late", id: lateID)
            try await ClusterClock.sleep(for: rejectedCount < 200 ? .milliseconds(100) : .seconds(11))
            try await products(holder).expect(1, "late")
            #expect(table.count == rejectedCount)
        }
    }

    @Test(arguments: ChangeTable.Fault.allCases) func databaseFaultIsReportedAndRetriedWithBackoff(fault: ChangeTable.Fault) async throws {
        try await withFeed(peers: 1) { _, holder, feed in
            try await products(holder).expect(1, nil)
            table.fault = fault
            try await ClusterClock.sleep(for: .milliseconds(10))
            commit(1, "new")
            commit(2, "new")
            try await ClusterClock.sleep(for: .seconds(30))
            #expect((3...15).contains(feed.status.databaseFailures))
            #expect(feed.status.lag > .seconds(29))
            #expect(warnings.count == 1)

            table.fault = nil
            try await drain()
            try await products(holder).expect(1, "new")
            try await eventually("the lag ends") { feed.status.lag < .seconds(1) }
        }
    }

    @Test func sickPeerKeepsRowsInTheTableButHealthyPeersAreFresh() async throws {
        try await withFeed(peers: 3) { cluster, holder, feed in
            let others = cluster.peers.filter { $0 !== holder }
            let keys = Array(0..<100)
            for key in keys {
                try await products(holder).set(key, "old")
            }
            try await cluster.pause(others[0])
            for key in keys {
                commit(key, "new")
            }
            try await ClusterClock.sleep(for: .seconds(1))
            #expect((1..<100).contains(table.count))
            #expect(feed.status.lag >= .seconds(1))
            #expect(try await products(others[1]).getMany(keys).values.count { $0 == "new" } == 100)

            try await cluster.resume(others[0])
            try await drain()
            #expect(try await products(others[0]).getMany(keys).values.count { $0 == "new" } == 100)
        }
    }

    @Test func sweepRetriesHealthyKeysBehindThoseOfASickOwner() async throws {
        try await withFeed(peers: 3) { cluster, holder, _ in
            let sick = try #require(cluster.peers.first { $0 !== holder && !$0.owns(Array("feed:db".utf8), of: "peercache.singletons") })
            _ = holder.cache("single", key: Int.self, value: Int.self, options: .reloadable().with(copies: 1))
            try await ClusterClock.sleep(for: .seconds(1))
            let sickKeys = (0..<500).filter { sick.owns($0.keyBytes, of: "single") }.prefix(20)
            let healthyKeys = (0..<500).filter { holder.owns($0.keyBytes, of: "single") }.prefix(1)
            try holder.setLink(to: sick, isBlocked: true)
            table.fault = .acknowledgeThrows
            for key in sickKeys + healthyKeys {
                table.insert("single", "key", "\(key)")
            }
            try await ClusterClock.sleep(for: .seconds(1))
            table.fault = nil
            try await ClusterClock.sleep(for: .seconds(6))
            #expect(table.count == 20)
        }
    }

    @Test func holderOutlastsAQueryThatTimesOut() async throws {
        let peer = try CachePeer.alone()
        _ = products(peer)
        try await table.withFeeds(on: [peer], queryTimeout: .seconds(20)) { _, feed in
            table.fault = .acknowledgeHangs
            commit(1, "new")
            try await ClusterClock.sleep(for: .seconds(30))
            #expect(feed.status.databaseFailures > 0)
            #expect(peer.metric("singleton_failures_total", "feed:db") == 0)
        }
    }

    @Test func unacknowledgedRowsDoNotKeepEmptyingTheCache() async throws {
        try await withFeed(peers: 1) { _, holder, _ in
            table.fault = .acknowledgeThrows
            for _ in 0..<1_000 {
                table.insert("products", "all", nil)
            }
            try await ClusterClock.sleep(for: .seconds(1))
            for _ in 0..<3_000 {
                try await products(holder).expect(1, nil)
                try await ClusterClock.sleep(for: .milliseconds(20))
            }
            #expect((2...10).contains(rows.queries))
        }
    }

    @Test func nextHolderAppliesTheRowsOfAKilledOne() async throws {
        try await withFeed(peers: 3) { cluster, holder, _ in
            try await products(holder).set(2, "old")
            table.fault = .acknowledgeHangs
            commit(1, "new")
            try await ClusterClock.sleep(for: .milliseconds(200))
            commit(2, "new")
            try await cluster.kill(holder)
            table.fault = nil
            try await drain()
            try await products(cluster.peers[0]).expect(2, "new")
        }
    }

    @Test func rollingDeployLosesNoChange() async throws {
        try await withFeed(peers: 3) { cluster, holder, _ in
            let cache = products(holder)
            let writer = Task {
                var round = 0
                while !Task.isCancelled {
                    round += 1
                    _ = try? await cache.get(round)
                    commit(round, "new")
                    try? await ClusterClock.sleep(for: .milliseconds(10))
                }
                return round
            }
            defer { writer.cancel() }
            for old in cluster.peers where old !== holder {
                try await cluster.join()
                try await cluster.stop(old)
            }
            writer.cancel()
            let keys = Array(1...(await writer.value))
            try await drain()
            for peer in cluster.peers {
                #expect(try await products(peer).getMany(keys).count == keys.count)
            }
        }
    }

    @Test func minorityLeavesTheRowsToTheMajority() async throws {
        try await withFeed(peers: 3) { cluster, holder, feed in
            try await cluster.divide([holder])
            try await ClusterClock.sleep(for: .seconds(30))
            try #require(cluster.peers.count { $0.metric("feed_running", "db") == 1 } == 1)
            for key in 0..<500 {
                commit(key, "new")
                try await ClusterClock.sleep(for: .milliseconds(13))
            }
            try await drain()
            #expect(holder.metric("feed_running", "db") == 0)
            #expect(feed.status.acknowledgedRows == 0)
        }
    }

    @Test func peerInDoubtLeavesTheRowsInTheTable() async throws {
        try await withTestCluster(2, prepare: { _ = products($0) }) { cluster in
            let (peer, partner) = cluster.pairByPrecedence
            try peer.setLink(to: partner, isBlocked: true)
            try await eventually("the peer is in doubt", seconds: 180) { peer.cluster.isInDoubt }
            try await table.withFeeds(on: [peer]) { _, feed in
                commit(1, "new")
                try await eventually("the row is unconfirmed", seconds: 60) { feed.status.unconfirmedRows > 0 }
                #expect(table.count == 1)
                try peer.setLink(to: partner, isBlocked: false)
                try await cluster.settle()
                try await drain()
            }
        }
    }

    @Test func gracefulShutdownCancelsARunningQuery() async throws {
        let peer = try CachePeer.alone()
        let feed = peer.changeFeed("db") { _, _ in
            try await ClusterClock.sleep(for: .seconds(3600))
            return []
        } acknowledge: { _ in
        }
        let services = ServiceGroup(services: [feed], logger: log.logger)
        async let running: Void = services.run()
        try await eventually("the feed runs") { feed.status.isHolder }
        await services.triggerGracefulShutdown()
        try await running
        #expect(!feed.status.isHolder)
        #expect(feed.status.databaseFailures == 0)
    }

    @Test(arguments: [ChangeFeed.Options(batchSize: 0), .init(pollInterval: .zero), .init(queryTimeout: .seconds(-1))])
    func invalidOptionsKeepThePeerFromStarting(options: ChangeFeed.Options) async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.logger = log.logger })
        _ = peer.changeFeed("db", options: options, fetch: { _, _ in [] }, acknowledge: { _ in })
        try await expectError(.invalidConfiguration) { try await peer.run() }
    }

    @Test func rowIDSetIsExactUntilItOverflows() {
        var set = RowIDSet()
        for index in 1...Int64(RowIDSet.wordsMax) {
            set.insert(index * 100)
        }
        #expect(set.contains(100))
        #expect(!set.contains(101))
        set.insert(.max - 1)
        #expect(set.contains(.max - 1))
        #expect(set.contains(101))
        #expect(!set.contains(.max))
        #expect(set.count == RowIDSet.wordsMax + 1)
    }
}
