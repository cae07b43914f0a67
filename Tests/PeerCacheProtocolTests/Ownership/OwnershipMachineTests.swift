import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct OwnershipMachineTests {
    private func second(_ count: Int64) -> MonotonicTime {
        MonotonicTime.zero + .seconds(count)
    }

    /// Returns the situation of the first of five members.
    private func situation(isSick: Bool = false, copies: Int = 2, _ change: (inout [Member]) -> Void = { _ in }) -> OwnershipSituation {
        var members = (UInt64(1)...5).map { number in
            var record = MemberRecord(id: PeerID(high: number, low: number), address: PeerAddress(host: "peer\(number)", port: 1))
            record.configuredWeight = 1
            return Member(record, status: .alive)
        }
        change(&members)
        let view = MembershipView(me: members[0].record.id, members: members, version: 1, digest: 1)
        var situation = OwnershipSituation(view: view, copies: copies)
        situation.isSick = isSick
        return situation
    }

    @Test func sickPeerKeepsItsWeightUnlessItCanBeSpared() {
        var withoutLease = situation(isSick: true)
        withoutLease.holdsLease = false
        let situations = [
            withoutLease,
            situation(isSick: true, copies: 5),
            situation(isSick: true) { $0[1].record.weight = 0 },
        ]
        for situation in situations {
            var machine = OwnershipMachine()
            #expect(machine.step(situation, now: .zero) == nil)
        }
    }

    @Test func sickPeerReturnsAtOnceIfOwnersBecomeTooFew() {
        var machine = OwnershipMachine()
        #expect(machine.step(situation(isSick: true, copies: 4), now: .zero) == .stepBack(backoff: .seconds(10)))
        let shrunk = situation(isSick: true, copies: 4) { $0[1].status = .leaving }
        #expect(machine.step(shrunk, now: second(1)) == .takeWeight(.tooFewOwners))
    }

    @Test func alternatingPeerSettles() {
        var machine = OwnershipMachine()
        var backoffs: [TimeSpan] = []
        for time in Int64(0)..<1_000 {
            if case .stepBack(let backoff) = machine.step(situation(isSick: time % 40 < 10), now: second(time)) {
                backoffs.append(backoff)
            }
        }
        #expect(backoffs == [.seconds(10), .seconds(20), .seconds(40)])
        #expect(machine.withholdsWeight)

        for time in Int64(1_000)..<2_000 {
            _ = machine.step(situation(), now: second(time))
        }
        #expect(machine.step(situation(isSick: true), now: second(2_000)) == .stepBack(backoff: .seconds(10)))
    }

    /// Returns the situation of a peer that has started a minute after the others.
    private func joining(crashes: Int = 0) -> OwnershipSituation {
        var situation = situation(copies: 1) { members in
            members[0].record.weight = 0
            members[0].record.started = ClockReading.zero.later(by: .seconds(60))
            for index in members.indices.suffix(crashes) {
                members[index].record.address = members[0].record.address
                members[index].status = .dead
                members[index].since = members[0].record.started
            }
        }
        situation.slotsToCopy = 100
        return situation
    }

    @Test func founderTakesItsWeightAtOnce() {
        var machine = OwnershipMachine(joiningAt: .zero)
        let founding = situation { $0[0].record.weight = 0 }
        #expect(machine.step(founding, now: .zero) == .takeWeight(.noEstablishedOwner))
    }

    @Test func joinerCopiesForAsLongAsItMakesProgress() {
        var machine = OwnershipMachine(joiningAt: .zero)
        var situation = joining()
        _ = machine.step(situation, now: second(1))
        for time in Int64(2)...20 {
            situation.slotsToCopy -= 1
            #expect(machine.step(situation, now: second(time)) == nil)
        }
        var stalled = machine
        #expect(stalled.step(situation, now: second(23)) == .takeWeight(.copyStalled))
        situation.slotsToCopy = 0
        #expect(machine.step(situation, now: second(21)) == .takeWeight(.ready))
    }

    @Test(arguments: [(crashes: 0, seconds: 1 as Int64), (1, 1), (2, 5), (3, 10)])
    func repeatedCrashesDelayAJoiner(_ test: (crashes: Int, seconds: Int64)) {
        var machine = OwnershipMachine(joiningAt: .zero)
        let situation = joining(crashes: test.crashes)
        #expect(machine.step(situation, now: second(test.seconds - 1)) == nil)
        _ = machine.step(situation, now: second(test.seconds))
        #expect(machine.isCopying)
    }

    @Test func crashesThatAJoinerLearnsOfWhileCopyingDelayIt() {
        var machine = OwnershipMachine(joiningAt: .zero)
        _ = machine.step(joining(), now: second(1))
        #expect(machine.isCopying)

        var informed = joining(crashes: 2)
        informed.slotsToCopy = 0
        #expect(machine.step(informed, now: second(2)) == .stopCopying)
        #expect(machine.step(informed, now: second(4)) == nil)
        _ = machine.step(informed, now: second(5))
        #expect(machine.step(informed, now: second(6)) == .takeWeight(.ready))
    }

    @Test func crashesDoNotDelayAJoinerWhileOwnersAreTooFew() {
        var machine = OwnershipMachine(joiningAt: .zero)
        var needed = joining(crashes: 2)
        needed.copies = 3
        needed.slotsToCopy = 0
        _ = machine.step(needed, now: second(1))
        #expect(machine.step(needed, now: second(2)) == .takeWeight(.ready))
    }

    @Test func memberThatWithholdsItsWeightIsAVoter() {
        let view = situation { $0[1].record.weight = 0 }.view
        var lease = OwnershipLease(me: view.me, duration: .seconds(3), writeDuration: .seconds(1))
        lease.update(view, now: .zero)
        #expect(lease.voters.count == 4)
    }

    @Test(arguments: [(isSick: true, holdsLease: true), (false, false)])
    func relapseWhileCopyingRestartsTheBackoff(_ test: (isSick: Bool, holdsLease: Bool)) {
        var machine = OwnershipMachine()
        _ = machine.step(situation(isSick: true), now: .zero)
        _ = machine.step(situation(), now: second(10))
        #expect(machine.isCopying)

        var relapse = situation(isSick: test.isSick)
        relapse.holdsLease = test.holdsLease
        #expect(machine.step(relapse, now: second(11)) == .stopCopying)
        #expect(machine.step(situation(), now: second(20)) == nil)
        #expect(machine.withholdsWeight)
        _ = machine.step(situation(), now: second(21))
        #expect(machine.isCopying)
    }
}
