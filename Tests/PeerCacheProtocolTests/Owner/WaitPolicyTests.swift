import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct WaitPolicyTests {
    private static let limit = MonotonicTime.zero + TimeSpan.seconds(1)
    private static let sick = PeerHealth.allCases.filter { $0 != .healthy }

    private func abandonedPeers(under policy: WaitPolicy, at now: MonotonicTime) -> [PeerHealth] {
        PeerHealth.allCases.filter { policy.givesUp(on: $0, now: now) }
    }

    @Test func betterFallbackGivesUpSooner() {
        #expect(abandonedPeers(under: .untilTimeout, at: .zero) == [])
        #expect(abandonedPeers(under: .unlessUnresponsive(orSickAfter: Self.limit), at: .zero) == [.unresponsive])
        #expect(abandonedPeers(under: .unlessSlow(orSickAfter: Self.limit), at: .zero) == Self.sick.filter { $0 != .stalled })
        #expect(abandonedPeers(under: .unlessSick, at: .zero) == Self.sick)
    }

    @Test func anySicknessEndsTheWaitAfterTheLimit() {
        #expect(abandonedPeers(under: .unlessUnresponsive(orSickAfter: Self.limit), at: Self.limit) == Self.sick)
        #expect(abandonedPeers(under: .unlessSlow(orSickAfter: Self.limit), at: Self.limit) == Self.sick)
    }
}
