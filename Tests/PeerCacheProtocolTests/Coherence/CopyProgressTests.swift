import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct CopyProgressTests {
    private let holder = PeerID(high: 1, low: 1)

    private func slot(_ index: Int) throws -> Slot { try #require(Slot(index: index)) }

    @Test func roundWaitsOnlyForWritesThatBeganBeforeIt() throws {
        var progress = CopyProgress()
        let first = progress.began()
        progress.beginRound(clock: 10)
        let second = progress.began()
        #expect(progress.sentInRound == nil && progress.through == 0)
        progress.sends(first, slot: try slot(3), to: [holder])
        progress.ended(first)
        let copies = try #require(progress.sentInRound), third = try slot(3)
        #expect(copies.count == 1 && copies[0].holder == holder && copies[0].slots.contains(third))
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.through == 10)
        progress.beginRound(clock: 20)
        #expect(progress.sentInRound == nil)
        progress.sends(second, slot: try slot(4), to: [holder])
        progress.ended(second)
        #expect(progress.sentInRound?.count == 1)
        progress.endRound(hasUnreportedMisses: true)
        #expect(progress.through == 10 && progress.sentInRound == nil)
        progress.beginRound(clock: 30)
        #expect(progress.sentInRound?.isEmpty == true, "the last one was in vain")
        progress.endRound(hasUnreportedMisses: false)
        progress.beginRound(clock: 40)
        #expect(progress.through == 30 && progress.sentInRound == nil, "nothing was written")
    }

    @Test(arguments: [(false, 1), (true, 1), (true, 2)])
    func roundSucceedsOnlyIfReplicaRespondsOnItsOnlyConnection(isAnswered: Bool, connectionCount: Int) throws {
        var progress = CopyProgress()
        let side = progress.began(), slots = SlotSet([try slot(3)])
        progress.sends(side, slot: try slot(3), to: [holder])
        progress.ended(side)
        progress.beginRound(clock: 10)
        let missed = progress.recordCheck(of: holder, isAnswered: isAnswered, connectionCount: connectionCount)
        progress.endRound(hasUnreportedMisses: false)
        #expect(missed == (isAnswered ? nil : slots))
        #expect(progress.through == (isAnswered && connectionCount == 1 ? 10 : 0))
        #expect(progress.slots(sentTo: holder) == (connectionCount > 1 ? slots : SlotSet()))
    }

    @Test func inFlightSlotsIncludeRunningAndNextRound() throws {
        var progress = CopyProgress()
        let slots = try (3...5).map { try slot($0) }
        for slot in slots {
            let side = progress.began()
            progress.sends(side, slot: slot, to: [holder])
            progress.ended(side)
            progress.beginRound(clock: 10)
        }
        #expect(progress.slots(sentTo: holder) == SlotSet(slots))
        #expect(progress.slots(sentTo: PeerID(high: 2, low: 2)).isEmpty)
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.slots(sentTo: holder) == SlotSet(slots[1...]))
    }
}

@Suite(.parallel) struct CallerJournalTests {
    private let owner = PeerID(high: 1, low: 1), other = PeerID(high: 2, low: 2)

    private func entry(_ key: UInt8, _ clock: UInt64) -> CallerJournal.Entry {
        .init(cache: CacheIndex(1), key: [key], stamp: Stamp(clock: clock, origin: 1))
    }

    @Test func entriesStayUntilReplicatedOrTakenForReplay() {
        var journal = CallerJournal()
        for clock in 1...5 as ClosedRange<UInt64> { _ = journal.note(entry(UInt8(clock), clock), at: owner) }
        _ = journal.note(entry(9, 2), at: other)
        #expect(journal.count == 6 && journal.owners(after: nil) == [owner, other])
        journal.copied(through: 3, by: owner)
        #expect(journal.count == 3)
        let taken = journal.take(of: owner), again = journal.take(of: owner)
        #expect(taken == [entry(4, 4), entry(5, 5)] && again == nil && journal.count == 1)
        journal.copied(through: .max, by: other)
        #expect(journal.count == 0 && journal.owners(after: nil).isEmpty)
    }

    /// The caller polls only a few owners at a time, so the order must rotate.
    @Test func ownersAreListedRoundRobin() {
        var journal = CallerJournal()
        let owners = (1...5).map { PeerID(high: UInt64($0), low: 0) }
        for owner in owners { _ = journal.note(entry(1, 1), at: owner) }
        #expect(journal.owners(after: owners[2]) == [owners[3], owners[4], owners[0], owners[1], owners[2]])
        #expect(journal.owners(after: owners[4]) == owners)
        #expect(journal.owners(after: PeerID(high: 3, low: 7)).first == owners[3])
    }

    @Test func fullJournalRejectsEntries() {
        var journal = CallerJournal(countMax: 2, bytesMax: 1 << 20)
        var notes = [journal.note(entry(1, 1), at: owner), journal.note(entry(2, 2), at: other), journal.note(entry(3, 3), at: owner)]
        journal.copied(through: 1, by: owner)
        notes.append(journal.note(entry(3, 3), at: owner))
        #expect(notes == [true, true, false, true])
        var small = CallerJournal(countMax: 100, bytesMax: 130)
        notes = [small.note(entry(1, 1), at: owner), small.note(entry(2, 2), at: owner), small.note(entry(3, 3), at: owner)]
        #expect(notes == [true, true, false])
    }
}
