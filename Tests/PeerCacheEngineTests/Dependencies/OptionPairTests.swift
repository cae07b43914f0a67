import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Combines cache options pairwise over random dependency graphs, and compares the values with a model that caches nothing.
@Suite(.simulated, .timeLimit(.minutes(5))) struct OptionPairTests {
    private static let keys = 0..<3

    /// The addresses of one region's peers.
    private final class RegionAddresses: PeerDiscovery {
        let addresses = Lock<[String]>([])

        func peers() async throws -> [String] {
            addresses.withLock { $0 }
        }
    }

    /// Makes the loaders of all source caches fail.
    private final class Outage: Sendable {
        struct Failure: Error {}

        let isActive = Lock(false)

        func check() throws {
            if isActive.withLock({ $0 }) {
                throw Failure()
            }
        }
    }

    /// Computes every value directly from the rows.
    private struct Model: Sendable {
        let graph: RandomCacheGraph
        let tables: [Rows] = RandomCacheGraph.sources.map { _ in Rows() }
        let outage = Outage()

        static func inputKeys(of key: Int) -> [Int] {
            [key, (key + 1) % OptionPairTests.keys.count]
        }

        static func combine(_ parts: [String?]) -> String {
            let text = parts.map { $0 ?? "-" }.joined(separator: " ")
            return "(\(text))"
        }

        func value(_ key: Int, in node: Int) -> String? {
            guard RandomCacheGraph.derived.contains(node) else { return tables[node][key] }
            var parts: [String?] = []
            for input in graph.nodes[node].inputs {
                for inputKey in Self.inputKeys(of: key) {
                    parts.append(value(inputKey, in: input))
                }
            }
            return Self.combine(parts)
        }
    }

    /// Reads one cache on one peer, with the call that the cache's features select.
    private struct Reader: Sendable {
        let cache: Cache<Int, String>
        /// The cache that `cache` replaces.
        let replaced: Cache<Int, String>?
        let features: [RandomCacheGraph.Feature]
        let load: @Sendable (Int) async throws -> String?

        func read(_ key: Int) async throws -> String? {
            if features.contains(.getOrLoad), key == 0 {
                return try await cache.getOrLoad(key) { try await load(key) }
            }
            if features.contains(.getMany) {
                return try await cache.getMany([key])[key]
            }
            return try await cache.get(key)
        }

        /// Reports a changed row. A cache with several ways to do that alternates between them.
        func invalidate(_ key: Int, version: UInt64) async throws {
            if features.contains(.sourceVersions), replaced == nil || version.isMultiple(of: 2) {
                try await cache.remove(key, sourceVersion: version)
            } else {
                await (replaced ?? cache).invalidate(key)
            }
        }
    }

    private static func build(_ key: Int, from inputs: [Reader]) async throws -> String {
        var parts: [String?] = []
        for input in inputs {
            for inputKey in Model.inputKeys(of: key) {
                let part = try await input.read(inputKey)
                parts.append(part)
            }
        }
        return Model.combine(parts)
    }

    /// Each row is its own version number. All derived values have the same version.
    private static func makeCodec(for node: RandomCacheGraph.Node) -> ValueCodec<String> {
        let plain: ValueCodec<String> = .utf8
        guard node.features.contains(.sourceVersions) else { return plain }
        return plain.versioned { UInt64($0) ?? 1 }
    }

    private static func register(_ model: Model, on peer: CachePeer) -> [Reader] {
        var readers: [Reader] = []
        for (index, node) in model.graph.nodes.enumerated() {
            let inputs = node.inputs.map { readers[$0] }
            var options = node.options
            options.dependsOn = inputs.map { $0.cache as any NamedCache }
            let load: @Sendable (Int) async throws -> String? = { key in
                try await ClusterClock.sleep(for: .milliseconds(1))
                guard !inputs.isEmpty else {
                    try model.outage.check()
                    return model.tables[index][key]
                }
                return try await build(key, from: inputs)
            }
            var replaced: Cache<Int, String>?
            if node.features.contains(.replaces) {
                let oldOptions = CacheOptions.reloadable().with(tier: false, acrossRegions: .nothing)
                replaced = peer.cache("old \(index)", key: Int.self, value: String.self, options: oldOptions)
                options.replaces = replaced?.name
            }
            let codec = makeCodec(for: node)
            let cache: Cache<Int, String>
            if node.features.contains(.batch) {
                cache = peer.cache("cache \(index)", key: Int.self, value: String.self, codec: codec, options: options, batch: 100) { ids in
                    var values: [Int: Loaded<String>] = [:]
                    for id in ids {
                        let value = try await load(id)
                        values[id] = Loaded(value)
                    }
                    return values
                }
            } else {
                cache = peer.cache("cache \(index)", key: Int.self, value: String.self, codec: codec, options: options, loader: load)
            }
            readers.append(Reader(cache: cache, replaced: replaced, features: node.features, load: load))
        }
        return readers
    }

    /// The checks of one graph on one cluster.
    private struct Scenario {
        let model: Model
        let cluster: TestCluster
        /// The readers of each peer.
        let readers: [[Reader]]
        let comment: Comment

        func checkUnrelatedChanges() async throws {
            for node in RandomCacheGraph.derived {
                _ = try await readers[0][node].read(1)
            }
            for source in RandomCacheGraph.sources {
                await readers[1][source].cache.invalidate(999)
            }
            for node in RandomCacheGraph.derived {
                let cached = try await readers[2][node].cache.getIfPresent(1)
                #expect(cached == model.value(1, in: node), comment)
            }
        }

        /// Starts a second region, changes rows there, and stops it again.
        func checkChangesInAnotherRegion(at discovery: RegionAddresses) async throws {
            let home = cluster.peers.compactMap(\.address)
            let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
                configuration.identity.region = "remote"
                configuration.otherRegions = ["home": .peers(home)]
            }
            defer { discovery.addresses.withLock { $0 = [] } }
            try await withTestCluster(1, configure: configure) { remote in
                let peer = remote.peers[0]
                discovery.addresses.withLock { $0 = remote.peers.compactMap(\.address) }
                try await eventually("the regions are connected") { peer.snapshot().regions?.first?.isReached == true }
                for source in model.graph.sharedSources {
                    let codec = OptionPairTests.makeCodec(for: model.graph.nodes[source])
                    let writer = peer.cache("cache \(source)", key: Int.self, value: String.self, codec: codec, options: .reloadable())
                    try await waitForDerivedValues()
                    model.tables[source].set(1, "3")
                    await writer.invalidate(1)
                }
                try await waitForDerivedValues()
            }
        }

        private func waitForDerivedValues() async throws {
            for node in RandomCacheGraph.derived {
                for key in OptionPairTests.keys {
                    let expected = model.value(key, in: node)
                    try await eventually("cache \(node) matches the model; \(comment)") { try await readers[0][node].read(key) == expected }
                }
            }
        }

        /// If every change is invalidated, derived values always equal the model, and audits report nothing.
        func checkInvalidatedChanges(seed: UInt64) async throws {
            var random = SeededRandom(seed: seed)
            for step in 10..<40 {
                let caches = readers[Int.random(in: readers.indices, using: &random)]
                let key = Int.random(in: OptionPairTests.keys, using: &random)
                switch Int.random(in: 0..<6, using: &random) {
                case 0:
                    try await advance(by: .seconds(Int.random(in: 10...70, using: &random)))
                case 1:
                    let source = Int.random(in: RandomCacheGraph.sources, using: &random)
                    model.tables[source].set(key, step.isMultiple(of: 3) ? nil : "\(step)")
                    try await caches[source].invalidate(key, version: UInt64(step))
                default:
                    let node = Int.random(in: RandomCacheGraph.derived, using: &random)
                    let value = try await caches[node].read(key)
                    #expect(value == model.value(key, in: node), comment)
                }
            }
            for peer in cluster.peers {
                let reports = peer.snapshot().caches.values.compactMap(\.staleValues)
                #expect(reports.reduce(0, +) == 0, comment)
            }
        }

        /// While the sources fail, a read may throw or return an expired value, but never one whose input was invalidated.
        func checkOutage() async throws {
            model.outage.isActive.withLock { $0 = true }
            try await advance(by: RandomCacheGraph.ttl + .seconds(1))
            try await checkReadsThatSucceed()
            for source in RandomCacheGraph.sources {
                model.tables[source].set(0, "50")
                try await readers[1][source].invalidate(0, version: 50)
                try await checkReadsThatSucceed()
            }
            model.outage.isActive.withLock { $0 = false }
            try await advance(by: RandomCacheGraph.ttl + .seconds(1))
            try await waitForDerivedValues()
        }

        private func checkReadsThatSucceed() async throws {
            for node in RandomCacheGraph.derived {
                for key in OptionPairTests.keys {
                    guard let value = try? await readers[key][node].read(key) else { continue }
                    #expect(value == model.value(key, in: node), comment)
                }
            }
        }

        /// A change without an invalidation reaches a value even if all caches expire between two reads. Each cache may serve its expired
        /// value to one more read.
        func checkExpiry() async throws {
            let top = RandomCacheGraph.derived.upperBound - 1
            var value = try await readers[0][top].read(1)
            for table in model.tables {
                table.set(1, "100")
            }
            let expected = model.value(1, in: top)
            for _ in 0...model.graph.nodes.count where value != expected {
                try await advance(by: RandomCacheGraph.ttl + .seconds(1))
                value = try await readers[0][top].read(1)
            }
            #expect(value == expected, comment)
        }

        /// Lets the background loads finish first, because they would otherwise time out.
        private func advance(by duration: Duration) async throws {
            let caches = readers.flatMap { $0 }.map { $0.cache.untyped }
            try await ClusterClock.sleep(for: .milliseconds(10))
            try await eventually("no load is running") { caches.allSatisfy { $0.loadsRunning == 0 } }
            cluster.clock.advance(by: duration)
        }
    }

    @Test(arguments: Seeds.sweep(1...10)) func derivedValuesMatchTheModel(seed: UInt64) async throws {
        var random = SeededRandom(seed: seed)
        for graph in RandomCacheGraph.coveringAllPairs(using: &random) {
            let model = Model(graph: graph)
            let stepSeed: UInt64 = random.next()
            for table in model.tables {
                table.set(0, "1")
                table.set(1, "2")
            }
            let tier = MemoryTierStore()
            let remote = RegionAddresses()
            let hasOtherRegion = !graph.sharedSources.isEmpty
            let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
                configuration.minimumPeers = 2
                configuration.tier = .store(tier)
                if hasOtherRegion {
                    configuration.identity.region = "home"
                    configuration.otherRegions = ["remote": .custom(remote)]
                }
            }
            try await withTestCluster(3, configure: configure, prepare: { _ = Self.register(model, on: $0) }) { cluster in
                let readers = cluster.peers.map { Self.register(model, on: $0) }
                let comment = Comment(rawValue: "PEERCACHE_SEED=\(seed): \(graph)")
                let scenario = Scenario(model: model, cluster: cluster, readers: readers, comment: comment)
                try await scenario.checkUnrelatedChanges()
                if hasOtherRegion {
                    try await scenario.checkChangesInAnotherRegion(at: remote)
                }
                try await scenario.checkInvalidatedChanges(seed: stepSeed)
                try await scenario.checkOutage()
                try await scenario.checkExpiry()
            }
        }
    }
}
