/// Estimates which keys this process reads most, from a sample of its reads. It uses the Space-Saving algorithm (Metwally, Agrawal and El
/// Abbadi, "Efficient Computation of Frequent and Top-k Elements in Data Streams", 2005). Counts decay with a half-life of 30 seconds, so
/// that keys that are no longer popular drop out.
package final class HotKeys: Sendable {
    package struct Key: Hashable, Sendable {
        package let cache: CacheIndex
        package let bytes: [UInt8]
    }

    /// The estimated reads of one key. When the table is full, a new key replaces the least-read key and inherits its count.
    private struct Estimate {
        var count: Double
        /// The part of ``count`` that the key has inherited.
        var inherited = 0.0

        /// The reads that were sampled for the key itself.
        var ownCount: Double { count - inherited }
    }

    private struct State {
        var estimates: [Key: Estimate] = [:]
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
    package static let halfLife = TimeSpan.seconds(30)
    /// When `total` exceeds this value, only one in ``thinning`` samples is kept, and its weight is multiplied by ``thinning``. This
    /// happens at about 100,000 reads per second.
    private static let thinningThreshold = 4_000_000.0
    private static let thinning = 8
    /// 2^64 divided by the golden ratio. Multiplying by it spreads consecutive numbers evenly.
    private static let goldenRatio: UInt64 = 0x9E37_79B9_7F4A_7C15
    /// Shifting by this leaves six bits, which is a number below ``sampling``.
    private static let firstSampleShift: UInt64 = 58
    /// The cube root of 1/2, so three calls of ``decay()`` halve the counts.
    private static let decayFactor = 0.793_700_526

    private let state = Lock(State())
    private let reads = StripedCounters<Sampled>()

    /// Records a read that missed the near cache. For most reads, this costs one atomic addition.
    package func read(_ key: [UInt8], _ cache: CacheIndex) {
        // Multiply by the golden ratio to scramble the count. If reads repeat in a cycle, every 64th read could always be the same key.
        let scrambled = reads.storage.add(.reads, 1) &* Self.goldenRatio
        if scrambled < .max / Self.sampling {
            add(Key(cache: cache, bytes: key), weight: Double(Self.sampling))
        }
    }

    /// Samples the keys of a batch, like ``read(_:_:)``. Unresolved keys are skipped, because they are counted when read individually.
    package func read(_ keys: KeyList, _ results: [BatchResult], _ cache: CacheIndex) {
        // Scramble twice. With one multiplication, batches of a fixed size would always be sampled at the same few indices.
        let scrambled = reads.storage.add(.reads, UInt64(keys.count)) &* Self.goldenRatio
        let rescrambled = (scrambled ^ (scrambled >> 32)) &* Self.goldenRatio
        let first = rescrambled >> Self.firstSampleShift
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
            // Changing the estimate in place would allocate.
            if var estimate = state.estimates[key] {
                estimate.count += count
                state.estimates[key] = estimate
            } else if state.estimates.count < Self.keysMax {
                state.estimates[key] = Estimate(count: count)
            } else if let coldest = state.estimates.min(by: { $0.value.count < $1.value.count }) {
                state.estimates[coldest.key] = nil
                state.estimates[key] = Estimate(count: coldest.value.count + count, inherited: coldest.value.count)
            }
        }
    }

    /// Decays the counts. Call this every ten seconds.
    package func decay() {
        state.withLock { state in
            state.total *= Self.decayFactor
            let decayed = state.estimates.mapValues { estimate in
                Estimate(count: estimate.count * Self.decayFactor, inherited: estimate.inherited * Self.decayFactor)
            }
            state.estimates = decayed.filter { $0.value.count >= 1 }
        }
    }

    /// Returns the most-read keys, hottest first, each with its share of all reads. Omits keys that inherited at least half of their count.
    package func top(_ count: Int) -> [(key: Key, share: Double, reads: Double)] {
        let snapshot = state.withLock { $0 }
        guard snapshot.total > 0 else { return [] }

        let reliable = snapshot.estimates.filter { $0.value.inherited < $0.value.count / 2 }
        let hottestFirst = reliable.sorted { first, second in
            if first.value.ownCount != second.value.ownCount {
                return first.value.ownCount > second.value.ownCount
            }
            return first.key.bytes.description < second.key.bytes.description
        }
        return hottestFirst.prefix(count).map { key, estimate in
            (key: key, share: estimate.ownCount / snapshot.total, reads: estimate.ownCount)
        }
    }
}
