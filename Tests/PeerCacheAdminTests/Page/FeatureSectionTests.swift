import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCacheAdmin

/// Tests the feature tables with reports from other versions and from faulty peers. The fixtures' peers report no features.
@Suite(.parallel) struct FeatureSectionTests {
    /// Decodes and bounds a report in which every metric has all of the names, as the collector does.
    private func status(names: [String], value: UInt64) throws -> ClusterStatus {
        let values = Dictionary(uniqueKeysWithValues: names.map { ($0, value) })
        let metricNames = FeatureMetric.allCases.map(\.rawValue) + (0..<40).map { "unknown_\($0)" }
        let object: [String: Any] = [
            "metrics": Dictionary(uniqueKeysWithValues: metricNames.map { ($0, values) }),
            "dependencies": names.map { ["cache": $0, "input": $0] },
        ]
        let report = try JSONDecoder().decode(FeatureReport.self, from: JSONSerialization.data(withJSONObject: object))
        var status = ClusterFixture.three.status
        for index in status.members.indices {
            status.members[index].updateStatus { reported in
                reported.features = report
                reported = reported.bounded
            }
        }
        return status
    }

    @Test func unusedFeaturesHaveNoSection() throws {
        #expect(AdminPage(try status(names: [], value: 0), now: "").featureSections.text.isEmpty)
    }

    @Test func namesAreEscaped() throws {
        let page = AdminPage(try status(names: ["\"><script>\u{202E}"], value: 100), now: "").overview.text
        #expect(page.contains("&quot;&gt;&lt;script&gt;"))
        #expect(!page.contains("<script"))
        #expect(!page.contains("\u{202E}"))
    }

    @Test func oversizedReportsAreBounded() throws {
        let longName = String(repeating: "a", count: 129)
        let status = try status(names: [longName] + (0..<300).map { "name-\($0)" }, value: .max)
        let report = try #require(status.reported[0].features)
        #expect(report.metrics.count == FeatureReport.metricsMax)
        #expect(report[.limiterAllowed].count == FeatureReport.namesMax)
        #expect(report.dependencies.count == FeatureReport.dependenciesMax)

        let page = AdminPage(status, now: "").overview.text
        #expect(page.contains("only the first 50"))
        #expect(!page.contains(longName))
    }

    @Test func holderIsUnknownIfAMemberSendsNoReport() throws {
        var status = try status(names: ["job"], value: 0)
        #expect(AdminPage(status, now: "").overview.text.contains(">no member<"))

        status.members[2].updateStatus { $0.features = nil }
        let page = AdminPage(status, now: "").overview.text
        #expect(page.contains("<bdi>job</bdi></td><td>unknown<"))
        #expect(page.contains("sent no report: <bdi>web-3</bdi>"))

        status.observerFeatures = FeatureReport(metrics: ["singleton_running": ["job": 1]], dependencies: [])
        #expect(AdminPage(status, now: "").overview.text.contains(">this observer<"))
    }

    @Test func libraryCachesAreNotListedButKeepTheirPagesAndFindings() {
        var status = ClusterFixture.alone.status
        status.members[0].updateStatus { report in
            report.caches[0].name = "peercache.mine"
            report.caches[1].name = "peercache.limit.logins"
            report.caches[2].name = "peercache.claims"
            report.caches[2].isIrreplaceable = true
            report.caches[2].evictions = 60
        }
        let page = AdminPage(status, now: "")
        #expect(page.caches.map(\.name) == ["peercache.mine"])
        #expect(page.overview.text.contains("Caches <small>1 ·"))
        #expect(page.overview.text.contains("<bdi>logins</bdi></td><td>–</td>"))
        #expect(page.cache(name: "peercache.claims") != nil)
        #expect(status.findings.map(\.title) == ["peercache.claims is losing values because memory is full"])
    }
}
