import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct OwnershipLeaseTests {
    /// Returns the time that is a number of seconds after the start of a test.
    private static func second(_ count: Int64) -> MonotonicTime {
        MonotonicTime.zero + .seconds(count)
    }

    private func id(_ number: Int) -> PeerID {
        PeerID(high: UInt64(number), low: UInt64(number))
    }

    /// Returns a view with members 1 to `count`. The members in `departed` are dead with the given `cause`. If `cause` is `nil`, they have
    /// left gracefully instead.
    private func view(_ count: Int, departed: [Int] = [], cause: DeathCause? = .silent) -> MembershipView {
        let members = (1...count).map { number in
            let record = MemberRecord(id: id(number), address: PeerAddress(host: "127.0.0.1", port: 1))
            guard departed.contains(number) else { return Member(record, status: .alive) }
            return Member(record, status: cause == nil ? .left : .dead, cause: cause)
        }
        return MembershipView(me: id(1), members: members, version: 1, digest: 1)
    }

    private func joined(_ me: Int, of count: Int) -> OwnershipLease {
        var lease = OwnershipLease(me: id(me), duration: .seconds(3), writeDuration: .milliseconds(500))
        lease.update(view(count), now: .zero)
        #expect(lease.status == .lapsed, "a peer that is still searching is not authoritative")
        lease.join(now: .zero)
        #expect(lease.status == .held)
        return lease
    }

    private func renew(_ lease: inout OwnershipLease, by voters: [Int], answer: RenewalAnswer = .admits, during seconds: ClosedRange<Int64>)
    {
        for second in seconds {
            lease.tick(now: Self.second(second))
            for voter in voters {
                lease.renew(by: id(voter), answer: answer, sentAt: Self.second(second), now: Self.second(second))
            }
        }
    }

    @Test(arguments: [
        (me: 1, count: 1, reached: [Int](), holds: true), (3, 3, [2], true), (1, 3, [], false), (1, 5, [2], false), (5, 5, [3, 4], true),
        (1, 2, [], true), (2, 2, [], false), (4, 4, [1], true), (4, 4, [3], false),
    ])
    func leaseNeedsMajorityAndLowestIDBreaksTie(_ test: (me: Int, count: Int, reached: [Int], holds: Bool)) {
        var lease = joined(test.me, of: test.count)
        renew(&lease, by: test.reached, during: 1...10)
        #expect((lease.status == .held) == test.holds)
    }

    @Test(arguments: [(count: 3, milliseconds: 500 as Int64), (5, 500), (2, 3_000)])
    func writesNeedRecentRenewalExceptInClusterOfTwo(_ test: (count: Int, milliseconds: Int64)) throws {
        var lease = joined(test.count, of: test.count)
        #expect(lease.writableUntil < .zero, "the machine has not seen the lease yet")
        lease.acknowledge(try #require(lease.pendingChange))
        renew(&lease, by: Array(1..<test.count), during: 1...2)
        #expect(lease.validUntil == Self.second(5))
        #expect(lease.writableUntil == Self.second(2) + .milliseconds(test.milliseconds))
    }

    @Test func renewalCountsFromWhenItWasSent() {
        var lease = joined(3, of: 3)
        lease.renew(by: id(1), sentAt: Self.second(1), now: Self.second(10))
        #expect(lease.status == .lapsed)
    }

    @Test func pauseIsNoticedEvenIfFirstEventIsRenewal() {
        var lease = joined(3, of: 3)
        let generation = lease.generation
        lease.renew(by: id(1), sentAt: Self.second(10), now: Self.second(10))
        #expect(lease.status == .held)
        #expect(lease.generation > generation)
    }

    @Test func timeAloneNeverLetsAMinorityContinue() {
        var lease = joined(1, of: 3)
        lease.update(view(3, departed: [2, 3]), now: Self.second(8))
        renew(&lease, by: [], during: 9...3_600)
        #expect(lease.status == .lapsed)
    }

    @Test func memberThatDoesNotServeVotesOnlyForItsVoters() throws {
        var lease = joined(3, of: 3)
        lease.acknowledge(try #require(lease.pendingChange))
        renew(&lease, by: [2], during: 1...8)
        #expect(lease.answer(to: id(2), now: Self.second(8)) == .admits)
        lease.update(view(3, departed: [1]), now: Self.second(8))
        renew(&lease, by: [], during: 9...20)
        lease.update(view(3), now: Self.second(20))
        #expect(lease.answer(to: id(1), now: Self.second(20)) == .abstains)
        #expect(lease.answer(to: id(2), now: Self.second(20)) == .votes)

        lease.renew(by: id(2), answer: .abstains, sentAt: Self.second(20), now: Self.second(20))
        #expect(lease.status == .lapsed)
    }

    @Test func memberThatDoesNotServeVotesForAMemberThatAdmitsIt() {
        var lease = joined(2, of: 2)
        renew(&lease, by: [], during: 1...10)
        lease.update(view(3, departed: [1]), now: Self.second(10))
        #expect(lease.answer(to: id(3), now: Self.second(10)) == .abstains)
        renew(&lease, by: [3], during: 11...19)
        #expect(lease.answer(to: id(3), now: Self.second(19)) == .votes)
        #expect(lease.status == .lapsed)
        renew(&lease, by: [3], during: 20...21)
        #expect(lease.status == .held)
    }

    /// Returns the lease of the second of three members. It has lost the first, and the third has replaced that one without its knowledge.
    private func admittedByAStranger(during seconds: ClosedRange<Int64>) -> OwnershipLease {
        var lease = joined(2, of: 2)
        renew(&lease, by: [], during: 1...10)
        lease.update(view(3, departed: [1]), now: Self.second(10))
        renew(&lease, by: [3], during: seconds)
        return lease
    }

    @Test func admissionsThatHaveEndedDoNotLetAMinorityResume() {
        var lease = admittedByAStranger(during: 11...19)
        renew(&lease, by: [], during: 20...30)
        #expect(lease.status == .lapsed)
    }

    @Test(arguments: [false, true]) func returningMemberWinsATieOnlyAfterFetchingItsSlots(hasFetchedSlots: Bool) throws {
        var lease = admittedByAStranger(during: 11...21)
        lease.acknowledge(try #require(lease.pendingChange))
        if hasFetchedSlots {
            lease.finishCatchingUp()
        }
        renew(&lease, by: [], during: 22...30)
        #expect((lease.status == .held) == hasFetchedSlots)
    }

    @Test(arguments: [RenewalAnswer.admits, .votes]) func onlyAServingMajorityStopsCountingALostMember(answer: RenewalAnswer) {
        var lease = joined(3, of: 3)
        renew(&lease, by: [2], during: 1...7)
        lease.renew(by: id(2), answer: answer, sentAt: Self.second(8), now: Self.second(8))
        lease.update(view(3, departed: [1]), now: Self.second(8))
        #expect(lease.voters == (answer == .admits ? [id(2)] : [id(1), id(2)]))
    }

    /// The majority may have dropped this peer before one of its members left.
    @Test func minorityKeepsCountingAMemberThatHasLeft() {
        var lease = joined(1, of: 3)
        let lost = view(3, departed: [2, 3]).members
        let left = view(3, departed: [3], cause: nil).members
        lease.update(view(3, departed: [2, 3]), now: Self.second(8))
        lease.update(MembershipView(me: id(1), members: [lost[0], lost[1], left[2]], version: 2, digest: 2), now: Self.second(9))
        #expect(lease.voters == [id(2), id(3)])
        #expect(lease.status == .lapsed)
    }

    @Test(arguments: [false, true]) func newMemberBecomesAVoterOnceTheMajorityHasAnswered(isCutOff: Bool) {
        var lease = joined(2, of: 2)
        lease.update(view(ports: [1, 2, 3], dead: [], restarted: []), now: Self.second(1))
        #expect(lease.voters == [id(1)])
        renew(&lease, by: isCutOff ? [3] : [1, 3], during: 2...10)
        #expect(lease.voters == (isCutOff ? [id(1)] : [id(1), id(3)]))
        #expect((lease.status == .lapsed) == isCutOff)
    }

    /// Returns a view whose members, counting from 1, listen on the given ports.
    private func view(ports: [UInt16], dead: [Int], restarted: [Int]) -> MembershipView {
        let members = zip(1..., ports).map { number, port in
            let record = MemberRecord(id: id(number), address: PeerAddress(host: "127.0.0.1", port: port))
            return dead.contains(number) ? Member(record, status: .dead, cause: .silent) : Member(record, status: .alive)
        }
        return MembershipView(me: id(1), members: members, version: 1, digest: 1, restarted: restarted.map(id))
    }

    @Test func minorityContinuesOnceAllMissingMembersHaveRestarted() {
        var lease = joined(1, of: 3)
        let ports: [UInt16] = [1, 2, 3, 2, 3]
        lease.update(view(ports: ports, dead: [2], restarted: [2]), now: Self.second(8))
        #expect(lease.status == .lapsed, "member 3 is missing, although it is not dead yet")
        lease.update(view(ports: ports, dead: [2, 3], restarted: [2]), now: Self.second(9))
        #expect(lease.status == .lapsed)
        lease.update(view(ports: ports, dead: [2, 3], restarted: [2, 3]), now: Self.second(10))
        #expect(lease.status == .held)
        #expect(lease.voters == [id(4), id(5)])
    }

    @Test func resumingAfterRestartsCountsAsAMinority() throws {
        var lease = joined(1, of: 3)
        let ports: [UInt16] = [1, 2, 3, 2, 3]
        lease.update(view(ports: ports, dead: [2], restarted: []), now: Self.second(8))
        #expect(!lease.isWaitingAsMinority, "member 3 could still renew the lease")
        lease.update(view(ports: ports, dead: [2, 3], restarted: []), now: Self.second(9))
        #expect(lease.isWaitingAsMinority)
        #expect(!lease.isResumingAsMinority)
        lease.update(view(ports: ports, dead: [2, 3], restarted: [2, 3]), now: Self.second(10))
        #expect(lease.isResumingAsMinority)
        lease.acknowledge(try #require(lease.pendingChange))
        #expect(!lease.isWaitingAsMinority)
    }

    @Test func restartAtASharedAddressIsNoEvidence() {
        var lease = joined(1, of: 3)
        lease.update(view(ports: [1, 2, 2, 2], dead: [2, 3], restarted: [2, 3]), now: Self.second(8))
        #expect(lease.status == .lapsed)
    }

    @Test func newcomersDoNotMakeMinorityAuthoritative() {
        var lease = joined(1, of: 3)
        lease.update(view(6, departed: [2, 3]), now: Self.second(8))
        renew(&lease, by: [4, 5, 6], answer: .votes, during: 9...120)
        #expect(lease.status == .lapsed)
    }

    @Test func lastVoteOfALostMemberDoesNotCount() {
        var lease = joined(2, of: 2)
        renew(&lease, by: [1], during: 1...5)
        lease.update(view(2, departed: [1]), now: Self.second(6))
        #expect(lease.status == .lapsed)
        #expect(lease.voters == [id(1)])
    }

    @Test(arguments: [nil, DeathCause.crashed, .replaced]) func membersThatAreKnownToBeGoneDoNotCount(cause: DeathCause?) {
        var lease = joined(3, of: 3)
        lease.update(view(3, departed: [1, 2], cause: cause), now: Self.second(1))
        renew(&lease, by: [], during: 2...10)
        #expect(lease.status == .held)
        #expect(lease.generation == 1)
    }

    @Test func majorityStopsCountingUnresponsiveMembers() {
        var lease = joined(5, of: 5)
        renew(&lease, by: [3, 4], during: 1...8)
        lease.update(view(5, departed: [1, 2]), now: Self.second(8))
        renew(&lease, by: [4], during: 9...20)
        #expect(lease.status == .held)
    }

    @Test func membersThatThisPeerBelievesDeadCannotRenewItsLease() {
        var lease = joined(1, of: 3)
        lease.update(view(3, departed: [2, 3]), now: Self.second(8))
        renew(&lease, by: [2, 3], during: 9...10)
        #expect(lease.status == .lapsed)
        lease.update(view(3), now: Self.second(10))
        renew(&lease, by: [2], during: 11...11)
        #expect(lease.status == .held)
    }

    @Test(arguments: [(pause: 32, isNoticed: false), (34, true)] as [(pause: Int64, isNoticed: Bool)])
    func peerThatIsMajorityByItselfNoticesALongPause(_ test: (pause: Int64, isNoticed: Bool)) throws {
        var lease = joined(1, of: 2)
        lease.acknowledge(try #require(lease.pendingChange))
        #expect((lease.validUntil <= Self.second(test.pause)) == test.isNoticed)
        lease.tick(now: Self.second(test.pause))
        #expect(
            (lease.validUntil <= Self.second(test.pause)) == test.isNoticed,
            "the lease stays invalid until the machine has been notified"
        )
        let inputs = lease.pendingChange?.inputs ?? []
        let hasResumed = inputs.contains { input in
            guard case .resumed = input else { return false }
            return true
        }
        #expect(hasResumed == test.isNoticed)
    }

    @Test func singleInstanceIsUnaffectedByPause() throws {
        var lease = joined(1, of: 1)
        lease.acknowledge(try #require(lease.pendingChange))
        lease.discardRenewals(suspendedFor: .seconds(1_000), now: Self.second(1_000))
        #expect(lease.pendingChange == nil)
        #expect(lease.validUntil > Self.second(1_000))
    }

    @Test func largeClusterHasBoundedVoters() {
        #expect(joined(100, of: 100).voters.count == OwnershipLease.votersMax)
    }

    @Test func suspensionEndsLease() {
        var lease = joined(3, of: 3)
        lease.discardRenewals(now: MonotonicTime(nanoseconds: 1))
        #expect(lease.status == .lapsed)
    }

    @Test func readsStopWithWritesWhileTheMajorityIsDisconnected() throws {
        var lease = joined(1, of: 3)
        lease.acknowledge(try #require(lease.pendingChange))
        renew(&lease, by: [2, 3], during: 1...1)
        lease.disconnect(from: id(2), now: Self.second(2))
        #expect(lease.validUntil == Self.second(4))

        lease.disconnect(from: id(3), now: Self.second(2))
        #expect(lease.validUntil == Self.second(1) + .milliseconds(500))
        #expect(lease.isCutOff)
        #expect(lease.status == .held)

        renew(&lease, by: [3], during: 3...3)
        #expect(lease.validUntil == Self.second(6))
        #expect(!lease.isCutOff)
    }
}
