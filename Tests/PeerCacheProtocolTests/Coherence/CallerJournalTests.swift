import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct CallerJournalTests {
    private let owner = PeerID(high: 1, low: 1)
    private let other = PeerID(high: 2, low: 2)

    private func entry(_ key: UInt8, _ clock: UInt64) -> CallerJournal.Entry {
        .init(cache: CacheIndex(1), key: [key], stamp: Stamp(clock: ClockReading(rawValue: clock), origin: 1))
    }

    @Test(arguments: [false, true]) func onlyReplayOfRemovalCountsAsRemoval(isRemoval: Bool) {
        let stamp = Stamp(clock: ClockReading(rawValue: 5), origin: 1000)
        let written = CallerJournal.Entry(cache: CacheIndex(1), key: [1], stamp: stamp, isRemoval: isRemoval)
        let tombstone = written.replayLimit.predecessor
        #expect(tombstone < stamp)
        #expect(tombstone.isReplay != isRemoval)

        let replayed = CallerJournal.Entry(cache: CacheIndex(1), key: [1], stamp: tombstone, isRemoval: true)
        #expect(replayed.replayLimit.predecessor.isReplay != isRemoval)
    }

    @Test func entriesStayUntilReplicatedOrTakenForReplay() {
        var journal = CallerJournal()
        for clock in 1...5 as ClosedRange<UInt64> {
            _ = journal.record(entry(UInt8(clock), clock), at: owner)
        }
        _ = journal.record(entry(9, 2), at: other)
        #expect(journal.count == 6)
        #expect(journal.owners(after: nil) == [owner, other])
        journal.removeReplicated(through: ClockReading(rawValue: 3), by: owner)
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
        journal.removeReplicated(through: ClockReading(rawValue: 1), by: owner)
        results.append(journal.record(entry(3, 3), at: owner))
        #expect(results == [true, true, false, true])
        var small = CallerJournal(countMax: 100, bytesMax: 130)
        results = [small.record(entry(1, 1), at: owner), small.record(entry(2, 2), at: owner), small.record(entry(3, 3), at: owner)]
        #expect(results == [true, true, false])
    }
}
