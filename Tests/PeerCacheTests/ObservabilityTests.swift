import Foundation
import Logging
import MetricsTestKit
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(2))) struct ObservabilityTests {
    @Test func everyReadIsCountedOnceWhereItWasServed() async throws {
        let metrics = TestMetrics()
        try await withCluster(of: 2, configure: { $0.metricsFactory = metrics }) { peers in
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .seconds(3600))) {
                    $0 < 100 ? "row \($0)" : nil
                }
            }
            for cache in caches {
                for id in 0..<110 {
                    _ = try await cache.get(id)
                }
                for id in 0..<50 {
                    _ = try await cache.get(id)
                }
            }
            let counters = peers.compactMap { $0.snapshot().caches["c"] }
            for counter in counters {
                #expect(counter.nearHits + counter.ownHits + counter.peerHits + counter.misses == 160)
                #expect(counter.nearHits > 0)
                #expect(counter.loadErrors == 0)
            }
            #expect(counters.reduce(0) { $0 + $1.loads } == 120, "100 rows are loaded once, and 10 missing rows once per peer")
            // The snapshot's counters reach swift-metrics within a second or two.
            let nearHits = counters.reduce(0) { $0 + $1.nearHits }
            let labels = [("cluster", "test"), ("cache", "c"), ("served", "near")]
            let reported = try metrics.expectCounter("peercache_hits_total", labels)
            try await eventually("the counters are reported") { reported.totalValue == Int64(nearHits) }
            #expect(try metrics.expectTimer("peercache_load_duration", [("cluster", "test"), ("cache", "c")]).values.count == 120)
            #expect(try metrics.expectRecorder("peercache_members", [("cluster", "test")]).lastValue == 2)
        }
    }

    @Test func peerIsNotReadyIfNoPeerOwnsSlots() async throws {
        try await withRunningPeer(testConfiguration { $0.identity.weight = 0 }) { peer in
            try await eventually("readiness reports the reason") {
                peer.readiness.reasons == ["no peer holds slots: all have weight 0 or are leaving"]
            }
        }
    }

    @Test func explainReportsOwnerStampAndLastReadSource() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map {
                $0.cache("c", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(60)).with(nearFor: .zero))
            }
            for id in 0..<30 {
                let before = try await caches[0].explain(id)
                #expect(!before.isHeld)
                #expect(before.stamp == nil)
                #expect(before.replicas.count == 2)
                #expect(before.lastRead == nil)
                try await caches[0].set(id, "v")
                try await caches[0].expect(id, "v")
                let after = try await caches[0].explain(id)
                #expect(after.isHeld)
                #expect(after.stamp != nil)
                #expect(after.owner == after.replicas.first)
                #expect(after.lastRead == (after.isOwnedHere ? .own : .peer))
                let remaining = try #require(after.ttlLeftMilliseconds)
                #expect(remaining > 0)
                #expect(remaining <= 60_000)
                #expect(peers.map(\.id).contains(after.owner ?? ""))
                let remote = try await caches[1].explain(id)
                #expect(remote.owner == after.owner)
                #expect(remote.stamp == after.stamp)
            }
        }
    }

    @Test func explainIgnoresNearHitsInLastRead() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self) { "row \($0)" }
            try await cache.expect(2, "row 2")
            try await cache.expect(2, "row 2")
            let found = try await cache.explain(2)
            #expect(found.hasNearCopy)
            #expect(found.lastRead == .loaded)
            #expect(found.description.contains("in the local near cache, last read that missed the near cache: loaded"))
        }
    }

    @Test func explainQueriesReplicasIfTheOwnerIsUnresponsive() async throws {
        try await withCluster(of: 1, configure: { $0.requestTimeout = .milliseconds(50) }) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            for id in 0..<30 {
                try await cache.set(id, "v")
            }
            try await ScriptedPeer.join(peers[0], weight: 1) { unresponsive, _ in
                try await eventually("the unresponsive peer owns slots") {
                    peers[0].snapshot().members.contains { $0.id == unresponsive.id.description && $0.ownedSlots > 0 }
                }
                var unansweredCount = 0
                for id in 0..<30 {
                    let found = try await cache.explain(id)
                    #expect(found.isHeld)
                    #expect(found.answeredBy == peers[0].id)
                    if !found.isOwnedHere, found.description.contains("(unresponsive;") {
                        unansweredCount += 1
                    }
                }
                #expect(unansweredCount > 0)
            }
        }
    }

    @Test func typeMismatchIsLoggedOnceByTheReceivingPeer() async throws {
        let log = RecordedLog()
        try await withCluster(of: 2, configure: { $0.logger = log.logger }) { peers in
            _ = peers[1].cache("other", key: Int.self, value: Int.self, options: .reloadable())
            let other = peers[0].cache("other", key: Int.self, value: String.self, options: .reloadable())
            for id in 0..<30 {
                try? await other.set(id, "text")
            }
            let warnings = log.lines.filter { $0.hasPrefix("warning Another peer uses") }
            #expect(warnings.count == 1, "\(warnings)")
            // The warning names the cache and the peer that uses it.
            let parts = ["different types", "cache\": other", peers[0].id, try #require(peers[0].address)]
            #expect(parts.allSatisfy { warnings.first?.contains($0) == true }, "\(warnings)")
        }
    }

    /// Peers announce their primary-backup caches before sending requests for them, but do not announce strict caches.
    @Test func requestForAnUnannouncedCacheIsLoggedOnce() async throws {
        let log = RecordedLog()
        try await withRunningPeer(testConfiguration { $0.logger = log.logger }) { peer in
            try await ScriptedPeer.join(peer, weight: 0) { other, connection in
                let name = Array("new".utf8)
                let key = Array("k".utf8)
                for id in 1..<10 as Range<UInt64> {
                    connection.post { _, frames in
                        name.withUnsafeBytes { name in
                            key.withUnsafeBytes { key in
                                var request = WireRequest(kind: .get, cache: name)
                                request.id = id
                                request.key = key
                                frames.append(request)
                            }
                        }
                    }
                }
                func warnings() -> [String] {
                    log.lines.filter { $0.hasPrefix("warning Another peer uses") }
                }
                try await eventually("the warning is logged") { !warnings().isEmpty }
                #expect(warnings().count == 1, "\(warnings())")
                #expect(["not registered here", "cache\": new", other.id.description].allSatisfy { warnings()[0].contains($0) })
            }
        }
    }

    @Test func isolationLogListsUnreachableMembers() {
        let log = RecordedLog()
        let me = PeerID(high: 0, low: 1)
        let now = ClusterClock.wallNow
        func member(_ number: UInt16, _ status: MemberStatus, secondsAgo: Int64 = 0) -> Member {
            let record = MemberRecord(id: PeerID(high: 0, low: UInt64(number)), address: PeerAddress(host: "10.0.0.\(number)", port: 7600))
            return Member(record, status: status, since: secondsAgo == 0 ? .zero : ClockReading(at: now - .seconds(secondsAgo)))
        }
        var former = member(6, .dead, secondsAgo: 20)
        former.record.address = member(1, .alive).record.address
        let members = [
            member(1, .alive), member(2, .suspect), member(3, .dead, secondsAgo: 30), member(4, .dead, secondsAgo: 3600), member(5, .left),
            former,
        ]
        let view = MembershipView(me: me, members: members, version: 1, digest: 0)
        MembershipLog.write(.isolated, view: { view }, clock: ClusterClock(), to: log.logger)
        #expect(log.lines.count == 1)
        #expect(log.lines[0].contains("10.0.0.2:7600 suspect, 10.0.0.3:7600 dead for 3"), "\(log.lines)")
        #expect(!log.lines[0].contains("10.0.0.4"))
        #expect(!log.lines[0].contains("10.0.0.5"))
        #expect(!log.lines[0].contains("10.0.0.1"), "the peer at this address has restarted")
    }

    @Test func membershipChangesAreLoggedAtInfoWithoutSecrets() async throws {
        let log = RecordedLog()
        try await withCluster(of: 1, configure: { $0.logger = log.logger }) { peers in
            let seed = try #require(peers[0].address)
            try await withRunningPeer(testConfiguration(seeds: [seed])) { other in
                try await eventually("the join is logged") { log.lines.contains { $0.contains("peer joined") } }
                // A peer announces its departure only to the members that it knows.
                try await eventually("the other peer has joined") { other.snapshot().memberCount == 2 && other.readiness.isReady }
            }
            try await eventually("the departure is logged") {
                log.lines.contains { $0.contains("peer left") || $0.contains("peer is leaving") }
            }
            #expect(!log.lines.contains { $0.contains("a secret of the tests") })
        }
    }
}
