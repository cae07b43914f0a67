/// Measures how often near hits are stale: one hit in so many is noted with the stamp of its copy, and within 100 ms or so the key's owner is
/// asked for the stamp that it holds. The hit was stale if that one is newer than the copy's and not newer than the hit, by the hybrid clock.
///
/// Hits whose owner does not answer or holds nothing do not count. Clocks that differ can make a hit of the last moment before a write count
/// as stale, and a key that is written again before the owner is asked hides a stale hit.
final class NearSampler: Sendable {
    /// Samples that wait; more are dropped.
    private static let waitingMax = 64

    struct Sample: Sendable {
        var key: [UInt8]
        /// Clocks of the copy's stamp and of the hit.
        var clock: UInt64
        var hit: UInt64
    }
    private let waiting = Lock<[Sample]>([])
    private let hybrid: ClusterClock

    init(clock: ClusterClock) { hybrid = clock }

    /// Allocates: for one hit in many.
    func note(_ key: UnsafeRawBufferPointer, clock: UInt64) {
        let sample = Sample(key: Array(key), clock: clock, hit: hybrid.reading())
        _ = waiting.withLockIfAvailable { if $0.count < Self.waitingMax { $0.append(sample) } }
    }

    func take() -> [Sample] {
        waiting.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
    }
}

extension UntypedCache {
    /// Compares the near hits that were noted. Called every 100 ms.
    func compareSamples() {
        let samples = sampler.take()
        if samples.isEmpty { return }
        let count = Double(max(1, options.nearSampling))
        for sample in samples { hotKeys.add(HotKeys.Key(cache: index, bytes: sample.key), standingFor: count) }
        cluster.tasks.start {
            for sample in samples {
                guard let held = await self.heldByOwner(sample.key) else { continue }
                // In this order: who sees the sample sees whether it was stale.
                if held > sample.clock, held <= sample.hit { self.counters.add(.nearStale) }
                self.counters.add(.nearSamples)
            }
        }
    }

    /// Clock of the value or removal that the owner holds; nil: it does not answer, or holds nothing.
    private func heldByOwner(_ key: [UInt8]) async -> UInt64? {
        let key = self.key(key)
        guard let owner = cluster.routing.owner(key.hash) else { return nil }
        if owner == cluster.me { return key.withView(heldInfo)?.stamp.clock }
        switch await cluster.call(owner, message(.inspect, key: key.bytes), patience: cluster.requestPatience) {
        case .inspected(.stored(let stamp, _)), .inspected(.missing(_, _, let stamp)): return stamp > .zero ? stamp.clock : nil
        default: return nil
        }
    }
}
