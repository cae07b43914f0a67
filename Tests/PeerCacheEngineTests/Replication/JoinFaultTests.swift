import PeerCacheCore
import PeerCacheStore
import PeerCacheTestRuntime
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that no session, increment or invalidation is lost when a peer joins. During the tests, values expire, an owner stalls, or
/// discovery responds late.
@Suite(.simulated, .timeLimit(.minutes(3))) struct JoinFaultTests {
    private static let sessionKeys = Array(0..<200)

    private static func sessions(_ peer: CachePeer) -> Cache<Int, Int> {
        let options = CacheOptions.cacheOnly().with(nearFor: .zero)
        return peer.cache("sessions", key: Int.self, value: Int.self, options: options)
    }

    private static func expiring(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("expiring", key: Int.self, value: Int.self, options: .reloadable(ttl: .seconds(60)).with(copies: 3, nearFor: .zero))
    }

    private static func entries(_ keys: some Sequence<Int>, _ value: Int) -> [Int: Int] {
        Dictionary(uniqueKeysWithValues: keys.map { ($0, value) })
    }

    private static func increment(_ key: Int, at peer: CachePeer) async throws -> Int {
        try await sessions(peer).update(key) { count in
            let next = (count ?? 0) + 1
            count = next
            return next
        }
    }

    // MARK: Expiry in another cache

    /// Returns keys of the expiring cache that fall into the same buckets as the sessions. Keys in the same bucket share an eviction
    /// watermark.
    private func collidingKeys(at peer: CachePeer) -> [Int] {
        let sessions = Self.sessions(peer).untyped
        let expiring = Self.expiring(peer).untyped
        let buckets = Set(Self.sessionKeys.map { BucketIndex(hash: sessions.descriptor.hash($0.keyBytes)) })
        return Array((0...).lazy.filter { buckets.contains(BucketIndex(hash: expiring.descriptor.hash($0.keyBytes))) }.prefix(100))
    }

    private func writeAndExpire(_ keys: [Int], in cluster: TestCluster) async throws {
        try await Self.expiring(cluster.peers[0]).setMany(Self.entries(keys, 0))
        try await eventually("the values have expired") {
            // A replica restarts the time to live if it receives a value late, so the clock may have to advance more than once.
            cluster.clock.advance(by: .seconds(61))
            try await ClusterClock.sleep(for: .milliseconds(100))
            return cluster.peers.allSatisfy { $0.snapshot().caches["expiring"]?.entries == 0 }
        }
    }

    private func expectAllSessions(in cluster: TestCluster) async throws {
        for peer in cluster.peers {
            #expect(try await Self.sessions(peer).getMany(Self.sessionKeys).count == Self.sessionKeys.count)
        }
        try await eventually("every session has three copies") {
            cluster.peers.reduce(0) { $0 + ($1.snapshot().caches["sessions"]?.entries ?? 0) } == 3 * Self.sessionKeys.count
        }
    }

    @Test func replacingPeersAfterExpiryInAnotherCacheLosesNoSession() async throws {
        @Sendable func register(_ peer: CachePeer) {
            _ = (Self.sessions(peer), Self.expiring(peer))
            // Also register a strict cache. Strict caches have their own transfers, but they share the eviction watermarks with the other
            // caches.
            _ = peer.cache("strict", key: Int.self, value: Int.self, options: .strict)
        }
        try await withTestCluster(
            3,
            configure: {
                $0.minimumPeers = 1
                $0.failureDetection = .standard
            },
            prepare: register
        ) { cluster in
            let first = cluster.peers[0]
            let keys = collidingKeys(at: first)
            try await Self.sessions(first).setMany(Self.entries(Self.sessionKeys, 1))
            try await writeAndExpire(keys, in: cluster)
            let bucket = BucketIndex(hash: Self.expiring(first).untyped.descriptor.hash(keys[0].keyBytes))
            try #require(first.engine.store.watermark(of: bucket) > .zero, "the expiry has raised the watermark")

            try await cluster.join()
            try await expectAllSessions(in: cluster)
            try await cluster.stop(first)
            try await expectAllSessions(in: cluster)
            try await cluster.join()
            try await expectAllSessions(in: cluster)
        }
    }

    @Test func expiryInAnotherCacheDuringTransferLosesNoSession() async throws {
        try await withTestCluster(2) {
            $0.transferRate = .bytes(65_536)
            $0.failureDetection = .standard
        } prepare: {
            _ = (
                Self.sessions($0), Self.expiring($0),
                $0.cache("ballast", key: Int.self, value: [UInt8].self, options: .reloadable().with(copies: 3))
            )
        } _: { cluster in
            let first = cluster.peers[0]
            let keys = collidingKeys(at: first)
            try await Self.sessions(first).setMany(Self.entries(Self.sessionKeys, 1))
            // These values make the transfer last for several seconds.
            let ballast = first.cache("ballast", key: Int.self, value: [UInt8].self, options: .reloadable().with(copies: 3))
            for key in 0..<256 {
                try await ballast.set(key, Array(repeating: 0, count: 1_024))
            }

            async let joined = cluster.join()
            try await eventually("the new peer is a member") { cluster.peers.allSatisfy { $0.snapshot().memberCount == 3 } }
            repeat {
                try await writeAndExpire(keys, in: cluster)
            } while !cluster.peers[2].readiness.isReady
            _ = try await joined
            try await expectAllSessions(in: cluster)
        }
    }

    // MARK: A stalled owner

    /// Increments the counters concurrently, and returns each outcome.
    private static func increment(_ keys: [Int], at peer: CachePeer) async -> [(key: Int, result: Result<Int, any Error>)] {
        await withTaskGroup(of: (key: Int, result: Result<Int, any Error>).self) { group in
            for key in keys {
                group.addTask {
                    do {
                        return (key, .success(try await increment(key, at: peer)))
                    } catch {
                        return (key, .failure(error))
                    }
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    @Test func joinWhileOwnerIsStalledLosesNoIncrement() async throws {
        try await withTestCluster(3) {
            $0.requestTimeout = .seconds(1)
            $0.failureDetection = .standard
        } prepare: {
            _ = Self.sessions($0)
        } _: { cluster in
            let owner = cluster.peers[0]
            let other = cluster.peers[1]
            let cache = Self.sessions(owner).untyped
            let routing = owner.cluster.table.routing
            let candidates = Array((0...).lazy.filter { routing.isOwned(cache.descriptor.hash($0.keyBytes)) }.prefix(100))
            try await Self.sessions(other).setMany(Self.entries(candidates, 0))
            try await cluster.pause(owner)
            async let joined = cluster.join()
            try await eventually("the new peer is a member") {
                cluster.peers.count == 4 && other.membersPresent.ids.contains(cluster.peers[3].id)
            }
            let newcomer = cluster.peers[3]
            func movedKeys() -> [Int] {
                candidates.filter { other.cluster.table.routing.owner(cache.descriptor.hash($0.keyBytes)) == newcomer.cluster.me }
            }
            try await eventually("the new peer owns some of the counters") { !movedKeys().isEmpty }
            let keys = movedKeys()

            // Both the paused owner and the new peer now believe that they own the keys. Only the owner's event loop is paused, so calls
            // made on the owner still run.
            var outcomes = await Self.increment(keys, at: other)
            async let stale = Self.increment(keys, at: owner)
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await cluster.resume(owner)
            outcomes += await stale
            _ = try await joined

            for key in keys {
                var results: [Int] = []
                var indeterminate = 0
                for outcome in outcomes where outcome.key == key {
                    do {
                        results.append(try outcome.result.get())
                    } catch let error as PeerCacheError {
                        #expect([.peerUnreachable, .indeterminate].contains(error.code))
                        if error.code == .indeterminate {
                            indeterminate += 1
                        }
                    }
                }
                let count = try await Self.increment(key, at: other)
                results.append(count)
                #expect(Set(results).count == results.count, "counter \(key) returned \(results)")
                #expect((results.count...results.count + indeterminate).contains(count), "counter \(key) returned \(results)")
            }
        }
    }

    // MARK: Late discovery

    /// A discovery source that throws or returns no addresses until the test provides the addresses.
    private final class LateDiscovery: PeerDiscovery {
        struct Unavailable: Error {}

        let addresses = Lock<[String]?>(nil)
        private let fails: Bool

        init(fails: Bool) {
            self.fails = fails
        }

        func peers() async throws -> [String] {
            if let known = addresses.withLock(\.self) {
                return known
            }
            if fails {
                throw Unavailable()
            }
            return []
        }
    }

    /// Runs `body` with a new peer that has not found the cluster. `body` calls its second argument to let the peer join.
    private func withStartingPeer(
        joining cluster: [CachePeer],
        discoveryFails: Bool,
        clock: ClusterClock = ClusterClock(),
        prepare: (CachePeer) -> Void,
        _ body: (CachePeer, () async throws -> Void) async throws -> Void
    ) async throws {
        let discovery = LateDiscovery(fails: discoveryFails)
        let peer = try CachePeer(
            configuration: testConfiguration {
                $0.discovery = .custom(discovery)
                $0.requestTimeout = .seconds(1)
            },
            me: .random(),
            clock: clock
        )
        prepare(peer)
        try await withGracefulShutdown(peer) {
            try await eventually("the new peer has started") { discoveryFails ? peer.address != nil : peer.readiness.isReady }
            try await body(peer) {
                discovery.addresses.withLock { $0 = cluster.compactMap(\.address) }
                try await eventually("all peers agree and are ready", seconds: 60) {
                    (cluster + [peer]).allSatisfy { $0.snapshot().memberCount == cluster.count + 1 && $0.readiness.isReady }
                }
            }
        }
    }

    @Test(arguments: [Duration.zero, .seconds(60)]) func searchingPeerRejectsUpdatesAndLogouts(after outage: Duration) async throws {
        try await withCluster(of: 1) { peers in
            try await Self.sessions(peers[0]).setMany([1: 5, 2: 5])
            try await withStartingPeer(joining: peers, discoveryFails: true, prepare: { _ = Self.sessions($0) }) { starting, join in
                try await ClusterClock.sleep(for: outage)
                let sessions = Self.sessions(starting)
                async let read = expectError(.peerUnreachable) { _ = try await sessions.get(1) }
                async let update = expectError(.peerUnreachable) { _ = try await Self.increment(1, at: starting) }
                async let logout = expectError(.peerUnreachable) { try await sessions.remove(2) }
                _ = try await (read, update, logout)

                try await join()
                #expect(try await sessions.getMany([1, 2]) == [1: 5, 2: 5], "the rejected calls had no effect")
            }
        }
    }

    @Test(arguments: [true, false]) func invalidationsOfStartingPeerReachCluster(discoveryFails: Bool) async throws {
        func rows(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in "new" }
        }
        try await withCluster(of: 2) { peers in
            let established = peers.map(rows)[0]
            let byKey = Array(0..<30)
            let byTag = Array(30..<60)
            let untouched = Array(60..<90)
            for key in byKey + untouched {
                try await established.set(key, "old")
            }
            for key in byTag {
                try await established.set(key, "old", tags: ["changed"])
            }
            try await withStartingPeer(joining: peers, discoveryFails: discoveryFails, prepare: { _ = rows($0) }) { starting, join in
                await rows(starting).invalidate(byKey[0])
                await rows(starting).invalidate(Array(byKey.dropFirst()))
                await rows(starting).invalidate(tagged: "changed")

                try await join()
                for cache in [established, rows(starting)] {
                    try await eventually("the keys are invalidated") { try await Set(cache.getMany(byKey).values) == ["new"] }
                    try await eventually("the tag is invalidated") { try await Set(cache.getMany(byTag).values) == ["new"] }
                    #expect(try await Set(cache.getMany(untouched).values) == ["old"])
                }
            }
        }
    }

    // MARK: Merges with different clocks

    enum Invalidation: CaseIterable {
        case keys
        case tag
        case all

        func run(on cache: Cache<Int, String>) async {
            switch self {
            case .keys:
                await cache.invalidate(JoinFaultTests.rowKeys)
            case .tag:
                await cache.invalidate(tagged: "changed")
            case .all:
                await cache.invalidateAll()
            }
        }
    }

    enum Side: CaseIterable {
        case established
        case younger
    }

    private static let rowKeys = Array(0..<30)

    /// Runs `body` with two peers that have not met. The clock of the first one, which is on the given side, is five seconds behind.
    private func withSeparatePeers(
        slowSide: Side,
        prepare: (CachePeer) -> Void,
        _ body: @escaping (_ slow: CachePeer, _ fast: CachePeer, _ merge: () async throws -> Void) async throws -> Void
    ) async throws {
        try await withCluster(of: 1) { peers in
            prepare(peers[0])
            // The second peer must be the younger one by either clock.
            try await ClusterClock.sleep(for: .seconds(20))
            let skew = TimeSpan.seconds(5)
            let clock = ClusterClock(wall: { slowSide == .younger ? ClusterClock.wallNow - skew : ClusterClock.wallNow + skew })
            try await withStartingPeer(joining: peers, discoveryFails: false, clock: clock, prepare: prepare) { younger, merge in
                switch slowSide {
                case .established:
                    try await body(peers[0], younger, merge)
                case .younger:
                    try await body(younger, peers[0], merge)
                }
            }
        }
    }

    @Test(arguments: Invalidation.allCases, Side.allCases)
    func invalidationFromSlowerClockSurvivesMerge(invalidation: Invalidation, slowSide: Side) async throws {
        func rows(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in "new" }
        }
        try await withSeparatePeers(slowSide: slowSide, prepare: { _ = rows($0) }) { slow, fast, merge in
            for key in Self.rowKeys {
                try await rows(fast).set(key, "old", tags: ["changed"])
            }
            await invalidation.run(on: rows(slow))

            try await merge()
            #expect(try await Set(rows(slow).getMany(Self.rowKeys).values) == ["new"])
            try await eventually("no invalidation is pending") { slow.engine.pendingRemovals.isIdle }
            #expect(try await Set(rows(fast).getMany(Self.rowKeys).values) == ["new"])
        }
    }

    @Test(arguments: Invalidation.allCases, Side.allCases)
    func mergeKeepsCacheOnlyValuesThatFollowAnInvalidation(invalidation: Invalidation, slowSide: Side) async throws {
        func carts(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
        }
        try await withSeparatePeers(slowSide: slowSide, prepare: { _ = carts($0) }) { slow, fast, merge in
            await invalidation.run(on: carts(slow))
            for key in Self.rowKeys {
                try await carts(slow).set(key, "written", tags: ["changed"])
            }

            try await merge()
            try await eventually("no invalidation is pending") { slow.engine.pendingRemovals.isIdle }
            #expect(try await carts(fast).getMany(Self.rowKeys).count == Self.rowKeys.count)
        }
    }

    /// The younger side cannot tell from such a caller's start time that it belongs to an older group.
    @Test func callerThatStartedDuringPartitionReadsNoInvalidatedValueWhileMerging() async throws {
        @Sendable func rows(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in "new" }
        }
        let runtime = try #require(CurrentRuntime.simulated as? TestRuntime)
        try await withTestCluster(3, prepare: { _ = rows($0) }) { cluster in
            let younger = cluster.peers[2]
            try await cluster.divide([younger])
            try await waitUntilResumed([younger])
            try await ClusterClock.sleep(for: .seconds(1))
            let caller = try await cluster.join()
            for key in Self.rowKeys {
                try await rows(younger).set(key, "old")
                await rows(caller).invalidate(key)
            }

            runtime.setNetworkLatency(.milliseconds(5))
            async let healing: Void = cluster.heal()
            let youngerID = younger.cluster.me
            _ = await caller.cluster.changes.wait { caller.cluster.routing.placement.index(of: youngerID) != nil }
            let values = try await rows(caller).getMany(Self.rowKeys).values
            #expect(Set(values) == ["new"])
            try await healing
        }
    }

    enum Removal: CaseIterable {
        case keys
        case tag
        case all

        func run(on cache: Cache<Int, Int>) async throws {
            switch self {
            case .keys:
                try await cache.removeMany(JoinFaultTests.rowKeys)
            case .tag:
                try await cache.removeAll(tagged: "user")
            case .all:
                try await cache.removeAll()
            }
        }
    }

    private static func logIn(at peer: CachePeer) async throws {
        for key in rowKeys {
            try await sessions(peer).set(key, 1, tags: ["user"])
        }
    }

    /// Returns how many sessions each peer reads, once no removal is pending.
    private static func sessionCounts(at peers: [CachePeer]) async throws -> [Int] {
        try await ClusterClock.sleep(for: .seconds(1))
        try await eventually("no removal is pending") { peers.allSatisfy { $0.engine.pendingRemovals.isIdle } }
        var counts: [Int] = []
        for peer in peers {
            let found = try await sessions(peer).getMany(rowKeys)
            counts.append(found.count)
        }
        return counts
    }

    @Test(arguments: Removal.allCases, Side.allCases)
    func removalWinsAgainstLaterWriteOfOtherSide(removal: Removal, slowSide: Side) async throws {
        try await withSeparatePeers(slowSide: slowSide, prepare: { _ = Self.sessions($0) }) { slow, fast, merge in
            try await removal.run(on: Self.sessions(slow))
            try await Self.logIn(at: fast)

            try await merge()
            #expect(try await Self.sessionCounts(at: [slow, fast]) == [0, 0])
            try await Self.logIn(at: fast)
            #expect(try await Self.sessionCounts(at: [slow, fast]) == [Self.rowKeys.count, Self.rowKeys.count])
        }
    }

    @Test(arguments: [Removal.tag, .all]) func establishedSideKeepsWhatItWroteAfterItsRemoval(removal: Removal) async throws {
        try await withSeparatePeers(slowSide: .established, prepare: { _ = Self.sessions($0) }) { established, younger, merge in
            try await removal.run(on: Self.sessions(established))
            try await Self.logIn(at: established)
            try await Self.logIn(at: younger)

            try await merge()
            #expect(try await Self.sessionCounts(at: [established, younger]) == [Self.rowKeys.count, Self.rowKeys.count])
        }
    }

    @Test(arguments: [Removal.tag, .all]) func removalWinsIfBothSidesContinuedAsTheMajority(removal: Removal) async throws {
        try await withTestCluster(2, prepare: { _ = Self.sessions($0) }) { cluster in
            try await ClusterClock.sleep(for: .seconds(1))
            try await cluster.divide([cluster.peers[1]])
            try await removal.run(on: Self.sessions(cluster.peers[0]))
            try await ClusterClock.sleep(for: .seconds(1))
            try await Self.logIn(at: cluster.peers[1])

            try await cluster.heal()
            #expect(try await Self.sessionCounts(at: cluster.peers) == [0, 0])
        }
    }

    @Test func unfinishedClearOfCutOffPeerSparesLaterWrites() async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { Self.sessions($0) }
            try await cluster.settle()
            let cutOff = cluster.peers[0]
            try cluster.setLinks(of: [cutOff], areBlocked: true)
            try await eventually("the majority has replaced the peer", seconds: 180) {
                cluster.peers.dropFirst().allSatisfy { $0.cluster.routing.view?.member(cutOff.cluster.me)?.status == .dead }
            }
            caches[0].untyped.bulkRemover.clearLocally(upTo: cutOff.cluster.makeStamp(above: .zero))
            try await ClusterClock.sleep(for: .seconds(2))
            try await Self.logIn(at: cluster.peers[1])

            try cluster.setLinks(of: [cutOff], areBlocked: false)
            try await cluster.settle()
            #expect(try await Self.sessionCounts(at: [cluster.peers[1]]) == [Self.rowKeys.count])
        }
    }

    @Test(arguments: [Removal.tag, .all]) func removalFromBeforeLonePeerStartedSparesItsValues(removal: Removal) async throws {
        try await withCluster(of: 1) { peers in
            try await removal.run(on: Self.sessions(peers[0]))
            try await ClusterClock.sleep(for: .seconds(20))
            try await withStartingPeer(joining: peers, discoveryFails: false, prepare: { _ = Self.sessions($0) }) { lone, merge in
                try await Self.logIn(at: lone)

                try await merge()
                #expect(try await Self.sessionCounts(at: peers) == [Self.rowKeys.count])
            }
        }
    }

    @Test func logoutSurvivesRestartOfPeerWhoseClockIsAhead() async throws {
        func register(_ peer: CachePeer) {
            _ = Self.sessions(peer)
        }
        try await withCluster(of: 2) { peers in
            register(peers[1])
            try await Self.logIn(at: peers[0])
            let clock = ClusterClock(wall: { ClusterClock.wallNow + TimeSpan.seconds(60) })
            try await withStartingPeer(joining: peers, discoveryFails: false, clock: clock, prepare: register) { ahead, merge in
                let firstID = ahead.cluster.me
                try await Self.sessions(ahead).removeMany(Self.rowKeys.dropFirst())

                try await merge()
                try #require(ahead.cluster.me != firstID)
                #expect(try await Self.sessionCounts(at: [ahead, peers[0]]) == [1, 1])
            }
        }
    }

    @Test(arguments: [Removal.tag, .all]) func bulkRemovalSurvivesRestartOfPeerWhoseClockIsAhead(removal: Removal) async throws {
        func register(_ peer: CachePeer) {
            _ = Self.sessions(peer)
        }
        try await withCluster(of: 2) { peers in
            register(peers[1])
            try await Self.logIn(at: peers[0])
            let clock = ClusterClock(wall: { ClusterClock.wallNow + TimeSpan.seconds(60) })
            try await withStartingPeer(joining: peers, discoveryFails: false, clock: clock, prepare: register) { ahead, merge in
                try await removal.run(on: Self.sessions(ahead))

                try await merge()
                #expect(try await Self.sessionCounts(at: [ahead, peers[0]]) == [0, 0])
            }
        }
    }

    @Test(arguments: [Removal.tag, .all]) func bulkRemovalWinsAgainstValuesWhoseWriterHasLeft(removal: Removal) async throws {
        try await withCluster(of: 1) { peers in
            _ = Self.sessions(peers[0])
            try await ClusterClock.sleep(for: .seconds(20))
            try await withStartingPeer(joining: peers, discoveryFails: false, prepare: { _ = Self.sessions($0) }) { lone, merge in
                try await removal.run(on: Self.sessions(lone))
                try await withStartingPeer(joining: peers, discoveryFails: true, prepare: { _ = Self.sessions($0) }) { writer, join in
                    try await join()
                    try await Self.logIn(at: writer)
                }
                #expect(try await Self.sessionCounts(at: peers) == [Self.rowKeys.count])

                try await merge()
                #expect(try await Self.sessionCounts(at: [lone, peers[0]]) == [0, 0])
            }
        }
    }

    /// The cache has no loader, so the caller does not repeat its invalidations.
    @Test(arguments: Side.allCases) func invalidationInVersionedCacheWinsAgainstLaterValue(slowSide: Side) async throws {
        func versioned(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache(
                "versioned",
                key: Int.self,
                value: String.self,
                codec: .utf8.versioned { _ in 1 },
                options: .reloadable().with(nearFor: .zero)
            )
        }
        try await withSeparatePeers(slowSide: slowSide, prepare: { _ = versioned($0) }) { slow, fast, merge in
            for key in Self.rowKeys {
                try await versioned(fast).set(key, "old")
                await versioned(slow).invalidate(key)
            }

            try await merge()
            try await eventually("the values are gone") { try await versioned(fast).getMany(Self.rowKeys).isEmpty }
        }
    }

    @Test(arguments: Side.allCases) func overflowOfInvalidationLogClearsCacheOnlyOnYoungerSide(slowSide: Side) async throws {
        func rows(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) { _ in "new" }
        }
        try await withSeparatePeers(slowSide: slowSide, prepare: { _ = rows($0) }) { slow, fast, merge in
            try await rows(fast).set(1, "old")
            let index = rows(slow).untyped.index
            let padding = [UInt8](repeating: 0, count: 1_000)
            for number in 0..<2_200 {
                let key = OwnedKey(cache: index, bytes: padding + number.keyBytes)
                slow.engine.replicator.invalidationLog.record(.key(key))
            }

            try await merge()
            try await ClusterClock.sleep(for: .seconds(1))
            try await eventually("no invalidation is pending") { slow.engine.pendingRemovals.isIdle }
            let expected = slowSide == .younger ? "new" : "old"
            #expect(try await rows(fast).getMany([1]) == [1: expected])
        }
    }

    @Test func deployRepeatsNoInvalidation() async throws {
        @Sendable func rows(_ peer: CachePeer) -> Cache<Int, Int> {
            peer.cache("rows", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero)) { _ in 0 }
        }
        try await withTestCluster(3, prepare: { _ = rows($0) }) { cluster in
            let caller = cluster.peers[0]
            let written = Self.entries(Self.rowKeys, 1)
            await rows(caller).invalidateAll()
            try await rows(caller).setMany(written)
            for old in cluster.peers.dropFirst() {
                try await cluster.join()
                try await cluster.stop(old)
            }
            #expect(try await rows(caller).getMany(Self.rowKeys) == written)
        }
    }
}
