import Logging
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests audits of a row that changes again during every grace period.
@Suite(.simulated, .timeLimit(.minutes(3))) struct BusyRowAuditTests {
    private let log = RecordedLog()

    /// Changes and reads a row for 15 seconds. Returns the number of reports and the cached version.
    private func audit(changingEvery interval: Duration, invalidates: Bool) async throws -> (reports: UInt64, version: String?) {
        let rows = Rows()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let options = CacheOptions.reloadable().with(nearFor: .zero, audit: .every(.seconds(1)))
        let stock = peer.cache("stock", key: Int.self, value: String.self, options: options) { rows.query($0) }
        for version in 0..<Int(Duration.seconds(15) / interval) {
            rows.set(1, "\(version)")
            if invalidates {
                await stock.invalidate(1)
            }
            _ = try await stock.get(1)
            try await ClusterClock.sleep(for: interval)
        }
        let version = try await stock.get(1)
        return (peer.snapshot().caches["stock"]?.staleValues ?? 0, version)
    }

    @Test func rowThatChangesEveryFewSecondsIsReported() async throws {
        let result = try await audit(changingEvery: .seconds(3), invalidates: false)
        #expect(result.reports > 0)
        #expect(result.version != "0")
    }

    @Test func rowThatNeverSettlesIsRemovedWithAWarning() async throws {
        let result = try await audit(changingEvery: .milliseconds(250), invalidates: false)
        #expect(result.reports == 0)
        #expect(result.version != "0")
        #expect(log.lines.count { $0.contains("differs on every load") } == 1)
    }

    @Test(arguments: [Duration.milliseconds(250), .seconds(3)]) func invalidatedRowIsNotReported(interval: Duration) async throws {
        let result = try await audit(changingEvery: interval, invalidates: true)
        #expect(result.reports == 0)
        #expect(log.lines.count { $0.contains("Audit removed") } == 0)
    }
}
