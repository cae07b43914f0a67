import Foundation

/// Selects the seeds of randomized tests.
package enum Seeds {
    /// Whether the costly tests run with all their seeds, as they do in CI.
    package static let sweepsAll = ProcessInfo.processInfo.environment["PEERCACHE_TESTS"] == "all"

    /// Returns the given seeds, or only `PEERCACHE_SEED` if it is set, so that a failed run can be reproduced.
    package static func chosen(_ seeds: some Sequence<UInt64>) -> [UInt64] {
        if let text = ProcessInfo.processInfo.environment["PEERCACHE_SEED"], let seed = UInt64(text) {
            return [seed]
        }
        return Array(seeds)
    }

    /// Like ``chosen(_:)``, for a costly test. Unless ``sweepsAll`` is true, this returns only the first tenth of the seeds, or one seed.
    package static func sweep(_ seeds: ClosedRange<UInt64>) -> [UInt64] {
        let count = sweepsAll ? seeds.count : max(1, seeds.count / 10)
        return chosen(seeds.prefix(count))
    }
}
