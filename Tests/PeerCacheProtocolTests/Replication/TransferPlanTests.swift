import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct TransferPlanTests {
    private let me = PeerID(high: 9, low: 9)
    private let a = PeerID(high: 1, low: 1)
    private let b = PeerID(high: 2, low: 2)
    private let lastOwner = SlotCopy(
        origin: ClockReading(rawValue: 10),
        term: ClockReading(rawValue: 100),
        isComplete: true,
        isLastOwner: true
    )

    private var blank: SlotCopy {
        var copy = SlotCopy()
        copy.isEmpty = true
        return copy
    }

    private func replica(rank: UInt8, term: UInt64 = 100, isStale: Bool = false) -> SlotCopy {
        var copy = SlotCopy(origin: ClockReading(rawValue: 10), term: ClockReading(rawValue: term), rank: rank, isComplete: true)
        copy.staleness = isStale ? .missedSingleWrites : .notStale
        return copy
    }

    private func plan(_ own: SlotCopy, _ others: SlotCopy...) -> TransferPlan {
        TransferPlan(
            takingOver: own,
            as: me,
            others: zip([a, b], others).map { ($0, $1) },
            origin: ClockReading(rawValue: 10),
            clock: ClockReading(rawValue: 500)
        )
    }

    @Test func lastOwnerIsOnlySource() {
        let plan = plan(blank, replica(rank: 1), lastOwner)
        #expect(plan.steps == [.init(b, .replace(keepingSince: ClockReading(rawValue: 500)))])
        #expect(plan.result.term == ClockReading(rawValue: 500))
        #expect(plan.result.previousTerm == ClockReading(rawValue: 100))
    }

    @Test func staleCopyOfAnotherGroupContributesItsRemovals() {
        var other = SlotCopy(origin: ClockReading(rawValue: 300), term: ClockReading(rawValue: 300), rank: 1, isComplete: true)
        other.staleness = .possiblyReplaced
        #expect(plan(lastOwner, other).steps == [.init(a, .mergeRemovals)])
    }

    @Test func dormantCopyYieldsToSuccessorButNotToPeerThatStartedAlone() {
        var own = lastOwner
        own.isDormant = true
        let other = SlotCopy(origin: ClockReading(rawValue: 300), term: ClockReading(rawValue: 300), isComplete: true, isLastOwner: true)
        #expect(plan(own, other).steps == [.init(a, .replace(keepingSince: ClockReading(rawValue: 500)))])
        let merging = TransferPlan(
            takingOver: own,
            as: me,
            others: [(a, other)],
            origin: ClockReading(rawValue: 10),
            clock: ClockReading(rawValue: 500),
            startTimes: [ClockReading(rawValue: 10), ClockReading(rawValue: 300)]
        )
        #expect(merging.steps == [.init(a, .mergeDiverged(since: ClockReading(rawValue: 300)))])
    }

    @Test func replicasCopyAgainIfOneOfThemMissedWrite() {
        var owner = lastOwner
        owner.hasLaggingReplica = true
        #expect(plan(blank, owner).result.previousTerm == .zero)
    }

    @Test func lastWritesOfCrashedOwnerAreMergedFromEveryCopy() {
        let plan = plan(replica(rank: 1), replica(rank: 2), SlotCopy(origin: ClockReading(rawValue: 10)))
        #expect(plan.steps == [.init(a, .merge(since: ClockReading(rawValue: 100))), .init(b, .merge(since: ClockReading(rawValue: 100)))])
        #expect(plan.result.previousTerm == .zero)
    }

    @Test func emptyCopyIsReplacedEvenIfNoCopyIsComplete() {
        let partial = SlotCopy(origin: ClockReading(rawValue: 10))
        #expect(plan(blank, partial, partial).steps == [.init(a, .replace(keepingSince: .zero)), .init(b, .merge(since: .zero))])
    }

    @Test func copyOfLaterTermWins() {
        #expect(plan(lastOwner, replica(rank: 2, term: 200)).steps == [.init(a, .replaceDiverged(since: ClockReading(rawValue: 200)))])
    }

    @Test func replicaUnawareOfOrderlyHandoffStillCounts() {
        var withPreviousTerm = replica(rank: 2, term: 200)
        withPreviousTerm.previousTerm = ClockReading(rawValue: 100)
        #expect(plan(replica(rank: 1), withPreviousTerm).steps == [.init(a, .merge(since: ClockReading(rawValue: 100)))])
    }

    @Test func staleCopyIsNeverBase() {
        #expect(
            plan(replica(rank: 1, isStale: true), replica(rank: 2)).steps == [.init(a, .replace(keepingSince: ClockReading(rawValue: 100)))]
        )
        let alone = plan(replica(rank: 1, isStale: true))
        #expect(alone.steps.isEmpty)
        #expect(alone.ownCoverage == .nothing)
    }

    @Test func staleCopyContributesOnlyToCachesOfTheBase() {
        let stale = replica(rank: 1, isStale: true)
        #expect(plan(stale, replica(rank: 2)).ownCoverage == .base(rank: 2))
        #expect(plan(replica(rank: 2), stale).steps == [.init(a, .mergeStale(since: ClockReading(rawValue: 100), .base(rank: 2)))])
    }

    @Test func staleReplicasOfTheLastOwnerAreMerged() {
        let coverage = StaleCoverage.replicas(ranks: [1, 2])
        let merging = plan(replica(rank: 1, isStale: true), replica(rank: 2, isStale: true))
        #expect(merging.ownCoverage == coverage)
        #expect(merging.steps == [.init(a, .mergeStale(since: .zero, coverage))])
        #expect(coverage.includesCache(copies: 3, ackedBy: 2))
        #expect(!coverage.includesCache(copies: 3, ackedBy: 1))
        #expect(!coverage.includesCache(copies: 4, ackedBy: 2))
    }

    /// A replacement would suspend the watermarks that record the removals which only this peer has confirmed.
    @Test func partialCopyDoesNotReplaceCoveredStaleCopy() {
        let merging = plan(replica(rank: 1, isStale: true), replica(rank: 2, isStale: true), SlotCopy(origin: ClockReading(rawValue: 10)))
        let mode = BatchMode.mergeStale(since: .zero, .replicas(ranks: [1, 2]))
        #expect(merging.steps == [.init(b, .merge(since: .zero)), .init(a, mode), .init(b, mode)])
    }

    @Test func staleCopiesAreDiscardedIfAnotherPeerMayHaveConfirmedAWrite() {
        var returned = replica(rank: 2, isStale: true)
        returned.staleness = .possiblyReplaced
        for other in [returned, replica(rank: 2, term: 50, isStale: true), replica(rank: 1, isStale: true)] {
            let discarding = plan(replica(rank: 1, isStale: true), other)
            #expect(discarding.steps.isEmpty)
            #expect(discarding.ownCoverage == .nothing)
        }
    }

    /// The peers meet at 450. A later term has merged their copies before, so a second merge must not remove its writes.
    @Test(arguments: [100, 460] as [UInt64], [false, true]) func removalsAreUnseenOnlyInFirstMerge(term: UInt64, isStale: Bool) {
        var established = lastOwner
        established.term = ClockReading(rawValue: term)
        var younger = replica(rank: 1, term: 400, isStale: isStale)
        younger.origin = ClockReading(rawValue: 300)
        var joinTimes = SortedMap<PeerID, ClockReading>()
        joinTimes[a] = ClockReading(rawValue: 450)
        let expected: [ClockReading?] = [term < 450 ? younger.origin : nil]

        for (own, other) in [(established, younger), (younger, established)] {
            let plan = TransferPlan(
                takingOver: own,
                as: me,
                others: [(a, other)],
                origin: established.origin,
                clock: ClockReading(rawValue: 500),
                joinTimes: joinTimes
            )
            let starts = plan.steps.map(\.unseenRemovalsSince)
            #expect(starts == expected)
        }
    }

    @Test func establishedGroupWinsOverLaterTerm() {
        let younger = SlotCopy(origin: ClockReading(rawValue: 300), term: ClockReading(rawValue: 400), isComplete: true, isLastOwner: true)
        #expect(plan(younger, lastOwner).steps == [.init(a, .replaceDiverged(since: ClockReading(rawValue: 300)))])
        #expect(plan(lastOwner, younger).steps == [.init(a, .mergeDiverged(since: ClockReading(rawValue: 300)))])
    }

    @Test func uncontestedOwnerKeepsItsTerm() {
        let plan = plan(lastOwner, replica(rank: 1))
        #expect(plan.steps.isEmpty)
        #expect(plan.result.term == ClockReading(rawValue: 100))
    }

    @Test func reportSurvivesEncodingAndRejectsTruncation() throws {
        var flagged = replica(rank: 3)
        flagged.staleness = .possiblyReplaced
        flagged.previousTerm = ClockReading(rawValue: 7)
        flagged.isEmpty = true
        flagged.isServing = true
        flagged.hasLaggingReplica = true
        let report = SlotReport(origin: ClockReading(rawValue: 10), slots: SlotSet(Slot.all)) { [nil, lastOwner, flagged][$0.index % 3] }
        let bytes = report.bytes
        #expect(try bytes.withUnsafeBytes { try SlotReport($0) } == report)
        for count in [0, 9, 30, bytes.count - 1] {
            #expect(bytes.prefix(count).withUnsafeBytes { try? SlotReport($0) } == nil)
        }
        #expect((bytes + [0, 0, 3, 0]).withUnsafeBytes { try? SlotReport($0) } == nil, "there is no third replica")
    }
}
