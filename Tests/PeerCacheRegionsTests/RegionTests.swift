import NIOCore
import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheRegions
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests two regions of two peers each, all in this process.
@Suite(.simulated, .timeLimit(.minutes(3))) struct RegionTests {
    /// A discovery source that returns the addresses of one region's peers.
    private final class Seeds: PeerDiscovery {
        let addresses = Lock<[String]>([])

        func peers() async throws -> [String] {
            addresses.withLock { $0 }
        }
    }

    /// A fake database with separate rows for each region.
    private final class Rows: Sendable {
        private let rows = Lock<[String: [Int: String]]>([:])
        let loads = Lock(0)

        func write(_ text: String, to keys: Range<Int>, in regions: [String] = ["eu", "us"]) {
            rows.withLock { rows in
                for region in regions {
                    for key in keys {
                        rows[region, default: [:]][key] = text
                    }
                }
            }
        }

        func row(_ key: Int, in region: String) -> String? {
            loads.withLock { $0 += 1 }
            return rows.withLock { $0[region]?[key] }
        }
    }

    private struct Regions {
        let eu: TestCluster
        let us: TestCluster
        let rows: Rows
        let options: CacheOptions
        /// The versions of the two peers in each region.
        let versions: [String: [CacheOptions.Version?]]

        func cache(_ peer: CachePeer) -> Cache<Int, String> {
            let region = peer.configuration.identity.region
            let rows = rows
            var options = options
            options.version = versions[region]?[peer.configuration.identity.name == "peer 1" ? 0 : 1]
            return peer.cache("c", key: Int.self, value: String.self, options: options) { rows.row($0, in: region) }
        }

        func caches(_ cluster: TestCluster) -> [Cache<Int, String>] {
            cluster.peers.map(cache)
        }

        /// Disconnects `peers` from the region `others`, or reconnects them if `others` is nil.
        func setPartition(_ peers: [CachePeer], from others: TestCluster?) async throws {
            for peer in peers {
                peer.regions?.links.forEach { ($0.observer as? CachePeer)?.partition(from: others?.peers.compactMap(\.address) ?? []) }
            }
            if others == nil {
                return
            }
            try await eventually("the remote region is unreachable") {
                peers.allSatisfy { $0.snapshot().regions?.first?.isReached == false }
            }
        }

        func expect(_ cluster: TestCluster, _ keys: Range<Int>, _ value: String?) async throws {
            try await eventually("\(value ?? "nothing") is read") {
                for cache in caches(cluster) {
                    for key in keys where try await cache.get(key) != value {
                        return false
                    }
                }
                return true
            }
        }
    }

    private func withRegions(
        _ options: CacheOptions = .reloadable(),
        versions: [String: [CacheOptions.Version?]] = [:],
        _ body: (Regions) async throws -> Void
    ) async throws {
        let seeds = ["eu": Seeds(), "us": Seeds()]
        let rows = Rows()
        func configure(_ region: String) -> @Sendable (inout CachePeerConfiguration) -> Void {
            { configuration in
                configuration.identity.region = region
                configuration.otherRegions = seeds.filter { $0.key != region }.mapValues { .custom($0) }
            }
        }
        try await withTestCluster(2, configure: configure("eu")) { eu in
            seeds["eu"]?.addresses.withLock { $0 = eu.peers.compactMap(\.address) }
            // The clocks of different regions may be minutes apart.
            eu.clock.advance(by: .seconds(300))
            try await withTestCluster(2, configure: configure("us")) { us in
                seeds["us"]?.addresses.withLock { $0 = us.peers.compactMap(\.address) }
                let regions = Regions(eu: eu, us: us, rows: rows, options: options, versions: versions)
                for cluster in [eu, us] {
                    _ = regions.caches(cluster)
                }
                try await eu.settle()
                try await us.settle()
                try await eventually("the regions are connected") {
                    (eu.peers + us.peers).allSatisfy { $0.snapshot().regions?.allSatisfy(\.isReached) == true }
                }
                try await body(regions)
            }
        }
    }

    @Test(arguments: [[nil, nil], [1, 2], [nil, 3]] as [[CacheOptions.Version?]])
    func changesReachVersionsThatOnlyOneRegionKnows(usVersions: [CacheOptions.Version?]) async throws {
        let keys = 0..<12
        try await withRegions(
            CacheOptions.reloadable().with(nearFor: .zero, sourceLag: .zero),
            versions: ["eu": [4, 5], "us": usVersions]
        ) { regions in
            for (source, target) in [(regions.eu, regions.us), (regions.us, regions.eu)] {
                let writer = regions.caches(source)[0]
                func expectChange(to value: String, by change: () async throws -> Void) async throws {
                    regions.rows.write(value, to: keys)
                    try await change()
                    try await regions.expect(target, keys, value)
                }
                try await expectChange(to: "cleared") { await writer.invalidateAll() }
                try await expectChange(to: "invalidated") { await writer.invalidate(Array(keys)) }
                try await expectChange(to: "dirty") { source.peers[0].regions?.links.first?.markDirty(.all) }

                // Earlier invalidations must have ended, or they could remove the tagged values too.
                try await ClusterClock.sleep(for: .seconds(5))
                for (key, cache) in regions.caches(target).enumerated() {
                    _ = try await cache.getOrLoad(100 + key) { _ in Loaded("tagged", tags: ["t"]) }
                }
                await writer.invalidate(tagged: "t")
                try await regions.expect(target, 100..<102, nil)
            }
        }
    }

    @Test func queuedInvalidationOutlastsItsVersion() async throws {
        try await withRegions(CacheOptions.reloadable().with(nearFor: .zero, sourceLag: .zero), versions: ["eu": [4, 4], "us": [1, 1]]) {
            regions in
            regions.rows.write("old", to: 0..<1)
            try await regions.expect(regions.us, 0..<1, "old")
            let peer = regions.eu.peers[0]
            let name = CacheName.version(3, of: "c")
            let retired = peer.register(name, options: .reloadable(), types: .hosted(fingerprint: 1, isVersioned: false), loader: nil)
            try await eventually("the version is retired") { peer.engine.caches[name] == nil }

            regions.rows.write("new", to: 0..<1)
            let key = retired.descriptor.key(Int(0).keyBytes)
            let link = try #require(peer.regions?.links.first)
            link.willStore(OwnedKey(key, of: retired.descriptor), hash: key.hash, peer.cluster.makeStamp(above: .zero))
            link.stored(OwnedKey(key, of: retired.descriptor))
            try await regions.expect(regions.us, 0..<1, "new")
        }
    }

    @Test func onlyJournalReplaysCrossRegions() async throws {
        try await withRegions(CacheOptions.reloadable().with(sourceLag: .zero)) { regions in
            regions.rows.write("cached", to: 0..<2)
            try await regions.expect(regions.eu, 0..<2, "cached")
            try await regions.expect(regions.us, 0..<2, "cached")
            regions.rows.write("reloaded", to: 0..<2)

            let merged: Int = 0
            let journaled: Int = 1
            for peer in regions.us.peers {
                let cache = regions.cache(peer).untyped
                for number in [merged, journaled] {
                    let key = cache.descriptor.key(number.keyBytes)
                    guard cache.cluster.routing.isOwned(key.hash) else { continue }
                    let known = cache.entries.knownStamp(key)
                    let stamp = number == merged ? known.successor.successor : cache.cluster.makeStamp(above: known).replay
                    _ = try await cache.primaryBackup.write(.tombstone(), to: key, olderThan: stamp.successor)
                }
            }
            try await regions.expect(regions.us, 0..<2, "reloaded")
            try await regions.expect(regions.eu, 1..<2, "reloaded")
            try await regions.expect(regions.eu, 0..<1, "cached")
        }
    }

    @Test func changeRemovesDerivedValuesInTheOtherRegion() async throws {
        try await withRegions(CacheOptions.reloadable().with(sourceLag: .zero)) { regions in
            let writer = regions.caches(regions.eu)[0]
            let input = regions.caches(regions.us)[0]
            let pages = regions.us.peers[0].cache(
                "pages",
                key: Int.self,
                value: String.self,
                options: .reloadable().with(dependsOn: [input])
            )
            try await regions.us.settle()
            for version in ["first", "invalidated", "cleared"] {
                regions.rows.write(version, to: 0..<10)
                if version == "invalidated" {
                    await writer.invalidate(Array(0..<10))
                }
                if version == "cleared" {
                    try await writer.removeAll()
                }
                for key in 0..<10 {
                    try await eventually(version) { try await pages.getOrLoad(key) { try await input.get(key) } == version }
                    try await eventually("the page is stored") {
                        _ = try await pages.getOrLoad(key) { try await input.get(key) }
                        return try await pages.getIfPresent(key) == version
                    }
                }
            }
        }
    }

    @Test func replicasStopReadingCopiesThatTheOtherRegionHasInvalidated() async throws {
        try await withRegions { regions in
            let keys = 0..<20
            let us = regions.caches(regions.us)
            regions.rows.write("old", to: keys)
            try await regions.expect(regions.us, keys, "old")
            try await eventually("a replica reads every key") { us.replicaCopies(of: keys) == keys.map { _ in "old" } }

            regions.rows.write("new", to: keys)
            try await regions.caches(regions.eu)[0].removeMany(keys)
            try await regions.expect(regions.us, keys, "new")
            #expect(!us.replicaCopies(of: keys).contains("old"))
            try await eventually("the replicas read the new values") { us.replicaCopies(of: keys) == keys.map { _ in "new" } }
        }
    }

    @Test func writeInvalidatesTheKeyInTheOtherRegion() async throws {
        try await withRegions(CacheOptions.reloadable().with(nearFor: .zero)) { regions in
            let eu = regions.caches(regions.eu)
            let us = regions.caches(regions.us)
            let rows = regions.rows
            rows.write("old", to: 0..<60)
            try await regions.expect(regions.us, 0..<60, "old")
            try await regions.expect(regions.eu, 40..<60, "old")
            rows.write("new", to: 0..<60)
            for key in 0..<20 {
                try await eu[key % 2].remove(key)
            }
            for key in 20..<40 {
                try await eu[key % 2].set(key, "new")
            }
            for key in 40..<60 {
                try await eu[key % 2].update(key) { $0 = nil }
            }
            try await regions.expect(regions.us, 0..<60, "new")
            // The US region now writes the value that the EU region already has. This must not invalidate the EU region's entries, and the
            // EU region must not send an invalidation back.
            let loads = rows.loads.withLock { $0 }
            for key in 20..<40 {
                try await us[key % 2].set(key, "new")
            }
            try await eventually("all invalidations are delivered") {
                (regions.eu.peers + regions.us.peers).allSatisfy { $0.snapshot().regions?.allSatisfy { $0.keysWaiting == 0 } == true }
            }
            for key in 20..<40 {
                #expect(try await eu[0].get(key) == "new")
                #expect(try await us[0].get(key) == "new")
            }
            #expect(rows.loads.withLock { $0 } == loads)
            // Updates apply per region, so each region has its own counter.
            for cache in [eu[0], us[0]] {
                for _ in 0..<3 {
                    try await cache.update(100) { $0 = ($0 ?? "") + "x" }
                }
            }
            #expect(try await eu[1].get(100) == "xxx")
            #expect(try await us[1].get(100) == "xxx")
        }
    }

    @Test func reloadOfAnUndecodableValueStaysInItsRegion() async throws {
        struct UnknownPlan: Error {}
        var oldCodec = ValueCodec<String>.utf8
        oldCodec.decode = { bytes in
            let plan = String(buffer: bytes)
            guard plan != "team" else { throw UnknownPlan() }
            return plan
        }
        try await withRegions { regions in
            let options = CacheOptions.reloadable().with(nearFor: .zero)
            let eu = regions.eu.peers.map { $0.cache("plans", key: Int.self, value: String.self, codec: oldCodec, options: options) }
            let us = regions.us.peers.map { $0.cache("plans", key: Int.self, value: String.self, codec: .utf8, options: options) }
            for key in 0..<12 {
                // Unlike `set`, an update does not invalidate the other region.
                try await eu[0].update(key) { $0 = "team" }
                try await us[0].update(key) { $0 = "team" }
                let reloaded = try await eu[0].getOrLoad(key) { "free" }
                #expect(reloaded == "free")
            }
            try await eventually("all invalidations are delivered") {
                regions.eu.peers.allSatisfy { $0.snapshot().regions?.allSatisfy { $0.keysWaiting == 0 } == true }
            }
            for key in 0..<12 {
                try await eventually("the loaded value is stored") { try await eu[1].get(key) == "free" }
                #expect(try await us[1].get(key) == "team")
            }
        }
    }

    @Test func removeAllPropagatesAcrossRegions() async throws {
        try await withRegions { regions in
            regions.rows.write("old", to: 0..<20)
            let eu = regions.caches(regions.eu)
            let us = regions.caches(regions.us)
            for key in 0..<10 {
                try await us[0].set(key, "tagged", tags: ["t"])
            }
            try await regions.expect(regions.us, 0..<10, "tagged")
            try await regions.expect(regions.us, 10..<20, "old")
            regions.rows.write("new", to: 0..<20)
            try await eu[0].removeAll(tagged: "t")
            try await regions.expect(regions.us, 0..<10, "new")
            #expect(try await us[1].get(15) == "old")
            try await eu[1].removeAll()
            try await regions.expect(regions.us, 0..<20, "new")
        }
    }

    /// During the partition, one region is redeployed while the other keeps serving its cached values.
    @Test func noStaleValueSurvivesAHealedPartition() async throws {
        try await withRegions { regions in
            regions.rows.write("old", to: 0..<50)
            try await regions.expect(regions.us, 0..<50, "old")
            let before = regions.eu.peers
            try await regions.setPartition(before, from: regions.us)
            regions.rows.write("new", to: 0..<50)
            for key in 0..<25 {
                try await regions.caches(regions.eu)[key % 2].remove(key)
            }
            try await eventually("the invalidations are queued") {
                before.contains { ($0.snapshot().regions?.first?.keysWaiting ?? 0) > 0 }
            }
            try await regions.expect(regions.us, 0..<25, "old")
            let added = try await regions.eu.join()
            try await regions.setPartition([added], from: regions.us)
            for peer in before {
                try await regions.eu.stop(peer)
            }
            for key in 25..<50 {
                try await regions.cache(added).remove(key)
            }
            try await regions.expect(regions.us, 0..<50, "old")
            try await regions.setPartition([added], from: nil)
            try await regions.expect(regions.us, 0..<50, "new")
        }
    }

    @Test func successorSendsTheInvalidationsOfADeadOwner() async throws {
        try await withRegions { regions in
            regions.rows.write("old", to: 0..<50)
            try await regions.expect(regions.us, 0..<50, "old")
            let owner = regions.eu.peers[0]
            let cache = regions.cache(owner)
            try await regions.setPartition([owner], from: regions.us)
            var keys: [Int] = []
            for key in 0..<50 where try await cache.explain(key).isOwnedHere {
                keys.append(key)
            }
            regions.rows.write("new", to: 0..<50)
            for key in keys {
                try await cache.remove(key)
            }
            try await regions.eu.kill(owner)
            try await eventually("the successor has sent the invalidations") {
                for key in keys where try await regions.caches(regions.us)[0].get(key) != "new" {
                    return false
                }
                return true
            }
            #expect(!keys.isEmpty)
        }
    }

    @Test(arguments: [false, true])
    func invalidationIsSentAgainIfItsReceiverDiesBeforeReplicatingIt(receiverHasNewValue: Bool) async throws {
        try await withRegions { regions in
            regions.rows.write("old", to: 0..<50)
            try await regions.expect(regions.us, 0..<50, "old")
            let owner = regions.us.peers[0]
            let replica = regions.us.peers[1]
            let descriptor = regions.cache(owner).untyped.descriptor
            let key = try #require((0..<50).first { owner.cluster.routing.isOwned(descriptor.hash($0.keyBytes)) })
            try await eventually("the values are replicated") { replica.snapshot().caches["c"]?.entries == 50 }
            owner.partition(from: [replica.address].compactMap(\.self))
            replica.partition(from: [owner.address].compactMap(\.self))

            regions.rows.write("new", to: 0..<50)
            if receiverHasNewValue {
                let id = descriptor.id(descriptor.hash(key.keyBytes))
                key.keyBytes.withUnsafeBytes { _ = owner.engine.store.drop(id, $0.bytes) }
                owner.engine.coherence.near.removeAll()
                #expect(try await regions.cache(owner).get(key) == "new")
            }
            try await regions.caches(regions.eu)[0].set(key, "new")
            // This is long enough for the owner to respond, and too short for the replica to take over.
            try await ClusterClock.sleep(for: .milliseconds(400))
            try await regions.us.kill(owner)
            try await regions.expect(regions.us, key..<key + 1, "new")
        }
    }

    @Test func receivedValuesSurviveTheCrashOfTheirOwner() async throws {
        try await withRegions(CacheOptions.reloadable().with(acrossRegions: .values)) { regions in
            try await ClusterClock.sleep(for: .seconds(40))  // Values wait until the slots' owners have been stable for a while.
            for key in 0..<20 {
                try await regions.caches(regions.eu)[0].set(key, "written")
            }
            try await ClusterClock.sleep(for: .seconds(2))
            try await regions.us.kill(regions.us.peers[0])
            try await ClusterClock.sleep(for: .seconds(5))
            try await regions.expect(regions.us, 0..<20, "written")
        }
    }

    @Test(arguments: [Duration.seconds(15), .seconds(50)])
    func cutOffOwnerDoesNotSendASupersededValue(outage: Duration) async throws {
        try await withRegions(CacheOptions.reloadable().with(acrossRegions: .values)) { regions in
            try await ClusterClock.sleep(for: .seconds(40))  // Values wait until the slots' owners have been stable for a while.
            // In a cluster of two, the peer with the lower ID keeps its lease.
            let peers = regions.eu.peers.sorted { $0.cluster.me < $1.cluster.me }
            let successor = peers[0]
            let owner = peers[1]
            let descriptor = regions.cache(owner).untyped.descriptor
            let key = try #require((0..<50).first { owner.cluster.routing.isOwned(descriptor.hash($0.keyBytes)) })
            try await regions.setPartition([owner], from: regions.us)
            try await regions.cache(owner).set(key, "old")
            try owner.setLink(to: successor, isBlocked: true)
            try await ClusterClock.sleep(for: outage)
            try await regions.cache(successor).set(key, "new")
            try await ClusterClock.sleep(for: .seconds(1))

            try await regions.setPartition([owner], from: nil)
            try await eventually("the owner has sent its invalidation") { owner.regions?.links.first?.status.waiting == 0 }
            try await ClusterClock.sleep(for: .seconds(2))
            #expect(try await regions.caches(regions.us)[0].getIfPresent(key) != "old")
        }
    }

    @Test func mergeRemovesAnOverruledValueInTheOtherRegion() async throws {
        try await withRegions { regions in
            let peers = regions.eu.peers.sorted { $0.cluster.me < $1.cluster.me }
            var options = CacheOptions.cacheOnly()
            options.acrossRegions = .values
            let caches = (peers + regions.us.peers).map { $0.cache("sessions", key: Int.self, value: String.self, options: options) }
            let majority = caches[0]
            let minority = caches[1]
            let remote = caches[2]
            try await majority.set(1, "session")
            try await ClusterClock.sleep(for: .seconds(40))

            try peers[0].setLink(to: peers[1], isBlocked: true)
            try await waitUntilResumed([peers[0]])
            try await waitUntilResumed([peers[1]])
            // The group that has resumed takes precedence in the merge, but not against a removal.
            try await majority.remove(1)
            try await eventually("the logout arrives") { try await remote.get(1) == nil }
            _ = try await minority.touch(1, ttl: .seconds(3_600))
            try await eventually("the touched value arrives") { try await remote.get(1) == "session" }

            try peers[0].setLink(to: peers[1], isBlocked: false)
            try await regions.eu.settle()
            try await minority.expect(1, nil)
            try await eventually("the merge's removal arrives", seconds: 5) { try await remote.get(1) == nil }
        }
    }

    /// A merge adds a minority's value if the majority has no entry for its key.
    @Test func bucketInvalidationLeavesTombstonesForCacheOnlyValues() async throws {
        try await withRegions { regions in
            let options = CacheOptions.cacheOnly().with(nearFor: .zero)
            let caches = regions.eu.peers.map { $0.cache("written", key: Int.self, value: String.self, options: options) }
            try await regions.eu.settle()
            try await caches[0].set(1, "invalidated")
            try await caches[0].set(2, "removed")
            try await caches[0].remove(2)

            regions.us.peers[0].regions?.links.first?.markDirty(.all)
            try await eventually("the bucket is invalidated") { try await caches[0].get(1) == nil }
            try await ClusterClock.sleep(for: .seconds(1))
            for cache in caches {
                for key in 1...2 {
                    let info = cache.untyped.descriptor.key(key.keyBytes).withView { cache.untyped.entries.storedInfo($0) }
                    #expect(info?.isTombstone == true)
                }
            }
        }
    }

    @Test func valueFromALaggingDatabaseIsReloaded() async throws {
        try await withRegions { regions in
            regions.rows.write("old", to: 0..<5)
            try await regions.expect(regions.us, 0..<5, "old")
            regions.rows.write("new", to: 0..<5, in: ["eu"])
            for key in 0..<5 {
                try await regions.caches(regions.eu)[0].remove(key)
            }
            let loads = regions.rows.loads.withLock { $0 }
            try await eventually("the keys are loaded from the lagging database") {
                for key in 0..<5 {
                    _ = try await regions.caches(regions.us)[0].get(key)
                }
                return regions.rows.loads.withLock { $0 } >= loads + 5
            }
            try await regions.expect(regions.us, 0..<5, "old")
            regions.rows.write("new", to: 0..<5)
            regions.us.clock.advance(by: .seconds(5))
            try await regions.expect(regions.us, 0..<5, "new")
        }
    }

    @Test func nearEntryFromALaggingDatabaseEndsWithTheLag() async throws {
        try await withRegions(CacheOptions.reloadable().with(sourceLag: .seconds(2))) { regions in
            let cache = regions.caches(regions.us)[0]
            regions.rows.write("old", to: 0..<20)
            for key in 0..<5 {
                try await cache.remove(key)
            }
            for key in 0..<20 {
                try await cache.expect(key, "old")
            }
            // Reading the other keys keeps the renewals going.
            for _ in 0..<25 {
                for key in 5..<20 {
                    try await cache.expect(key, "old")
                }
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
            #expect(cache.nearValue(5) == "old")
            #expect((0..<5).allSatisfy { cache.nearValue($0) == nil })
        }
    }

    @Test func valuesAreReplicatedAcrossRegions() async throws {
        try await withRegions(CacheOptions.reloadable(ttl: .seconds(600)).with(nearFor: .zero, acrossRegions: .values)) { regions in
            let eu = regions.caches(regions.eu)
            let us = regions.caches(regions.us)
            // Wait until the clusters are 30 seconds old. Until then, an owner cannot know whether other peers have written to its keys.
            for cluster in [regions.eu, regions.us] {
                try await eventually("the owners know of all writes to their keys") {
                    cluster.clock.advance(by: .seconds(1))
                    return regions.caches(cluster).map(\.untyped).allSatisfy { cache in
                        (0...30).allSatisfy {
                            (cache.owner.observers.last as? PeerCacheRegions.Regions)?.hasUnsentWrite(
                                of: cache.descriptor,
                                cache.descriptor.key($0.keyBytes)
                            ) == false
                        }
                    }
                }
            }
            // The database is empty, so any value in the other region must have been replicated.
            for key in 0..<20 {
                try await eu[key % 2].set(key, "eu", tags: ["t"])
            }
            try await regions.expect(regions.us, 0..<20, "eu")
            for key in 0..<10 {
                try await us[key % 2].update(key) { $0 = ($0 ?? "") + ", us" }
            }
            try await regions.expect(regions.eu, 0..<10, "eu, us")
            try await regions.expect(regions.us, 0..<10, "eu, us")
            try await us[0].remove(1)
            try await regions.expect(regions.eu, 1..<2, nil)
            // Tags and TTLs are replicated with the values.
            try await us[0].removeAll(tagged: "t")
            try await regions.expect(regions.eu, 10..<20, nil)
            try await eu[0].set(30, "short", ttl: .seconds(60))
            try await regions.expect(regions.us, 30..<31, "short")
            regions.us.clock.advance(by: .seconds(60))
            #expect(try await us[1].get(30) == nil)
        }
    }

    @Test func valueReplicationSupportsOnlyOneOtherRegion() async throws {
        let somewhere = CachePeerConfiguration.Discovery.peers(["\(ClosedPorts.first)"])
        let peer = try CachePeer(
            configuration: testConfiguration {
                $0.identity.region = "eu"
                $0.otherRegions = ["us": somewhere, "asia": somewhere]
            }
        )
        let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(acrossRegions: .values))
        await #expect { try await cache.get(1) } throws: { "\($0)".contains("use .removals") }
    }

    @Test func cacheCanOptOutOfCrossRegionInvalidation() async throws {
        try await withRegions(CacheOptions.reloadable().with(acrossRegions: .nothing)) { regions in
            let eu = regions.caches(regions.eu)
            let us = regions.caches(regions.us)
            try await us[0].set(1, "us")
            try await eu[0].set(1, "eu")
            try await eu[0].removeAll()
            #expect(regions.eu.peers.allSatisfy { $0.snapshot().regions?.first?.keysWaiting == 0 })
            #expect(try await us[1].get(1) == "us")
        }
    }

    /// A peer may try to join the wrong region if `discovery` returns the peers of all regions.
    @Test func peersOfAnotherRegionDoNotJoin() async throws {
        let eu = try CachePeer(
            configuration: testConfiguration {
                $0.identity.region = "eu"
                $0.otherRegions = ["us": .peers(["\(ClosedPorts.first)"])]
            }
        )
        try await withGracefulShutdown(eu) {
            try await eventually("the peer listens") { eu.address != nil }
            let us = try CachePeer(
                configuration: testConfiguration(seeds: [eu.address].compactMap(\.self)) {
                    $0.identity.region = "us"
                    $0.otherRegions = ["eu": .peers(["\(ClosedPorts.first)"])]
                }
            )
            try await withGracefulShutdown(us) {
                try await eventually("readiness reports the reason") { us.readiness.reasons.contains { $0.contains("otherRegions") } }
                #expect(us.snapshot().memberCount == 1)
                #expect(eu.snapshot().memberCount == 1)
            }
        }
    }

    @Test func invalidRegionSettingsAreRejected() {
        func refusal(_ region: String, _ others: [String: CachePeerConfiguration.Discovery]) -> String {
            do {
                _ = try CachePeer(
                    configuration: testConfiguration {
                        $0.identity.region = region
                        $0.otherRegions = others
                    }
                )
                return ""
            } catch {
                return "\(error)"
            }
        }
        let somewhere = CachePeerConfiguration.Discovery.peers(["\(ClosedPorts.first)"])
        #expect(refusal("eu", ["us": somewhere]).isEmpty)
        #expect(refusal("", ["us": somewhere]).contains("identity.region is empty"))
        #expect(refusal("us", ["us": somewhere]).contains("leave it out"))
        #expect(refusal("eu", ["us": .none]).contains("specify how to discover"))
        #expect(refusal("eu", ["": somewhere]).contains("1...64 bytes"))
        #expect(refusal("eu", ["us": .peers(["nowhere"])]).contains("nowhere"))
    }
}
