#if DEBUG
import Foundation
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests the warning of debug builds about a property that does not survive encoding and decoding.
@Suite(.simulated, .timeLimit(.minutes(2))) struct LostPropertyTests {
    enum Source: CaseIterable {
        case loader
        case getOrLoad
        case set
        case everywhere
    }

    private struct Line: Codable, Sendable {
        enum CodingKeys: CodingKey {
            case article
        }

        var article = "tea"
        var coupon: String?
    }

    private struct Order: Codable, Sendable {
        var placedAt = Date(timeIntervalSinceReferenceDate: 0.123_456_789_123)
        var labels: Set<String> = ["gift", "express", "fragile"]
        var lines: [Line]
    }

    private func warnings(afterStoring order: Order, from source: Source, codec: ValueCodec<Order>) async throws -> [String] {
        let log = RecordedLog()
        try await withTestCluster(1, configure: { $0.logger = log.logger }) { cluster in
            let peer = cluster.peers[0]
            for key in 1...2 {
                let orders = peer.cache("orders", key: Int.self, value: Order.self, codec: codec) { _ in order }
                switch source {
                case .loader:
                    _ = try await orders.get(key)
                case .getOrLoad:
                    _ = try await orders.getOrLoad(key) { order }
                case .set:
                    try await orders.set(key, order)
                case .everywhere:
                    let value = peer.everywhere("orders", initially: Order(lines: []), refreshEvery: .seconds(60), codec: codec) { order }
                    try await value.reload()
                }
            }
        }
        return log.lines.filter { $0.hasPrefix("warning") && $0.contains("orders") }
    }

    @Test(arguments: Source.allCases) func lostPropertyIsNamedOnceWithoutItsValue(source: Source) async throws {
        let order = Order(lines: [Line(), Line(coupon: "SECRET")])
        let warnings = try await warnings(afterStoring: order, from: source, codec: .json)
        #expect(warnings.count == 1)
        #expect(warnings.allSatisfy { $0.contains("lines.coupon") && !$0.contains("SECRET") })
    }

    @Test func completeValueIsNotReported() async throws {
        for codec in [ValueCodec<Order>.json, .messagePack] {
            let warnings = try await warnings(afterStoring: Order(lines: [Line()]), from: .set, codec: codec)
            #expect(warnings.isEmpty)
        }
    }
}
#endif
