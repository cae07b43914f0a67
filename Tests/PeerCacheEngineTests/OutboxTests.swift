import PeerCacheCore
import PeerCacheStore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTier
import PeerCacheTestTraits

/// Tests the outbox, which queues changes until their destination has acknowledged them.
@Suite(.parallel) struct OutboxTests {
    private func key(_ number: Int, cache: UInt16 = 0) -> HeldKey { HeldKey(cache: CacheIndex(cache), bytes: Array("\(number)".utf8)) }
    private func stamp(_ clock: UInt64) -> Stamp { Stamp(clock: clock, origin: 1) }

    @Test func keyIsCoveredUntilItsLastChangeIsAcknowledged() {
        var ledger = Outbox(bytesMax: 10_000)
        ledger.note(key(1), hash: 1, stamp(1))
        let first = ledger.take()
        ledger.note(key(1), hash: 1, stamp(2))
        let none = ledger.take()
        #expect(first.changes.map(\.key) == [key(1)] && none.isEmpty)  // The key's first change is still in flight.
        _ = ledger.told(first)
        #expect(ledger.covers(key(1)))
        let second = ledger.take()
        #expect(second.changes.map(\.stamp) == [stamp(2)])
        _ = ledger.told(second)
        #expect(!ledger.covers(key(1)) && ledger.isEmpty)
    }

    /// Until a write is stored, the store still has the old value, which would be sent instead.
    @Test func writeIsSentOnlyAfterItIsStored() {
        var ledger = Outbox(bytesMax: 10_000)
        ledger.note(key(1), hash: 1, stamp(1), isBegun: true)
        ledger.note(key(1), hash: 1, stamp(2), isBegun: true)
        let none = ledger.take()
        ledger.stored(key(1))
        let stillNone = ledger.take()
        #expect(none.isEmpty && stillNone.isEmpty && ledger.covers(key(1)))
        ledger.stored(key(1))
        let batch = ledger.take()
        #expect(batch.changes.map(\.stamp) == [stamp(2)])
        // A write that begins while a batch is in flight goes into a later batch.
        ledger.note(key(1), hash: 1, stamp(3), isBegun: true)
        _ = ledger.told(batch)
        let early = ledger.take()
        ledger.stored(key(1))
        let last = ledger.take()
        #expect(early.isEmpty && last.changes.map(\.stamp) == [stamp(3)])
        _ = ledger.told(last)
        #expect(ledger.isEmpty)
    }

    @Test func unacknowledgedBatchIsSentAgain() {
        var ledger = Outbox(bytesMax: 1_000_000)
        for number in 0..<300 { ledger.note(key(number), hash: 1, stamp(UInt64(number + 1))) }
        var told: Set<HeldKey> = [], isLost = true
        while case let batch = ledger.take(), !batch.isEmpty {
            #expect(batch.changes.count <= Outbox.batchMax)
            if isLost {
                ledger.putBack(batch)
            } else {
                #expect(told.isDisjoint(with: batch.changes.map(\.key)))
                told.formUnion(batch.changes.map(\.key))
                _ = ledger.told(batch)
            }
            isLost.toggle()
        }
        #expect(told.count == 300 && ledger.isEmpty)
    }

    @Test func tooManyKeysCollapseIntoOneClearPerCache() {
        var ledger = Outbox(bytesMax: 10_000)
        var number = 0
        while ledger.note(key(number, cache: UInt16(number % 2)), hash: 1, stamp(UInt64(number + 1))) { number += 1 }
        #expect(10...100 ~= number)
        #expect(ledger.covers(key(9999)) && ledger.covers(key(9999, cache: 1)) && !ledger.covers(key(9999, cache: 2)))
        let batch = ledger.take()
        #expect(Set(batch.floors.map(\.cache)) == [CacheIndex(0), CacheIndex(1)] && batch.changes.isEmpty)
        #expect(batch.floors.allSatisfy { $0.stamp == stamp(UInt64(number + 1)) })
        _ = ledger.told(batch)
        #expect(ledger.isEmpty)
    }

