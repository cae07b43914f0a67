import PeerCache

/// A snapshot of the read counts of the calling peers, broken down by where each read was served.
struct ReadSources {
    private var near: UInt64 = 0
    private var own: UInt64 = 0
    private var peer: UInt64 = 0
    private var absent: UInt64 = 0

    init(_ peers: [BenchPeer]) {
        for one in peers {
            guard let cache = one.peer.snapshot().caches[one.cache.name] else { continue }
            near += cache.nearHits
            own += cache.ownHits
            peer += cache.peerHits
            absent += cache.misses
        }
    }

    /// Adds the percentage of reads that each source served, such as the near cache. Only reads made after the snapshot `before` count.
    func add(since before: ReadSources, _ name: String, into measurements: inout Measurements) {
        let parts: [(String, UInt64)] = [
            ("near", near - before.near), ("ownStore", own - before.own), ("peer", peer - before.peer),
            ("loader", absent - before.absent),
        ]
        let all = parts.reduce(0) { $0 + $1.1 }
        guard all > 0 else { return }
        for (part, count) in parts {
            measurements.add("\(name).reads.\(part)", 100 * Double(count) / Double(all), "%")
        }
    }
}

extension Measurements {
    /// Adds the throughput, latencies and failure counts of one load run.
    mutating func add(_ name: String, _ result: MixedLoad.Result) {
        for (operation, latencies) in [("get", result.gets), ("set", result.sets)] {
            guard let latencies else { continue }
            add("\(name).\(operation).throughput", latencies.throughput, "1/s")
            let percentiles = [
                ("p50", latencies.p50), ("p90", latencies.p90), ("p99", latencies.p99), ("p99.9", latencies.p999), ("max", latencies.max),
            ]
            for (percentile, microseconds) in percentiles {
                if let microseconds {
                    add("\(name).\(operation).\(percentile)", microseconds, "µs")
                }
            }
        }
        add("\(name).absent", Double(result.absent), "gets")
        add("\(name).failed", Double(result.failed), "operations")
    }
}
