import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests releases that add a field or shorten the `ttl`, but keep the cache's version.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ForgottenVersionTests {
    /// Reads an account, and returns the release whose loader has produced it.
    typealias Reader = @Sendable (Int) async throws -> Int?

    enum Change: CaseIterable {
        case addedField
        case shortenedTTL
        case addedTTL

        var oldOptions: CacheOptions { self == .addedTTL ? CacheOptions.reloadable().withoutTTL : .reloadable(ttl: .hours(2)) }
        var newTTL: Duration { self == .addedField ? .hours(2) : .hours(1) }
    }

    /// The first keys have no address, so the first values that an instance sees do not reveal that type.
    private static let keys = Array(0..<24)
    private static let firstKeyWithAddress = 20

    // Local types have the same name in all functions, so these stand for the same types in two releases.

    private static func accounts(on peer: CachePeer, release: Int, options: CacheOptions) -> Reader {
        struct Address: Codable {
            var city = "Oslo"
        }
        struct Account: Codable {
            let release: Int
            let addresses: [Address]
        }
        let cache = peer.cache("accounts", key: Int.self, value: Account.self, options: options)
        return { key in
            try await cache.getOrLoad(key) { Account(release: release, addresses: key < firstKeyWithAddress ? [] : [Address()]) }?.release
        }
    }

    private static func accountsWithAddedField(on peer: CachePeer, release: Int, options: CacheOptions) -> Reader {
        struct Address: Codable {
            var city = "Oslo"
            var street: String?
        }
        struct Account: Codable {
            let release: Int
            let addresses: [Address]
        }
        let cache = peer.cache("accounts", key: Int.self, value: Account.self, options: options)
        return { key in
            try await cache.getOrLoad(key) { Account(release: release, addresses: key < firstKeyWithAddress ? [] : [Address()]) }?.release
        }
    }

    private static func oldAccounts(on peer: CachePeer, before change: Change) -> Reader {
        accounts(on: peer, release: 1, options: change.oldOptions)
    }

    private static func newAccounts(on peer: CachePeer, after change: Change) -> Reader {
        let register = change == .addedField ? accountsWithAddedField : accounts
        return register(peer, 2, .reloadable(ttl: change.newTTL))
    }

    private func releases(readBy reader: Reader) async throws -> Set<Int?> {
        var releases: Set<Int?> = []
        for key in Self.keys {
            releases.insert(try await reader(key))
        }
        return releases
    }

    /// Lets the announcements and the closed connections reach all peers.
    private func pause() async throws {
        try await ClusterClock.sleep(for: .milliseconds(300))
    }

    /// Replaces the peers one by one, and returns the readers of the new ones.
    private func deploy(to cluster: TestCluster, _ register: (CachePeer) -> Reader) async throws -> [Reader] {
        var readers: [Reader] = []
        for old in cluster.peers {
            readers.append(register(try await cluster.join()))
            try await pause()
            try await cluster.stop(old)
        }
        try await pause()
        return readers
    }

    @Test(arguments: Change.allCases, [1, 2])
    func rollingDeployDropsTheOldValues(change: Change, count: Int) async throws {
        try await withTestCluster(count) { cluster in
            let olds = cluster.peers.map { Self.oldAccounts(on: $0, before: change) }
            #expect(try await releases(readBy: olds[0]) == [1])
            for new in try await deploy(to: cluster, { Self.newAccounts(on: $0, after: change) }) {
                #expect(try await releases(readBy: new) == [2])
            }
        }
    }

    @Test(arguments: [Duration.hours(1), .hours(2)]) func unchangedCacheAndLongerTTLStayWarm(newTTL: Duration) async throws {
        try await withTestCluster(2) { cluster in
            let olds = cluster.peers.map { Self.accounts(on: $0, release: 1, options: .reloadable(ttl: .hours(1))) }
            #expect(try await releases(readBy: olds[0]) == [1])
            let news = try await deploy(to: cluster) { Self.accounts(on: $0, release: 2, options: .reloadable(ttl: newTTL)) }
            #expect(try await releases(readBy: news[0]) == [1])
        }
    }

    @Test func releaseThatLoadsNothingStillStandsForItsPredecessorsValues() async throws {
        try await withTestCluster(1) { cluster in
            _ = try await releases(readBy: Self.oldAccounts(on: cluster.peers[0], before: .addedField))
            _ = try await deploy(to: cluster) { Self.oldAccounts(on: $0, before: .addedField) }
            let news = try await deploy(to: cluster) { Self.newAccounts(on: $0, after: .addedField) }
            #expect(try await releases(readBy: news[0]) == [2])
        }
    }

    @Test(arguments: [false, true]) func nearCacheAndTierLoseTheValuesOfACrashedInstance(hasTier: Bool) async throws {
        let store = MemoryTierStore()
        try await withTestCluster(3, configure: { $0.tier = hasTier ? .store(store) : nil }) { cluster in
            let old = Self.oldAccounts(on: cluster.peers[0], before: .addedField)
            let news = cluster.peers[1...].map { Self.newAccounts(on: $0, after: .addedField) }
            try await cluster.settle()
            _ = try await releases(readBy: old)
            for new in news + news {
                _ = try await releases(readBy: new)
            }
            try await pause()
            try await cluster.kill(cluster.peers[0])
            try await pause()
            for new in news {
                #expect(try await releases(readBy: new) == [2])
            }
        }
    }

    @Test func rollbackDropsTheValuesOfTheCanary() async throws {
        try await withTestCluster(3) { cluster in
            let olds = cluster.peers.prefix(2).map { Self.oldAccounts(on: $0, before: .addedField) }
            let canary = Self.newAccounts(on: cluster.peers[2], after: .addedField)
            try await cluster.settle()
            #expect(try await releases(readBy: canary) == [2])
            try await pause()
            try await cluster.stop(cluster.peers[2])
            try await pause()
            #expect(try await releases(readBy: olds[0]) == [1])
        }
    }

    @Test func cacheThatIsRegisteredAfterTheDeployDropsTheOldValues() async throws {
        try await withTestCluster(2) { cluster in
            let old = Self.oldAccounts(on: cluster.peers[0], before: .addedField)
            try await cluster.waitForCaches(1)
            _ = try await releases(readBy: old)
            try await pause()
            try await cluster.stop(cluster.peers[0])
            try await pause()
            #expect(try await releases(readBy: Self.newAccounts(on: cluster.peers[0], after: .addedField)) == [2])
        }
    }

    @Test(arguments: Change.allCases) func hostsDropTheValuesOfAnObserversOldRelease(change: Change) async throws {
        try await withTestCluster(2) { cluster in
            try await cluster.withObserver { observer in
                #expect(try await releases(readBy: Self.oldAccounts(on: observer, before: change)) == [1])
                try await pause()
                await observer.stop()
            }
            try await pause()
            try await cluster.withObserver { observer in
                let found = try await releases(readBy: Self.newAccounts(on: observer, after: change))
                #expect(found == [2])
            }
        }
    }

    @Test func commandThatStoresNothingLeavesTheCacheWarm() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let catalog = Catalog()
            let products = catalog.products(on: peer, release: 0, options: .reloadable(ttl: .hours(1)))
            try await products.expectCurrentValues()
            try await cluster.withObserver { observer in
                await observer.cache("products", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(2))).invalidate(0)
                try await pause()
                await observer.stop()
            }
            try await pause()
            try await products.expectCurrentValues()
            #expect(catalog.loadCount == Catalog.keys.count + 1)
        }
    }

    @Test(arguments: Change.allCases) func tierKeepsARestartWarmButNoChangedRelease(change: Change) async throws {
        let store = MemoryTierStore()
        func releasesAfterRestart(_ register: (CachePeer) -> Reader) async throws -> Set<Int?> {
            try await withTestCluster(1, configure: { $0.tier = .store(store) }) { cluster in
                let found = try await releases(readBy: register(cluster.peers[0]))
                try await ClusterClock.sleep(for: .seconds(3))
                return found
            }
        }
        #expect(try await releasesAfterRestart { Self.oldAccounts(on: $0, before: change) } == [1])
        #expect(try await releasesAfterRestart { Self.accounts(on: $0, release: 3, options: change.oldOptions) } == [1])
        #expect(try await releasesAfterRestart { Self.newAccounts(on: $0, after: change) } == [2])
    }

    @Test func hostReturnsToTheFormatOfTheReleaseThatOutlastsACanary() async throws {
        try await withTestCluster(3) { cluster in
            let host = cluster.peers[0]
            func fingerprint(on peer: CachePeer) -> UInt32? {
                peer.engine.caches["accounts"]?.descriptor.recordFingerprint
            }
            for (index, register) in [(1, Self.accounts), (2, Self.accountsWithAddedField)] {
                let peer = cluster.peers[index]
                let reader = register(peer, index, .reloadable())
                try await cluster.settle()
                _ = try await reader(index)
                try await pause()
                #expect(fingerprint(on: host) == fingerprint(on: peer))
            }
            try await cluster.stop(cluster.peers[2])
            try await pause()
            #expect(fingerprint(on: host) == fingerprint(on: cluster.peers[1]))
        }
    }

    @Test func strictCacheThatIsRegisteredAfterTheAnnouncementDropsTheOldValues() async throws {
        @Sendable func register(on peer: CachePeer, ttl: Duration, release: Int) -> Cache<Int, Int> {
            peer.cache("stock", key: Int.self, value: Int.self, options: .strict(ttl: ttl)) { _ in release }
        }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let old = register(on: cluster.peers[0], ttl: .hours(2), release: 1)
            try await pause()
            let news = cluster.peers[1...].map { register(on: $0, ttl: .hours(1), release: 2) }
            try await cluster.settle()
            try await old.set(1, 1)
            try await cluster.stop(cluster.peers[0])
            try await pause()
            try await news[0].expect(1, 2)
        }
    }

    private func storeOldProfile(in store: CodableStore) async throws {
        struct Profile: Codable {
            var name = "Ada"
        }
        try await store.set("profile", Profile())
    }

    private func hasProfile(in store: CodableStore) async throws -> Bool {
        struct Profile: Codable {
            var name: String
        }
        return try await store.get("profile", as: Profile.self) != nil
    }

    private func hasProfileWithAddedField(in store: CodableStore) async throws -> Bool {
        struct Profile: Codable {
            var name: String
            var isBanned: Bool?
        }
        return try await store.get("profile", as: Profile.self) != nil
    }

    @Test(arguments: [false, true]) func storeIsEmptiedBeforeItsFirstReadOfAChangedType(addsField: Bool) async throws {
        try await withTestCluster(2) { cluster in
            let stores = cluster.peers.map { CodableStore($0) }
            try await cluster.settle()
            try await storeOldProfile(in: stores[0])
            try await pause()
            try await cluster.stop(cluster.peers[0])
            try await pause()
            let isFound = addsField ? try await hasProfileWithAddedField(in: stores[1]) : try await hasProfile(in: stores[1])
            #expect(isFound == !addsField)
        }
    }

    @Test func cacheOnlyValuesSurviveAShortenedTTL() async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers[0].cache("carts", key: Int.self, value: String.self, options: .cacheOnly(ttl: .hours(2)))
            let new = cluster.peers[1].cache("carts", key: Int.self, value: String.self, options: .cacheOnly(ttl: .hours(1)))
            try await cluster.settle()
            try await old.set(1, "tea")
            try await pause()
            try await cluster.stop(cluster.peers[0])
            try await pause()
            try await new.expect(1, "tea")
        }
    }
}
