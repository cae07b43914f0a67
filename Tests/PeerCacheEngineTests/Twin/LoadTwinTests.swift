import PeerCache
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCacheTestSupport

/// Makes the same reads with and without a cache, on instances that differ. The cache must never make a read worse.
@Suite(.simulated, .timeLimit(.minutes(10))) struct LoadTwinTests {
    @Test(arguments: Seeds.sweep(1...36)) func cachedReadIsNeverWorseThanItsTwin(seed: UInt64) async throws {
        try await compareTwins(seed: seed, canary: .none)
    }

    @Test(arguments: Seeds.sweep(1...18)) func cachedReadIsNeverWorseThanItsTwinBesideAnotherRelease(seed: UInt64) async throws {
        try await compareTwins(seed: seed, canary: seed / 9 % 2 == 1 ? .newCodec : .newVersion)
    }

    private func compareTwins(seed: UInt64, canary: TwinService.Canary) async throws {
        var random = SplitMix64(seed: seed)
        // Any 18 consecutive seeds combine every call with every loader, in fast and in strict caches.
        let call = TwinService.Call.allCases[Int(seed % 3)]
        let loader = TwinService.Loader.allCases[Int(seed / 3 % 3)]
        let isStrict = canary == .none && seed / 9 % 2 == 1
        let options = Self.makeOptions(isStrict: isStrict, &random)
        let instanceCount = isStrict ? 3 : random.pick(canary == .none ? [1, 2, 2, 3, 3] : [2, 3])
        let latencies = (0..<instanceCount).map { _ in Duration.milliseconds(random.pick([30, 45, 60])) }

        try await withTestCluster(instanceCount, configure: { $0.minimumPeers = instanceCount }) { cluster in
            let database = TwinDatabase(latencies: latencies)
            let service = TwinService(cluster.peers, database: database, loader: loader, options: options, canary: canary)
            try await cluster.settle()
            try await service.warmUp()
            let twin = TwinDatabase(latencies: latencies)
            let twins = Twins(seed: seed, call: call, loader: loader, options: options, cached: service, uncached: twin)
            for (round, fault) in Twins.Fault.allCases.enumerated() {
                let first = 10 * (round + 1)
                try await twins.sendCrowd(for: [first, first + 1, first + 2, -first], during: fault, &random)
            }
            try await twins.readWhileWriting(&random)
        }
    }

    private static func makeOptions(isStrict: Bool, _ random: inout SplitMix64) -> CacheOptions {
        var options = isStrict ? CacheOptions.strict : CacheOptions.reloadable().withoutTTL.with(copies: random.pick([1, 2]))
        options.absentFor = random.pick([.zero, Twins.lifetime])
        if !isStrict, random.below(2) == 0 {
            options.nearFor = .zero
        }
        guard random.below(3) > 0 else { return options }
        options.ttl = Twins.lifetime
        options.ttlJitter = random.pick([0, 0.1])
        options.refreshAt = random.pick([nil, nil, 0.8])
        options.staleFor = random.pick([.zero, .seconds(600)])
        if options.staleFor > .zero {
            options.softTimeout = random.pick([nil, .milliseconds(200)])
        }
        return options
    }
}

private struct Twins: Sendable {
    /// A fault of the database connection of instance 0.
    enum Fault: CaseIterable {
        case none
        case wrongPassword
        case fullPool
        case connectTimeout
        /// The loader throws on all instances.
        case notFound
    }

    private struct Read {
        let instance: Int
        let keys: [Int]
        var startsAfter = Duration.zero
    }

    private struct Outcome {
        var rows: [Int: TwinDatabase.Row] = [:]
        var error: (any Error)?
        var duration = Duration.zero
    }

    static let lifetime = Duration.seconds(4)
    /// How long a read may wait for other instances.
    private static let waitMax = Duration.milliseconds(600)
    /// The time in which an invalidation reaches the near caches.
    private static let invalidationWindow = Duration.milliseconds(20)

