internal import PeerCacheEngine

/// Measures how long event loops let what is new wait: whoever blocks one, or leaves it no processor time, delays all requests on it.
struct LoopProbe: Sendable {
    /// The loops that have not answered yet, with the time when they were asked.
    private final class Asked: Sendable { let loops = Lock<[ObjectIdentifier: Int64]>([:]) }

    let delays = StripedHistograms<CacheMetrics.Single>(.delays)
    private let asked = Asked()

    /// Called once a second. A loop that still owes its last answer is not asked again: its delay so far counts, so that one that is blocked for
    /// good is seen.
    func probe(_ group: any EventLoopGroup) {
        let now = ClusterClock.monotonicNanoseconds
        for loop in group.makeIterator() {
            let id = ObjectIdentifier(loop)
            let askedBefore = asked.loops.withLock { asked -> Int64? in
                if let before = asked[id] { return before }
                asked[id] = now
                return nil
            }
            if let askedBefore {
                delays.record(.all, since: askedBefore)
                continue
            }
            loop.execute { [delays, asked] in
                delays.record(.all, since: now)
                asked.loops.withLock { $0[id] = nil }
            }
        }
    }
}
