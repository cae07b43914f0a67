import PeerCacheEngine

@testable import PeerCache

extension CachePeer {
    /// Returns the value of a series on this peer's metrics page, such as `metric("claims_total", "granted")`.
    func metric(_ name: String, _ label: String) -> UInt64? {
        let lines = String(buffer: MetricsPage.text(statistics)).split(separator: "\n")
        let line = lines.first { $0.hasPrefix("peercache_\(name){") && $0.contains("=\"\(label)\"} ") }
        return line?.split(separator: " ").last.flatMap { UInt64($0) }
    }

    /// Returns whether this peer owns a key of the named cache.
    func owns(_ key: [UInt8], of cache: String) -> Bool {
        engine.caches[cache].map { cluster.routing.isOwned($0.descriptor.hash(key)) } ?? false
    }
}

/// The simulation's virtual time since `start`.
func elapsed(since start: MonotonicTime) -> Duration {
    (ClusterClock.monotonicNow - start).duration
}
