package import PeerCacheCore

// The parts of a peer's status on which tuning advice is based.

extension PeerStatus {
    /// The configuration details on which advice is based. A field is nil if the peer does not report it.
    package struct Settings: Codable, Sendable {
        /// Whether the shared secret has fewer than 22 characters, which is too short for 128 bits of entropy.
        var hasShortSecret: Bool?

        package init(hasShortSecret: Bool?) {
            self.hasShortSecret = hasShortSecret
        }
    }
}

extension PeerStatus.Cache {
    package var readCount: UInt64 { near + own + peer + misses }

    /// The time that a cache spends on reads and loads. Tuning advice is based on these timings.
    package struct Costs: Codable, Sendable {
        /// The total time spent in the last minute on reads that missed the near cache. `loadSeconds` is the total for loader calls.
        package var readSeconds: Double
        package var loadSeconds: Double
        /// Whether reads have been slower than loads on average for the last ten minutes. This is nil if unknown or if there were no reads.
        package var isUseless: Bool?
        /// The cache's ``CacheOptions/softTimeout``, or nil if it has no effect.
        package var softMilliseconds: Double?

        package init(readSeconds: Double, loadSeconds: Double, isUseless: Bool? = nil, softMilliseconds: Double? = nil) {
            self.readSeconds = readSeconds
            self.loadSeconds = loadSeconds
            self.isUseless = isUseless
            self.softMilliseconds = softMilliseconds
        }

        /// Returns whether the average read, including near-cache hits, takes more than 10 % longer than the average load.
        package static func isUseless(read: MeasuredTime, load: MeasuredTime) -> Bool {
            let tolerance = 1.1
            return read.nanoseconds > tolerance * load.nanoseconds
        }

        /// A copy with clamped values, so that other peers' reports can be summed.
        var bounded: Costs {
            var costs = self
            costs.readSeconds = PeerStatus.bounded(readSeconds)
            costs.loadSeconds = PeerStatus.bounded(loadSeconds)
            return costs
        }
    }
}
