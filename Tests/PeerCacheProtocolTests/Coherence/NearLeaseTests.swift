import PeerCacheCore
import PeerCacheStore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheProtocol

@Suite(.parallel) struct NearLeaseTests {
    private func read(_ lease: inout NearLease, at now: UInt64, key: [UInt8] = [1], cache: [UInt8] = [9]) {
        key.withUnsafeBytes { lease.recordRead(of: $0, in: cache, clock: 5, now: now) }
    }

    /// Returns the times at which renewals are sent if each one is confirmed immediately.
    private func renewals(_ lease: inout NearLease, from start: UInt64) -> [UInt64] {
        stride(from: start, to: start + 20_000, by: 100).filter {
            defer { lease.finish(.confirmed(position: 1)) }
            return lease.beginRenewal(now: $0, interval: 300) != nil
        }
    }

    @Test func confirmationCountsFromTheRequest() {
        var lease = NearLease()
        #expect(lease.beginRenewal(now: 1000, interval: 300) == nil)
        for _ in 0..<5 {
            read(&lease, at: 1000)
        }
        #expect(lease.beginRenewal(now: 1000, interval: 300)?.position == 0)
        #expect(lease.beginRenewal(now: 3000, interval: 300) == nil)
        #expect(lease.confirmedAt == 0)
        lease.finish(.confirmed(position: 7))
        #expect(lease.confirmedAt == 1000)
        #expect(lease.beginRenewal(now: 3000, interval: 300) == NearRenewal(position: 7))
        lease.finish(.failed)
        #expect(lease.confirmedAt == 1000)
    }

    @Test func renewalsStopSoonerAfterFewReads() {
        var lease = NearLease()
        read(&lease, at: 1000)
        #expect(renewals(&lease, from: 1000) == [1000, 1300, 1600, 1900])
        for _ in 0..<100 {
            read(&lease, at: 30_000)
        }
        #expect(renewals(&lease, from: 30_000).last == 39_900)
    }

    @Test(arguments: [1, WireLimits.keyBytesMax]) func fullRenewalIsSentEarlyAndFitsInAFrame(keyBytes: Int) throws {
        var lease = NearLease()
        read(&lease, at: 1000)
        _ = lease.beginRenewal(now: 1000, interval: 300)
        lease.finish(.failed)
        for count in 0..<10_000 {
            read(&lease, at: 1000, key: Array(repeating: 1, count: keyBytes), cache: [UInt8(count % 3)])
        }
        let early = lease.beginRenewal(now: 1100, interval: 300)
        let renewal = try #require(early)
        #expect(renewal.reads.count == 3)
        #expect(renewal.bytes.count < WireLimits.chunkBytes)
        #expect(try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } == renewal)
    }

    @Test func renewalWithInconsistentReadsIsRejected() {
        let renewal = NearRenewal(reads: [.init(cache: [9], keys: [1, 0, 7], clocks: [1, 2])])
        #expect(throws: WireError.self) { try renewal.bytes.withUnsafeBytes { try NearRenewal($0) } }
    }
}

@Suite(.parallel) struct BulkInvalidationLogTests {
    private func records(_ clocks: Range<UInt64>) -> [TagRemovalRecord] {
        clocks.map { .init(tag: HashedTag(rawValue: $0), clock: $0) }
    }

    @Test func confirmationListsOnlyLaterEvents() throws {
        var log = BulkInvalidationLog(position: 100)
        log.recordLoss(of: [Slot.all[1]])
        log.recordClear(of: [1], through: 50)
        log.recordRemovals(records(1..<2), in: [2])
        let middle = log.position
        log.recordLoss(of: [Slot.all[2]])
        log.recordRemovals(records(2..<3), in: [2])

        let all = log.confirmation(after: 100, number: 3)
        #expect(all.lostSlots.slots == Array(Slot.all[1...2]))
        #expect(all.removals.map(\.clearedThrough) == [50, 0])
        #expect(try all.bytes.withUnsafeBytes { try NearConfirmation($0) } == all)
        let later = log.confirmation(after: middle, number: 3)
        #expect(later.lostSlots.slots == [Slot.all[2]])
        #expect(later.removals == [.init(cache: [2], tags: records(2..<3))])
        #expect(log.confirmation(after: log.position, number: 3) == NearConfirmation(number: 3, position: log.position))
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
