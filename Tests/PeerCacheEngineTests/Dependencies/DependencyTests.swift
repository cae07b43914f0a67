import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that a value built from other cached values is removed when one of them changes.
@Suite(.simulated, .timeLimit(.minutes(3))) struct DependencyTests {
    private typealias Strings = Cache<Int, String>
    private struct Outage: Error {}
    private static let keys = 0..<12

    /// Three levels of caches. Fragment n shows product n, and page n shows fragment n.
    private struct Shop: Sendable {
        let products: Strings
        let fragments: Strings
        let pages: Strings

        init(_ peer: CachePeer, _ rows: Rows, builds: Rows = Rows(), options: CacheOptions = .reloadable().with(nearFor: .seconds(600))) {
            let products = Self.products(peer, rows, options)
            let fragments = peer.cache("fragments", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products])) {
                id in
                "(\(try await products.get(id) ?? "none"))"
            }
            pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [fragments])) { id in
                _ = builds.query(id)
                return "[\(try await fragments.get(id) ?? "none")]"
            }
            self.products = products
            self.fragments = fragments
        }

        static func products(_ peer: CachePeer, _ rows: Rows, _ options: CacheOptions = .reloadable()) -> Strings {
            peer.cache("products", key: Int.self, value: String.self, codec: .utf8, options: options) { id, _ in
                Loaded(rows.query(id), tags: ["row:\(id)"])
            }
        }
    }

    private let rows = Rows()
    private let builds = Rows()

    init() {
        for key in 0..<400 {
            rows.set(key, "old")
        }
    }

    private func withShops(
        _ options: CacheOptions = .reloadable().with(nearFor: .seconds(600)),
        _ body: (TestCluster, [Shop]) async throws -> Void
    ) async throws {
        let make = { @Sendable [rows, builds] in Shop($0, rows, builds: builds, options: options) }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = make($0) }) {
            try await body($0, $0.peers.map(make))
        }
    }

    private func expect(_ caches: [Strings], _ key: Int, _ value: String?, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for cache in caches {
            try await cache.expect(key, value, sourceLocation: sourceLocation)
        }
    }

    /// Registers a cache without a loader that depends on the products.
    private func lists(_ cluster: TestCluster, _ shops: [Shop]) async throws -> [Strings] {
        let lists = zip(cluster.peers, shops).map {
            $0.cache("lists", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [$1.products, $1.fragments]))
        }
        try await cluster.settle()
        return lists
    }

    enum Change: CaseIterable {
        case invalidate
        case invalidateMany
        case set
        case setMany
        case remove
        case removeMany
        case update
        case tag
        case removeTag
        case removeAll
        case bytes
    }

    @Test(arguments: Change.allCases) func everyKindOfChangeReachesAllLevels(change: Change) async throws {
        try await withShops { cluster, shops in
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
            }
            #expect(builds.queries == Self.keys.count)
            for key in 0..<6 {
                let products = shops[key % 3].products
                rows.set(key, "new")
                switch change {
                case .invalidate:
                    await products.invalidate(key)
                case .invalidateMany:
                    await products.invalidate([key, 300])
                case .set:
                    try await products.set(key, "new")
                case .setMany:
                    try await products.setMany([key: "new", 300: "new"])
                case .remove:
                    try await products.remove(key)
                case .removeMany:
                    try await products.removeMany([key, 300])
                case .update:
                    try await products.update(key) { $0 = "new" }
                case .tag:
                    await products.invalidate(tagged: "row:\(key)")
                case .removeTag:
                    try await products.removeAll(tagged: "row:\(key)")
                case .removeAll:
                    try await products.removeAll()
                case .bytes:
                    try await ByteCache(cluster.peers[key % 3], "products").remove(key.keyBytes)
                }
                try await expect(shops.map(\.pages), key, "[(new)]")
            }
            for key in 6..<12 {
                try await expect(shops.map(\.pages), key, "[(old)]")
            }
            #expect(builds.queries == Self.keys.count + (change == .removeAll ? 12 : 6), "other pages stay cached")
        }
    }

    @Test func strictCacheCanBeAnInput() async throws {
        try await withShops(CacheOptions.strict) { _, shops in
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
                rows.set(key, "new")
                if key < 6 {
                    await shops[0].products.invalidate(key)
                } else {
                    await shops[0].products.invalidate(tagged: "row:\(key)")
                }
                try await expect(shops.map(\.pages), key, "[(new)]")
            }
            #expect(builds.queries == 2 * Self.keys.count)
        }
    }

    enum Read: CaseIterable {
        case get
        case getMany
        case getIfPresent
        case getOrLoad
        case childTask
        case taskGroup
    }

    @Test(arguments: Read.allCases, [Duration.zero, .seconds(600)]) func everyKindOfReadIsRecorded(
        read: Read,
        nearFor: Duration
    )
        async throws
    {
        try await withShops(CacheOptions.reloadable().with(nearFor: nearFor)) { [rows] cluster, shops in
            let lists = try await lists(cluster, shops)
            let products = shops[0].products
            func build(_ key: Int) async throws -> String? {
                switch read {
                case .get:
                    try await products.get(key)
                case .getMany:
                    try await products.getMany([key, 100, 101])[key]
                case .getIfPresent:
                    try await products.getIfPresent(key)
                case .getOrLoad:
                    try await products.getOrLoad(key) { rows.query(key) }
                case .childTask:
                    try await Task { try await products.get(key) }.value
                case .taskGroup:
                    try await withThrowingTaskGroup(of: String?.self) { group in
                        group.addTask { try await products.get(key) }
                        return try await group.next() ?? nil
                    }
                }
            }
            for key in Self.keys {
                // Half of the inputs are missing when the build reads them.
                if key < 6 {
                    try await products.expect(key, "old")
                } else {
                    rows.set(key, nil)
                }
                let built = try await lists[0].getOrLoad(key) { try await build(key) ?? "none" }
                #expect(built == (key < 6 ? "old" : "none"))
                await shops[1].products.invalidate(200)
                #expect(try await lists[2].getIfPresent(key) == built)
                await shops[1].products.invalidate(key)
                for list in lists {
                    #expect(try await list.getIfPresent(key) == nil)
                }
            }
        }
    }

    @Test func batchLoadersRecordTheirInputs() async throws {
        try await withShops { [builds] cluster, shops in
            let caches = zip(cluster.peers, shops.map(\.products)).map { peer, products in
                peer.cache(
                    "batch",
                    key: Int.self,
                    value: String.self,
                    codec: .utf8,
                    options: .reloadable().with(dependsOn: [products]),
                    batch: 50
                ) {
                    ids in
                    _ = builds.query(0)
                    return try await products.getMany(ids).mapValues { Loaded($0) }
                }
            }
            try await cluster.settle()
            #expect(try await caches[0].getMany(Self.keys).count == Self.keys.count)
            let calls = builds.queries
            #expect(try await caches[1].getMany(Self.keys).count == Self.keys.count)
            #expect(builds.queries == calls)
            rows.set(5, "new")
            await shops[2].products.invalidate(5)
            try await expect(caches, 5, "new")
        }
    }

    @Test func derivedValueExpiresWithItsShortestInput() async throws {
        try await withShops(CacheOptions.reloadable(ttl: .seconds(60))) { cluster, shops in
            for key in Self.keys {
                try await shops[0].products.expect(key, "old")
            }
            cluster.clock.advance(by: .seconds(40))
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
            }
            for key in Self.keys {
                rows.set(key, "new")
            }
            cluster.clock.advance(by: .seconds(10))
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
            }
            cluster.clock.advance(by: .seconds(10))
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(new)]")
            }
        }
    }

    @Test(arguments: [false, true]) func resultIsDiscardedIfItsInputChangesDuringTheBuild(isAbsent: Bool) async throws {
        try await withShops { cluster, shops in
            let lists = try await lists(cluster, shops)
            let products = shops.map(\.products)
            for key in Self.keys {
                rows.set(key, isAbsent ? nil : "old")
                let phase = Lock(0)
                async let first = lists[0].getOrLoad(key) {
                    let product = try await products[0].get(key)
                    phase.withLock { $0 = 1 }
                    try await eventually("the input has changed") { phase.withLock { $0 == 2 } }
                    try await ClusterClock.sleep(for: .milliseconds(50))
                    return product
                }
                try await eventually("the input was read") { phase.withLock { $0 == 1 } }
                rows.set(key, "new")
                await products[1].invalidate(key)
                phase.withLock { $0 = 2 }
                // This read begins after the invalidation, and while the first build is still running.
                #expect(try await lists[2].getOrLoad(key) { try await products[2].get(key) } == "new")
                #expect(try await first == (isAbsent ? nil : "old"))
                try await expect(lists, key, "new")
            }
        }
    }

    @Test func buildIgnoresAStaleNearCacheEntry() async throws {
        try await withShops { cluster, shops in
            let lists = try await lists(cluster, shops)
            let products = shops[0].products
            let key = products.untyped.descriptor.key(1.keyBytes)
            try await products.set(1, "new")
            let stale = FoundValue(
                bytes: .init(string: "stale"),
                stamp: cluster.peers[0].cluster.makeStamp(above: .zero),
                ttl: nil,
                source: .peer
            )
            _ = products.value(of: stale, key, token: products.untyped.nearCache.nearToken(key.hash))
            try await products.expect(1, "stale")
            #expect(try await lists[0].getOrLoad(1) { try await products.get(1) } == "new")
        }
    }

    @Test func absenceOfADerivedValueIsAnInput() async throws {
        try await withShops { cluster, shops in
            let peer = cluster.peers[0]
            let products = shops[0].products
            let options = CacheOptions.reloadable().with(absentFor: .seconds(600), dependsOn: [products])
            let names = peer.cache("names", key: Int.self, value: String.self, options: options) { try await products.get($0) }
            let titles = peer.cache("titles", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [names])) {
                try await names.get($0) ?? "none"
            }
            try await cluster.settle()
            for key in 500..<512 {
                try await titles.expect(key, "none")
                rows.set(key, "new")
                await shops[1].products.invalidate(key)
                try await titles.expect(key, "new")
            }
        }
    }

    @Test func standalonePeerStoresAndRemovesDerivedValues() async throws {
        let shop = Shop(try CachePeer.alone(), rows, builds: builds)
        try await shop.pages.expect(1, "[(old)]")
        rows.set(1, "new")
        try await shop.pages.expect(1, "[(old)]")
        await shop.products.invalidate(1)
        try await shop.pages.expect(1, "[(new)]")
        #expect(builds.queries == 2)
    }

    @Test func releasedStandalonePeerCompletesACancelledInvalidation() async throws {
        let shop = Shop(try CachePeer.alone(), rows)
        try await shop.pages.expect(1, "[(old)]")
        rows.set(1, "new")
        let task = Task {
            withUnsafeCurrentTask { $0?.cancel() }
            await shop.products.invalidate(1)
        }
        await task.value
        try await eventually("no removal is pending") { shop.products.untyped.fences.pendingRemovals.isIdle }
        try await shop.pages.expect(1, "[(new)]")
    }

    @Test func tagRemovalReachesValuesBuiltFromAnAbsence() async throws {
        try await withShops { _, shops in
            try await expect(shops.map(\.pages), 1, "[(old)]")
            for key in 500..<506 {
                try await expect(shops.map(\.pages), key, "[(none)]")
                rows.set(key, "new")
                await shops[key % 3].products.invalidate(tagged: "row:\(key)")
                try await expect(shops.map(\.pages), key, "[(new)]")
            }
            #expect(try await shops[0].pages.getIfPresent(1) == "[(old)]")
        }
    }

    enum AbsenceLifetime: CaseIterable {
        case absentFor
        case loadedTTL
        case closureTTL
        case unstored
    }

    @Test(arguments: AbsenceLifetime.allCases, [false, true])
    func derivedValueExpiresWithAnAbsence(kind: AbsenceLifetime, readsMany: Bool) async throws {
        try await withTestCluster(3) { [rows] cluster in
            let load = { @Sendable (id: Int) in
                let value = rows.query(500 + id)
                return Loaded(value, ttl: kind == .absentFor ? nil : .seconds(60), isStored: kind != .unstored || value != nil)
            }
            let options = CacheOptions.reloadable(ttl: .seconds(3600)).with(absentFor: kind == .absentFor ? .seconds(60) : .zero)
            let inputs = cluster.peers.map {
                $0.cache("names", key: Int.self, value: String.self, codec: .utf8, options: options) { id, _ in load(id) }
            }
            let names = inputs[0]
            let titles = cluster.peers[0].cache(
                "titles",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [names])
            ) { id in
                if kind == .closureTTL {
                    return try await names.getOrLoad(id) { _ in load(id) } ?? "none"
                }
                return try await (readsMany ? names.getMany([id])[id] : names.get(id)) ?? "none"
            }
            try await cluster.settle()
            // Half of the builds find a cached absence, and the others load it.
            for key in Self.keys where key.isMultiple(of: 2) {
                try await names.expect(key, nil)
            }
            cluster.clock.advance(by: .seconds(40))
            for key in Self.keys {
                try await titles.expect(key, "none")
                #expect(try await titles.getIfPresent(key) == (kind == .unstored ? nil : "none"))
                rows.set(500 + key, "new")
            }
            cluster.clock.advance(by: .seconds(20))
            for key in Self.keys {
                try await titles.expect(key, key.isMultiple(of: 2) || kind == .unstored ? "new" : "none")
            }
            cluster.clock.advance(by: .seconds(40))
            for key in Self.keys {
                try await titles.expect(key, "new")
            }
        }
    }

    enum UnknownLifetime: CaseIterable {
        case derivedAbsence
        case failedRead
        case unstoredByLoader
        case unstoredByClosure
    }

    @Test(arguments: UnknownLifetime.allCases) func valueIsNotStoredIfAnInputHasAnUnknownLifetime(kind: UnknownLifetime) async throws {
        try await withShops(CacheOptions.reloadable(ttl: .seconds(60))) { cluster, shops in
            let peer = cluster.peers[0]
            let products = shops[0].products
            let options = CacheOptions.reloadable(ttl: .seconds(60)).with(dependsOn: kind == .derivedAbsence ? [products] : [])
            let names = peer.cache("names", key: Int.self, value: String.self, codec: .utf8, options: options) { id, _ in
                if kind == .failedRead {
                    throw Outage()
                }
                return kind == .derivedAbsence ? Loaded(try await products.get(500 + id)) : Loaded("none", isStored: false)
            }
            let titles = peer.cache("titles", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [names])) { id in
                if kind == .unstoredByClosure {
                    return try await names.getOrLoad(id) { _ in Loaded("none", isStored: false) }
                }
                return (try? await names.get(id)) ?? "none"
            }
            try await cluster.settle()
            for key in Self.keys {
                try await titles.expect(key, "none")
                #expect(try await titles.getIfPresent(key) == nil)
            }
        }
    }

    @Test(arguments: [false, true]) func derivedValueExpiresWithAnInputWhoseTTLHasJitter(usesClosure: Bool) async throws {
        try await withTestCluster(3) { cluster in
            var options = CacheOptions.reloadable(ttl: .seconds(60)).with(nearFor: .zero)
            options.ttlJitter = 0.5
            let products = Shop.products(cluster.peers[0], rows, options)
            let lists = cluster.peers[0].cache(
                "lists",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [products])
            )
            try await cluster.settle()
            for key in 0..<30 {
                _ = try await lists.getOrLoad(key) {
                    usesClosure ? try await products.getOrLoad(key) { "old" } : try await products.get(key)
                }
            }
            for _ in 0..<12 {
                var expired: [Int] = []
                for key in 0..<30 where try await products.getIfPresent(key) == nil {
                    expired.append(key)
                }
                cluster.clock.advance(by: .seconds(5))
                #expect(try await lists.getMany(expired).isEmpty)
            }
        }
    }

    @Test func valueWithMoreInputsThanTagsDependsOnEveryKey() async throws {
        try await withShops { cluster, shops in
            let lists = try await lists(cluster, shops)
            for changed in [250, 399] {
                #expect(try await lists[0].getOrLoad(1) { "\(try await shops[0].products.getMany(0..<300).count)" } == "300")
                #expect(try await lists[1].getIfPresent(1) == "300")
                await shops[2].products.invalidate(changed)
                #expect(try await lists[1].getIfPresent(1) == nil)
            }
        }
    }

    @Test(arguments: [false, true], ["", " and more"]) func loaderThatReusesTheOldValueKeepsItsInputs(
        readsAgain: Bool,
        suffix: String
    )
        async throws
    {
        try await withShops(.reloadable().withoutTTL.with(nearFor: .seconds(600))) { cluster, shops in
            let products = shops[0].products
            let options = CacheOptions.reloadable(ttl: .seconds(10)).with(staleFor: .seconds(600), dependsOn: [products])
            let cache = cluster.peers[0].cache("reused", key: Int.self, value: String.self, options: options)
            try await cluster.settle()
            for key in Self.keys {
                _ = try await cache.getOrLoad(key) { try await products.getMany([key, 100])[key] }
                cluster.clock.advance(by: .seconds(11))
                _ = try await cache.getOrLoad(key) { old in
                    if readsAgain {
                        _ = try await products.get(100)
                    }
                    return Loaded(old.map { $0 + suffix }, tags: key < 6 ? nil : ["own"])
                }
                #expect(try await cache.getIfPresent(key) == "old" + suffix)
                await products.invalidate(key)
                #expect(try await cache.getIfPresent(key) == nil)
            }
        }
    }

    @Test(arguments: [CachePeerConfiguration.Role.peer, .observer])
    func writerNeedNotRegisterTheDependentCaches(role: CachePeerConfiguration.Role) async throws {
        try await withShops { cluster, shops in
            try await withRunningPeer(role, in: cluster) { _, products in
                for key in Self.keys {
                    try await expect(shops.map(\.pages), key, "[(old)]")
                    rows.set(key, "new")
                    await products.invalidate(key)
                    try await expect(shops.map(\.pages), key, "[(new)]")
                }
            }
        }
    }

    /// The members have registered the lists without the dependency, like an earlier version of the application.
    @Test(arguments: [CachePeerConfiguration.Role.peer, .observer], [false, true])
    func observerLearnsADependencyThatADeployAdds(builderRole: CachePeerConfiguration.Role, startsLater: Bool) async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let members = builderRole == .peer ? cluster.peers.dropFirst() : cluster.peers[...]
            for member in members {
                _ = member.cache("lists", key: Int.self, value: String.self, options: .reloadable())
            }
            try await cluster.settle()
            try await withRunningPeer(.observer, in: cluster) { observer, _ in
                try await withRunningPeer(.observer, in: cluster) { _, running in
                    // Open all connections now, because a new connection would announce the dependency.
                    try await running.removeAll()
                    let builder = builderRole == .peer ? cluster.peers[0] : observer
                    let products = Shop.products(builder, rows)
                    let lists = builder.cache(
                        "lists",
                        key: Int.self,
                        value: String.self,
                        options: .reloadable().with(dependsOn: [products])
                    )
                    try await ClusterClock.sleep(for: .seconds(1))
                    func check(_ writer: Strings) async throws {
                        _ = try await lists.getOrLoad(1) { try await products.get(1) }
                        #expect(try await lists.getIfPresent(1) == "old")
                        await writer.invalidate(1)
                        #expect(try await lists.getIfPresent(1) == nil)
                    }
                    guard startsLater else {
                        return try await check(running)
                    }
                    try await withRunningPeer(.observer, in: cluster) { try await check($1) }
                }
            }
        }
    }

    /// Runs another peer that has registered only the products.
    private func withRunningPeer(
        _ role: CachePeerConfiguration.Role,
        in cluster: TestCluster,
        _ body: (CachePeer, Strings) async throws -> Void
    ) async throws {
        let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) {
            $0.role = role
            $0.minimumPeers = 2
            $0.security = cluster.peers[0].configuration.security
        }
        let peer = try CachePeer(configuration: configuration)
        let products = Shop.products(peer, rows)
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await peer.run() }
            try await eventually("the peer is ready") { peer.readiness.isReady && peer.snapshot().memberCount >= 3 }
            try await body(peer, products)
        }
    }

    @Test func changesMadeBeforeADependencyIsKnownAreNotMissed() async throws {
        try await withTestCluster(2) { cluster in
            let products = cluster.peers.map { Shop.products($0, rows) }
            let lists = cluster.peers[0].cache(
                "lists",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [products[0]])
            )
            try await cluster.settle()
            _ = try await lists.getOrLoad(1) { try await products[0].get(1) }
            try await eventually("the list's cache is hosted") { cluster.peers[1].engine.caches["lists"] != nil }
            // This graph stands for a peer that has written a product and receives the announcement only afterwards.
            let late = DependencyGraph(cluster: cluster.peers[1].cluster, caches: cluster.peers[1].engine.caches) { _ in }
            #expect(!late.node("products").noteChange())
            #expect(try await lists.getIfPresent(1) == "old")
            late.add("lists", dependsOn: ["products"])
            try await eventually("the list is removed") { try await lists.getIfPresent(1) == nil }
        }
    }

    @Test func changesMadeBeforeAnIndirectDependencyIsKnownAreNotMissed() async throws {
        try await withShops { cluster, shops in
            try await shops[0].pages.expect(1, "[(old)]")
            let late = DependencyGraph(cluster: cluster.peers[1].cluster, caches: cluster.peers[1].engine.caches) { _ in }
            late.add("fragments", dependsOn: ["products"])
            #expect(late.node("products").noteChange())
            #expect(try await shops[0].pages.getIfPresent(1) == "[(old)]")
            late.add("pages", dependsOn: ["fragments"])
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(try await shops[0].pages.getIfPresent(1) == nil)
        }
    }

    @Test func removalIsRetriedWhileAPeerIsUnresponsive() async throws {
        try await withShops { cluster, shops in
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
            }
            let paused = cluster.peers[2]
            let startedAt = ClusterClock.monotonicNow
            try await cluster.pause(paused)
            for key in Self.keys {
                rows.set(key, "new")
            }
            await shops[0].products.invalidate(Array(Self.keys))
            #expect(ClusterClock.monotonicNow - startedAt < .milliseconds(2_600), "the call has one deadline")
            #expect(cluster.peers[0].snapshot().invalidationsWaiting > 0)
            try await cluster.resume(paused)
            try await eventually("the removals are confirmed") { cluster.peers[0].snapshot().invalidationsWaiting == 0 }
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(new)]")
            }
        }
    }

    @Test func derivedValuesSurviveARollingDeploy() async throws {
        try await withShops { cluster, shops in
            for key in Self.keys {
                try await shops[0].pages.expect(key, "[(old)]")
            }
            for old in cluster.peers {
                try await cluster.join()
                try await cluster.stop(old)
            }
            let shops = cluster.peers.map { Shop($0, rows) }
            rows.set(3, "new")
            await shops[0].products.invalidate(3)
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, key == 3 ? "[(new)]" : "[(old)]")
            }
            #expect(builds.queries == Self.keys.count + 1)
        }
    }

    @Test func invalidationOnTheOtherSideOfAPartitionReachesDerivedValues() async throws {
        try await withShops { cluster, shops in
            try await cluster.divide([cluster.peers[2]])
            for key in Self.keys {
                try await shops[0].products.expect(key, "old")
            }
            for key in Self.keys {
                rows.set(key, "new")
            }
            await shops[2].products.invalidate(Array(Self.keys))
            try await ClusterClock.sleep(for: .seconds(1))
            // These pages are newer than the removal of their tags, but are built from the old products.
            for key in Self.keys {
                try await shops[0].pages.expect(key, "[(old)]")
            }
            try await cluster.heal()
            for key in Self.keys {
                try await eventually("page \(key) is new") { try await shops[0].pages.get(key) == "[(new)]" }
            }
        }
    }

    @Test func cancelledInvalidationHidesDerivedValuesFromItsProcess() async throws {
        try await withShops { _, shops in
            for key in Self.keys {
                try await expect(shops.map(\.pages), key, "[(old)]")
                rows.set(key, "new")
                let task = Task { await shops[0].products.invalidate(key) }
                task.cancel()
                await task.value
                #expect(try await shops[0].pages.getIfPresent(key) != "[(old)]")
                try await eventually("the page is new") { try await shops[1].pages.get(key) == "[(new)]" }
            }
        }
    }

    @Test func valueBuiltFromALocalLoadIsNotStored() async throws {
        try await withShops { cluster, shops in
            let products = shops[0].products.untyped
            let paused = cluster.peers[2]
            let keys = (0..<400).filter { products.cluster.routing.owner(products.descriptor.hash($0.keyBytes)) == paused.cluster.me }
                .prefix(2)
            let lists = try await lists(cluster, shops)
            let own = (0..<400).filter { products.cluster.routing.isOwned(lists[0].untyped.descriptor.hash($0.keyBytes)) }
            try await shops[1].products.expect(keys[0], "old")
            try await cluster.pause(paused)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (key, list) in zip(keys, own) {
                    group.addTask {
                        let built = try await lists[0].getOrLoad(list) { try await shops[0].products.get(key) }
                        #expect(built == "old")
                        #expect(lists[0].peek(list) == nil)
                    }
                }
                try await group.waitForAll()
            }
        }
    }

    @Test func cycleBetweenTwoVersionsOfAnApplicationTerminates() async throws {
        try await withTestCluster(2) { cluster in
            var ends: [(input: Strings, dependent: Strings)] = []
            for (peer, names) in zip(cluster.peers, [("a", "b"), ("b", "a")]) {
                let input = peer.cache(names.0, key: Int.self, value: String.self, options: .reloadable())
                ends.append(
                    (input, peer.cache(names.1, key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [input])))
                )
            }
            try await cluster.settle()
            for (key, (input, dependent)) in ends.enumerated() {
                try await input.set(key, "old")
                #expect(try await dependent.getOrLoad(key + 10) { try await input.get(key) } == "old")
                try await input.set(key, "new")
                #expect(try await dependent.getOrLoad(key + 10) { try await input.get(key) } == "new")
            }
            #expect(cluster.peers.allSatisfy { $0.snapshot().invalidationsWaiting == 0 })
        }
    }

    @Test func onlyInputCachesSendTagRemovalsAndConcurrentWritersShareThem() async throws {
        try await withShops { cluster, shops in
            let peer = cluster.peers[0]
            let plain = peer.cache("plain", key: Int.self, value: String.self, options: .reloadable())
            try await cluster.settle()
            let version = peer.engine.store.tagLog.version
            await plain.invalidate(Array(0..<64))
            #expect(peer.engine.store.tagLog.version == version)
            await shops[0].products.invalidate(Array(0..<64))
            let records = peer.engine.store.tagLog.records(since: .zero)[shops[0].pages.untyped.index] ?? []
            #expect(records.count == 65)
            #expect(Set(records.map(\.clock)).count < 8)
        }
    }

    @Test func invalidDependenciesAreRejected() async throws {
        struct Name: NamedCache {
            let name: String
        }
        let invalid = [
            CacheOptions.reloadable().with(dependsOn: [Name(name: "c")]), CacheOptions.reloadable().with(dependsOn: [Name(name: "")]),
            CacheOptions.reloadable().with(dependsOn: (0...32).map { Name(name: "\($0)") }),
            CacheOptions.strict.with(dependsOn: [Name(name: "other")]),
        ]
        for options in invalid {
            let cache = try CachePeer.alone().cache("c", key: Int.self, value: String.self, options: options)
            let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
            #expect(error?.description.contains("dependsOn") == true)
        }
    }

    /// Writers and readers run on all peers, with slow builds, while every peer is replaced.
    @Test(arguments: Seeds.sweep(1...3)) func noDerivedValueIsStaleAfterAConfirmedInvalidation(seed: UInt64) async throws {
        let random = Lock(SeededRandom(seed: seed))
        let source = Lock([Int](repeating: 0, count: 6))
        let confirmed = Lock(source.withLock { $0 })
        @Sendable func pick(_ count: Int) -> Int {
            random.withLock { Int.random(in: 0..<count, using: &$0) }
        }
        @Sendable func pause() async throws {
            try await ClusterClock.sleep(for: .microseconds(pick(8_000)))
        }
        @Sendable func levels(_ peer: CachePeer) -> [Cache<Int, Int>] {
            var levels: [Cache<Int, Int>] = []
            for level in 0..<4 {
                let input = levels.last
                let options = CacheOptions.reloadable().with(dependsOn: input.map { [$0] } ?? [])
                let cache = peer.cache("level \(level)", key: Int.self, value: Int.self, options: options) { key in
                    let version =
                        if let input {
                            try await input.get(key)
                        } else {
                            source.withLock { Optional($0[key]) }
                        }
                    try await pause()
                    return version
                }
                levels.append(cache)
            }
            return levels
        }
        try await withTestCluster(3, prepare: { _ = levels($0) }) { cluster in
            let active = Lock(cluster.peers)
            let counts = Lock((reads: 0, confirmed: 0))
            for old in cluster.peers {
                let isRunning = Lock(true)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    active.withLock { $0.removeAll { $0 === old } }
                    for worker in 0..<6 {
                        group.addTask { @Sendable in
                            while isRunning.withLock({ $0 }) {
                                let peer = active.withLock { $0[pick($0.count)] }
                                let caches = levels(peer)
                                let key = pick(6)
                                if worker == 0 {
                                    let version = source.withLock { versions in
                                        versions[key] += 1
                                        return versions[key]
                                    }
                                    await caches[0].invalidate(key)
                                    guard peer.snapshot().invalidationsWaiting == 0 else { continue }
                                    confirmed.withLock { $0[key] = version }
                                    counts.withLock { $0.confirmed += 1 }
                                } else {
                                    let minimum = confirmed.withLock { $0[key] }
                                    let version = try await caches[1 + pick(3)].get(key)
                                    #expect(version ?? -1 >= minimum, "PEERCACHE_SEED=\(seed)")
                                    counts.withLock { $0.reads += 1 }
                                }
                                try await pause()
                            }
                        }
                    }
                    let new = try await cluster.join()
                    active.withLock { $0.append(new) }
                    try await cluster.stop(old)
                    try await ClusterClock.sleep(for: .milliseconds(300))
                    isRunning.withLock { $0 = false }
                    try await group.waitForAll()
                }
            }
            #expect(counts.withLock { $0.reads > 500 }, "\(counts.withLock { $0 })")
            #expect(counts.withLock { $0.confirmed > 50 }, "\(counts.withLock { $0 })")
        }
    }
}