    let seed: UInt64
    let call: TwinService.Call
    let loader: TwinService.Loader
    let options: CacheOptions
    let cached: TwinService
    let uncached: TwinDatabase

    /// What a reader does about a running local load. Without a version, a key whose owner has another codec is loaded locally.
    private enum LocalLoads {
        case none
        /// The reader shares the load, which may have begun up to `nearFor` before it (`guarantees.md, "When a read can be stale"`).
        case shared
        /// The reader accepts no staleness, so it waits for a second load (`guarantees.md, "Compared with no cache"`).
        case inTurn
    }

    private var localLoads: LocalLoads {
        guard cached.canary == .newCodec else { return .none }
        return options.nearFor == .zero || loader == .derived ? .inTurn : .shared
    }

    private var loadsInTurnMax: Int { localLoads == .inTurn ? 2 : 1 }

    // MARK: Traffic

    /// Has several instances read keys that are new, invalidated or expired.
    func sendCrowd(for keys: [Int], during fault: Fault, _ random: inout SplitMix64) async throws {
        let isExpired = options.ttl != nil && random.below(3) == 0
        if isExpired {
            _ = try await cached.caches[0].getMany(keys)
            try await ClusterClock.sleep(for: Self.lifetime + .milliseconds(200))
        } else if random.below(2) == 0 {
            _ = try await random.pick(cached.caches).getMany(keys)
            for key in keys {
                try await writeAndInvalidate(key)
                uncached.write(key)
            }
        }

        let healthy = uncached.connections
        connect(healthy, with: fault)
        defer { connect(healthy, with: .none) }
        cached.database.takeQueries()

        // The odd instance either asks first, or not at all.
        let instances = healthy.indices.dropFirst(healthy.count > 1 && random.below(3) == 0 ? 1 : 0)
        let keyLists = call == .getMany ? [keys] : keys.map { [$0] }
        let reads = instances.flatMap { instance in
            (keyLists + keyLists).map { Read(instance: instance, keys: $0, startsAfter: instance == 0 ? .zero : .milliseconds(8)) }
        }
        let outcomes = try await send(reads)
        while cached.database.runningCount > 0 {
            try await ClusterClock.sleep(for: Self.waitMax)
        }

        // With a soft timeout, the user has asked for reloads in the background.
        guard !isExpired || options.softTimeout == nil else { return }
        checkQueries(for: keys, by: instances, during: fault)
        if !isExpired {
            let loaders = outcomes.flatMap(\.rows.values).map(\.loadedBy)
            check(loaders.allSatisfy(instances.contains), "\(fault): a row came from the loader of an instance that had not asked")
        }
    }

    /// Reads a slow key that changes much faster than it loads.
    func readWhileWriting(_ random: inout SplitMix64) async throws {
        let key = 1
        let reads = (0..<40).map { Read(instance: random.below(cached.caches.count), keys: [key], startsAfter: .milliseconds(20 * $0)) }
        let latency = Duration.milliseconds(300)
        connect(uncached.connections.map { _ in .init(latency: latency) }, with: .none)
        cached.database.takeQueries()

        async let outcomes = send(reads)
        try await withThrowingDiscardingTaskGroup { group in
            for _ in reads {
                try await writeAndInvalidate(key)
                group.addTask { @Sendable in
                    if localLoads == .shared {
                        try await ClusterClock.sleep(for: latency)
                    }
                    uncached.write(key)
                }
            }
        }
        _ = try await outcomes
        let peak = cached.database.takeQueries().map(\.concurrency).max() ?? 0
        let releaseCount = cached.canary == .none ? 1 : 2
        check((1...4 * releaseCount).contains(peak), "a key that is being written had \(peak) queries at once")
    }

    /// Returns when the near caches must have seen the write. Only then may the twin see it.
    private func writeAndInvalidate(_ key: Int) async throws {
        cached.database.write(key)
        await cached.sources[0].invalidate(key)
        try await ClusterClock.sleep(for: Self.invalidationWindow)
    }

