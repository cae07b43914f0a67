import PeerCache

/// The part of the simulated application that uses one feature, and checks that feature's guarantees afterwards.
protocol Workload: Sendable {
    /// Adds the settings that the workload needs on every instance.
    func configure(_ configuration: inout CachePeerConfiguration)

    /// Registers the workload's caches with a peer that has not started yet.
    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client

    /// Returns a description of each broken guarantee.
    func violations(in history: History) -> [String]
}

extension Workload {
    func configure(_: inout CachePeerConfiguration) {}
}

/// What a ``Workload`` does on one instance.
struct Client: Sendable {
    typealias Action = @Sendable () async -> Void

    /// Makes one random call.
    var makeCall: Action
    /// Makes one random call on an instance that forms a cluster of its own.
    var makeCallWhileSeparated: Action = {}
    /// Makes one random read on such an instance while it merges with the others.
    var readWhileMerging: Action = {}
    /// Each of these reads is repeated in a task of its own, so a read that waits for a sick owner does not hold up the others.
    var hotReads: [Action] = []
    /// Runs on one instance before the first episode.
    var prepare: Action = {}
    /// Runs on every instance after the last episode, and reads everything.
    var readAll: Action = {}
    /// Runs for as long as the instance does, and ends when it is cancelled.
    var runService: Action = {}
}

extension Scenario {
    func makeWorkloads(_ recorder: Recorder) -> [any Workload] {
        features.flatMap { makeWorkloads(for: $0, recorder) }
    }

    private func makeWorkloads(for feature: Feature, _ recorder: Recorder) -> [any Workload] {
        switch feature {
        case .loadedValues:
            [LoadedValues.withLoader(copies: copies, recorder), LoadedValues.withoutLoader(copies: copies, recorder)]
        case .nearValues:
            [NearValues(recorder), HotValues.cacheOnly(recorder)]
        case .stampedes:
            [Stampedes(recorder)]
        case .writtenValues:
            [WrittenValues.ordinary(drawWrittenCache(recorder), recorder), HotValues.ordinary(drawWrittenCache(recorder), recorder)]
        case .sessions where episodes.contains(where: \.separatesVictim):
            [WrittenValues.sessions(named: "sessions", recorder), HotValues.logins(recorder), SeparatedLogouts(recorder)]
        case .sessions:
            [WrittenValues.sessions(named: "sessions", recorder), HotValues.logins(recorder)]
        case .strictValues where instanceCount < CacheOptions.strict.copies:
            // An odd instance would leave no quorum.
            [StrictValues.ordinary(recorder), WrittenValues.strict(recorder)]
        case .strictValues:
            [StrictValues.ordinary(recorder), WrittenValues.strict(recorder), StrictValues.withOddInstance(upTo: instanceCount, recorder)]
        case .strictEviction:
            [StrictValues.evicted(recorder)]
        case .strictLoads:
            [LoadedValues.strict(recorder)]
        case .counters:
            [Counters(recorder)]
        case .tags:
            [TaggedValues(copies: copies, recorder)]
        case .dependencies:
            [DerivedValues(copies: copies, recorder)]
        case .everywhere:
            [EverywhereValue(recorder)]
        case .rateLimits:
            [RateLimits(recorder)]
        case .singletons:
            [Singletons(recorder), Claims(recorder)]
        case .fullStore:
            [Flood(of: .loadedValues, recorder), WrittenValues.sessions(named: "idle-sessions", recorder)]
        case .hotSessions:
            [Flood(of: .writtenValues, recorder), HotSessions(recorder)]
        case .tier:
            [TierWrites(recorder)]
        case .regions:
            [LoadedValues.acrossRegions(recorder), WrittenValues.acrossRegions(recorder)]
        }
    }

    private func drawWrittenCache(_ recorder: Recorder) -> WrittenCache {
        // A full store may evict any reloadable value, so no miss could be checked.
        if features.contains(.fullStore) || recorder.oneIn(2) {
            return .cacheOnly
        }
        return .reloadable(copies: copies)
    }
}
