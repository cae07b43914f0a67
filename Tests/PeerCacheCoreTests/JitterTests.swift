import PeerCacheCore
import Testing
import PeerCacheTestTraits

/// Tests how `Jitter` shortens TTLs.
@Suite(.parallel) struct JitterTests {
    @Test func shortenedTTLsAreSpreadEvenlyWithinShare() {
        let ttl = Duration.seconds(1000)
        let jitter = Jitter(0.1)
        let ttls = (0..<1000).map { jitter.shorten(ttl, hash: UInt64($0), clock: ClockReading(rawValue: 7)) }
        #expect(ttls.allSatisfy { $0 <= ttl })
        #expect(ttls.allSatisfy { $0 >= .seconds(900) })
        #expect(ttls.allSatisfy { $0.components.attoseconds % 1_000_000_000_000_000 == 0 }, "requests carry whole milliseconds")
        // The distribution is uniform, so each tenth of the range gets about a tenth of the TTLs.
        for tenth in 0..<10 {
            let from = Duration.seconds(900 + 10 * tenth)
            let count = ttls.count { $0 >= from && $0 < from + .seconds(10) }
            #expect(50...150 ~= count, "\(count) TTLs end in decile \(tenth)")
        }
        #expect(ttls == (0..<1000).map { jitter.shorten(ttl, hash: UInt64($0), clock: ClockReading(rawValue: 7)) })
        #expect(
            jitter.shorten(ttl, hash: 1, clock: ClockReading(rawValue: 8)) != jitter.shorten(ttl, hash: 1, clock: ClockReading(rawValue: 7))
        )
    }

    @Test(arguments: [Duration.seconds(Int64.max), .seconds(Int64.min), .zero, .nanoseconds(1)]) func handlesExtremeTTLs(ttl: Duration) {
        #expect(Jitter.none.shorten(ttl, hash: 1, clock: ClockReading(rawValue: 1)) == ttl)
        for share in [UInt64.max, 1] {
            let shortened = Jitter(scaledFraction: share).shorten(ttl, hash: 1, clock: ClockReading(rawValue: 1))
            #expect((shortened > .zero) == (ttl > .zero))
            #expect(shortened <= max(ttl, .zero))
        }
    }
}
