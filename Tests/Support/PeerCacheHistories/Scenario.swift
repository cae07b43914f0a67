import PeerCacheCore

/// What happens in one history: the size of the cluster, the features that the application uses, and the faults. A seed decides all of it.
package struct Scenario: Sendable, CustomStringConvertible {
    /// A feature of the library, with a workload that uses it and checks its guarantees.
    package enum Feature: String, CaseIterable, Sendable {
        case loadedValues
        case nearValues
        case stampedes
        case writtenValues
        case sessions
        case strictValues
        case strictEviction
        case strictLoads
        case counters
        case tags
        case dependencies
        case everywhere
        case rateLimits
        case singletons
        case fullStore
        case hotSessions
        case regions
        case tier

        /// Whether the feature changes the deployment in a way that voids the guarantees of the others.
        var runsAlone: Bool { self == .regions || self == .hotSessions || self == .strictEviction || self == .tier }

        var isStrict: Bool { self == .strictValues || self == .strictEviction || self == .strictLoads }

        /// Whether the workload checks that a separated instance's removals survive the merge.
        var checksMergedRemovals: Bool { self == .sessions || self == .loadedValues || self == .tags || self == .dependencies }
    }

    package let seed: UInt64
    package let features: [Feature]
    package let episodes: [Episode.Kind]
    /// The number of instances in each region.
    let instanceCount: Int
    /// The replicas of most reloadable caches.
    let copies: Int
    let detectsFailuresFast: Bool
    let evictsLeastRecentlyUsed: Bool
    /// How far the wall clocks of two instances can differ, apart from ``loneClockLead``.
    let clockSkewMax: Duration
    /// The longest time that a client waits between two calls.
    let thinkTimeMax: Duration

    /// The tier gets its own share of the seeds, because a longer list of features to shuffle would change every seed's scenario.
    private static let tierSeedInterval: UInt64 = 18

    /// A peer restarts at a merge if its clock is more than ten seconds ahead.
    private static let restartingClockLead = Duration.seconds(60)

    private static let regionEpisodes: [Episode.Kind] = [
        .deploy, .scaling, .kill, .killAfterReset, .machineLoss, .pause, .throttling, .slowNetwork, .congestion, .flakyConnections,
        .brokenLink, .partition, .oneWayPartition, .firewall, .regionOutage, .longPartition,
    ]
    /// With three instances, these faults move the victim's keys to their replicas without transferring any data.
    private static let failoverEpisodes: [Episode.Kind] = [.machineLoss, .pause, .partition, .firewall]
    /// Two instances cannot tell which of them is cut off, so they are only tested with the faults that they promise to survive.
    private static let pairEpisodes: [Episode.Kind] = [.deploy, .scaling, .kill, .killAfterReset, .throttling, .flakyConnections]

    /// - Parameters:
    ///   - feature: Replaces the features that the seed would choose.
    ///   - episode: Replaces the episodes that the seed would choose.
    package init(seed: UInt64, feature: Feature? = nil, episode: Episode.Kind? = nil) {
        var random = SplitMix64(seed: ~seed)
        self.seed = seed
        let drawnFeatures = Self.drawFeatures(using: &random)
        if let feature {
            features = [feature]
        } else if episode == .regionOutage {
            features = [.regions]
        } else if episode == .splitBrain {
            features = [.strictValues, .strictLoads]
        } else if episode != nil, drawnFeatures[0].runsAlone {
            // These features keep their guarantees only in certain episodes.
            features = [.loadedValues]
        } else if episode == nil, seed.isMultiple(of: Self.tierSeedInterval) {
            features = [.tier]
        } else {
            features = drawnFeatures
        }
        copies = 2 + random.below(2)
        detectsFailuresFast = random.below(3) > 0
        evictsLeastRecentlyUsed = random.below(3) == 0
        clockSkewMax = .milliseconds([0, 50, 2_000][random.below(3)])
        thinkTimeMax = .milliseconds([100, 300, 800][random.below(3)])

        let drawnCount = [2, 3, 3, 3, 4, 4, 5, 5][random.below(8)]
        let allowsPair = episode.map(Self.pairEpisodes.contains) ?? true
        var kinds = Episode.Kind.allCases.filter { $0 != .regionOutage }
        if features == [.regions] {
            instanceCount = 3
            kinds = Self.regionEpisodes
        } else if features == [.hotSessions] {
            instanceCount = 3
            kinds = Self.failoverEpisodes
        } else if features == [.tier] {
            instanceCount = 3
            kinds = [.deploy, .partition, .longPartition]
        } else if drawnCount == 2, allowsPair {
            instanceCount = 2
            kinds = Self.pairEpisodes
        } else {
            instanceCount = max(3, drawnCount, episode?.instanceCountMin ?? 0)
        }
        kinds.removeAll { [instanceCount] in $0.instanceCountMin > instanceCount }
        if !features.allSatisfy(\.isStrict) {
            kinds.removeAll { $0 == .splitBrain }
        }
        // A long partition lasts minutes of simulated time, so only one scenario in three can have one.
        if random.below(3) > 0 {
            kinds.removeAll { $0 == .longPartition }
        }
        if let episode {
            kinds = [episode]
        }
        let episodeCount = 1 + random.below(3)
        episodes = (0..<episodeCount).map { _ in kinds[random.below(kinds.count)] }
    }

    private static func drawFeatures(using random: inout SplitMix64) -> [Feature] {
        let candidates = Feature.allCases.filter { $0 != .tier }
        let shuffled = candidates.shuffled(using: &random)
        let count = 2 + random.below(3)
        if shuffled[0].runsAlone {
            return [shuffled[0]]
        }
        return Array(shuffled.filter { !$0.runsAlone }.prefix(count))
    }

    /// How far ahead the clock of an instance that starts alone is, in addition to its skew.
    var loneClockLead: Duration {
        let mustRestart = seed.isMultiple(of: 2) && features.allSatisfy(\.checksMergedRemovals)
        return mustRestart ? Self.restartingClockLead : .zero
    }

    var regions: [String] { features == [.regions] ? ["eu", "us"] : [""] }

    package var description: String {
        let cluster = "\(instanceCount) instances, \(copies) copies, clocks within \(clockSkewMax.millisecondsText)"
        return "seed \(seed): \(cluster), \(features.map(\.rawValue)), \(episodes.map(\.rawValue))"
    }
}
