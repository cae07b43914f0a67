import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// Routine work on a Redis server keeps the tier valid. An event that may have lost writes invalidates it, with a warning.
@Suite(.realTime, .timeLimit(.minutes(2))) struct TierMaintenanceTests {
    private let server = FakeRedisServer()
    private let log = RecordedLog()
    private let watermarkKey = TierKeyFormat(cluster: "test", cache: "c").watermarkKey

    private var invalidationWarnings: [String] {
        log.lines.filter { $0.hasPrefix("warning Tier may have lost writes") }
    }

    /// Runs `body` with a new peer, whose memory is empty.
    private func withCache(at url: String, _ body: (Cache<Int, String>, CachePeer) async throws -> Void) async throws {
        let logger = log.logger
        try await withCluster(of: 1) {
            $0.tier = .redis(url, timeout: .seconds(10))
            $0.requestTimeout = .seconds(10)
            $0.logger = logger
        } _: { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .cacheOnly())
            try await body(cache, peers[0])
        }
    }

    @Test(arguments: [false, true]) func valuesSurviveABackup(isPromotedReplica: Bool) async throws {
        try await server.run { url in
            if isPromotedReplica {
                server.demoteAndPromote()
            }
            try await withCache(at: url) { cache, _ in
                try await cache.set(1, "before")
                server.backUp()
                try await cache.set(2, "after")
            }
            try await withCache(at: url) { cache, _ in
                try await cache.expect(1, "before")
                try await cache.expect(2, "after")
            }
            #expect(invalidationWarnings.isEmpty)
        }
    }

    @Test func reconnectingAfterABackupKeepsValuesThatAreOnlyInTheTier() async throws {
        try await server.run { url in
            try await withCache(at: url) { cache, _ in try await cache.set(1, "kept") }
            try await withCache(at: url) { cache, peer in
                try await cache.set(2, "first")
                server.backUp()
                await server.closeConnections()
                try await cache.set(2, "second")
                peer.tier?.markFailed("the test has broken the connection")
                try await cache.expect(1, "kept")
            }
        }
    }

    enum Sequel: CaseIterable {
        case nothing
        case backup
        case resetOfStatistics
    }

    @Test(arguments: Sequel.allCases) func serverThatWasAReplicaIsInvalidatedWithAWarning(sequel: Sequel) async throws {
        try await server.run { url in
            try await withCache(at: url) { cache, _ in try await cache.set(1, "stale") }
            server.demoteAndPromote()
            switch sequel {
            case .nothing:
                break
            case .backup:
                server.backUp()
            case .resetOfStatistics:
                server.replication.withLock { $0.replicaOfCalls = 0 }
            }
            try await withCache(at: url) { cache, _ in try await cache.expect(1, nil) }
            #expect(invalidationWarnings.count == 1)
            #expect(invalidationWarnings.allSatisfy { $0.contains("replica") })
        }
    }

    @Test func newReplicationIDInvalidatesAServerWithoutStatistics() async throws {
        try await server.run { url in
            server.replication.withLock { $0.reportsStatistics = false }
            try await withCache(at: url) { cache, _ in try await cache.set(1, "stale") }
            server.demoteAndPromote()
            server.backUp()
            try await withCache(at: url) { cache, _ in try await cache.expect(1, nil) }
            #expect(invalidationWarnings.count == 1)
        }
    }

    @Test func lostWatermarkIsReportedButAClearIsNot() async throws {
        try await server.run { url in
            try await withCache(at: url) { cache, _ in
                try await cache.set(1, "removed")
                try await cache.removeAll()
                try await cache.expect(1, nil)
                try await cache.set(2, "lost")
            }
            #expect(invalidationWarnings.isEmpty)
            server[watermarkKey] = nil
            try await withCache(at: url) { cache, _ in try await cache.expect(2, nil) }
            #expect(invalidationWarnings.count == 1)
            #expect(invalidationWarnings.allSatisfy { $0.contains("watermark") })
        }
    }

    @Test(arguments: [false, true]) func loginWaitsForTheNewPrimary(closesConnections: Bool) async throws {
        try await server.run { url in
            var id = ""
            try await withCache(at: url) { _, peer in
                let sessions = SessionStore(peer, options: .sessions(ttl: .hours(1)))
                _ = try await sessions.create("Grace")
                server.failOver()
                if closesConnections {
                    await server.closeConnections()
                }
                id = try await sessions.create("Ada")
            }
            try await withCache(at: url) { _, peer in
                let sessions = SessionStore(peer, options: .sessions(ttl: .hours(1)))
                let name = try await sessions.get(id, as: String.self)
                #expect(name == "Ada")
            }
            #expect(invalidationWarnings.contains { $0.contains("failed over") })
            #expect(!log.lines.contains { $0.contains("Tier is unavailable") })
        }
    }

    @Test func removeAllWaitsForTheNewPrimary() async throws {
        try await server.run { url in
            try await withCache(at: url) { cache, _ in
                try await cache.set(1, "removed")
                server.failOver()
                try await cache.removeAll()
            }
        }
    }

    // MARK: Peers of 0.7.0

    /// Such a peer accepts only the ID that it has read from `INFO`, and writes zero into the bytes that it does not know.
    @Test func watermarkOfAnOlderPeerKeepsItsIDAndSurvivesABackup() async throws {
        try await server.run { url in
            server.demoteAndPromote()
            try await withCache(at: url) { cache, _ in try await cache.set(1, "kept") }
            var watermark = try #require(server[watermarkKey])
            #expect(String(decoding: watermark[34...], as: UTF8.self) == "fake master_replid:2")
            watermark.replaceSubrange(26..<34, with: repeatElement(0, count: 8))
            server[watermarkKey] = watermark

            try await withCache(at: url) { cache, _ in try await cache.set(2, "also kept") }
            server.backUp()
            try await withCache(at: url) { cache, _ in try await cache.expect(1, "kept") }
            #expect(server[watermarkKey]?[34...] == watermark[34...])
        }
    }

    /// Such a peer replaces the watermark if it connects after a backup. The peers must not take turns in replacing it.
    @Test func valuesAreResentUnderTheWatermarkOfAnOlderPeer() async throws {
        try await server.run { url in
            let entryKey = TierKeyFormat(cluster: "test", cache: "c").entry(1.keyBytes)
            try await withCache(at: url) { cache, _ in
                try await cache.set(1, "kept")
                let entry = server[entryKey]
                let first = try #require(server[watermarkKey].flatMap(TierRecord.init))
                let replacement = TierRecord(first.stamp.successor, .watermark(datasetID: "fake master_replid:2"))
                server.backUp()
                server[watermarkKey] = replacement.bytes
                try await eventually("the value is resent") { server[entryKey] != entry }
                #expect(server[watermarkKey] == replacement.bytes)
            }
            try await withCache(at: url) { cache, _ in try await cache.expect(1, "kept") }
        }
    }
}
