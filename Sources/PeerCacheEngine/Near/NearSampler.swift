/// Samples near-cache hits for two purposes: to find the most read keys, and to measure how often hits are stale.
///
/// Within about 100 ms of a hit that is checked for staleness, the sampler asks the key's owner for the current stamp. The hit was stale if
/// the key was overwritten before the hit. A sample is ignored if the owner does not respond or has no entry. The result is approximate.
/// Clock skew can make a hit just before a write count as stale. A stale hit goes unnoticed if the key is written again before the owner is
/// asked.
final class NearSampler: Sendable {
    /// The maximum number of samples of each kind per tick.
    private static let waitingMax = 64
    private static let keyBytesMax = 2 * WireLimits.keyBytesMax

    struct Sample: Sendable {
        var key: [UInt8]
        /// `clock` is the hybrid clock reading in the near-cache entry's stamp. `hitClock` is the reading at the time of the hit.
        var clock: UInt64
        var hitClock: UInt64
    }

    private struct State {
        var checks: [Sample] = []
        /// The sampled keys as ``WireKeys``. The memory is reserved in advance, so that a hit does not allocate.
        var keys: [UInt8] = []
        var keyCount = 0
        /// The number of hits that the keys of earlier ticks have accounted for.
        var countedHits: UInt64 = 0
    }

    /// A hit is passed to ``record(_:clock:_:)`` if the thread's scrambled hit count is at most this value.
    let threshold: UInt64
    /// A hit is checked for staleness if the scrambled hit count is at most this value.
    private let checkThreshold: UInt64
    private let state = Lock(State())
    /// Whether more keys are needed in this tick. Reading it is cheaper than trying the lock.
    private let needsKeys = Atomic(true)
    private let clusterClock: ClusterClock

    /// - Parameter interval: One in this many hits is checked for staleness. Zero disables all sampling.
    init(clock: ClusterClock, interval: Int) {
        let interval = UInt64(clamping: interval)
        clusterClock = clock
        checkThreshold = interval == 0 ? 0 : UInt64.max >> (UInt64.bitWidth - (interval - 1).leadingZeroBitCount)
        threshold = interval == 0 ? 0 : max(checkThreshold, .max / HotKeys.sampling)
        if interval > 0 {
            state.withLock { $0.keys.reserveCapacity(Self.keyBytesMax) }
        }
    }

    /// Records a sampled hit. Only a staleness check allocates, which is acceptable because few hits are checked.
    @inline(never)
    func record(_ key: UnsafeRawBufferPointer, clock: UInt64, _ scrambledCount: UInt64) {
        let isChecked = scrambledCount <= checkThreshold
        guard isChecked || needsKeys.load(ordering: .relaxed) else { return }
        _ = state.withLockIfAvailable { state in
            if state.keyCount < Self.waitingMax, state.keys.count + WireKeys.lengthBytes + key.count <= Self.keyBytesMax {
                WireKeys.append(key, to: &state.keys)
                state.keyCount += 1
            } else {
                needsKeys.store(false, ordering: .relaxed)
            }
            guard isChecked, state.checks.count < Self.waitingMax else { return }
            state.checks.append(Sample(key: Array(key), clock: clock, hitClock: clusterClock.reading()))
        }
    }

    /// Returns the samples since the last call, and the number of hits that each of the `keys` stands for.
    func take(totalHits: @autoclosure () -> UInt64) -> (checks: [Sample], keys: [[UInt8]], weight: Double)? {
        state.withLock { state in
            if state.keys.isEmpty {
                return nil
            }
            let keys = state.keys.withUnsafeBytes { WireKeys($0)?.map { Array($0) } ?? [] }
            let countedHits = exchange(&state.countedHits, with: totalHits())
            state.keys.removeAll(keepingCapacity: true)
            state.keyCount = 0
            needsKeys.store(true, ordering: .relaxed)
            return (exchange(&state.checks, with: []), keys, Double(state.countedHits &- countedHits) / Double(keys.count))
        }
    }
}
