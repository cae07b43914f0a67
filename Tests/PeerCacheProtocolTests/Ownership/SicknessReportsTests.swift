import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct SicknessReportsTests {
    private let peers = (1...4).map { PeerID(high: $0, low: $0) }

    private func sickness(_ health: PeerHealth, seconds: Int64) -> Sickness? {
        let start = Sickness.following(nil, health: health, now: .zero)
        return Sickness.following(start, health: health, now: .zero + .seconds(seconds))
    }

    @Test func voterReportsOnlyTheLastingSicknessOfOneOwner() {
        var sick = SortedMap<PeerID, Sickness>()
        func report() -> TimeSpan? {
            SicknessReports.report(to: peers[0], sickMembers: sick) { _ in true }
        }
        sick[peers[0]] = sickness(.slow, seconds: 1)
        #expect(report() == nil)
        sick[peers[0]] = sickness(.disconnected, seconds: 3)
        #expect(report() == nil)
        sick[peers[0]] = sickness(.longDisconnected, seconds: 6)
        #expect(report() == nil)
        sick[peers[0]] = sickness(.stalled, seconds: 3)
        #expect(report() == .seconds(3))
        sick[peers[1]] = sickness(.slow, seconds: 1)
        #expect(report() == nil)
    }

    @Test(arguments: [(reporters: 1, voters: 1, isConfirmed: false), (2, 2, true), (2, 3, true), (2, 4, false)])
    func confirmationNeedsMajorityOfAtLeastTwo(_ test: (reporters: Int, voters: Int, isConfirmed: Bool)) {
        var reports = SicknessReports()
        for second in Int64(2)...3 {
            for voter in peers.prefix(test.reporters) {
                reports.record(.seconds(second), from: voter, now: .zero + .seconds(second))
            }
        }
        let voters = Array(peers.prefix(test.voters))
        #expect(reports.isConfirmed(by: voters, now: .zero + .seconds(4)) == test.isConfirmed)
        #expect(!reports.isConfirmed(by: voters, now: .zero + .seconds(6)))
    }

    @Test func sicknessThatHasEndedIsNotConfirmed() {
        var reports = SicknessReports()
        for renewal in 0..<20 {
            let elapsed = TimeSpan.milliseconds(125) * renewal
            // The voters need a moment to notice the recovery.
            let duration = TimeSpan.seconds(5) + min(elapsed, .milliseconds(300))
            for voter in peers {
                reports.record(duration, from: voter, now: .zero + elapsed)
            }
            #expect(!reports.isConfirmed(by: peers, now: .zero + elapsed))
        }
    }
}
