import Foundation
import Logging
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheRedisClient
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTier

/// Tests clusters that use a real Redis server as their tier. The tests kill, stop, fill or restore the server. They print timings but do
/// not check them.
@Suite(.integration, .serialized, .timeLimit(.minutes(3)), .enabled(if: RedisServerProcess.isInstalled)) struct RedisTierTests {
    private static var withoutNearCache: CacheOptions {
        var options = CacheOptions.reloadable(ttl: .hours(1))
        options.nearFor = .zero
        return options
    }

    /// Starts peers in this process. The peers have too little memory for all the values, so they constantly read from the tier.
    private func withPeers(
        _ count: Int,
        _ server: RedisServerProcess,
        _ source: VersionedSource,
        memory: Int = 2,
        _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            var peers: [CachePeer] = []
            for _ in 0..<count {
                var configuration = CachePeerConfiguration(cluster: "tier")
                configuration.bind.port = 0
                if let seed = peers.first?.address {
                    configuration.discovery = .peers([seed])
                }
                configuration.memory = .megabytes(memory)
                configuration.requestTimeout = .seconds(10)
                configuration.logger.logLevel = .error
                configuration.tier = .redis(server.url)
                let peer = try CachePeer(configuration: configuration)
                group.addTask { try await peer.run() }
                try await eventually("the peer is listening") { peer.address != nil }
                peers.append(peer)
            }
            let started = peers
            try await eventually("all peers have joined and are ready") {
                started.allSatisfy { $0.snapshot().memberCount == count && $0.readiness.isReady }
            }
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: Self.withoutNearCache) { source.load($0) }
            }
            try await expectUp(peers)
            try await body(peers, caches)
        }
    }

    private func expectUp(_ peers: [CachePeer]) async throws {
        try await eventually("the tier answers", seconds: 10) { peers.allSatisfy { $0.tier?.isUp == true } }
    }

    private func follow(_ replica: RedisServerProcess, _ primary: RedisServerProcess) async throws {
        #expect(try await replica.execute("REPLICAOF", "127.0.0.1", "\(primary.port)") == .status("OK"))
        try await waitUntilInSync(replica)
    }

    private func waitUntilInSync(_ replica: RedisServerProcess) async throws {
        try await eventually("the replica is in sync") {
            guard case .bytes(let info) = try await replica.execute("INFO", "replication") else { return false }
            return String(decoding: info, as: UTF8.self).contains("master_link_status:up")
        }
    }

    /// Breaks and then repairs the server under continuous load, and checks that no operation fails or returns a stale value.
    private func expectNoFailures(
        _ name: String,
        pause: Duration = .seconds(2),
        break breaks: (RedisServerProcess) async throws -> Void,
        mend: (RedisServerProcess) async throws -> Void
    ) async throws {
        let server = try await RedisServerProcess()
        let source = VersionedSource(keys: 3000)
        try await withPeers(3, server, source) { peers, caches in
            async let load: Void = source.run(caches, readers: 12, writers: 4)
            do {
                func pass(_ time: Duration, _ what: String) async throws {
                    try await Task.sleep(for: time)
                    print("\(name), \(what): \(source.takeStatistics())")
                }
                try await pass(.seconds(1), "warming")
                try await pass(.seconds(2), "before")
                try await breaks(server)
                try await pass(pause, "broken")
                try await mend(server)
                try await expectUp(peers)
                try await pass(.seconds(2), "two seconds after")
                let hits = caches.map { $0.untyped.statistics.counters.value(.tierHits) }
                try await pass(.seconds(2), "later")
                #expect(
                    zip(caches, hits).contains { $0.untyped.statistics.counters.value(.tierHits) > $1 },
                    "there are no tier hits after recovery"
                )
            } catch {
                source.stop()
                throw error
            }
            source.stop()
            await load
            #expect(source.mistakes.isEmpty, "\(source.mistakes.count), such as \(source.mistakes.prefix(5))")
        }
    }

    @Test func redisStorePassesTierStoreChecks() async throws {
        let server = try await RedisServerProcess()
        let store = RedisTierStore(
            try RedisAddress(server.url),
            group: .singletonMultiThreadedEventLoopGroup,
            valueBytesMax: 2 << 20,
            logger: Logger(label: "test")
        )
        try await checkTierStore(store)
    }

    @Test func cacheKeepsWorkingWhenServerIsKilled() async throws {
        try await expectNoFailures("killed") {
            $0.end()
        } mend: {
            try await $0.start()
        }
    }

    @Test func cacheKeepsWorkingWhenServerIsPaused() async throws {
        try await expectNoFailures("paused") {
            $0.signal(SIGSTOP)
        } mend: {
            $0.signal(SIGCONT)
        }
    }

    /// With the default `noeviction` policy, a full server keeps its entries and rejects new ones.
    @Test func cacheKeepsWorkingWhenServerIsFull() async throws {
        try await expectNoFailures("full") { server in
            let answer = try await server.execute("CONFIG", "SET", "maxmemory", "1mb")
            #expect(answer == .status("OK"))
        } mend: { server in
            let answer = try await server.execute("CONFIG", "SET", "maxmemory", "0")
            #expect(answer == .status("OK"))
        }
    }

    @Test func restoringOldSnapshotCausesNoStaleReads() async throws {
        try await expectNoFailures("restored") { server in
            let answer = try await server.execute("SAVE")
            #expect(answer == .status("OK"))
        } mend: { server in
            server.end()
            try await server.start()
        }
    }

    /// The server uses the recommended `allkeys-lru` policy, which evicts keys that are not read. A peer must therefore read the cache's
    /// watermark key in the background, so that Redis keeps that key. A cache miss would also read the watermark key, so the test avoids
    /// misses while it fills the server.
    @Test func fullServerKeepsRecentValues() async throws {
        let server = try await RedisServerProcess("--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru")
        let text = String(repeating: "x", count: 1000)
        let count = 20_000
        let watermarkKey = "peercache:1:tier:all"
        func withCache(_ body: (Cache<Int, String>) async throws -> Void) async throws {
            try await withPeers(1, server, VersionedSource(keys: 1), memory: 64) { peers, _ in
                try await body(peers[0].cache("all", key: Int.self, value: String.self, options: Self.withoutNearCache))
            }
        }
        try await withCache { cache in
            for first in stride(from: 0, to: count, by: 100) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for key in first..<first + 100 {
                        group.addTask { try await cache.set(key, "\(key) \(text)") }
                    }
                    try await group.waitForAll()
                }
            }
            // The watermark key may have been evicted during the last writes.
            try await eventually("the watermark key exists") { try await server.execute("EXISTS", watermarkKey) == .integer(1) }
        }
        try await withCache { cache in
            var found = 0
            for key in count - 1000..<count where try await cache.get(key) == "\(key) \(text)" {
                found += 1
            }
            print("\(found) of the last 1,000 values are in a full server")
            #expect(found > 500)
        }
    }

    /// The test promotes a Redis replica that missed a write. The original server then copies the stale data from that replica. The cache
    /// must not return the stale value, even though the original server's `run_id` has not changed.
    @Test func failoverDoesNotRestoreOverwrittenValue() async throws {
        let first = try await RedisServerProcess()
        let second = try await RedisServerProcess()
        let source = VersionedSource(keys: 1)
        func promote(_ server: RedisServerProcess) async throws {
            #expect(try await server.execute("REPLICAOF", "NO", "ONE") == .status("OK"))
        }
        func withCache(_ body: (Cache<Int, String>) async throws -> Void) async throws {
            try await withPeers(1, first, source) { peers, _ in
                try await body(peers[0].cache("kept", key: Int.self, value: String.self, options: Self.withoutNearCache))
            }
        }
        try await withCache { cache in
            try await cache.set(1, "old")
            try await follow(second, first)
            try await promote(second)
            try await cache.set(1, "new")
        }
        try await follow(first, second)
        try await promote(first)
        try await withCache { cache in
            let found = try await cache.get(1)
            #expect(found == nil)
        }
    }

    /// A first replica changes the primary's replication ID in the same way as `redis-cli --rdb`.
    @Test func valuesSurviveAttachingAFirstReplica() async throws {
        let primary = try await RedisServerProcess("--repl-diskless-sync-delay", "0")
        let replica = try await RedisServerProcess()
        let source = VersionedSource(keys: 1)
        func withCache(_ body: (Cache<Int, String>) async throws -> Void) async throws {
            try await withPeers(1, primary, source) { peers, _ in
                try await body(peers[0].cache("kept", key: Int.self, value: String.self, options: .cacheOnly()))
            }
        }
        try await withCache { cache in try await cache.set(1, "kept") }
        try await follow(replica, primary)
        try await withCache { cache in
            let found = try await cache.get(1)
            #expect(found == "kept")
        }
    }

    /// The address leads to a replica for a while, until a second failover makes that server the primary again.
    @Test func writeWaitsForAPlannedFailover() async throws {
        let first = try await RedisServerProcess("--repl-diskless-sync-delay", "0")
        let second = try await RedisServerProcess()
        try await follow(second, first)
        try await withPeers(1, first, VersionedSource(keys: 1)) { peers, _ in
            let cache = peers[0].cache("kept", key: Int.self, value: String.self, options: .cacheOnly())
            try await cache.set(1, "before")
            #expect(try await first.execute("FAILOVER") == .status("OK"))
            try await waitUntilInSync(first)

            async let write: Void = cache.set(1, "after")
            try await eventually("the write is rejected") { peers[0].tier?.isUp == false }
            try await eventually("the failback has begun") { try await second.execute("FAILOVER") == .status("OK") }
            try await write
        }
    }

    /// The test makes Redis reject writes with `NOREPLICAS`, and the store must throw that error. The store must not treat `NOREPLICAS`
    /// like an out-of-memory error, because the peers would then assume that their writes had reached the tier.
    @Test func serverThatRejectsWritesReportsReason() async throws {
        let server = try await RedisServerProcess()
        let store = RedisTierStore(
            try RedisAddress(server.url),
            group: .singletonMultiThreadedEventLoopGroup,
            valueBytesMax: 2 << 20,
            logger: Logger(label: "test")
        )
        let entry: TierWrite = (
            key: Array("peercache:1:a:b".utf8),
            value: TierRecord(Stamp(clock: ClockReading(rawValue: 1), origin: 1), .removal).bytes,
            lifetime: nil
        )
        _ = try await store.connect()
        #expect(try await server.execute("CONFIG", "SET", "min-replicas-to-write", "1") == .status("OK"))
        let unwritten = await #expect(throws: RedisTierStore.ServerError.self) { try await store.write([entry]) }
        #expect(unwritten?.description.contains("NOREPLICAS") == true)
        let refused = await #expect(throws: RedisTierStore.ServerError.self) { try await store.connect() }
        #expect(refused?.description.contains("NOREPLICAS") == true)
    }

    /// Covers a Redis Cluster that has only one server. Dragonfly behaves like such a cluster when it runs with `--cluster_mode=emulated`.
    @Test func singleServerRedisClusterIsSupported() async throws {
        let server = try await RedisServerProcess("--cluster-enabled", "yes")
        let store = RedisTierStore(
            try RedisAddress(server.url),
            group: .singletonMultiThreadedEventLoopGroup,
            valueBytesMax: 2 << 20,
            logger: Logger(label: "test")
        )
        let problem = await #expect(throws: RedisTierStore.ServerError.self) { try await store.connect() }
        #expect(problem?.description.lowercased().contains("cluster") == true)
        #expect(try await server.execute("CLUSTER", "ADDSLOTSRANGE", "0", "16383") == .status("OK"))
        try await eventually("the cluster state is ok") {
            guard case .bytes(let info) = try await server.execute("CLUSTER", "INFO") else { return false }
            return String(decoding: info, as: UTF8.self).contains("cluster_state:ok")
        }
        try await checkTierStore(store)
    }

    /// The test kills all peer processes at once and starts new processes, which must find the values in the tier.
    @Test func valuesSurviveKillingAllPeers() async throws {
        let server = try await RedisServerProcess()
        let count = 3000
        func withNodes(_ body: (RedisConnection) async throws -> Void) async throws {
            var nodes: [NodeProcess] = []
            defer {
                for node in nodes {
                    node.end()
                }
            }
            for _ in 0..<3 {
                let seeds = nodes.first?.peers.map { ["--peers", $0] } ?? []
                nodes.append(try NodeProcess(["--tier", server.url] + seeds))
                try await eventually("the peer is listening") { nodes.last?.peers != nil && nodes.last?.redis != nil }
            }
            try await eventually("all nodes are ready") { nodes.allSatisfy(\.isReady) }
            let connection = try await nodes[1].connect()
            defer { connection.close() }
            try await body(connection)
        }
        func execute(_ connection: RedisConnection, _ command: (Int) -> [String]) async throws -> [RedisReply] {
            var replies: [RedisReply] = []
            for start in stride(from: 0, to: count, by: 100) {
                var commands = RedisCommands()
                for key in start..<start + 100 {
                    commands.append(command(key).map { Array($0.utf8) })
                }
                replies += try await connection.send(commands)
            }
            return replies
        }
        try await withNodes { connection in
            let replies = try await execute(connection) { ["SET", "key \($0)", "value \($0)"] }
            #expect(replies.allSatisfy { $0 == .status("OK") })
            _ = try await execute(connection) { $0 % 10 == 0 ? ["DEL", "key \($0)"] : ["PING"] }
        }
        try await withNodes { connection in
            let replies = try await execute(connection) { ["GET", "key \($0)"] }
            let removed = (0..<count).filter { $0 % 10 == 0 && replies[$0] != .null }
            let found = (0..<count).filter { $0 % 10 != 0 && replies[$0] == .bytes(Array("value \($0)".utf8)) }
            print("\(found.count) of \(count - count / 10) values were there after all peers had been killed")
            #expect(removed.isEmpty)
            #expect(found.count * 100 >= (count - count / 10) * 99)
        }
    }

    /// Redis quotes the arguments of a command that it does not know, and the arguments of `AUTH` include the password.
    @Test(arguments: [("INFO", "use a server that reports"), ("AUTH", "unknown command")])
    func serverWithoutCommandIsRefusedWithoutRevealingPassword(command: String, reason: String) async throws {
        let server = try await RedisServerProcess("--rename-command", command, "renamed")
        defer { server.end() }
        let tier = CachePeerConfiguration.Tier.redis("redis://default:hunter2@127.0.0.1:\(server.port)")
        let store = try tier.makeStore(CachePeerConfiguration(cluster: "tier"))
        let error = try await #require(throws: RedisTierStore.ServerError.self) { try await store.connect() }
        #expect(error.description.contains(command))
        #expect(error.description.contains(reason))
        #expect(!error.description.contains("hunter2"))
    }

    /// Covers passwords, users and database numbers, and the errors for wrong or missing credentials.
    @Test func authenticatesWithCredentialsFromURL() async throws {
        let server = try await RedisServerProcess()
        #expect(
            try await server.execute(
                "ACL",
                "SETUSER",
                "peers",
                "on",
                ">p@ss",
                "~peercache:1:*",
                "+select",
                "+info",
                "+getrange",
                "+set",
                "+del",
                "+evalsha",
                "+script|load"
            ) == .status("OK")
        )
        func store(_ login: String) throws -> RedisTierStore {
            let url = "redis://\(login)127.0.0.1:\(server.port)/3"
            return RedisTierStore(
                try RedisAddress(url),
                group: .singletonMultiThreadedEventLoopGroup,
                valueBytesMax: 2 << 20,
                logger: Logger(label: "test")
            )
        }
        try await checkTierStore(try store("peers:p%40ss@"))
        let wrong = await #expect(throws: RedisTierStore.ServerError.self) { try await store("peers:other@").connect() }
        #expect(try #require(wrong).description.contains("WRONGPASS"))
        #expect(try await server.execute("CONFIG", "SET", "requirepass", "secret") == .status("OK"))
        let missing = await #expect(throws: RedisTierStore.ServerError.self) { try await store("").connect() }
        #expect(try #require(missing).description.contains("redis://:password@host"))
        try await checkTierStore(try store(":secret@"))
    }
}

/// Runs the checks for custom stores on the library's Redis store.
func checkTierStore(_ store: RedisTierStore) async throws {
    try await checkTierStore(RedisStoreAdapter(store: store))
}

private struct RedisStoreAdapter: TierStore {
    let store: RedisTierStore

    func connect() async throws -> String {
        try await store.connect().id
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        try await store.read(keys)
    }

    func write(_ entries: [TierEntry]) async throws -> [Bool] {
        try await store.write(entries.map { ($0.key, $0.value, $0.lifetime) })
    }
}
