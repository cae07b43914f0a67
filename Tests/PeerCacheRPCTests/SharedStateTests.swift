@testable import PeerCacheRPC
import PeerCacheTestTraits
import Testing

/// Tests the clock and the routing table, which threads read without a common lock.
@Suite(.parallel, .timeLimit(.minutes(2))) struct SharedStateTests {
    private let me = PeerID(high: 1, low: 1)

    private func routing(digest: UInt64) -> Routing {
        var placement = Placement.empty
        placement.digest = digest
        return Routing(placement: placement, me: me, view: nil)
    }

    @Test func concurrentClockReadingsAreUniqueAndIncreasing() async {
        let clock = ClusterClock()
        await withTaskGroup(of: [ClockReading].self) { group in
            for _ in 0..<4 {
                group.addTask { (0..<20_000).map { _ in clock.nextReading(above: .zero) } }
            }
            var all: [ClockReading] = []
            for await readings in group {
                #expect(zip(readings, readings.dropFirst()).allSatisfy { $0 < $1 })
                all += readings
            }
            #expect(Set(all).count == all.count)
        }
    }

    @Test func readingsFollowAMergedReading() {
        let clock = ClusterClock()
        let remote = clock.reading().later(by: .seconds(9))
        #expect(clock.merge(remote))
        #expect(clock.reading() >= remote)
        #expect(clock.nextReading(above: .zero) > remote)
    }

    @Test func adoptingAnEarlierTimeDiscardsTheLatestReading() {
        let clock = ClusterClock()
        let before = clock.nextReading(above: .zero)
        #expect(clock.compare(me, before.earlier(by: .seconds(3_600)), weight: 3, members: 0, delay: .zero) == .mustRestart)
        #expect(clock.adoptClusterTime())
        #expect(clock.nextReading(above: .zero) < before)
    }

    @Test func noThreadReadsAnOlderRoutingThanAnotherHasSeen() async {
        let table = RoutingTable(routing(digest: 0), changes: ChangeSignal())
        let highestSeen = Atomic<UInt64>(0)
        let lastDigest: UInt64 = 5_000
        await withTaskGroup(of: Void.self) { group in
            group.addTask { @Sendable in
                for digest in 1...lastDigest {
                    table.publish(routing(digest: digest))
                    highestSeen.max(digest, ordering: .sequentiallyConsistent)
                }
            }
            for _ in 0..<3 {
                group.addTask { @Sendable in
                    let staleCount = (0..<20_000).count { _ in
                        let seen = highestSeen.load(ordering: .sequentiallyConsistent)
                        let digest = table.routing.digest
                        highestSeen.max(digest, ordering: .sequentiallyConsistent)
                        return digest < seen
                    }
                    #expect(staleCount == 0)
                }
            }
        }
        #expect(table.routing.digest == lastDigest)
    }

    @Test func publishingReleasesTheThreadsCopies() {
        let table = RoutingTable(routing(digest: 0), changes: ChangeSignal())
        let isRetained = { [weak old = table.routing] in old != nil }
        #expect(isRetained())
        table.publish(routing(digest: 1))
        #expect(!isRetained())
    }
}
