import PeerCacheCore
import PeerCacheTestTools
import PeerCacheWireSamples
import Testing

@testable import PeerCacheProtocol
import PeerCacheTestTraits

@Suite(.parallel) struct SharerDirectoryTests {
    @Test func sharersAreNotifiedOfChangeOnlyOnce() {
        var directory = SharerDirectory(bytesMax: 4096)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 1), now: .zero) == 0)
        #expect(
            directory.recordSharers(7, clock: ClockReading(rawValue: 1), with: 0b001, until: MonotonicTime(milliseconds: 100), now: .zero)
                == nil
        )
        #expect(
            directory.recordSharers(7, clock: ClockReading(rawValue: 2), with: 0b100, until: MonotonicTime(milliseconds: 50), now: .zero)
                == nil
        )
        #expect(directory.sharersToInvalidate(8, clock: ClockReading(rawValue: 3), now: MonotonicTime(milliseconds: 10)) == 0)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 3), now: MonotonicTime(milliseconds: 60)) == 0b101)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 4), now: MonotonicTime(milliseconds: 60)) == 0)
    }

    /// A reader fetches a newly written value before the owner has sent the invalidation for that write. The reader must stay registered,
    /// so that it is notified of the next write.
    @Test func sharerOfNewValueStaysRegistered() {
        var directory = SharerDirectory(bytesMax: 4096)
        _ = directory.recordSharers(7, clock: ClockReading(rawValue: 1), with: 0b01, until: MonotonicTime(milliseconds: 100), now: .zero)
        _ = directory.recordSharers(7, clock: ClockReading(rawValue: 5), with: 0b10, until: MonotonicTime(milliseconds: 100), now: .zero)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 5), now: .zero) == 0b11)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 6), now: .zero) == 0b11)
        #expect(directory.sharersToInvalidate(7, clock: ClockReading(rawValue: 7), now: .zero) == 0)
    }

    @Test func expiredEntriesNeedNoInvalidationAndAreReused() {
        var directory = SharerDirectory(bytesMax: 4 * SharerDirectory.entryBytes)
        #expect(directory.capacity == 4)
        for hash in 0..<4 as Range<UInt64> {
            #expect(
                directory.recordSharers(hash, clock: ClockReading(rawValue: 1), with: 1, until: MonotonicTime(milliseconds: 10), now: .zero)
                    == nil
            )
        }
        #expect(directory.sharersToInvalidate(0, clock: ClockReading(rawValue: 2), now: MonotonicTime(milliseconds: 10)) == 0)
        for hash in 4..<8 as Range<UInt64> {
            #expect(
                directory.recordSharers(
                    hash,
                    clock: ClockReading(rawValue: 1),
                    with: 1,
                    until: MonotonicTime(milliseconds: 30),
                    now: MonotonicTime(milliseconds: 10)
                ) == nil
            )
        }
    }

    @Test func fullSetEvictsEarliestExpiringEntryAndReturnsItsSharers() {
        var directory = SharerDirectory(bytesMax: 4 * SharerDirectory.entryBytes)
        for (hash, until) in [(1, 40), (2, 20), (3, 30), (4, 50)] as [(UInt64, Int64)] {
            _ = directory.recordSharers(
                hash,
                clock: ClockReading(rawValue: 1),
                with: 1 << hash,
                until: MonotonicTime(milliseconds: until),
                now: .zero
            )
        }
        #expect(
            directory.recordSharers(5, clock: ClockReading(rawValue: 1), with: 1, until: MonotonicTime(milliseconds: 60), now: .zero)
                == .init(hash: 2, sharers: 1 << 2)
        )
        #expect(
            directory.recordSharers(6, clock: ClockReading(rawValue: 1), with: 1, until: MonotonicTime(milliseconds: 60), now: .zero)
                == .init(hash: 3, sharers: 1 << 3)
        )
        #expect(directory.sharersToInvalidate(2, clock: ClockReading(rawValue: 2), now: .zero) == 0)
        #expect(directory.sharersToInvalidate(1, clock: ClockReading(rawValue: 2), now: .zero) == 1 << 1)
    }

    /// A sharer is a peer that has the key in its near cache. When a key changes, each sharer must be notified. The exception is a sharer
    /// that was notified earlier, when the directory evicted the key.
    @Test(arguments: Seeds.chosen(1...20))
    func everyStaleSharerIsNotified(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var directory = SharerDirectory(bytesMax: 16 * SharerDirectory.entryBytes)
        /// The newest valid near-cache entry for each key and sharer. Only the entry's clock reading and expiry are recorded.
        var copies: [UInt64: [Int: (clock: UInt64, until: Int64)]] = [:]
        var now: Int64 = 0
        func drop(_ hash: UInt64, _ sharers: UInt64, below clock: UInt64) {
            copies[hash] = copies[hash]?.filter { sharers >> UInt64($0.key) & 1 == 0 || $0.value.clock >= clock }
        }
        for step in 0..<5000 {
            now += Int64.random(in: 0...2, using: &random)
            let hash = UInt64.random(in: 0..<60, using: &random)
            if Int.random(in: 0..<3, using: &random) > 0 {
                let sharer = Int.random(in: 0..<64, using: &random)
                let until = now + Int64.random(in: 1...40, using: &random)
                let clock = UInt64(step - Int.random(in: 0...3, using: &random) + 4)
                let displaced = directory.recordSharers(
                    hash,
                    clock: ClockReading(rawValue: clock),
                    with: 1 << UInt64(sharer),
                    until: MonotonicTime(milliseconds: until),
                    now: MonotonicTime(milliseconds: now)
                )
                if let displaced {
                    drop(displaced.hash, displaced.sharers, below: .max)
                }
                copies[hash, default: [:]][sharer] = (clock, until)
            } else {
                let clock = UInt64(step + 4)
                drop(
                    hash,
                    directory.sharersToInvalidate(hash, clock: ClockReading(rawValue: clock), now: MonotonicTime(milliseconds: now)),
                    below: clock
                )
                let outdated = (copies[hash] ?? [:]).filter { $0.value.clock < clock && $0.value.until > now }
                #expect(outdated.isEmpty, "seed \(seed) step \(step)")
            }
        }
    }
}
