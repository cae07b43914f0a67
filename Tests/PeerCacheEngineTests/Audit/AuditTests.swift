import Foundation
import Logging
import NIOCore
import PeerCacheCore
import PeerCacheMembership
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the comparison of cached values with their source, in the background and in the test kit.
@Suite(.simulated, .timeLimit(.minutes(10))) struct AuditTests {
    private static let audit = CacheOptions.Audit.every(.milliseconds(200), grace: .seconds(1))
    private let rows = Rows()

    init() {
        for key in 0..<100 {
            rows.set(key, "old")
        }
    }

    private func cache(_ peer: CachePeer, _ options: CacheOptions = .reloadable().with(audit: audit)) -> Cache<Int, String> {
        peer.cache("products", key: Int.self, value: String.self, options: options) { [rows] in rows.query($0) }
    }

    private func totals(_ peers: [CachePeer]) -> (audits: UInt64, stale: UInt64) {
        let caches = peers.compactMap { $0.snapshot().caches["products"] }
        return (caches.reduce(0) { $0 + ($1.audits ?? 0) }, caches.reduce(0) { $0 + ($1.staleValues ?? 0) })
    }

    @Test(arguments: [false, true]) func staleValueIsRemovedAndReported(isStrict: Bool) async throws {
        let log = RecordedLog()
        let options = (isStrict ? CacheOptions.strict : .reloadable()).with(copies: 3, audit: Self.audit)
        try await withTestCluster(
            3,
            configure: {
                $0.logger = log.logger
                $0.minimumPeers = 2
            },
            prepare: { _ = cache($0, options) }
        ) {
            cluster in
            let products = cache(cluster.peers[0], options)
            let pages = cluster.peers[0].cache(
                "pages",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [products])
            )
            try await cluster.settle()
            for key in 0..<10 {
                _ = try await pages.getOrLoad(key) { try await products.get(key) }
            }
            cluster.clock.advance(by: .seconds(240))
            rows.set(7, "new")
            rows.set(8, nil)
            try await eventually("both values are reported") {
                try await ClusterClock.sleep(for: .milliseconds(100))
                _ = try await products.getMany(0..<10)
                return totals(cluster.peers).stale == 2
            }
            #expect(try await pages.getIfPresent(7) == nil)
            #expect(try await pages.getIfPresent(6) == "old")
            try await products.expect(7, "new")
            try await products.expect(8, nil)
            #expect(log.lines.count { $0.contains("differed from the data source") && $0.contains("\"peercache.key\": 7") } == 1)

            let members = cluster.peers.map {
                let status = $0.metrics.recent.status($0.statistics)
                return ClusterStatus.Member(id: $0.id, name: "", address: "", zone: "", status: .alive, ownedSlots: 1, reported: status)
            }
            let finding = try #require(ClusterStatus(cluster: "test", me: "", members: members).findings.first)
            #expect(finding.title == "products had stale values")
            #expect(finding.detail.contains("2 of \(totals(cluster.peers).audits) checked values"))
            #expect(finding.detail.hasSuffix("4 min."))
            let later = cluster.peers[0].cluster.time + .seconds(3_600)
            #expect(cluster.peers.allSatisfy { cache($0, options).untyped.auditor?.summary(now: later).stale == 0 })
        }
    }

    @Test func inputsAreAuditedWhileOnlyTheirDerivedValuesAreRead() async throws {
        try await withTestCluster(3, prepare: { _ = cache($0) }) { cluster in
            let products = cache(cluster.peers[0])
            let pages = cluster.peers[0].cache(
                "pages",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [products])
            ) {
                try await products.get($0)
            }
            try await cluster.settle()
            for key in 0..<100 {
                try await pages.expect(key, "old")
            }
            // After this pause, the audit has used up the reads that built the pages.
            try await ClusterClock.sleep(for: .seconds(5))
            for key in 0..<100 {
                rows.set(key, "new")
            }
            try await eventually("every product is reported") {
                try await ClusterClock.sleep(for: .milliseconds(100))
                return totals(cluster.peers).stale == 100
            }
            for key in 0..<100 {
                try await pages.expect(key, "new")
            }
        }
    }

    @Test func secretKeysAreHiddenAndStaleAbsencesAreFound() async throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let products = cache(peer, .reloadable().with(absentFor: .seconds(600), keysAreSecret: true, audit: Self.audit))
        try await products.expect(4711, nil)
        rows.set(4711, "new")
        let error = await #expect(throws: StaleValuesError.self) { try await peer.checkCachedValues() }
        #expect(error?.values == ["products: (secret)"])
        try await eventually("the absence is reported") { totals([peer]).stale == 1 }
        try await products.expect(4711, "new")
        #expect(log.lines.contains { $0.contains("(secret)") })
        #expect(!log.lines.contains { $0.contains("4711") })
    }

    @Test func auditsAreOffByDefaultAndBoundedOtherwise() async throws {
        for (audit, expected) in [(CacheOptions.Audit.off, 0...0), (.every(.seconds(1), keys: 5), 45...55)] {
            let peer = try CachePeer.alone()
            let products = cache(peer, .reloadable().with(nearFor: .zero, audit: audit))
            let before = rows.queries
            for _ in 0..<100 {
                _ = try await products.getMany(0..<100)
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            #expect(expected.contains(rows.queries - before - 100))
            #expect(peer.snapshot().caches["products"]?.loads == 100, "audits do not count as loads")
        }
    }

    @Test func keysThatAreNotReadAreNotAudited() async throws {
        let peer = try CachePeer.alone()
        let products = cache(peer)
        try await products.set(1, "unread")
        try await products.expect(2, "old")
        try await ClusterClock.sleep(for: .seconds(5))
        #expect(totals([peer]).audits > 0)
        #expect(totals([peer]).stale == 0)
    }

    @Test func invalidationWithinTheGracePeriodIsNotReported() async throws {
        let peer = try CachePeer.alone()
        let products = cache(peer)
        try await products.expect(1, "old")
        rows.set(1, "new")
        try await eventually("the value is checked") { totals([peer]).audits > 0 }
        try await ClusterClock.sleep(for: .milliseconds(700))
        await products.invalidate(1)
        try await products.expect(1, "new")
        try await ClusterClock.sleep(for: .seconds(3))
        #expect(totals([peer]).stale == 0)
    }

    @Test func failingAndHangingLoadersAreNotReported() async throws {
        let peer = try CachePeer.alone()
        let source = TestSource()
        let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .seconds(1), audit: Self.audit)
        let products = peer.cache("products", key: Int.self, value: String.self, options: options) { _ in try await source.load() }
        let behaviors: [(TestSource.Behavior, isCompared: Bool)] = [
            (.value("old"), true), (.failure, false), (.hang, false), (.value("old"), true),
        ]
        for (behavior, isCompared) in behaviors {
            let audits = totals([peer]).audits
            let loads = source.loads
            source.answers(behavior)
            try await products.expect(1, "old")
            try await ClusterClock.sleep(for: .seconds(3))
            #expect(source.loads > loads)
            #expect((totals([peer]).audits > audits) == isCompared)
        }
        #expect(totals([peer]).stale == 0)
    }

    @Test func lowerSourceVersionIsNotStale() async throws {
        let peer = try CachePeer.alone()
        let version = Lock(1)
        let cache = peer.cache("c", key: Int.self, value: Int.self, codec: .json.versioned { UInt64($0) }) { _ in version.withLock { $0 } }
        try await cache.set(1, 2)
        #expect(try await peer.checkCachedValues() == 1)
        version.withLock { $0 = 3 }
        await #expect(throws: StaleValuesError.self) { try await peer.checkCachedValues() }
    }

    /// A value that is not `Equatable`.
    private struct Profile: Codable {
        enum Kind: Codable {
            case guest
            case member
            case staff(level: Int)
        }

        struct Address: Codable {
            var lines: Set<String>
        }

        var roles = Set(0..<40)
        var addresses = [1: Address(lines: ["a", "b", "c"]), 2: Address(lines: [])]
        var kind = Kind.guest
        var note: Address?
        var joined = Date(timeIntervalSince1970: 1_000.5)
    }

    @Test func equalValuesThatEncodeDifferentlyAreNotStale() async throws {
        let peer = try CachePeer.alone()
        let calls = Lock(0)
        let profile = Lock(Profile())
        // The codec appends more white space with every call, so no two encodings are the same.
        let codec = ValueCodec<Profile>(
            name: "padded",
            encode: {
                ByteBuffer(
                    bytes: try JSONEncoder().encode($0)
                        + repeatElement(
                            32,
                            count: calls.withLock { count in
                                count += 1
                                return count
                            }
                        )
                )
            },
            decode: ValueCodec<Profile>.json.decode
        )
        let cache = peer.cache("c", key: Int.self, value: Profile.self, codec: codec) { _ in profile.withLock { $0 } }
        let changes: [(inout Profile) -> Void] = [
            { $0.roles.insert(99) }, { $0.addresses[2]?.lines = ["d"] }, { $0.addresses[3] = .init(lines: []) }, { $0.kind = .member },
            { $0.kind = .staff(level: 1) }, { $0.kind = .staff(level: 2) }, { $0.note = .init(lines: []) }, { $0.joined += 1 },
        ]
        for change in changes {
            _ = try await cache.get(1)
            #expect(try await peer.checkCachedValues() == 1)
            profile.withLock { change(&$0) }
            await #expect(throws: StaleValuesError.self) { try await peer.checkCachedValues() }
            await cache.invalidate(1)
        }
    }

    @Test func valueThatDiffersOnEveryLoadIsNotStale() async throws {
        let peer = try CachePeer.alone()
        let calls = Lock(0)
        _ = try await peer.cache("c", key: Int.self, value: Int.self) { _ in
            calls.withLock { count in
                count += 1
                return count
            }
        }.get(1)
        #expect(try await peer.checkCachedValues() == 1)
    }

    @Test func valueThatContainsTheTimeInSecondsIsNotStale() async throws {
        let peer = try CachePeer.alone()
        let options = CacheOptions.reloadable().with(nearFor: .zero, audit: Self.audit)
        let products = peer.cache("products", key: Int.self, value: Int64.self, options: options) { _ in
            Int64((ClusterClock.monotonicNow - MonotonicTime.zero) / TimeSpan.seconds(1))
        }
        for _ in 0..<10 {
            _ = try await products.get(1)
            try await ClusterClock.sleep(for: .milliseconds(1_300))
            await #expect(throws: Never.self) { try await peer.checkCachedValues() }
        }
        #expect(totals([peer]).audits > 0)
        #expect(totals([peer]).stale == 0)
    }

    @Test func observerReportsThatItCannotAudit() async throws {
        try await withTestCluster(1) { cluster in
            let log = RecordedLog()
            let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) {
                $0.role = .observer
                $0.logger = log.logger
            }
            let observer = try CachePeer(configuration: configuration)
            _ = cache(observer)
            #expect(log.lines.contains { $0.contains("not audited") && $0.contains("observer") })
            let error = await #expect(throws: PeerCacheError.self) { try await observer.checkCachedValues() }
            #expect(error?.description.contains("observer") == true)
        }
    }

    @Test func testKitChecksEveryValueOfACluster() async throws {
        try await withTestCluster(3) { cluster in
            let products = cache(cluster.peers[0], .reloadable())
            try await cluster.settle()
            for key in 0..<100 {
                try await products.expect(key, "old")
            }
            #expect(try await cluster.checkCachedValues() == 100)
            for key in 10..<40 {
                rows.set(key, "new")
            }
            let error = await #expect(throws: StaleValuesError.self) { try await cluster.checkCachedValues() }
            #expect(error?.values == (10..<40).map { "products: \($0)" })
            #expect(error?.description.contains("and 10 more") == true)
            await products.invalidate(Array(10..<40))
            #expect(try await cluster.checkCachedValues() == 70)
        }
    }

    @Test func invalidSchedulesAreRejected() async throws {
        for audit in [CacheOptions.Audit.every(.zero), .every(.seconds(1), keys: 0), .every(.seconds(1), grace: .seconds(-1))] {
            let products = cache(try CachePeer.alone(), .reloadable().with(audit: audit))
            let error = try await expectError(.invalidConfiguration) { _ = try await products.get(1) }
            #expect(error?.description.contains("audit") == true)
        }
    }

    /// Writers invalidate up to half a second after their commit, so that many audits fall between the two. Every peer is replaced.
    @Test(.sweep, arguments: Seeds.chosen([1]))
    func hundredThousandAuditsDuringWritesAndADeployReportNothing(seed: UInt64) async throws {
        let random = Lock(SeededRandom(seed: seed))
        let source = Lock([Int](repeating: 0, count: 2_000))
        let raced = Lock(0)
        let uninvalidated = Lock([Int](repeating: 0, count: 2_000))
        let options = CacheOptions.reloadable().with(nearFor: .zero, audit: .every(.milliseconds(100), keys: 1_024))
        @Sendable func pick(_ count: Int) -> Int {
            random.withLock { Int.random(in: 0..<count, using: &$0) }
        }
        @Sendable func products(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("products", key: Int.self, value: String.self, options: options) { key in
                if uninvalidated.withLock({ $0[key] > 0 }) {
                    raced.withLock { $0 += 1 }
                }
                return "\(source.withLock { $0[key] })"
            }
        }
        try await withTestCluster(3, prepare: { _ = products($0) }) { cluster in
            var peers = cluster.peers
            for (step, old) in cluster.peers.enumerated() {
                let active = cluster.peers.filter { $0 !== old }.map(products)
                let isRunning = Lock(true)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for worker in 0..<21 {
                        group.addTask { @Sendable in
                            while isRunning.withLock({ $0 }) {
                                let cache = active[pick(active.count)]
                                let key = pick(2_000)
                                if worker == 0 {
                                    _ = try await cache.getMany(0..<2_000)
                                    try await ClusterClock.sleep(for: .milliseconds(100))
                                    continue
                                }
                                source.withLock { $0[key] += 1 }
                                uninvalidated.withLock { $0[key] += 1 }
                                try await ClusterClock.sleep(for: .milliseconds(pick(500)))
                                await cache.invalidate(key)
                                uninvalidated.withLock { $0[key] -= 1 }
                            }
                        }
                    }
                    peers.append(try await cluster.join())
                    try await cluster.stop(old)
                    // The last step outlasts the grace period, so that its suspects are examined under a stable placement.
                    let end = ClusterClock.monotonicNow + .seconds(step == 2 ? 6 : 0)
                    while totals(peers).audits < 34_000 * (step + 1) || ClusterClock.monotonicNow < end {
                        try await ClusterClock.sleep(for: .milliseconds(100))
                    }
                    isRunning.withLock { $0 = false }
                    try await group.waitForAll()
                }
            }
            try await ClusterClock.sleep(for: .seconds(6))
            #expect(totals(peers).audits >= 100_000, "PEERCACHE_SEED=\(seed): \(totals(peers))")
            #expect(totals(peers).stale == 0, "PEERCACHE_SEED=\(seed): \(totals(peers))")
            #expect(raced.withLock { $0 } > 300)
        }
    }
}
