import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTesting
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

@Suite(.simulated, .timeLimit(.minutes(3))) struct EverywhereTests {
    struct Settings: Codable, Sendable, Equatable {
        var version = 0
        var text = ""
    }

    struct DatabaseUnavailable: Error {}

    /// A data source for the settings that counts its loads and can be made to fail.
    final class Source: Sendable {
        let version = Atomic(1)
        let loads = Atomic(0)
        let isDown = Atomic(false)

        func load() throws -> Settings {
            loads.add(1, ordering: .relaxed)
            if isDown.load(ordering: .relaxed) {
                throw DatabaseUnavailable()
            }
            return Settings(version: version.load(ordering: .relaxed), text: String(repeating: "x", count: 600_000))
        }

        @discardableResult
        func settings(_ peer: CachePeer) -> Everywhere<Settings> {
            peer.everywhere("settings", initially: Settings(), refreshEvery: .seconds(60)) { try self.load() }
        }
    }

    @Test func valueLoadedByOnePeerReachesAllPeers() async throws {
        let source = Source()
        try await withTestCluster(3, prepare: { source.settings($0) }) { cluster in
            // A peer reports ready only once it has the value.
            #expect(cluster.peers.map { source.settings($0).value.version } == [1, 1, 1])
            let loads = source.loads.load(ordering: .relaxed)
            for version in 2...5 {
                source.version.store(version, ordering: .relaxed)
                try await source.settings(cluster.peers[version % 3]).reload()
                #expect(cluster.peers.allSatisfy { source.settings($0).value.version == version })
            }
            #expect(source.loads.load(ordering: .relaxed) == loads + 4)
            source.version.store(6, ordering: .relaxed)
            cluster.clock.advance(by: .seconds(61))
            try await eventually("the value is refreshed") { cluster.peers.allSatisfy { source.settings($0).value.version == 6 } }
            #expect(source.loads.load(ordering: .relaxed) == loads + 5)
            #expect(source.settings(cluster.peers[0]).age.map { $0 < .seconds(60) } == true)
        }
    }

    @Test func lastValueSurvivesADatabaseOutage() async throws {
        let source = Source()
        try await withTestCluster(2, prepare: { source.settings($0) }) { cluster in
            source.isDown.store(true, ordering: .relaxed)
            cluster.clock.advance(by: .seconds(100))
            await #expect(throws: DatabaseUnavailable.self) { try await source.settings(cluster.peers[0]).reload() }
            try await cluster.join()
            #expect(cluster.peers.map { source.settings($0).value.version } == [1, 1, 1])
            #expect(source.settings(cluster.peers[2]).age.map { $0 > .seconds(99) } == true)
        }
    }

    @Test func valueConvergesAfterCrashesAndPartitions() async throws {
        let source = Source()
        try await withTestCluster(4, prepare: { source.settings($0) }) { cluster in
            for version in 2...4 {
                source.version.store(version, ordering: .relaxed)
                let peer = cluster.peers[0]
                let reloading = Task { try await source.settings(peer).reload() }
                try await ClusterClock.sleep(for: .milliseconds(version))
                try await cluster.kill(cluster.peers[version % 3])  // This may or may not be the reloading peer.
                reloading.cancel()
                _ = await reloading.result
                try await cluster.join()
                try await eventually("all peers have the same version") {
                    Set(cluster.peers.map { source.settings($0).value.version }).count == 1
                }
            }
            let isolated = cluster.peers[0]
            let others = Array(cluster.peers[1...])
            try await cluster.divide([isolated])
            source.version.store(9, ordering: .relaxed)
            try await source.settings(others[0]).reload()
            #expect(others.allSatisfy { source.settings($0).value.version == 9 })
            #expect(source.settings(isolated).value.version < 9)
            try await cluster.heal()
            try await eventually("the isolated peer receives the new version") { source.settings(isolated).value.version == 9 }
        }
    }

    @Test func standalonePeerLoadsTheValue() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        let source = Source()
        let settings = source.settings(peer)
        try await settings.reload()
        #expect(settings.value.version == 1)
    }

    @Test(arguments: [false, true]) func reloadDoesNotWaitForAHungLoad(isHungReload: Bool) async throws {
        let peer = try CachePeer.alone()
        let source = Source()
        let hungLoad = isHungReload ? 2 : 1
        let value = peer.everywhere("number", initially: 0, refreshEvery: .seconds(60)) {
            let number = source.loads.add(1, ordering: .relaxed).newValue
            if number == hungLoad {
                try await ClusterClock.sleep(for: .seconds(600))
            }
            return number
        }
        try await eventually("the first load has begun") { source.loads.load(ordering: .relaxed) == 1 }
        let earlier = isHungReload ? Task { try await value.reload() } : nil
        defer { earlier?.cancel() }
        try await eventually("a load hangs") { source.loads.load(ordering: .relaxed) == hungLoad }
        let reload = Task { try await value.reload() }
        defer { reload.cancel() }
        try await eventually("reload has loaded the value", seconds: 10) { value.value == hungLoad + 1 }
        try await reload.value
        try await earlier?.value
        try await eventually("the hung load is cancelled") { peer.engine.loaders.count == 0 }
    }

    /// The stamp of the first load must be created when the loader starts, not when the value is registered.
    ///
    /// The test reads the clock right after registering, and expects the load's stamp to be later than that reading. The load runs in a
    /// separate task and may start before the clock is read, so the test makes several attempts.
    @Test func stampIsCreatedWhenTheLoaderStarts() async throws {
        let peer = try CachePeer.alone()
        var round = 0
        try await eventually("a load has a stamp from after its registration", seconds: 5) {
            round += 1
            let value = peer.everywhere("value \(round)", initially: 0, refreshEvery: .seconds(60)) { 1 }
            let registered = peer.cluster.clock.nextReading(above: .zero)
            try await value.waitUntilLoaded()
            return value.storage.stamp.clock > registered
        }
    }

    @Test func waitUntilLoadedLoadsWhileDiscoveryFails() async throws {
        struct Broken: PeerDiscovery {
            func peers() async throws -> [String] {
                throw DatabaseUnavailable()
            }
        }
        let configuration = testConfiguration {
            $0.discovery = .custom(Broken())
            $0.requestTimeout = .milliseconds(300)
        }
        let peer = try CachePeer(configuration: configuration)
        let settings = Source().settings(peer)
        try await withGracefulShutdown(peer) {
            try await eventually("the peer listens") { peer.address != nil }
            try await settings.waitUntilLoaded()
            #expect(settings.value.version == 1)
            #expect(!peer.cluster.lifecycle.isRunning, "the peer is still searching for its cluster")
        }
    }

    @Test func waitUntilLoadedReportsTheLoadersErrorAndOutlastsFailures() async throws {
        let peer = try CachePeer.alone()
        let source = Source()
        source.isDown.store(true, ordering: .relaxed)
        let settings = source.settings(peer)
        try await eventually("the timeout names the loader's error") {
            try await expectError(.loadTimedOut) { try await settings.waitUntilLoaded(timeout: .milliseconds(20)) }?.underlying
                is DatabaseUnavailable
        }
        let cancelled = Task { try await settings.waitUntilLoaded() }
        cancelled.cancel()
        await #expect(throws: CancellationError.self) { try await cancelled.value }
        source.isDown.store(false, ordering: .relaxed)
        try await settings.waitUntilLoaded(timeout: .seconds(Int64.max))
        #expect(settings.value.version == 1)
        withExtendedLifetime(peer) {}
    }

    @Test func waitUntilLoadedThrowsIfThePeerDoesNotRun() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(100) })
        let settings = Source().settings(peer)
        try await expectError(.notRunning) { try await settings.waitUntilLoaded() }
        await peer.stop()
        try await expectError(.shuttingDown) { try await settings.waitUntilLoaded() }
    }

    @Test func invalidRegistrationsAreRejected() async throws {
        let peer = try CachePeer.alone()
        func code(_ name: String, _ refreshEvery: Duration = .seconds(1)) async -> PeerCacheError.Code? {
            let value = peer.everywhere(name, initially: 7, refreshEvery: refreshEvery) { 8 }
            do {
                try await value.reload()
                return nil
            } catch {
                #expect(value.value == 7)
                return (error as? PeerCacheError)?.code
            }
        }
        _ = peer.everywhere("taken", initially: "", refreshEvery: .seconds(1)) { "" }
        #expect(await code("") == .invalidConfiguration)
        #expect(await code(String(repeating: "x", count: 129)) == .invalidConfiguration)
        #expect(await code("a", .zero) == .invalidConfiguration)
        #expect(await code("taken") == .incompatibleCache)
        #expect(await code("free") == nil)
    }

    /// Sends names, types and stamps that no real peer would send. The receiver must store nothing and keep its value.
    @Test func badRequestsChangeNothing() async throws {
        let source = Source()
        try await withTestCluster(2, prepare: { source.settings($0) }) { cluster in
            let peer = cluster.peers[0]
            let other = cluster.peers[1]
            let before = other.everywhereValues.all.count
            var random = SeededRandom(seed: 5)
            for round in 0..<300 {
                let name =
                    round % 2 == 0
                    ? Array("settings".utf8)
                    : (0..<Int.random(in: 0...128, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random) }
                let stamp = Stamp(clock: ClockReading(rawValue: random.next() >> UInt64.random(in: 0...63, using: &random)), origin: 7)
                let type = UInt32.random(in: 0...(.max), using: &random)
                let known = round % 4 == 0 ? peer.everywhereValues.all[0].typeFingerprint : type
                let message = Message(.compareEverywhere(stamp, placement: stamp.clock.rawValue), cache: name, fingerprint: known)
                try #require(await peer.cluster.call(other.cluster.me, message, timeout: peer.cluster.defaultTimeout).status != nil)
            }
            #expect(other.everywhereValues.all.count == before)
            #expect(source.settings(cluster.peers[1]).value.version == 1)
            source.version.store(2, ordering: .relaxed)
            try await source.settings(cluster.peers[0]).reload()
            #expect(source.settings(cluster.peers[1]).value.version == 2)
        }
    }

    /// Concurrent readers must never see a partially replaced value. After a reader has seen one value, it must never see an older one.
    @Test(.realTime) func concurrentReadersSeeConsistentValues() async throws {
        let peer = try CachePeer.alone()
        let source = Source()
        let value = peer.everywhere("pairs", initially: [0, 0], refreshEvery: .seconds(60)) {
            let number = source.loads.add(1, ordering: .relaxed).newValue
            return [number, number]
        }
        await withTaskGroup(of: Bool.self) { group in
            for _ in 0..<3 {
                group.addTask { @concurrent in
                    var last = 0
                    var isConsistent = true
                    while !source.isDown.load(ordering: .relaxed) {
                        for _ in 0..<1000 {
                            let pair = value.value
                            isConsistent = isConsistent && pair[0] == pair[1] && pair[0] >= last
                            last = pair[0]
                        }
                        await Task.yield()
                    }
                    return isConsistent
                }
            }
            for _ in 0..<200 {
                try? await value.reload()
            }
            source.isDown.store(true, ordering: .relaxed)
            for await isConsistent in group {
                #expect(isConsistent)
            }
        }
        #expect(value.value[0] >= 200)
    }
}
