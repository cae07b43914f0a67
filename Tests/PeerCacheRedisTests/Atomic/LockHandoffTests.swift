import Logging
import NIOCore
import PeerCacheCore
import PeerCacheTransport
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests transactions while a peer joins or stops gracefully. The tests use many keys, so that every membership change moves some of them.
@Suite(.realTime, .serialized) struct LockHandoffTests {
    enum Change: CaseIterable {
        case stop
        case join
    }

    private let names = (0..<24).map { "k\($0)" }

    private func useLongTimeout(_ configuration: inout CachePeerConfiguration) {
        configuration.requestTimeout = .seconds(20)
    }

    /// Stops the last peer or adds a new one, and runs `body` once the first peer has the new placement.
    private func perform(_ change: Change, _ peers: [CachePeer], _ options: CacheOptions?, then body: () async throws -> Void) async throws
    {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            switch change {
            case .stop:
                await peers[2].stop()
            case .join:
                let joiner = try makeNode(joining: peers[0], options: options, configure: useLongTimeout).peer
                group.addTask { try await joiner.run() }
                try await eventually("the peer has joined") { peers[0].snapshot().memberCount == 4 && joiner.readiness.isReady }
            }
            try await body()
        }
    }

    @Test(arguments: Change.allCases, [false, true]) func keysStayLockedUntilTheyAreWritten(change: Change, isStrict: Bool) async throws {
        let options = isStrict ? CacheOptions.strict : nil
        let keys = names.map { Array($0.utf8) }
        try await withPorts(3, options: options, configure: useLongTimeout) { peers, ports in
            for peer in peers {
                peer.engine.writes.gate.timeouts.withLock { $0 = .init(idle: .max, total: .max) }
            }
            let deadline = ClusterClock.monotonicNow + .seconds(30)
            let cache = ByteCache(peers[0], "zero")
            let locked = try #require(
                try await LockedKeys.retrying { try await cache.lock(keys, .write, valueBytesMax: 1000, until: deadline) }
            )
            let value = ByteCache.Change.store(ByteBuffer(string: "new"), ttl: nil)
            let hasRead = Lock(false)
            try await locked.write(value, to: keys[0])
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { @Sendable in
                    try await perform(change, peers, options) { try await eventually("all keys are read") { hasRead.withLock { $0 } } }
                }
                // The first sleep gives the keys time to move. The second sleep gives readers a chance to read keys that the transaction
                // has not written yet. Correct code passes regardless of timing.
                try await Task.sleep(for: .seconds(1))
                group.addTask { @Sendable in
                    defer { hasRead.withLock { $0 = true } }
                    try await withClients(names.count, of: [ports[1]]) { try await $1.expect("GET \(names[$0])", .string("new")) }
                }
                try await Task.sleep(for: .milliseconds(500))
                for key in keys.dropFirst() {
                    try await locked.write(value, to: key)
                }
                try await group.waitForAll()
            }
        }
    }

    /// A join waits for a stalled transaction until either an idle timeout or a total timeout expires. Each test case disables one of these
    /// timeouts in order to check the other. The locks also have their own deadline, but the test does not wait long enough to reach it.
    @Test(arguments: [false, true]) func stalledTransactionDoesNotBlockAJoin(usesTotalTimeout: Bool) async throws {
        try await withPorts(3, configure: useLongTimeout) { peers, ports in
            for peer in peers {
                peer.engine.writes.gate.timeouts.withLock {
                    $0 = usesTotalTimeout ? .init(idle: .max, total: .nanoseconds(1)) : .init(total: .max)
                }
            }
            let deadline = ClusterClock.monotonicNow + .seconds(60)
            let keys = names.map { Array($0.utf8) }
            let cache = ByteCache(peers[0], "zero")
            let locked = try #require(
                try await LockedKeys.retrying { try await cache.lock(keys, .write, valueBytesMax: 1000, until: deadline) }
            )
            #expect(!locked.mayHaveExpiredEarly)
            try await perform(.join, peers, nil) {
                try await eventually("the locks have expired") {
                    peers.allSatisfy { !ByteCache($0, "zero").cache.owner.updateQueue.hasLocks }
                }
                if !usesTotalTimeout {
                    #expect(locked.mayHaveExpiredEarly)
                }
                for key in keys {
                    try await locked.write(.store(ByteBuffer(string: "new"), ttl: nil), to: key)
                }
                try await withClients(1, of: ports) { _, client in
                    for name in names {
                        try await client.expect("GET \(name)", .string("new"))
                    }
                }
            }
        }
    }

    @Test(arguments: Change.allCases) func transfersKeepTheirSum(change: Change) async throws {
        try await withPorts(3, configure: useLongTimeout) { peers, ports in
            let isRunning = Lock(true)
            let transfers = Lock(0)
            @Sendable func waitForTransfers() async throws {
                let target = transfers.withLock { $0 } + 20
                try await eventually("transfers succeed") { transfers.withLock { $0 } >= target }
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { @Sendable in
                    defer { isRunning.withLock { $0 = false } }
                    try await waitForTransfers()
                    try await perform(change, peers, nil) {
                        try await waitForTransfers()
                        isRunning.withLock { $0 = false }
                        try await eventually("the clients have finished") { transfers.withLock { $0 } < 0 }
                    }
                }
                try await withClients(8, of: Array(ports.prefix(2))) { index, client in
                    while isRunning.withLock({ $0 }) {
                        guard index < 6 else {
                            try await expectZeroSum(client)
                            continue
                        }
                        let keys = names.shuffled()
                        let reply = try await client.transaction("INCRBY \(keys[0]) 3", "DECR \(keys[1])", "DECRBY \(keys[2]) 2")
                        guard case .error(let text) = reply else {
                            transfers.withLock { $0 += 1 }
                            continue
                        }
                        #expect(text.hasPrefix("TRYAGAIN"))
                    }
                }
                try await withClients(1, of: ports) { try await expectZeroSum($1) }
                transfers.withLock { $0 = -1 }
                try await group.waitForAll()
            }
        }
    }

    private func expectZeroSum(_ client: RespClient) async throws {
        let reply = try await client.execute("MGET " + names.joined(separator: " "))
        guard case .list(let values) = reply else {
            Issue.record("\(reply)")
            return
        }
        var sum = 0
        for case .bytes(let text) in values {
            sum += try #require(Int(String(buffer: text)))
        }
        #expect(sum == 0)
    }

    @Test func stoppingPortFinishesTheWritesOfADisconnectedClient() async throws {
        let count = 2000
        try await withPorts(2) { peers, ports in
            let port = try RedisPort(peers[0], port: 0, databases: ["zero"])
            let cache = ByteCache(peers[0], "zero")
            let services = ServiceGroup(services: [port], logger: Logger(label: "test"))
            async let stopped: Void = services.run()
            try await eventually("the port is listening") { port.address != nil }
            try await RespClient.connected(to: port.address) { client in
                try await client.write(["MSET"] + (0..<count).flatMap { ["k\($0)", "1"] })
                try await eventually("the writes have started") { cache.cache.statistics.counters.value(.sets) > 0 }
            }
            await services.triggerGracefulShutdown()
            try await stopped
            try await withClients(1, of: ports) { try await $1.expect("DBSIZE", .integer(Int64(count))) }
        }
    }
}
