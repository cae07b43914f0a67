import PeerCacheCore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

@testable import PeerCacheStore

/// Every way to lose a value is counted once and remembered. `RemovalCauseTests` covers how accurate the records are.
@Suite(.parallel) struct DroppedValueTests {
    private func expectDrop(_ cause: RemovalCause, of name: String = "stored", _ body: (StoreFixture, TestKey) -> Void) throws {
        let fixture = try StoreFixture(limit: 4 << 20)
        fixture.apply(fixture.key("stored"), StoreFixture.stamp(1), ttl: .seconds(10))
        let key = fixture.key(name)
        body(fixture, key)
        #expect(fixture.store.past(key.id, key.bytes, now: StoreFixture.now)?.cause == cause)
        let counts = fixture.store.memory.droppedValues
        for other in RemovalCause.allCases {
            let expected = other == cause ? 1 : 0
            #expect(counts[other] == expected, "\(other)")
        }
    }

    @Test func releasingASlotIsRecorded() throws {
        try expectDrop(.released) { fixture, _ in fixture.store.release(fixture.slot) }
    }

    @Test func dropsDuringTransfersAreRecorded() throws {
        try expectDrop(.outdated) { fixture, key in _ = fixture.drop(key) }
        try expectDrop(.outdated) { fixture, key in
            key.bytes.withUnsafeBytes { fixture.store.discard(key.id, $0, stamp: StoreFixture.stamp(1)) }
        }
    }

    @Test func valuesThatAreNotStoredAreRecorded() throws {
        try expectDrop(.notStored, of: "large") { fixture, key in _ = fixture.apply(key, StoreFixture.stamp(2), bytes: 1 << 20) }
        try expectDrop(.notStored, of: "late") { fixture, key in
            fixture.store.raiseWatermark(for: key.id, to: StoreFixture.stamp(3))
            fixture.apply(key, StoreFixture.stamp(2))
        }
    }

    @Test(arguments: [true, false]) func dropInAnEmptyShardIsRecorded(isTooLarge: Bool) throws {
        let fixture = try StoreFixture(limit: 4 << 20)
        let key = fixture.key("first")
        if isTooLarge {
            fixture.apply(key, StoreFixture.stamp(1), bytes: 1 << 20)
        } else {
            fixture.store.recordFailedTransfer(of: key.id, now: StoreFixture.now)
        }
        #expect(fixture.store.past(key.id, key.bytes, now: StoreFixture.now)?.cause == .notStored)
    }

    @Test func dropIsRecordedIfNoMemoryIsLeftForTheRecords() throws {
        let fixture = try StoreFixture(limit: 4 << 20)
        let budget = fixture.store.shared.budget
        var reservedBytes = 0
        while budget.pointee.reserve(64) {
            reservedBytes += 64
        }
        defer { budget.pointee.release(reservedBytes) }
        let key = fixture.key("first")
        fixture.store.recordFailedTransfer(of: key.id, now: StoreFixture.now)
        #expect(fixture.store.past(key.id, key.bytes, now: StoreFixture.now)?.cause == .notStored)
    }

    @Test func recordFromAnEmptyShardOutlastsItsFirstValue() throws {
        let fixture = try StoreFixture(limit: 4 << 20)
        let key = fixture.key("first")
        fixture.store.recordFailedTransfer(of: key.id, now: StoreFixture.now)
        fixture.apply(fixture.key("second"), StoreFixture.stamp(1))
        #expect(fixture.store.past(key.id, key.bytes, now: StoreFixture.now)?.cause == .notStored)
    }

    @Test func valueThatAnAbsenceReplacesIsRecorded() throws {
        try expectDrop(.removed) { fixture, key in
            _ = fixture.store.applyAbsence(key.id, key.bytes, stamp: StoreFixture.stamp(2), ttl: .seconds(5), now: StoreFixture.now)
        }
    }

    @Test func rejectedWriteIsReportedInsteadOfAnEarlierLoss() throws {
        let fixture = try StoreFixture(limit: 4 << 20)
        let key = fixture.key("stored")
        fixture.apply(key, StoreFixture.stamp(1))
        _ = fixture.drop(key)
        fixture.store.raiseWatermark(for: key.id, to: StoreFixture.stamp(3))
        fixture.apply(key, StoreFixture.stamp(2))
        #expect(fixture.store.past(key.id, key.bytes, now: StoreFixture.now)?.cause == .notStored)
    }

    @Test func expiryIsRecorded() throws {
        try expectDrop(.expired) { fixture, _ in
            _ = fixture.store.expire(now: StoreFixture.now.later(by: TickSpan(ticks: 2_000)), entriesMax: .max)
        }
    }

    @Test func removalIsNotCountedAgainWhenItsTombstoneExpires() throws {
        try expectDrop(.removed) { fixture, key in
            fixture.applyTombstone(key, StoreFixture.stamp(2))
            _ = fixture.store.expire(now: StoreFixture.now.later(by: TickSpan(ticks: 2_000)), entriesMax: .max)
        }
    }
}
