import Foundation
import PeerCacheMembership
import PeerCacheStore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheAdmin
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the admin pages for each cluster state. Set `PEERCACHE_PAGES=FOLDER` to write the pages to a folder for viewing in a browser.
@Suite(.parallel) struct AdminPageTests {
    private func page(_ fixture: ClusterFixture) throws -> String {
        let page = AdminPage(fixture.status, now: "14:03:27")
        var text = ""
        let first = try #require(fixture.status.members.first)
        let documents = [
            ("", page.overview), ("-peer", page.peer(id: first.id)?.main),
            ("-cache", page.caches.first.flatMap { page.cache(name: $0.name)?.main }),
            (
                "-key",
                page.key(
                    KeyLookupForm(cache: "users", format: .integer, key: "4711"),
                    caches: ["products", "users"],
                    .success(Self.keyReport(fixture))
                )
            ),
        ]
        for (name, main) in documents {
            guard let main else { continue }
            let document = page.document(.init(title: "shop – PeerCache", main: main), path: "/", nonce: "n").text
            text += document
            guard let folder = ProcessInfo.processInfo.environment["PEERCACHE_PAGES"] else { continue }
            try document.replacing("http-equiv=\"refresh\"", with: "name=\"r\"").write(
                toFile: "\(folder)/\(fixture.rawValue)\(name).html",
                atomically: true,
                encoding: .utf8
            )
        }
        return text
    }

    private static func keyReport(_ fixture: ClusterFixture) -> KeyReport {
        let ids = fixture.status.members.map(\.id)
        return KeyReport(
            slot: 12_021,
            owner: ids.last,
            replicas: Array(ids.suffix(2).reversed()),
            answeredBy: ids.last,
            isStored: true,
            stamp: "1798000000000.2@ab12cd34",
            ttlLeft: .milliseconds(251_789),
            hasNearCopy: true,
            lastRead: .peer,
            lastEvent: KeyReport.Event(loss: nil, age: .milliseconds(48_211), peer: ids.last)
        )
    }

    @Test func keyPageShowsTheDropReason() {
        let page = AdminPage(ClusterFixture.three.status, now: "14:03:27")
        let report = KeyReport(slot: 1, replicas: [], isStored: false, hasNearCopy: false, dropReason: "slot_released")
        let text = page.key(KeyLookupForm(), caches: [], .success(report)).text
        #expect(text.contains("<dt>Drop reason</dt><dd><code>slot_released</code></dd>"))
    }

    @Test(arguments: [
        (ClusterFixture.three, "All 3 peers are healthy"), (.fifty, "All 50 peers are healthy"), (.dead, "web-3 died"),
        (.deploy, "web-5 is leaving"), (.divided, "The cluster is partitioned"), (.alone, "The only peer is healthy"),
        (.empty, "All 3 peers are healthy"), (.names, "All 4 peers are healthy"), (.failing, "Loads are failing in 2 caches"),
        (.full, "sessions is losing values because memory is full"), (.advised, "products costs more than it saves"),
        (.nodes, "Entries are being evicted from redis-5"),
    ]) func mostUrgentFindingComesFirst(_ fixture: ClusterFixture, _ title: String) throws {
        #expect(fixture.status.findings.first?.title == title)
        #expect(try page(fixture).contains("<b>\(title)</b>"))
    }

    @Test(arguments: ClusterFixture.allCases) func everyFindingStatesWhetherActionIsNeeded(_ fixture: ClusterFixture) {
        let findings = fixture.status.findings
        let levels = findings.map(\.level)
        #expect(levels == levels.sorted(by: >), "findings that need action come first")
        for finding in findings {
            #expect(finding.remedy.hasPrefix("Nothing to do") == (finding.level == .moving), "\(finding)")
            #expect(finding.remedy.isEmpty == (finding.level == .good), "\(finding)")
        }
    }

    @Test func rejectedJoinNeedsAnOperator() {
        var status = ClusterFixture.alone.status
        let reason = "no other peer was found, and 10.0.0.1:7600 cannot be joined: it has a different shared secret"
        status.members[0].updateStatus { report in
            report.reasons = [reason]
            report.joinRejections = [reason]
        }
        let finding = status.findings.first
        #expect(finding?.title == "web-1 cannot join the cluster")
        #expect(finding?.level == .wrong)
        #expect(finding?.remedy.contains("Nothing to do") == false)
    }

