internal import PeerCacheEngine

/// Measures how long a new task waits for each event loop. A loop that is blocked or starved of CPU time delays all of its requests.
struct LoopProbe: Sendable {
    /// The loops with an outstanding probe, and the time at which each probe was submitted.
    private final class PendingProbes: Sendable {
        let loops = Lock<[ObjectIdentifier: MonotonicTime]>([:])
    }

    let delays = StripedHistograms<CacheMetrics.SingleSeries>(.delays)
    private let pending = PendingProbes()

    /// Probes every loop. Called once per second. If a loop has not run its previous probe yet, this records how long that probe has been
    /// waiting, so that a permanently blocked loop shows up in the metric.
    func probe(_ group: any EventLoopGroup) {
        let now = ClusterClock.monotonicNow
        for loop in group.makeIterator() {
            let id = ObjectIdentifier(loop)
            let pendingSince = pending.loops.withLock { sentAt -> MonotonicTime? in
                if let before = sentAt[id] {
                    return before
                }
                sentAt[id] = now
                return nil
            }
            if let pendingSince {
                delays.record(.all, since: pendingSince)
                continue
            }
            loop.execute { [delays, pending] in
                delays.record(.all, since: now)
                pending.loops.withLock { $0[id] = nil }
            }
        }
    }
}
