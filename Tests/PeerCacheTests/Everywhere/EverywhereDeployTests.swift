import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests deploys that change the stored properties of an `everywhere` value.
@Suite(.simulated, .timeLimit(.minutes(2))) struct EverywhereDeployTests {
    enum Before {
        struct Rule: Codable, Sendable {
            var name = ""
        }

        struct Flags: Codable, Sendable {
            var version = 0
            var rules: [String: [Rule]] = [:]
        }
    }

    enum After {
        struct Rule: Codable, Sendable {
            var name = ""
            var limit: Int?
        }

        struct Flags: Codable, Sendable {
            var version = 0
            var rules: [String: [Rule]] = [:]
            var limit: Int? { rules["shop"]?.first?.limit }
        }
    }

    struct DatabaseUnavailable: Error {}

    final class Database: Sendable {
        let row = Lock((version: 1, isDownForNewVersion: false, newLoads: 0))

        func before(_ peer: CachePeer) -> Everywhere<Before.Flags> {
            peer.everywhere("flags", initially: Before.Flags(), refreshEvery: .seconds(600)) {
                Before.Flags(version: self.row.withLock { $0.version }, rules: ["shop": [.init()]])
            }
        }

        func after(_ peer: CachePeer) -> Everywhere<After.Flags> {
            peer.everywhere("flags", initially: After.Flags(), refreshEvery: .seconds(600)) {
                try self.row.withLock { row in
                    row.newLoads += 1
                    if row.isDownForNewVersion {
                        throw DatabaseUnavailable()
                    }
                    return After.Flags(version: row.version, rules: ["shop": [.init(limit: 7)]])
                }
            }
        }
    }

    @Test func aNewOptionalFieldIsNeverNil() async throws {
        try await withCluster(of: 3) { peers in
            let database = Database()
            let old = database.before(peers[0])
            try await old.reload()
            let new = peers[1...].map(database.after)
            try await eventually("the new instances have a value") { new.allSatisfy { $0.age != nil } }
            #expect(new.map(\.value.limit) == [7, 7])
            for version in 2...7 {
                database.row.withLock { $0.version = version }
                if version % 3 == 0 {
                    try await old.reload()
                } else {
                    try await new[version % 2].reload()
                }
                #expect(old.value.version == version)
                #expect(new.allSatisfy { $0.value.version == version })
                #expect(new.allSatisfy { $0.value.limit == 7 })
            }
            let loads = database.row.withLock { $0.newLoads }
            try await ClusterClock.sleep(for: .milliseconds(500))
            #expect(database.row.withLock { $0.newLoads } == loads, "the versions do not keep reloading each other's values")
        }
    }

    @Test func undecodableValueIsCountedAndLogged() async throws {
        enum Older {
            enum Plan: String, Codable {
                case free
            }
        }
        enum Newer {
            enum Plan: String, Codable {
                case free
                case team
            }
        }
        let log = RecordedLog()
        try await withTestCluster(2, configure: { $0.logger = log.logger }) { cluster in
            let new = cluster.peers[0].everywhere("plan", initially: Newer.Plan.free, refreshEvery: .seconds(600)) { .team }
            try await new.reload()
            let old = cluster.peers[1].everywhere("plan", initially: Older.Plan.free, refreshEvery: .seconds(600)) { .free }
            try await old.waitUntilLoaded()
            let lines = String(buffer: MetricsPage.text(cluster.peers[1].statistics)).split(separator: "\n")
            let line = try #require(lines.first { $0.hasPrefix("peercache_everywhere_decode_failures_total{") })
            #expect(!line.hasSuffix(" 0"))
            #expect(log.lines.count { $0.contains("Failed to decode a value") } == 1)
        }
    }

    @Test func aNewInstanceWhoseLoaderHangsNeverServesTheOldVersionsValue() async throws {
        try await withCluster(of: 2) { peers in
            try await Database().before(peers[0]).reload()
            let new = peers[1].everywhere("flags", initially: After.Flags(), refreshEvery: .seconds(600)) {
                try await ClusterClock.sleep(for: .seconds(600))
                return After.Flags()
            }
            try await expectError(.loadTimedOut) { try await new.waitUntilLoaded(timeout: .seconds(20)) }
            #expect(new.value.version == 0)
        }
    }

    @Test func aNewInstanceWhoseLoaderFailsIsUnreadyUntilARetrySucceeds() async throws {
        try await withCluster(of: 2) { peers in
            let database = Database()
            try await database.before(peers[0]).reload()
            database.row.withLock { $0.isDownForNewVersion = true }
            let new = database.after(peers[1])
            try await ClusterClock.sleep(for: .seconds(10))
            #expect(new.value.version == 0)
            #expect(!peers[1].readiness.isReady)
            database.row.withLock { $0.isDownForNewVersion = false }
            try await eventually("it has the new field", seconds: 8) { new.value.limit == 7 }
        }
    }
}
