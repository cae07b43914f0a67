import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheProtocol

@Suite(.parallel) struct BulkInvalidationLogTests {
    private func records(_ clocks: Range<UInt64>) -> [TagRemovalRecord] {
        clocks.map { .init(tag: HashedTag(rawValue: $0), clock: ClockReading(rawValue: $0)) }
    }

    @Test func confirmationListsOnlyLaterEvents() throws {
        var log = BulkInvalidationLog(position: 100)
        log.recordLoss(of: [Slot.all[1]])
        log.recordClear(of: [1], through: ClockReading(rawValue: 50))
        log.recordRemovals(records(1..<2), in: [2])
        let middle = log.position
        log.recordLoss(of: [Slot.all[2]])
        log.recordRemovals(records(2..<3), in: [2])

        let all = log.confirmation(after: 100, number: 3)
        #expect(all.lostSlots.slots == Array(Slot.all[1...2]))
        #expect(all.removals.map(\.clearedThrough.rawValue) == [50, 0])
        #expect(try all.bytes.withUnsafeBytes { try NearConfirmation($0) } == all)
        let later = log.confirmation(after: middle, number: 3)
        #expect(later.lostSlots.slots == [Slot.all[2]])
        #expect(later.removals == [.init(cache: [2], tags: records(2..<3))])
        #expect(log.confirmation(after: log.position, number: 3) == NearConfirmation(number: 3, position: log.position))
    }

    @Test func eventsBeforeTheFirstValueAreSummarized() throws {
        var log = BulkInvalidationLog(position: 100)
        log.recordLoss(of: [Slot.all[1]])
        log.recordClear(of: [1], through: ClockReading(rawValue: 50))
        log.recordRemovals(records(1..<9), in: [1])

        let first = log.confirmation(after: 0, firstPosition: log.position, number: 1)
        #expect(first.lostSlots.isEmpty)
        #expect(first.removals == [.init(cache: [1], clearedThrough: .init(rawValue: 50), unlistedThrough: .init(rawValue: 8))])
        #expect(try first.bytes.withUnsafeBytes { try NearConfirmation($0) } == first)
        #expect(log.confirmation(after: first.position, firstPosition: log.position, number: 1).removals.isEmpty)
    }

    @Test func discardedRemovalsAreReportedOnlyToReadersThatMissedThem() throws {
        var log = BulkInvalidationLog(position: 100)
        log.recordRemovals(records(1..<2), in: [1])
        let afterFirst = log.position
        log.recordRemovals(records(1..<20_000), in: [2])
        let recent = log.position
        log.recordRemovals(records(1..<2), in: [2])

        let all = log.confirmation(after: 100, number: 1)
        #expect(all.removals.map(\.isIncomplete) == [true, true])
        #expect(all.removals[1].tags.count <= BulkInvalidationLog.tagsMax)
        #expect(try all.bytes.withUnsafeBytes { try NearConfirmation($0) } == all)
        #expect(log.confirmation(after: afterFirst, number: 1).removals.map(\.cache) == [[2]])
        #expect(log.confirmation(after: recent, number: 1).removals == [.init(cache: [2], tags: records(1..<2))])
    }
}