    private func connect(_ healthy: [TwinDatabase.Connection], with fault: Fault) {
        var connections = healthy
        switch fault {
        case .none:
            break
        case .wrongPassword:
            connections[0].fails = true
        case .fullPool:
            connections[0].latency = .seconds(2)
        case .connectTimeout:
            connections[0] = .init(latency: .seconds(2), fails: true)
        case .notFound:
            connections = healthy.map { .init(latency: $0.latency, fails: true) }
        }
        cached.database.connections = connections
        uncached.connections = connections
    }

    private func send(_ reads: [Read]) async throws -> [Outcome] {
        try await withThrowingTaskGroup(of: Outcome.self) { group in
            for read in reads {
                group.addTask { @Sendable in
                    try await ClusterClock.sleep(for: read.startsAfter)
                    async let twin = measure { try await uncached.rows(read.keys, on: read.instance) }
                    let outcome = await measure { try await cached.read(read.keys, with: call, on: read.instance) }
                    compare(outcome, with: await twin, read)
                    return outcome
                }
            }
            var outcomes: [Outcome] = []
            for try await outcome in group {
                outcomes.append(outcome)
            }
            return outcomes
        }
    }

    private func measure(_ read: @Sendable () async throws -> [Int: TwinDatabase.Row]) async -> Outcome {
        let start = ClusterClock.monotonicNow
        var outcome = Outcome()
        do {
            outcome.rows = try await read()
        } catch {
            outcome.error = error
        }
        outcome.duration = (ClusterClock.monotonicNow - start).duration
        return outcome
    }

    // MARK: Rules

    private func compare(_ outcome: Outcome, with twin: Outcome, _ read: Read) {
        let durationMax = twin.duration * loadsInTurnMax + Self.waitMax
        check(outcome.duration <= durationMax, "\(read) took \(outcome.duration) instead of \(twin.duration)")
        if let error = outcome.error {
            let isOwn = twin.error != nil && error as? TwinDatabase.Failure == twin.error as? TwinDatabase.Failure
            check(isOwn, "\(read) failed with \(error)")
            return
        }
        check(Set(outcome.rows.keys) == Set(read.keys.filter { $0 >= 0 }), "\(read) returned \(outcome.rows)")
        let isOwnRelease = outcome.rows.values.allSatisfy { cached.haveSameRelease($0.loadedBy, read.instance) }
        check(isOwnRelease, "\(read) returned a row of another release")
        for (key, row) in twin.rows {
            check(outcome.rows[key]?.version ?? 0 >= row.version, "\(read) returned an invalidated row")
        }
    }

    private func checkQueries(for keys: [Int], by instances: Range<Int>, during fault: Fault) {
        let queries = cached.database.takeQueries()
        for key in keys {
            let loaders = queries.filter { $0.keys.contains(key) }.map(\.instance)
            check(loaders.allSatisfy(instances.contains), "\(fault): key \(key) was loaded by an instance that had not asked")
            let mostLoads = instances.map { instance in loaders.count { $0 == instance } }.max() ?? 0
            check(mostLoads <= loadsInTurnMax, "\(fault): an instance loaded key \(key) \(mostLoads) times")
            // Without a version, each instance loads the keys whose owner has another codec.
            guard fault == .none, cached.canary != .newCodec else { continue }
            let releaseCount = instances.contains { !cached.haveSameRelease($0, instances.lowerBound) } ? 2 : 1
            check(loaders.count == releaseCount, "a crowd made \(loaders.count) queries for key \(key)")
        }
        if fault == .none, call == .getMany, loader == .batch {
            // Instances that ask at the same moment may each get some of the leases.
            check(queries.count == Set(queries.map(\.instance)).count, "a cold getMany made the queries \(queries)")
        }
    }

    private func check(_ holds: Bool, _ problem: @autoclosure () -> String) {
        if !holds {
            Issue.record("PEERCACHE_SEED=\(seed): \(problem()); \(call), \(loader) loader, \(cached.caches.count) instances, \(options)")
        }
    }
}

extension SplitMix64 {
    fileprivate mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[below(elements.count)]
    }
}
