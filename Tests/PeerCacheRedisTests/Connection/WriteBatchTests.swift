import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheRedis

/// Tests that pipelined writes need few round trips, and have the same results as single commands.
@Suite(.realTime, .serialized) struct WriteBatchTests {
    private typealias Reply = PeerCacheRedis.Reply

    private let store = MemoryStore(isOwner: false)

    private func withClient(_ body: (RespClient) async throws -> Void) async throws {
        try await withMemoryPort(RedisServer(databases: [.init(name: "0", store: store)], password: nil), body)
    }

    private func pipeline(_ commands: [String], with client: RespClient) async throws -> [Reply] {
        try await client.send(commands.map { $0 + "\r\n" }.joined())
        var replies: [Reply] = []
        for _ in commands {
            replies.append(try await client.reply())
        }
        return replies
    }

    @Test func alternatingReadsAndWritesShareTheirLocks() async throws {
        try await withClient { client in
            let commands = (0..<100).flatMap { ["INCR n\($0)", "GET n\($0)", "HSET h\($0) f 1", "EXPIRE h\($0) 9"] }
            let expected = (0..<100).flatMap { _ -> [Reply] in [.integer(1), .string("1"), .integer(1), .integer(1)] }
            let replies = try await pipeline(commands, with: client)
            #expect(replies == expected)
        }
        let lockCount = store.lockRequests.withLock { $0.count }
        #expect(lockCount > 0)
        #expect(lockCount <= 20)
    }

    @Test func commandsRunOneAtATimeIfAKeyCannotBeLocked() async throws {
        try await withClient { client in
            let replies = try await pipeline(["INCR a", "INCR unlockable", "INCR a", "INCR b"], with: client)
            #expect(replies == [.integer(1), .integer(1), .integer(2), .integer(1)])
        }
        #expect(store.lockRequests.withLock { $0.count } == 1)
    }

    @Test(arguments: [false, true]) func pipelinesOnHotKeysLoseNoUpdate(usesOneKey: Bool) async throws {
        let keys = usesOneKey ? ["k"] : (0..<8).map { "k\($0)" }
        try await withPorts(3) { _, ports in
            try await withClients(6, of: ports) { _, client in
                let commands = (0..<10).flatMap { _ in keys.shuffled().map { "INCR \($0)" } }
                let errors = try await pipeline(commands, with: client).filter(\.isError)
                #expect(errors.isEmpty)
            }
            try await withClients(1, of: ports) { _, client in
                try await client.expect("MGET " + keys.joined(separator: " "), .list(keys.map { _ in .string("60") }))
            }
        }
    }

    @Test func readsBetweenWritesUseTheLoaderOfAnotherPeer() async throws {
        try await withPorts(2) { peers, ports in
            _ = peers[1].cache("zero", key: String.self, value: String.self) { _ in "loaded" }
            try await withClients(1, of: ports) { _, client in
                var loadedKeys: [String] = []
                for key in (0..<40).map({ "k\($0)" }) where try await client.execute("GET \(key)") == .string("loaded") {
                    loadedKeys.append(key)
                }
                try #require(!loadedKeys.isEmpty)
                for key in loadedKeys {
                    let replies = try await pipeline(["DEL \(key)", "SET a 1", "GET \(key)", "SET b 1"], with: client)
                    #expect(replies[2] == .string("loaded"))
                }
            }
        }
    }

    @Test func ttlBetweenWritesSeesTheDefaultLifetime() async throws {
        try await withPorts(2, options: .reloadable(ttl: .hours(1))) { _, ports in
            try await withClients(1, of: ports) { _, client in
                let replies = try await pipeline(["SET a 1", "SET b 1", "TTL a", "SET c 1"], with: client)
                let lifetimes: ClosedRange<Int64> = 3_000...3_600
                #expect(lifetimes.map(Reply.integer).contains(replies[2]))
            }
        }
    }

    @Test func overwriteAfterLostLockKeepsALaterWrite() async throws {
        let keys = (0..<24).map { Array("k\($0)".utf8) }
        try await withPorts(2) { peers, _ in
            let cache = ByteCache(peers[0], "zero")
            let deadline = ClusterClock.monotonicNow + .seconds(30)
            let locks = try await LockedKeys.retrying { try await cache.lock(keys, .write, valueBytesMax: nil, until: deadline) }
            let locked = try #require(locks)
            let stillLocked = Set(keys.prefix(keys.count / 2))
            locked.release(except: stillLocked)
            for key in keys where !stillLocked.contains(key) {
                try await cache.set(key, ByteBuffer(string: "later"), ttl: nil)
            }

            let unwritten = await locked.overwriteTogether(keys.map { ($0, ByteBuffer(string: "batch")) }, ttl: nil)
            #expect(Set(unwritten) == Set(keys).subtracting(stillLocked))
            let expected: [ByteBuffer?] = keys.map { ByteBuffer(string: stillLocked.contains($0) ? "batch" : "later") }
            #expect(try await cache.getMany(keys) == expected)
        }
    }

    #if Lua
    @Test func scriptThatUsesAnotherKeyRunsInItsPlace() async throws {
        try await withClient { client in
            let increment = "EVAL \"return redis.call('INCRBY', KEYS[1], 2)\" 1 a"
            let copy = "EVAL \"return redis.call('INCRBY', KEYS[1], redis.call('GET', 'a'))\" 1 b"
            let replies = try await pipeline([increment, increment, copy, "INCR a"], with: client)
            #expect(replies == [.integer(2), .integer(4), .integer(4), .integer(5)])
        }
    }
    #endif
}