    @Test func clearKeepsLaterChanges() {
        var ledger = Outbox(bytesMax: 10_000)
        ledger.note(key(1), hash: 1, stamp(1))
        ledger.note(key(2), hash: 1, stamp(5))
        ledger.clear(CacheIndex(0), upTo: stamp(3))
        let floors = ledger.take()
        #expect(floors.floors.count == 1 && floors.changes.isEmpty)
        ledger.clear(CacheIndex(0), upTo: stamp(4))
        _ = ledger.told(floors)
        #expect(ledger.covers(key(1)))  // The second clear is still pending.
        _ = ledger.told(ledger.take())
        #expect(!ledger.covers(key(1)) && ledger.covers(key(2)))
        let rest = ledger.take()
        #expect(rest.changes.map(\.key) == [key(2)])
    }

    @Test func waitersAreCalledOnce() {
        var ledger = Outbox(bytesMax: 10_000)
        let calls = Lock(0)
        let waiter: Outbox.Waiter = { calls.withLock { $0 += 1 } }
        var waits = [ledger.wait(for: key(1), waiter)]
        ledger.note(key(1), hash: 1, stamp(1))
        waits.append(ledger.wait(for: key(1), waiter))
        let batch = ledger.take()
        waits.append(ledger.wait(for: key(1), waiter))
        #expect(waits == [false, true, true])
        for waiter in ledger.told(batch) { waiter() }
        #expect(calls.withLock { $0 } == 2)
        ledger.note(key(1), hash: 1, stamp(2))
        waits = [ledger.wait(for: key(1), waiter)]
        // If a pending clear covers the key, its waiters wait for that clear.
        ledger.clear(CacheIndex(0), upTo: stamp(3))
        waits.append(ledger.wait(for: key(1), waiter))
        #expect(waits == [true, true])
        for waiter in ledger.releaseWaiters() + ledger.releaseWaiters() { waiter() }
        #expect(calls.withLock { $0 } == 4 && ledger.covers(key(1)))
    }
}

/// Tests the reconnection backoff and outage tracking of the connection to the tier.
@Suite(.parallel) struct TierLinkTests {
    private let second: Int64 = 1_000_000_000

    @Test func backoffGrowsAndResetsAfterRecovery() {
        var link = TierLink(), now: Int64 = 0, pauses: [Int64] = []
        #expect(!link.isUp)
        for _ in 0..<8 {
            let connects = [link.connects(at: now), link.connects(at: now)]
            #expect(connects == [true, false])
            link.failed(at: now, jitter: 0.999)
            let began = now
            while !link.connects(at: now) { now += second / 100 }
            pauses.append(now - began)
            // A brief connection does not reset the backoff.
            link.connected(at: now)
            #expect(link.isUp && link.connectingSince == nil)
            link.failed(at: now, jitter: 0)
            now += 3 * second
        }
        #expect(pauses == pauses.sorted() && pauses[0] <= TierLink.pauseMin && pauses[7] <= TierLink.pauseMax && pauses[7] > second)
        _ = link.connects(at: now)
        link.connected(at: now)
        now += 10 * second
        link.failed(at: now, jitter: 0.999)
        let connects = link.connects(at: now + TierLink.pauseMin)
        #expect(connects)
    }

    @Test func outageIsReportedForAMinuteAfterRecovery() {
        var link = TierLink()
        _ = link.connects(at: 0)
        link.connected(at: 0)
        #expect(link.outage(at: 5 * second) == nil)
        link.failed(at: 10 * second, jitter: 0)
        #expect(link.outage(at: 500 * second) == 10 * second)
        _ = link.connects(at: 500 * second)
        link.connected(at: 500 * second)
        // A failure shortly after the recovery belongs to the same outage.
        link.failed(at: 520 * second, jitter: 0)
        _ = link.connects(at: 530 * second)
        link.connected(at: 530 * second)
        #expect(link.outage(at: 589 * second) == 10 * second && link.outage(at: 591 * second) == nil)
    }
}
