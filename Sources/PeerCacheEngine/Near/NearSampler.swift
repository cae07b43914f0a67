/// Measures how often near-cache hits are stale. Within about 100 ms of a sampled hit, the sampler asks the key's owner for the current
/// stamp. The hit was stale if the key was overwritten before the hit.
///
/// A sample is ignored if the owner does not respond or has no entry. The result is approximate. Clock skew can make a hit just before a
/// write count as stale. A stale hit goes unnoticed if the key is written again before the owner is asked.
final class NearSampler: Sendable {
    private static let waitingMax = 64

    struct Sample: Sendable {
        var key: [UInt8]
        /// `clock` is the hybrid clock reading in the near-cache entry's stamp. `hitClock` is the reading at the time of the hit.
        var clock: UInt64
        var hitClock: UInt64
    }
    private let waiting = Lock<[Sample]>([])
    private let clusterClock: ClusterClock

    init(clock: ClusterClock) { clusterClock = clock }

    /// Records a sampled hit. This allocates, which is acceptable because few hits are sampled.
    func record(_ key: UnsafeRawBufferPointer, clock: UInt64) {
        let sample = Sample(key: Array(key), clock: clock, hitClock: clusterClock.reading())
        _ = waiting.withLockIfAvailable { if $0.count < Self.waitingMax { $0.append(sample) } }
    }

    func take() -> [Sample] { waiting.withLock { exchange(&$0, with: []) } }
}

extension UntypedCache {
    /// Asks the owners of the sampled keys whether the near-cache hits were stale. Called every 100 ms.
    func compareSamples() {
        let samples = sampler.take()
        if samples.isEmpty { return }
        let count = Double(max(1, options.nearSampling))
        for sample in samples { hotKeys.add(HotKeys.Key(cache: index, bytes: sample.key), weight: count) }
        cluster.tasks.start {
            for sample in samples {
                guard let latestClock = await self.ownerClock(sample.key) else { continue }
                // Increment `nearStale` first. Otherwise, a metrics snapshot in between would count a stale sample as fresh.
                if latestClock > sample.clock, latestClock <= sample.hitClock { self.counters.add(.nearStale) }
                self.counters.add(.nearSamples)
            }
        }
    }

    /// Returns the clock reading in the stamp of the owner's entry. Returns `nil` if the owner has no entry or does not respond.
    private func ownerClock(_ key: [UInt8]) async -> UInt64? {
        let key = self.key(key)
        guard let owner = cluster.routing.owner(key.hash) else { return nil }
        if owner == cluster.me { return key.withView(storedInfo)?.stamp.clock }
        switch await cluster.call(owner, message(.inspect, key: key.bytes), timeout: cluster.defaultTimeout) {
        case .inspected(.stored(let stamp, _)), .inspected(.missing(_, _, let stamp)): return stamp > .zero ? stamp.clock : nil
        default: return nil
        }
    }
}
