import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCacheAdmin

/// Tests that the figures and remedies on the pages cannot be misread.
@Suite(.parallel) struct AdminDisplayTests {
    private func overview(_ status: ClusterStatus) -> String {
        AdminPage(status, now: "").overview.text.replacing("\u{A0}", with: " ")
    }

    @Test func storeUsageAndCacheSizesSayWhatTheyInclude() {
        var status = ClusterFixture.alone.status
        status.members[0].updateStatus { report in
            report.storeBytes = 8 << 20
            report.caches.removeLast(2)
            report.caches[0].entries = 1
            report.caches[0].bytes = 40 << 10
        }
        #expect(overview(status).contains("8 MiB of 192 MiB, including indexes and overhead"))
        #expect(overview(status).contains("1 entry and 40 KiB, including replicas"))
    }

    @Test(arguments: [ClusterFixture.advised, .failing]) func percentSignsStayWithTheirNumbers(_ fixture: ClusterFixture) {
        let page = AdminPage(fixture.status, now: "").overview.text
        let wrappingText = page.matches(of: /(?:class="note"|<p)>[^<]*/).map(\.output).joined()
        #expect(wrappingText.contains("%"))
        #expect(!wrappingText.contains(" %"))
    }

    @Test func minorityIsNotToldToDoNothing() {
        var status = ClusterFixture.dead.status
        status.members[0].updateStatus { $0.conditions = [Condition(.lapsedLease, addresses: ["10.0.0.12:7600"], reason: "waiting")] }
        let page = overview(status)
        #expect(page.contains("Start the missing instances"))
        #expect(page.contains("web-3 died"))
        #expect(!page.contains("Nothing to do"))
    }

    @Test func singleSlotIsSingular() {
        var status = ClusterFixture.three.status
        status.members[0].updateStatus { $0.unsettled = 1 }
        #expect(overview(status).contains("fetching 1 slot<"))
    }

    @Test(arguments: [
        (KeyReport.Event(loss: .removedByTag, age: .zero), "it was removed by tag</dd>"),
        (KeyReport.Event(loss: .removed, age: .seconds(300)), "it was removed, about 5 min ago or earlier</dd>"),
        (KeyReport.Event(loss: .removed, age: .milliseconds(20), peer: "1"), "it was removed, 20 ms ago via"),
    ])
    func onlyStampedRemovalsHaveAnExactTime(_ event: KeyReport.Event, _ expected: String) {
        let report = KeyReport(slot: 1, replicas: [], isStored: false, hasNearCopy: false, lastEvent: event)
        let page = AdminPage(ClusterFixture.three.status, now: "").key(KeyLookupForm(), caches: [], .success(report))
        #expect(page.text.contains(expected))
    }

    @Test func overviewShowsTheWorstStateOfEachRegion() {
        var status = ClusterFixture.three.status
        status.region = "eu"
        status.members[0].updateStatus { $0.regions = [.init(name: "us", isReached: true, behindMilliseconds: 0, keysWaiting: 0)] }
        status.members[1].updateStatus { $0.regions = [.init(name: "us", isReached: true, behindMilliseconds: 3_000, keysWaiting: 1)] }
        let page = AdminPage(status, now: "")
        let text = page.document(.init(title: "", main: page.overview), path: "/", nonce: "").text
        #expect(text.contains("in region <bdi>eu</bdi>"))
        #expect(text.contains("<bdi>us</bdi></td><td>invalidations delayed by 3 s"))
    }

    @Test func steppedBackPeerIsAFinding() {
        var status = ClusterFixture.three.status
        status.members[1].updateStatus { $0.hasSteppedBack = true }
        #expect(status.findings.map(\.title) == ["web-2 has stepped back"])
        #expect(status.members[1].level == .moving)
    }

    @Test(arguments: [
        (#"shop\n/lamps?page=2"#, "shop/lamps?page=2"), (#"\n/lamps"#, "/lamps"), (#"shop\n/<i>"#, "shop/&lt;i&gt;"),
        (#"shop\n/a\n1x2y https\n=gzip\n"#, "shop/a (https, gzip, –)"), (#"shop\n/a\n1x…"#, "shop/a (…)"),
    ])
    func pageKeysOfAllVersionsShareOneRow(_ key: String, _ expected: String) {
        var status = ClusterFixture.three.status
        status.members[0].updateStatus { $0.caches[0].storesPages = true }
        for index in status.members.indices {
            status.members[index].updateStatus { $0.hotKeys[0].key = key }
        }
        #expect(overview(status).ranges(of: "<bdi>\(expected)</bdi>").count == 1)
        #expect(!overview(status).contains("\\n"))
    }
}
