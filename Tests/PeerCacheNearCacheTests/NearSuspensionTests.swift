import PeerCacheCore
import PeerCacheNearCache
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct NearSuspensionTests {
    private let near = NearFixture()

    private func suspendAll() -> [NearStore.SuspendedEntry] {
        var entries: [NearStore.SuspendedEntry] = []
        near.store.markPossiblyStale(cache: near.cache)
        near.store.sweep(now: .zero, entriesMax: .max) { entries.append($0) }
        return entries
    }

    private func token(_ entry: NearStore.SuspendedEntry) -> NearStore.Token {
        near.store.token(hash: entry.hash, cache: entry.cache)
    }

    @Test(arguments: [0, 1, 7, 8, 9, 16, 17, 20, 21, 26]) func entryMissesUntilItIsResumedAndKeepsItsDeadline(keyBytes: Int) throws {
        let key = String("abcdefghijklmnopqrstuvwxyz".prefix(keyBytes))
        near.insert(key, 7, expires: 10, deadline: 100)
        let entry = try #require(suspendAll().first)
        #expect(entry.key == Array(key.utf8))
        #expect(near.get(key) == nil)
        #expect(suspendAll().isEmpty)
        #expect(near.store.resume(entry, token: token(entry), expires: .distantFuture))
        near.store.discard(entry)
        #expect(near.get(key, now: 99) == 7)
        #expect(near.get(key, now: 100) == nil)
    }

    @Test func entryIsNotResumedAfterAnotherChangeOfEpoch() throws {
        near.insert("key")
        let entry = try #require(suspendAll().first)
        let token = token(entry)
        near.store.markPossiblyStale(cache: near.cache)
        #expect(!near.store.resume(entry, token: token, expires: .distantFuture))
        #expect(near.get("key") == nil)
    }

    @Test func entryIsNotResumedAfterAnInvalidationEvenIfItWasInsertedAgain() throws {
        near.insert("key")
        let entry = try #require(suspendAll().first)
        let earlier = token(entry)
        #expect(near.invalidate("key", upTo: 2))
        #expect(near.insert("key", expires: 0, deadline: 100, token: token(entry)) == .stored)
        #expect(!near.store.resume(entry, token: earlier, expires: .distantFuture))
        #expect(near.get("key") == nil)
    }

    @Test func suspendedEntryReplacesOnlyAnOlderValue() {
        near.insert("key", 7)
        #expect(near.insert("key", expires: 0, deadline: 100) == .superseded)
        #expect(near.get("key") == 7)
        #expect(near.insert("key", stamp: 2, expires: 0, deadline: 100) == .stored)
        #expect(near.insert("key", stamp: 2, expires: 0, deadline: 100) == .superseded)
        #expect(near.get("key") == nil)
    }

    @Test func entryStaysSuspendedWhenItsEpochWrapsAround() throws {
        near.insert("key")
        let entry = try #require(suspendAll().first)
        for _ in 0..<UInt16.max {
            near.store.markPossiblyStale(cache: near.cache)
        }
        let isExtended = entry.key.withUnsafeBytes {
            near.store.extend(hash: entry.hash, cache: entry.cache, key: $0, now: .zero) { _ in .distantFuture }
        }
        #expect(!isExtended)
        #expect(near.get("key") == nil)
    }

    @Test func sweepIsDueOnlyAfterADeadlineOrAClear() {
        func isDue(at seconds: Int64) -> Bool {
            near.store.isSweepDue(now: MonotonicTime(milliseconds: seconds * 1000))
        }
        #expect(!isDue(at: 1000))
        near.insert("short", expires: 10_000)
        near.insert("long", expires: 50_000)
        #expect(!isDue(at: 10))
        #expect(isDue(at: 11))
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 11_000), entriesMax: .max) == 1)
        #expect(!isDue(at: 50))
        #expect(isDue(at: 51))
        near.store.raiseClearWatermark(near.cache, to: Stamp(clock: ClockReading(rawValue: 5), origin: 1))
        #expect(isDue(at: 12))
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 12_000), entriesMax: .max) == 1)
        #expect(!isDue(at: 1000))
    }

    @Test func onePassFindsEveryEntryDespiteRemovals() {
        for key in 0..<900 {
            near.insert("\(key)")
        }
        near.store.markPossiblyStale(Slot.all)
        while near.store.isSweepDue(now: .zero) {
            near.store.sweep(now: .zero, entriesMax: 7)
        }
        #expect(near.store.usage.entries == 0)
    }
}