    @Test func reportedJoinRejectionIsFoundWhateverItsWording() {
        var status = ClusterFixture.alone.status
        status.members[0].updateStatus { report in
            report.reasons = ["the peer is starting", "the secrets differ"]
            report.joinRejections = ["the secrets differ"]
        }
        let finding = status.findings.first
        #expect(finding?.title == "web-1 cannot join the cluster")
        #expect(finding?.detail == "The secrets differ.")
    }

    /// In this fixture, the database is down and one peer has crashed. The crash is recent, so the cluster still expects that peer to
    /// restart.
    @Test func failuresWithOneCauseShareOneFinding() throws {
        let findings = ClusterFixture.failing.status.findings
        #expect(findings.map(\.title) == ["Loads are failing in 2 caches", "web-3 died"])
        let detail = try #require(findings.first?.detail)
        #expect(detail.contains("users, products"), "\(detail)")
        #expect(detail.contains("“connection refused by 10.0.0.7:5432, try 0”"), "\(detail)")
        #expect(detail.hasSuffix("Stale values can be served for another 58 min."), "\(detail)")
        var status = ClusterFixture.failing.status
        for index in status.members.indices {
            status.members[index].updateStatus { $0.caches[0].failure = .init(text: "disk full", seconds: 9, staleSeconds: 0) }
        }
        #expect(status.findings.prefix(2).map(\.title).sorted() == ["Loads are failing in products", "Loads are failing in users"])
        #expect(status.findings.contains { $0.detail.hasSuffix("Reads fail on a cache miss.") })
    }

    @Test func deadPeerThatDoesNotRestartNeedsAction() {
        var status = ClusterFixture.dead.status
        #expect(status.findings.first?.level == .moving)
        status.members[2].markDead(cause: .crashed, seconds: 200)
        #expect(status.findings.first?.level == .wrong)
        #expect(status.findings.first?.title == "web-3 died")
    }

    @Test func unacknowledgedRemovalsAreAFinding() {
        var status = ClusterFixture.three.status
        status.members[0].updateStatus { $0.unconfirmedRemovals = 0 }
        #expect(status.findings.allSatisfy { $0.level == .good })
        for index in 0..<2 {
            status.members[index].updateStatus { $0.unconfirmedRemovals = 6 }
        }
        #expect(status.findings.map(\.title) == ["12 invalidations are unacknowledged"])
    }

