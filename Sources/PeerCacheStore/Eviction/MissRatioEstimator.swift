internal import PeerCacheCore
internal import Synchronization

/// Estimates how the store's total number of hits would differ with half or double the memory. It covers the store's whole lifetime.
package struct MissRatioEstimate: Hashable, Sendable {
    /// The number of hits that would have been misses with half the memory.
    package var lostByHalf = 0.0
    /// The number of misses that would have been hits with double the memory.
    package var gainedByDouble = 0.0

    package init() {}
}

/// Estimates the store's hit ratio at other memory sizes, for metrics. It uses a fixed-size sample of the keys (Waldspurger et al.,
/// "Efficient MRC Construction with SHARDS", FAST 2015). It feeds the sample to small simulated caches, called *models* (Waldspurger et
/// al., "Cache Modeling and Optimization using Miniature Simulations", USENIX ATC 2017).
///
/// A key is sampled if its hash is below a threshold. The threshold is lowered whenever the sample is full. There are three models, which
/// all use the store's eviction policy. Their sizes are 0.5, 1 and 2 times the store's memory, multiplied by the sampling rate. Unlike the
/// papers, this estimator uses only the differences between the models. Very hot keys hit in all three models, so it does not matter
/// whether they are sampled.
struct MissRatioEstimator: ~Copyable {
    /// Initially, one key in 16 is sampled. A higher rate would slow reads down. A lower rate would be inaccurate in a store with only a
    /// few thousand entries.
    private static let initialSamplingInterval: UInt32 = 16
    /// According to the SHARDS paper, a sample of this many keys keeps the error within 1 %. The sample also fits into the CPU cache.
    private static let keysMax = 8191
    /// The models' sketches take `sketchBytes`, plus `sketchBytesPerKey` for each sampled key.
    private static let sketchBytes = 2048
    private static let sketchBytesPerKey = 24
    private static let keyBytes = SampledKeys.keyBytes + sketchBytesPerKey

    /// Returns the number of keys to sample, so that the sample takes at most 0.5 % of the store's limit.
    private static func keys(limit: Int) -> Int {
        min(keysMax, max(7, (limit / 200 - sketchBytes) / keyBytes - 1))
    }

    private let threshold: Atomic<UInt32>
    private let models: Lock<SampledKeys>

    init(limit: Int, policy: PolicyKind) {
        threshold = Atomic(.max / Self.initialSamplingInterval)
        models = Lock(
            SampledKeys(
                countMax: Self.keys(limit: limit),
                policy: policy,
                capacities: ModelCapacities(half: limit / 2, same: limit, double: 2 * limit)
            )
        )
    }

    static func charge(limit: Int) -> Int {
        MallocSize.charge((keys(limit: limit) + 1) * keyBytes + sketchBytes)
    }

    /// Returns whether a key is sampled. This uses the lower half of the hash, because the index and the shards use the upper half.
    @inline(__always)
    func isSampled(_ hash: UInt64) -> Bool {
        UInt32(truncatingIfNeeded: hash) < threshold.load(ordering: .relaxed)
    }

    /// Records a read of a sampled key. The read is skipped if another thread is using the models, because reads must not block.
    @inline(never)
    func read(_ hash: UInt64, now: Tick) {
        let samplingThreshold = threshold.load(ordering: .relaxed)
        _ = models.withLockIfAvailable { $0.read(UInt32(truncatingIfNeeded: hash), samplingThreshold, now: now) }
    }

    /// Records a write of a sampled key. `cost` is the entry's charge in bytes, and `explicit` is `false` for a value loaded on a miss.
    @inline(never)
    func recordWrite(_ hash: UInt64, cost: Int, expiry: Tick?, explicit: Bool) {
        _ = models.withLockIfAvailable { models in
            var samplingThreshold = threshold.load(ordering: .relaxed)
            while models.isFull, samplingThreshold > 1 {
                samplingThreshold /= 2
                threshold.store(samplingThreshold, ordering: .relaxed)
                models.retain(below: samplingThreshold)
            }
            models.recordWrite(UInt32(truncatingIfNeeded: hash), samplingThreshold, cost: cost, expiry: expiry, explicit: explicit)
        }
    }

    @inline(never)
    func removed(_ hash: UInt64) {
        _ = models.withLockIfAvailable { $0.remove(UInt32(truncatingIfNeeded: hash)) }
    }

    /// Returns the current estimate, and sets the capacities that the models use from now on.
    func estimate(_ room: ModelCapacities) -> MissRatioEstimate {
        models.withLock { models in
            models.capacities = room
            // A write can lower the sampling rate, but cannot raise it. If too few sampled keys are left, start over at the initial rate.
            if models.isSparse, threshold.load(ordering: .relaxed) < .max / Self.initialSamplingInterval {
                models.retain(below: 0)
                threshold.store(.max / Self.initialSamplingInterval, ordering: .relaxed)
            }
            return models.estimate
        }
    }
}

/// The bytes that would be available for entries if the memory limit were halved, unchanged or doubled.
struct ModelCapacities: Sendable {
    var half: Int
    var same: Int
    var double: Int

    subscript(_ model: Int) -> Int { model == 0 ? half : model == 1 ? same : double }
}
