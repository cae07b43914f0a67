internal import PeerCacheCore
internal import Synchronization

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
    /// The sample takes at most `limit / limitDivisor` bytes, or 0.5 %, unless that leaves room for fewer than `keysMin` keys.
    private static let limitDivisor = 200
    private static let keysMin = 7
    private static var initialThreshold: UInt32 { .max / initialSamplingInterval }

    /// Returns the number of keys to sample.
    private static func keys(limit: Int) -> Int {
        let bytesForKeys = limit / limitDivisor - sketchBytes
        let affordableKeys = bytesForKeys / keyBytes - 1  // Position 0 of the table is unused.
        return min(keysMax, max(keysMin, affordableKeys))
    }

    /// A key is sampled if the lower half of its hash is below this value.
    private let threshold: Atomic<UInt32>
    private let models: Lock<SampledKeys>

    init(limit: Int, policy: PolicyKind) {
        threshold = Atomic(Self.initialThreshold)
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
            if models.isSparse, threshold.load(ordering: .relaxed) < Self.initialThreshold {
                models.retain(below: 0)
                threshold.store(Self.initialThreshold, ordering: .relaxed)
            }
            return models.estimate
        }
    }
}
