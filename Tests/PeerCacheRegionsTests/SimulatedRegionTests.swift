import Foundation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Runs random histories against the cross-region models. Set `PEERCACHE_REGION_HISTORIES=100000` to run more of them.
@Suite(.parallel) struct SimulatedRegionTests {
    private var seeds: [UInt64] {
        let requested = ProcessInfo.processInfo.environment["PEERCACHE_REGION_HISTORIES"].flatMap { UInt64($0) }
        guard let requested else {
            return Seeds.sweep(1...300)
        }
        return Seeds.chosen(1...requested)
    }

    /// Checks caches that replicate their values across regions.
    @Test func noRegionKeepsAnOlderValue() {
        var followed = 0
        var conflicts = 0
        for seed in seeds {
            var regions = SimulatedValues(seed: seed)
            if let problem = regions.run() {
                Issue.record("\(problem). Replay: PEERCACHE_SEED=\(seed)")
            }
            followed += regions.replicatedCount
            conflicts += regions.conflicts
        }
        #expect(followed > 0)
        #expect(conflicts > 0)
    }

    @Test func noValueStaysStale() {
        var writes = 0
        var outdated = 0
        for seed in seeds {
            var region = SimulatedRegion(seed: seed)
            if let problem = region.run() {
                Issue.record("\(problem). Replay: PEERCACHE_SEED=\(seed)")
            }
            writes += region.writes
            outdated += region.staleReads
        }
        // Guard against a vacuous pass in which no invalidation was ever needed.
        #expect(writes > 0)
        #expect(outdated > 0)
    }
}
