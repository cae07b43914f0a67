/// Estimates which keys this process reads most, from a sample of its reads. It uses the Space-Saving algorithm (Metwally, Agrawal and El
/// Abbadi, "Efficient Computation of Frequent and Top-k Elements in Data Streams", 2005). Counts decay with a half-life of 30 seconds, so
/// that keys that are no longer popular drop out.
package final class HotKeys: Sendable {
    package struct Key: Hashable, Sendable {
        package let cache: CacheIndex
        package let bytes: [UInt8]
    }

    private struct State {
        /// The estimated reads of each key. When the table is full, a new key replaces the least-read key and inherits its count. `error`
        /// is the inherited part.
        var counts: [Key: (count: Double, error: Double)] = [:]
        var total = 0.0
        /// Counts the calls of `add` while `total` is above ``thinningThreshold``. The count decides which samples are kept.
        var samples = 0
    }

    private enum Sampled: Int, CaseIterable, Sendable {
        case reads
    }

    private static let keysMax = 128
    /// One in this many reads is sampled.
    static let sampling: UInt64 = 64
    package static let halfLifeSeconds = 30.0
    /// When `total` exceeds this value, only one in ``thinning`` samples is kept, and its weight is multiplied by ``thinning``. This
    /// happens at about 100,000 reads per second.
    private static let thinningThreshold = 4_000_000.0
    private static let thinning = 8

    private let state = Lock(State())
    private let reads = StripedCounters<Sampled>()

    /// Records a read that missed the near cache. For most reads, this costs one atomic addition.
    package func read(_ key: [UInt8], _ cache: CacheIndex) {
        // Multiply by the golden ratio to scramble the count. If reads repeat in a cycle, every 64th read could always be the same key.
        let scrambled = reads.storage.add(.reads, 1) &* 0x9E37_79B9_7F4A_7C15
        if scrambled < .max / Self.sampling {
            add(Key(cache: cache, bytes: key), weight: Double(Self.sampling))
        }
    }

    /// Samples the keys of a batch, like ``read(_:_:)``. Unresolved keys are skipped, because they are counted when read individually.
    package func read(_ keys: KeyList, _ results: [BatchResult], _ cache: CacheIndex) {
        // Scramble twice. With one multiplication, batches of a fixed size would always be sampled at the same few indices.
        let scrambled = reads.storage.add(.reads, UInt64(keys.count)) &* 0x9E37_79B9_7F4A_7C15
        let first = ((scrambled ^ scrambled >> 32) &* 0x9E37_79B9_7F4A_7C15) >> 58
        for index in stride(from: Int(first), to: keys.count, by: Int(Self.sampling)) {
            if case .unresolved = results[index] {
                continue
            }
            add(Key(cache: cache, bytes: Array(keys.bytes[keys[index]])), weight: Double(Self.sampling))
        }
    }

    /// Adds a sample that represents `count` reads. The sample is dropped if another thread holds the lock.
    package func add(_ key: Key, weight count: Double) {
        _ = state.withLockIfAvailable { state in
            var count = count
            if state.total > Self.thinningThreshold {
                state.samples &+= 1
                guard state.samples % Self.thinning == 0 else { return }
                count *= Double(Self.thinning)
            }
            state.total += count
            if let existing = state.counts[key] {
                state.counts[key] = (existing.count + count, existing.error)
            } else if state.counts.count < Self.keysMax {
                state.counts[key] = (count, 0)
            } else if let coldest = state.counts.min(by: { $0.value.count < $1.value.count }) {
                state.counts[coldest.key] = nil
                state.counts[key] = (coldest.value.count + count, coldest.value.count)
            }
        }
    }

    /// Decays the counts. Call this every ten seconds.
    package func decay() {
        let factor = 0.793_700_526  // The cube root of 1/2.
        state.withLock { state in
            state.total *= factor
            state.counts = state.counts.mapValues { ($0.count * factor, $0.error * factor) }.filter { $0.value.count >= 1 }
        }
    }

    /// Returns the most-read keys, hottest first, each with its share of all reads. Omits keys that inherited at least half of their count.
    package func top(_ count: Int) -> [(key: Key, share: Double, reads: Double)] {
        let (counts, total) = state.withLock { ($0.counts, $0.total) }
        guard total > 0 else { return [] }
        return counts.filter { $0.value.error < $0.value.count / 2 }
            .map { (key: $0.key, share: ($0.value.count - $0.value.error) / total, reads: $0.value.count - $0.value.error) }
            .sorted { ($1.reads, $0.key.bytes.description) < ($0.reads, $1.key.bytes.description) }
            .prefix(count).map { $0 }
    }
}
