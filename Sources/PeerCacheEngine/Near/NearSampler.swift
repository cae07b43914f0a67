/// Samples near-cache hits for two purposes: to find the most read keys, and to measure how often hits are stale.
///
/// Within about 100 ms of a hit that is checked for staleness, the sampler asks the key's owner for the current stamp. The hit was stale if
/// the key was overwritten before the hit. A sample is ignored if the owner does not respond or has no entry. The result is approximate.
/// Clock skew can make a hit just before a write count as stale. A stale hit goes unnoticed if the key is written again before the owner is
/// asked.
final class NearSampler: Sendable {
    /// The maximum number of samples of each kind per tick.
    private static let samplesPerTickMax = 64
    /// The most bytes of sampled keys per tick.
    private static let keyBytesMax = 2 * WireLimits.keyBytesMax

    struct Sample: Sendable {
        var key: [UInt8]
        /// The hybrid clock reading in the near-cache entry's stamp.
        var clock: ClockReading
        /// The hybrid clock reading at the time of the hit.
        var hitClock: ClockReading
    }

    /// The samples of one tick.
    struct Collected {
        /// The hits to check for staleness.
        let checks: [Sample]
        /// The keys to count as read.
        let keys: [[UInt8]]
        /// The number of hits that each of the `keys` stands for.
        let weight: Double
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
        guard interval > 0 else {
            checkThreshold = 0
            threshold = 0
            return
        }
        // The interval is rounded up to a power of two.
        let intervalBits = UInt64.bitWidth - (interval - 1).leadingZeroBitCount
        checkThreshold = UInt64.max >> intervalBits
        threshold = max(checkThreshold, .max / HotKeys.sampling)
        state.withLock { $0.keys.reserveCapacity(Self.keyBytesMax) }
    }

    /// Records a sampled hit. Only a staleness check allocates, which is acceptable because few hits are checked.
    @inline(never)
    func record(_ key: UnsafeRawBufferPointer, clock: ClockReading, _ scrambledCount: UInt64) {
        let isChecked = scrambledCount <= checkThreshold
        guard isChecked || needsKeys.load(ordering: .relaxed) else { return }
        _ = state.withLockIfAvailable { state in
            let bytesWithKey = state.keys.count + WireKeys.lengthBytes + key.count
            if state.keyCount < Self.samplesPerTickMax, bytesWithKey <= Self.keyBytesMax {
                WireKeys.append(key, to: &state.keys)
                state.keyCount += 1
            } else {
                needsKeys.store(false, ordering: .relaxed)
            }
            guard isChecked, state.checks.count < Self.samplesPerTickMax else { return }
            state.checks.append(Sample(key: Array(key), clock: clock, hitClock: clusterClock.reading()))
        }
    }

    /// Returns the samples since the last call, or `nil` if there are none.
    func take(totalHits: @autoclosure () -> UInt64) -> Collected? {
        state.withLock { state in
            if state.keys.isEmpty {
                return nil
            }
            let keys = state.keys.withUnsafeBytes { bytes in WireKeys(bytes)?.map { Array($0) } ?? [] }
            let countedHits = exchange(&state.countedHits, with: totalHits())
            state.keys.removeAll(keepingCapacity: true)
            state.keyCount = 0
            needsKeys.store(true, ordering: .relaxed)

            let checks = exchange(&state.checks, with: [])
            let newHits = state.countedHits &- countedHits
            return Collected(checks: checks, keys: keys, weight: Double(newHits) / Double(keys.count))
        }
    }
}
