/// The keys that this process reads most, of a sample of its reads: Space-Saving (Metwally, Agrawal and El Abbadi, "Efficient Computation of
/// Frequent and Top-k Elements in Data Streams", 2005). Counts are halved every 30 seconds, so that what was read much once makes room.
package final class HotKeys: Sendable {
    package struct Key: Hashable, Sendable {
        package let cache: CacheIndex
        package let bytes: [UInt8]
    }
    private struct State {
        /// Reads that each key stands for. A new key takes the place of the least read one, and its count: that is the error.
        var counts: [Key: (count: Double, error: Double)] = [:]
        var total = 0.0
        /// Since there are more than ``manyReads``.
        var samples = 0
    }
    private enum Sampled: Int, CaseIterable, Sendable { case reads }

    private static let keysMax = 128
    /// One read in so many is looked at.
    static let sampling: UInt64 = 64
    package static let halfLifeSeconds = 30.0
    /// Above so many reads within the time that counts, about 100,000 a second, one sample of ``thinning`` is enough, and stands for all of them.
    private static let manyReads = 4_000_000.0
    private static let thinning = 8

    private let state = Lock(State())
    private let reads = StripedCounters<Sampled>()

    /// A read that no near copy answered. One addition, for most.
    package func read(_ key: [UInt8], _ cache: CacheIndex) {
        // Spread by the golden ratio: every 64th would be the same key again and again where reads repeat in a pattern.
        let place = reads.storage.add(.reads, 1) &* 0x9E37_79B9_7F4A_7C15
        if place < .max / Self.sampling { add(Key(cache: cache, bytes: key), standingFor: Double(Self.sampling)) }
    }

    /// As ``read(_:_:)`` for each key of a batch. Keys that are still open are skipped, because they are counted when they are read singly.
    package func read(_ keys: KeyList, _ answers: [ManyAnswer], _ cache: CacheIndex) {
        // One multiplication is not enough here: for batches of a fixed size, the first index would visit only a few positions.
        let scrambled = reads.storage.add(.reads, UInt64(keys.count)) &* 0x9E37_79B9_7F4A_7C15
        let first = ((scrambled ^ scrambled >> 32) &* 0x9E37_79B9_7F4A_7C15) >> 58
        for index in stride(from: Int(first), to: keys.count, by: Int(Self.sampling)) {
            if case .open = answers[index] { continue }
            add(Key(cache: cache, bytes: Array(keys.bytes[keys[index]])), standingFor: Double(Self.sampling))
        }
    }

    /// Somebody who adds at the same time may lose: it is a sample.
    package func add(_ key: Key, standingFor count: Double) {
        _ = state.withLockIfAvailable { state in
            var count = count
            if state.total > Self.manyReads {
                state.samples &+= 1
                guard state.samples % Self.thinning == 0 else { return }
                count *= Double(Self.thinning)
            }
            state.total += count
            if let known = state.counts[key] {
                state.counts[key] = (known.count + count, known.error)
            } else if state.counts.count < Self.keysMax {
                state.counts[key] = (count, 0)
            } else if let least = state.counts.min(by: { $0.value.count < $1.value.count }) {
                state.counts[least.key] = nil
                state.counts[key] = (least.value.count + count, least.value.count)
            }
        }
    }

    /// Every ten seconds.
    package func age() {
        let factor = 0.793_700_526  // the third root of a half
        state.withLock { state in
            state.total *= factor
            state.counts = state.counts.mapValues { ($0.count * factor, $0.error * factor) }.filter { $0.value.count >= 1 }
        }
    }

    /// The most read ones, the first first, with their share of all reads. Not those of which most may be the count that they took over.
    package func top(_ count: Int) -> [(key: Key, share: Double, reads: Double)] {
        let (counts, total) = state.withLock { ($0.counts, $0.total) }
        guard total > 0 else { return [] }
        return counts.filter { $0.value.error < $0.value.count / 2 }
            .map { (key: $0.key, share: ($0.value.count - $0.value.error) / total, reads: $0.value.count - $0.value.error) }
            .sorted { ($1.reads, $0.key.bytes.description) < ($0.reads, $1.key.bytes.description) }
            .prefix(count).map { $0 }
    }
}
