import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct ReplicationProgressTests {
    private let replica = PeerID(high: 1, low: 1)

    private func slot(_ index: Int) throws -> Slot {
        try #require(Slot(index: index))
    }

    @Test func roundWaitsOnlyForWritesThatBeganBeforeIt() throws {
        var progress = ReplicationProgress()
        let first = progress.beginWrite()
        progress.beginRound(clock: 10)
        let second = progress.beginWrite()
        #expect(progress.sentInRound == nil)
        #expect(progress.replicatedThrough == 0)
        progress.willSend(first, slot: try slot(3), to: [replica])
        progress.endWrite(first)
        let copies = try #require(progress.sentInRound)
        let third = try slot(3)
        try #require(copies.count == 1)
        #expect(copies[0].replica == replica)
        #expect(copies[0].slots.contains(third))
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.replicatedThrough == 10)
        progress.beginRound(clock: 20)
        #expect(progress.sentInRound == nil)
        progress.willSend(second, slot: try slot(4), to: [replica])
        progress.endWrite(second)
        #expect(progress.sentInRound?.count == 1)
        progress.endRound(hasUnreportedMisses: true)
        #expect(progress.replicatedThrough == 10)
        #expect(progress.sentInRound == nil)
        progress.beginRound(clock: 30)
        #expect(progress.sentInRound?.isEmpty == true, "the previous round failed")
        progress.endRound(hasUnreportedMisses: false)
        progress.beginRound(clock: 40)
        #expect(progress.replicatedThrough == 30, "nothing was written")
        #expect(progress.sentInRound == nil, "nothing was written")
    }

    @Test(arguments: [(false, 1), (true, 1), (true, 2)])
    func roundSucceedsOnlyIfReplicaRespondsOnItsOnlyConnection(isAnswered: Bool, connectionCount: Int) throws {
        var progress = ReplicationProgress()
        let bufferIndex = progress.beginWrite()
        let slots = SlotSet([try slot(3)])
        progress.willSend(bufferIndex, slot: try slot(3), to: [replica])
        progress.endWrite(bufferIndex)
        progress.beginRound(clock: 10)
        let missed = progress.recordCheck(of: replica, isAnswered: isAnswered, connectionCount: connectionCount)
        progress.endRound(hasUnreportedMisses: false)
        #expect(missed == (isAnswered ? nil : slots))
        #expect(progress.replicatedThrough == (isAnswered && connectionCount == 1 ? 10 : 0))
        #expect(progress.slots(sentTo: replica) == (connectionCount > 1 ? slots : SlotSet()))
    }

    @Test func inFlightSlotsIncludeRunningAndNextRound() throws {
        var progress = ReplicationProgress()
        let slots = try (3...5).map { try slot($0) }
        for slot in slots {
            let bufferIndex = progress.beginWrite()
            progress.willSend(bufferIndex, slot: slot, to: [replica])
            progress.endWrite(bufferIndex)
            progress.beginRound(clock: 10)
        }
        #expect(progress.slots(sentTo: replica) == SlotSet(slots))
        #expect(progress.slots(sentTo: PeerID(high: 2, low: 2)).isEmpty)
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.slots(sentTo: replica) == SlotSet(slots[1...]))
    }
}

@Suite(.parallel) struct CallerJournalTests {
    private let owner = PeerID(high: 1, low: 1)
    private let other = PeerID(high: 2, low: 2)

    private func entry(_ key: UInt8, _ clock: UInt64) -> CallerJournal.Entry {
        .init(cache: CacheIndex(1), key: [key], stamp: Stamp(clock: clock, origin: 1))
    }

    @Test func entriesStayUntilReplicatedOrTakenForReplay() {
        var journal = CallerJournal()
        for clock in 1...5 as ClosedRange<UInt64> {
            _ = journal.record(entry(UInt8(clock), clock), at: owner)
        }
        _ = journal.record(entry(9, 2), at: other)
        #expect(journal.count == 6)
        #expect(journal.owners(after: nil) == [owner, other])
        journal.removeReplicated(through: 3, by: owner)
        #expect(journal.count == 3)
        let taken = journal.take(of: owner)
        let again = journal.take(of: owner)
        #expect(taken == [entry(4, 4), entry(5, 5)])
        #expect(again == nil)
        #expect(journal.count == 1)
        journal.removeReplicated(through: .max, by: other)
        #expect(journal.count == 0)
        #expect(journal.owners(after: nil).isEmpty)
    }

    /// The caller polls only the first few owners in the list. The list must rotate so that every owner is eventually polled.
    @Test func ownersAreListedRoundRobin() {
        var journal = CallerJournal()
        let owners = (1...5).map { PeerID(high: UInt64($0), low: 0) }
        for owner in owners {
            _ = journal.record(entry(1, 1), at: owner)
        }
        #expect(journal.owners(after: owners[2]) == [owners[3], owners[4], owners[0], owners[1], owners[2]])
        #expect(journal.owners(after: owners[4]) == owners)
        #expect(journal.owners(after: PeerID(high: 3, low: 7)).first == owners[3])
    }

    @Test func fullJournalRejectsEntries() {
        var journal = CallerJournal(countMax: 2, bytesMax: 1 << 20)
        var results = [
            journal.record(entry(1, 1), at: owner), journal.record(entry(2, 2), at: other), journal.record(entry(3, 3), at: owner),
        ]
        journal.removeReplicated(through: 1, by: owner)
        results.append(journal.record(entry(3, 3), at: owner))
        #expect(results == [true, true, false, true])
        var small = CallerJournal(countMax: 100, bytesMax: 130)
        results = [small.record(entry(1, 1), at: owner), small.record(entry(2, 2), at: owner), small.record(entry(3, 3), at: owner)]
        #expect(results == [true, true, false])
    }
}