    @Test func storeFullOfUnreadEntriesIsAFinding() {
        #expect(
            ClusterFixture.full.status.findings.map(\.title) == [
                "sessions is losing values because memory is full", "products fills the memory but is rarely read",
            ]
        )
        // A full store is not a problem as long as its entries are being read. Evictions are not a problem if a loader can reload the
        // values.
        var status = ClusterFixture.three.status
        for index in status.members.indices {
            status.members[index].updateStatus { status in
                status.storeBytes = status.storeLimit
                for cache in status.caches.indices {
                    status.caches[cache].evictions = 5_000
                }
            }
        }
        #expect(status.findings.allSatisfy { $0.level == .good })
    }

    @Test func evictionsWithoutALoaderNameThePeerAndTheRate() throws {
        var status = ClusterFixture.nodes.status
        let finding = try #require(status.findings.first)
        let page = AdminPage(status, now: "")
        #expect(status.findings.count == 1)
        #expect(finding.remedy.hasSuffix("increase --memory."))
        #expect(finding.detail.hasPrefix("The memory of web-2 is full. 7 entries per second"), "\(finding.detail)")
        #expect(page.overview.text.contains("7 evictions/s"))
        #expect(page.overview.text.contains("<td>7/s</td>"))
        #expect(page.cache(name: "redis-5")?.main.text.contains("<dt>Evictions</dt><dd>7/s</dd>") == true)
        // Evictions are no longer a problem once any peer has a loader for the cache, because that peer can reload the values.
        status.members[0].updateStatus { $0.caches[5].hasLoader = true }
        #expect(status.findings.allSatisfy { $0.level == .good })
    }

    @Test func idleCachesShareOneLineInNaturalOrder() throws {
        let text = AdminPage(ClusterFixture.nodes.status, now: "").cachesTable.text
        #expect(text.ranges(of: "<tr><td>").count == 1)
        let positions = try ([5] + (0..<16).filter { $0 != 5 }).map { try #require(text.firstRange(of: ">redis-\($0)<")).lowerBound }
        #expect(positions == positions.sorted())
    }

    @Test func loaderFiguresAppearOnlyWithLoaders() throws {
        let nodes = try page(.nodes)
        let services = try page(.three)
        for text in ["<th>Loads</th>", "Loader p99", "loads/s", "loaders: median", "<dt>Loads</dt>", "Loader calls", "<dt>Loaders</dt>"] {
            #expect(!nodes.contains(text), "\(text)")
            #expect(services.contains(text), "\(text)")
        }
    }

    @Test func redisClientsAreShownPerPeer() throws {
        var status = ClusterFixture.nodes.status
        let text = try page(.nodes)
        #expect(text.contains("33 connected, 450 commands/s"))
        #expect(text.contains("<dt>Redis clients</dt><dd>10 of 4096, 150 commands/s"))
        #expect(try !page(.three).contains("Redis clients"))
        status.observerRedisClients = .init(clients: 4096, clientsMax: 4096, refusedConnections: 3)
        #expect(status.findings.first?.detail == "The connection limit was reached on This proxy.")
    }

    @Test func keysThatAnyPeerDeclaresSecretAreNotShown() throws {
        let fixture = ClusterFixture.three
        let key = "c81e728d"
        #expect(AdminPage(fixture.status, now: "").overview.text.contains(key))
        var status = fixture.status
        status.members[0].updateStatus { $0.caches[2].keysAreSecret = true }
        let page = AdminPage(status, now: "")
        for text in [page.overview.text, page.peer(id: status.members[1].id)?.main.text, page.cache(name: "sessions")?.main.text] {
            #expect(try !#require(text).contains(key))
        }
    }

    @Test func keysWithLineBreaksAreEscaped() throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let cache = peer.cache("c", key: String.self, value: String.self, options: .reloadable()).untyped
        #expect(RecentStatistics.describe(key: Array("/page\n1ab2\t=é".utf8), of: cache.descriptor.types) == "/page\\n1ab2\\t=é")
        #expect(RecentStatistics.describe(key: [1, 2], of: cache.descriptor.types) == "0x0102")
        #expect(KeyText(Array("a\nb".utf8), isSecret: false).description == #""a\nb""#)
    }

    @Test(arguments: [(0, "<dd>2, encrypted</dd>"), (1, "<dd>2, 1 not encrypted</dd>")])
    func peerPageShowsUnencryptedConnections(plainCount: Int, expected: String) throws {
        var status = ClusterFixture.three.status
        status.members[0].updateStatus { $0.plainConnections = plainCount }
        let text = try #require(AdminPage(status, now: "").peer(id: status.members[0].id)).main.text
        #expect(text.contains(expected))
    }

    @Test func namesAreEscaped() throws {
        let page = try page(.names)
        #expect(!page.contains("<script"))
        #expect(!page.contains("<img"))
        #expect(!page.contains("<b>shop"))
        #expect(!page.contains("\u{202E}"))
        #expect(page.contains("&lt;script&gt;alert(1)&lt;/script&gt;"))
        #expect(page.contains("&lt;img src=x onerror=alert(1)&gt;"))
    }

    @Test func peersAreListedInNameOrder() throws {
        let page = AdminPage(ClusterFixture.fifty.status, now: "").overview.text
        let positions = try (1...50).map { try #require(page.range(of: "<bdi>web-\($0)</bdi>")).lowerBound }
        #expect(positions == positions.sorted())
    }

    @Test func unresponsivePeerHasAPage() throws {
        let status = ClusterFixture.deploy.status
        let page = AdminPage(status, now: "")
        #expect(page.peer(id: status.members[5].id)?.main.text.contains("is not responding") == true)
        #expect(page.peer(id: "nobody") == nil)
        #expect(page.cache(name: "none") == nil)
    }

    @Test func replacedPeerIsNotReportedAsDead() {
        var status = ClusterFixture.dead.status
        #expect(status.unreplacedDead.count == 1)
        status.members[3].name = "web-3"
        #expect(status.unreplacedDead.isEmpty)
        #expect(!status.findings.contains { $0.title.contains("died") })
    }

    @Test func peerThatLostMostMembersIsReportedAsIsolated() {
        var status = ClusterFixture.three.status
        for index in [1, 2] {
            status.members[index].markDead(cause: .silent, seconds: 20)
        }
        #expect(status.findings.first?.title == "This peer may be partitioned")
        // The members have restarted twice, so the list also contains their earlier incarnations.
        status.members += status.members
        status.members += ClusterFixture.three.status.members[1...]
        #expect(!status.mayBePartitioned)
        #expect(status.findings.allSatisfy { $0.level == .good })
    }

    @Test func numbersInNamesSortNumerically() throws {
        var status = ClusterFixture.three.status
        for (index, name) in ["shop-10", "shop-9", "shop-2"].enumerated() {
            status.members[index].name = name
        }
        let text = AdminPage(status, now: "").overview.text
        let positions = try ["shop-2<", "shop-9<", "shop-10<"].map { try #require(text.firstRange(of: ">" + $0)).lowerBound }
        #expect(positions == positions.sorted())
    }

    @Test func longNamesAreShortenedToDistinctSuffixes() {
        var status = ClusterFixture.three.status
        let names = ["shop-frontend-7d9c5bfb8f-x2x9k", "shop-frontend-7d9c5bfb8f-a1b2c", "<the only one of its kind>"]
        for (index, name) in names.enumerated() {
            status.members[index].name = name
        }
        let page = AdminPage(status, now: "")
        #expect(names.map(page.abbreviated) == ["…x2x9k", "…a1b2c", names[2]])
    }

    @Test func keysAreParsedInTheSelectedFormat() {
        #expect(KeyLookupForm(format: .text, key: "é").bytes == [0xC3, 0xA9])
        #expect(KeyLookupForm(format: .integer, key: " -2 ").bytes == (-2).keyBytes)
        #expect(KeyLookupForm(format: .integer, key: "18446744073709551615").bytes == UInt64.max.keyBytes)
        let uuid = UUID()
        #expect(KeyLookupForm(format: .uuid, key: uuid.uuidString).bytes == uuid.keyBytes)
        #expect(KeyLookupForm(format: .hexadecimal, key: "0x00 fF").bytes == [0, 255])
        for wrong in ["0xf", "+f", "zz", "é1"] {
            #expect(KeyLookupForm(format: .hexadecimal, key: wrong).bytes == nil)
        }
        #expect(KeyLookupForm(format: .integer, key: "1.5").bytes == nil)
        #expect(KeyLookupForm(format: .uuid, key: "1").bytes == nil)
    }

    @Test func numbersAreFormattedWithAtMostThreeDigits() {
        #expect(
            [0, 7, 999, 999.6, 1500, 43_210, 1_234_567].map { NumberFormat.count($0) } == ["0", "7", "999", "1k", "1.5k", "43k", "1.2M"]
        )
        #expect(
            [0.04, 99.95, 100, 50, 99.5].map { NumberFormat.percent($0, of: 100) } == ["<0.1 %", ">99.9 %", "100 %", "50 %", "99.5 %"]
        )
        #expect(NumberFormat.duration(nil) == "–")
        #expect(
            [100_000, 1_250_000, 999_900_000].map { NumberFormat.duration(MeasuredTime(nanoseconds: $0)) } == ["100 µs", "1.2 ms", "1 s"]
        )
        #expect(
            [0, 50, 3_040, 1e30, .infinity].map { NumberFormat.duration(MeasuredTime(nanoseconds: $0)) } == [
                "0.00 µs", "0.05 µs", "3 µs", "1e+21 s", "inf s",
            ]
        )
    }

    @Test func hotKeysAreDetected() {
        let keys = HotKeys()
        for round in 0..<64_000 {
            keys.read(round % 4 == 0 ? [1] : Array("\(round)".utf8), .init(0))
        }
        let top = keys.top(3)
        #expect(top.first?.key.bytes == [1])
        #expect(top.count >= 1)
        #expect((0.15...0.35).contains(top.first?.share ?? 0))
    }

    /// The test adds reads at such a high rate that `HotKeys` counts only some of them.
    @Test func hotKeysAreDetectedAtHighReadRates() {
        let keys = HotKeys()
        for round in 0..<150_000 {
            let bytes: [UInt8] = round.isMultiple(of: 3) ? [1] : Array("\(round)".utf8)
            keys.add(HotKeys.Key(cache: .init(0), bytes: bytes), weight: Double(HotKeys.sampling))
        }
        let top = keys.top(3)
        #expect(top.first?.key.bytes == [1])
        #expect((0.25...0.4).contains(top.first?.share ?? 0))
        #expect((6_000_000...11_000_000).contains(keys.top(1).map { $0.reads / $0.share }.first ?? 0), "9.6 million reads in total")
    }
}
