import PeerCacheCore
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests the atomicity of commands on strict caches. In a strict cache, a key's lock is held on the key's voters.
@Suite(.realTime, .serialized) struct StrictAtomicityTests {
    @Test func plainWritesCannotLandInsideATransaction() async throws {
        try await withPorts(3, options: .strict) { _, ports in
            let replaced = Lock<[PeerCacheRedis.Reply]>([])
            let writers = Lock(2)
            try await withClients(3, of: ports) { index, client in
                guard index == 0 else {
                    defer { writers.withLock { $0 -= 1 } }
                    // Each `GET` must return the value that was just set, unless a concurrent transaction has read that value and
                    // overwritten it.
                    for round in 0..<40 {
                        try await client.expect("SET a\(index) \(round)", .ok)
                        let value = try await client.execute("GET a\(index)")
                        if value == .string("\(round)") {
                            continue
                        }
                        try await eventually("a transaction has read \(round)", seconds: 5) {
                            replaced.withLock { $0.contains(.list([.integer(Int64(index)), .string("\(round)")])) }
                        }
                    }
                    return
                }
                while writers.withLock({ $0 > 0 }) {
                    let reply = try await client.transaction("GET a1", "GET a2", "SET a1 taken", "SET a2 taken")
                    guard case .list(let values) = reply, values.count == 4, !values.contains(where: \.isError) else {
                        Issue.record("\(reply)")
                        return
                    }
                    replaced.withLock { $0 += [.list([.integer(1), values[0]]), .list([.integer(2), values[1]])] }
                }
            }
        }
    }

    @Test func transactionReadsKeysAndTheirExpiry() async throws {
        try await withPorts(3, options: .strict) { _, ports in
            try await withClients(1, of: ports) { _, client async throws in
                try await client.expect("SET a 1", .ok)
                #expect(try await client.transaction("TTL a", "TTL b", "SET c 1") == .list([.integer(-1), .integer(-2), .ok]))
                let reply = try await client.transaction("GET a", "SELECT 1", "SET a 2", "SELECT 0")
                #expect(reply == .list([.string("1"), .ok, .ok, .ok]))
                try await client.expect("EXISTS a b c", .integer(2))
            }
        }
    }

    @Test func unsupportedMutationsAreRejectedWithoutWriting() async throws {
        try await withPorts(3, options: .strict) { _, ports in
            try await withClients(1, of: ports) { _, client async throws in
                try await client.expect("MSET a 1 b 1", .ok)
                for command in ["DEL a b", "RENAME a c", "MSETNX c 1 d 1", "WATCH a"] {
                    #expect(try await client.execute(command).isError, "\(command)")
                }
                try await client.expect("UNWATCH", .ok)
                #expect(try await client.transaction("SET a 2", "INCR b").isError)
                try await client.expect("MGET a b c", .list([.string("1"), .string("1"), .null]))
            }
        }
    }

    @Test func commandsWorkWhileOnePeerIsUnreachable() async throws {
        let keys = (0..<12).map { "k\($0)" }
        try await withPorts(3, options: .strict) { peers, ports in
            // The second peer can still reach the third, so the third remains a member and keeps its keys.
            peers[0].partition(from: [try #require(peers[2].address)])
            peers[2].partition(from: [try #require(peers[0].address)])
            try await withClients(1, of: ports) { _, client in
                for key in keys {
                    try await client.check(["SET \(key) 1": "+OK|", "GET \(key)": "$1|1|"])
                }
                try await client.expect("MSET " + keys.map { "\($0) 2" }.joined(separator: " "), .ok)
                try await client.expect("MGET " + keys.joined(separator: " "), .list(keys.map { _ in .string("2") }))
            }
        }
    }

    @Test func readOfARepeatedKeyWaitsForAMajorityOfVoters() async throws {
        try await withPorts(3, options: .strict) { peers, _ in
            let key = Array("k".utf8)
            let isReleased = Lock(false)
            let queues = peers.dropFirst().map { ByteCache($0, "zero").cache.owner.updateQueue }
            let lock = KeyLock(token: KeyLock.makeToken(), isReadOnly: false, deadline: ClusterClock.monotonicNow + .seconds(60))
            for queue in queues {
                #expect(await queue.acquire(key, lock))
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { @Sendable in
                    try await ByteCache(peers[0], "zero").waitToRead([key, key])
                    #expect(isReleased.withLock { $0 })
                }
                // Wait before releasing the lock, so that the test can detect a read that returns too early.
                try await Task.sleep(for: .milliseconds(200))
                isReleased.withLock { $0 = true }
                for queue in queues {
                    queue.release(key, lock.token)
                }
                try await group.waitForAll()
            }
        }
    }

    @Test func multipleReadsAndPlainWritesMayUseSameKey() async throws {
        try await withPorts(3, options: .strict) { _, ports in
            try await withClients(1, of: ports) { _, client async throws in
                #expect(try await client.transaction("SET k 1", "GET k") == .list([.ok, .string("1")]))
                try await client.expect("MSET a 1 a 2", .ok)
                #expect(try await client.transaction("SET k 2", "INCR k").isError)
                try await client.expect("MGET k a", .list([.string("1"), .string("2")]))
            }
        }
    }

    @Test func mgetPerformsNoUnlockedReads() async throws {
        let store = MemoryStore(isOwner: false, isStrict: true)
        try await withMemoryPort(RedisServer(databases: [.init(name: "0", store: store)], password: nil)) { client in
            try await client.expect("SET a 1", .ok)
            try await client.expect("MGET a b", .list([.string("1"), .null]))
        }
        let unlockedReads = store.reads.load(ordering: .relaxed)
        #expect(unlockedReads == 0)
    }

    @Test func mgetCountsHitsAndMisses() async throws {
        try await withPorts(3, options: .strict) { peers, ports in
            try await withClients(1, of: ports) { _, client in
                try await client.expect("SET a 1", .ok)
                try await client.expect("MGET a b c", .list([.string("1"), .null, .null]))
            }
            let untyped = ByteCache(peers[0], "zero").cache
            let hits = untyped.statistics.counters.value(.ownHits) + untyped.statistics.counters.value(.peerHits)
            let misses = untyped.statistics.counters.misses
            #expect(hits == 1)
            #expect(misses == 2)
        }
    }
}
