import Testing

@testable import PeerCacheCore
@testable import PeerCacheProtocol
import PeerCacheTestTraits

@Suite(.parallel) struct EverywhereRetryTests {
    /// Simulates 15 seconds in which another instance never responds. Returns how many times the leader tries to compare values with that
    /// instance.
    private func comparisons(isReloading: Bool) -> Int {
        let me = PeerID(high: 1, low: 1)
        let other = PeerID(high: 2, low: 2)
        var machine = EverywhereMachine(name: "settings", refreshInterval: .milliseconds(60_000))
        var count = 0
        machine.updateMembers(digest: 1) { .init(me: me, others: [other], electable: [me], digest: 1) }
        _ = machine.accept(Stamp(clock: ClockReading(rawValue: 1), origin: 1))
        if isReloading {
            _ = machine.reload()
        }
        for step in 0..<150 {
            let now = Instant.zero + .milliseconds(100 * step)
            for case .compare in machine.step(now: now) {
                count += 1
                machine.answered(by: other, .none, now: now)
            }
        }
        return count
    }

    @Test func unreachableInstanceIsRetriedWithBackoff() {
        #expect(comparisons(isReloading: false) <= 8)
    }

    @Test func reloadRetriesAnUnreachableInstanceTwiceASecond() {
        #expect(comparisons(isReloading: true) >= 30)
    }
}
