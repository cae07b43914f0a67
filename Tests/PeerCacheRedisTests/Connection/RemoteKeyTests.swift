import NIOCore
import PeerCacheCore
import PeerCacheTransport
import Synchronization
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests the asynchronous path that commands take when another peer owns the key. Replies must arrive in order, and the operations on each
/// key must stay atomic.
@Suite(.realTime) struct RemoteKeyTests {
    private typealias Reply = PeerCacheRedis.Reply

    @Test func execRunsQueuedCommandsUnlessOneWasRejected() async throws {
        try await withMemoryPort { client in
            for command in ["MULTI", "MSET a 1 b 2", "EXPIRE a 60", "INCR b", "PING", "GET c", "SELECT 1", "SET a other", "INCR a x"] {
                try await client.write(command)
            }
            for _ in 0..<8 {
                _ = try await client.reply()
            }
            try await client.expectReply(.error("ERR wrong number of arguments for 'incr' command"))
            try await client.expect("EXEC", .error("EXECABORT Transaction discarded because of previous errors."))
            try await client.expect("GET a", .null)
            try await client.expect("SELECT 0", .ok)
            for command in ["MULTI", "MSET a 1 b 2", "EXPIRE a 60", "INCR b", "PING", "GET c"] {
                _ = try await client.execute(command)
            }
            try await client.expect("EXEC", .list([.ok, .integer(1), .integer(3), .status("PONG"), .null]))
            try await client.expect("TTL a", .integer(60))
            try await client.expect("EXEC", .error("ERR EXEC without MULTI"))
        }
    }

    @Test func renameCopyAndOtherKeyCommandsMatchRedis() async throws {
        try await withMemoryPort { client in
            try await client.check([
                "SET a 1 EX 9": "+OK|", "RENAME a b": "+OK|", "TTL b": ":9|", "EXISTS a": ":0|", "RENAME a b": "-ERR no such key|",
                "SET a 2": "+OK|",
                "RENAMENX a b": ":0|", "RENAMENX a c": ":1|", "COPY c b": ":0|", "COPY c b REPLACE": ":1|", "GET b": "$1|2|",
                "COPY c c DB 1": ":1|",
                "COPY c c": "-ERR source and destination objects are the same|", "MSETNX x 1": ":1|", "MSETNX x 2": ":0|",
                "MSETNX y 1 x 1": ":0|", "MSETNX y 1 z 1": ":1|", "DEL y z": ":2|",
                "DEL b c x": ":3|", "RANDOMKEY": "$-1|", "SET one 1": "+OK|", "RANDOMKEY": "$3|one|", "OBJECT ENCODING one": "$3|int|",
                "MEMORY USAGE one": ":68|", "MEMORY USAGE x": "$-1|",
            ])
        }
    }

    @Test(arguments: [true, false]) func watchAbortsTransactionAfterConcurrentWrite(supportsLocks: Bool) async throws {
        let store = MemoryStore(isOwner: false, supportsLocks: supportsLocks)
        let server = RedisServer(databases: [.init(name: "0", store: store)], password: nil)
        try await withMemoryPort(server) { one in
            try await withMemoryPort(server) { other in
                try await one.check(["SET k 1": "+OK|", "WATCH k x": "+OK|", "MULTI": "+OK|", "INCR k": "+QUEUED|", "EXEC": "*1|:2|"])
                for write in ["SET k 5", "DEL k", "EXPIRE k 100", "SET x 1"] {
                    _ = try await one.execute("DEL x")
                    try await one.check(["SET k 1": "+OK|", "WATCH k x": "+OK|", "GET k": "$1|1|"])
                    _ = try await other.execute(write)
                    try await one.check(["MULTI": "+OK|", "SET k mine": "+QUEUED|", "EXEC": "*-1|"])
                    #expect(try await one.execute("GET k") != .string("mine"), "\(write)")
                }
                // After `UNWATCH` or `DISCARD`, a write no longer aborts the next transaction.
                try await one.check([
                    "SET k 1": "+OK|", "WATCH k": "+OK|", "SET k 2": "+OK|", "UNWATCH": "+OK|", "MULTI": "+OK|", "GET k": "+QUEUED|",
                    "EXEC": "*1|$1|2|", "WATCH k": "+OK|", "MULTI": "+OK|", "WATCH k": "-ERR WATCH inside MULTI is not allowed|",
                    "DISCARD": "+OK|", "SET k 3": "+OK|", "MULTI": "+OK|", "EXEC": "*0|",
                ])
            }
        }
    }

    @Test func multiKeyCommandsWorkWhenOwnerHasNoLockSupport() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false, supportsLocks: false))], password: nil)
        try await withMemoryPort(server) { client in
            try await client.check(["MSET a 1 b 2": "+OK|", "RENAME a c": "+OK|", "MGET a b c": "*3|$-1|$1|2|$1|1|"])
            #expect(try await client.transaction("INCR b", "PING", "INCR c") == .list([.integer(3), .status("PONG"), .integer(2)]))
            #expect(try await client.transaction("INCR b", "RENAME b a") == .list([.integer(4), .ok]))
            try await client.check(["GET a": "$1|4|", "DEL a b c": ":2|"])
        }
    }

    @Test func mgetAboveTheSizeLimitReturnsOneError() async throws {
        var limits = ServerLimits()
        limits.replyBytesMax = 25
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil, limits: limits)
        try await withMemoryPort(server) { client in
            try await client.check([
                "SET k 0123456789": "+OK|", "MGET k k k": "-ERR the values exceed 25 bytes in total. Request fewer keys at a time|",
            ])
        }
    }

    @Test func blpopWaitsForElement() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        try await withMemoryPort(server) { one in
            try await withMemoryPort(server) { other in
                try await one.check(["BLPOP a l 0.02": "*-1|", "LPUSH l x y": ":2|", "BLPOP a l 0": "*2|$1|l|$1|y|", "LPOP l": "$1|x|"])
                try await one.write("BLPOP a l 0")
                try await Task.sleep(for: .milliseconds(20))
                try await other.check(["LPUSH l z": ":1|"])
                #expect(try await one.text() == "*2|$1|l|$1|z|")
                // A client that has disconnected must neither pop an element nor run its later commands.
                try await withMemoryPort(server) { try await $0.send("BLPOP l 0\r\nLPUSH l late\r\n") }
                try await Task.sleep(for: .milliseconds(300))
                try await other.check(["LPUSH l z": ":1|", "PING": "+PONG|", "LLEN l": ":1|"])
            }
        }
    }

    /// The cache caps a TTL only when it stores the value. Inside a transaction, the commands after `PEXPIREAT` therefore see the uncapped
    /// TTL.
    @Test func maximumExpiryDoesNotOverflowInTransaction() async throws {
        try await withMemoryPort { client in
            for command in ["SET k v", "MULTI", "PEXPIREAT k 9223372036854775807", "EXPIRETIME k", "PEXPIRETIME k", "TTL k"] {
                _ = try await client.execute(command)
            }
            guard case .list(let replies) = try await client.execute("EXEC") else {
                Issue.record("expected an array reply")
                return
            }
            #expect(replies.count == 4)
            #expect(
                replies.allSatisfy {
                    if case .integer(let number) = $0 {
                        number > 0
                    } else {
                        false
                    }
                }
            )
        }
    }

    @Test func blpopDelaysLaterCommandsOfSameClient() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        try await withMemoryPort(server) { one in
            try await withMemoryPort(server) { other in
                try await one.write("BLPOP l 0")
                try await one.write("SET k v")
                try await Task.sleep(for: .milliseconds(50))
                try await other.check(["GET k": "$-1|", "LPUSH l a": ":1|"])
                #expect(try await one.text() == "*2|$1|l|$1|a|")
                #expect(try await one.text() == "+OK|")
                let keys = (0..<65).map { "k\($0)" }.joined(separator: " ")
                try await one.check(["BLPOP \(keys) 1": "-ERR BLPOP takes at most 64 keys|"])
                // Simulate a shutdown, in which the port clears its list of clients.
                try await one.write("BLPOP l 0")
                try await Task.sleep(for: .milliseconds(20))
                server.clients.withLock { $0 = [:] }
                #expect(try await one.text() == "-TRYAGAIN the server is stopping, or the client has closed its connection|")
            }
        }
    }

    @Test func absoluteExpiryIsNotPostponedByAnEarlierBlpop() async throws {
        try await withMemoryPort { client in
            // The expiry passes while `BLPOP` waits.
            let expiry = ClusterClock.wallNow + TimeSpan.milliseconds(100)
            try await client.send("BLPOP l 0.2\r\nSET k v PXAT \(expiry.milliseconds)\r\n")
            try await client.expectReply(.nullList)
            try await client.expectReply(.ok)
            try await client.expect("GET k", .null)
        }
    }

    /// The key's owner has less memory than this peer, and rejects a value as too large.
    @Test func valueTooLargeForOwnerKeepsOldValue() async throws {
        let store = MemoryStore(isOwner: false)
        let server = RedisServer(databases: [.init(name: "0", store: store)], password: nil)
        store.valueBytesMax.store(40, ordering: .relaxed)
        let long = String(repeating: "v", count: 30)
        try await withMemoryPort(server) { client in
            try await client.check([
                "SET k \(long)": "+OK|", "APPEND k \(long)": "-ERR too long|", "STRLEN k": ":30|", "RPUSH l a": ":1|",
                "RPUSH l \(long)": "-ERR too long|", "LLEN l": ":1|", "SET k \(long)": "+OK|", "WATCH k": "+OK|", "MULTI": "+OK|",
                "APPEND k \(long)": "+QUEUED|", "EXEC": "*1|-ERR the value would be 60 bytes; the limit of the key's owner is 40|",
                "STRLEN k": ":30|",
            ])
        }
    }

    /// Each step of a command produces its own reply. The size limit applies to the sum of these replies, and is enforced before they are
    /// combined into one reply.
    @Test func totalReplySizeIsLimited() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        let value = ByteBuffer(repeating: 0x61, count: 6 << 20)
        let keys = [Array("a".utf8), Array("b".utf8)]
        for key in keys {
            try await server.store(0).set(key, value, ttl: nil)
        }
        let read = KeyOperation.change { state throws(CommandError) -> Reply in state.value.map { .bytes($0) } ?? .null }
        let steps = (0..<20).map { KeyStep(key: keys[$0 % 2], operation: read) }
        let replies = await server.runner(0).run(steps, [Reply?](repeating: nil, count: 20))
        #expect(replies.count { $0 == .bytes(value) } == 10)
        #expect(replies.count { $0 == .tooLong } == 10)
    }

    @Test func scanKeysAndDbsizeListStoredKeys() async throws {
        try await withMemoryPort { client in
            for name in ["a1", "a2", "b1", "b2", "b3"] {
                try await client.expect("SET \(name) x", .ok)
            }
            try await client.check(["HSET h1 f v": ":1|", "RPUSH l1 a": ":1|", "SADD s1 a": ":1|", "ZADD z1 1 a": ":1|"])
            let expected = [
                "string": ["a1", "a2", "b1", "b2"], "HASH": ["h1"], "list": ["l1"], "set": ["s1"], "zset": ["z1"], "stream": [],
            ]
            for (type, names) in expected {
                let found = try await client.scan("MATCH *[12] COUNT 10 TYPE \(type)")
                #expect(found == names.map { .string($0) }, "\(type)")
            }
            try await client.expect("DEL h1 l1 s1 z1", .integer(4))
            try await client.expect("DBSIZE", .integer(5))
            try await client.expect("KEYS b3", .list([.string("b3")]))
            try await client.expect("FLUSHDB", .ok)
            try await client.expect("DBSIZE", .integer(0))
            try await client.expect("SCAN x", .error("ERR invalid cursor"))
        }
    }

    /// Many pipelined commands on a few keys must have the same results as if they had been sent one at a time.
    @Test(arguments: [1, 2, 3] as [UInt64]) func pipelinedCommandsBehaveAsIfSequential(seed: UInt64) async throws {
        try await withMemoryPort { client in
            var values: [String: Int64] = [:]
            var expected: [Reply] = []
            var state = seed
            for number in 0..<2000 {
                state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
                let key = "k\(state >> 33 % 5)"
                switch state >> 40 % 6 {
                case 0, 1:
                    values[key, default: 0] += 1
                    try await client.write("INCR \(key)")
                    expected.append(.integer(values[key] ?? 0))
                case 2:
                    values[key] = Int64(number)
                    try await client.write("SET \(key) \(number)")
                    expected.append(.ok)
                case 3:
                    try await client.write("GET \(key)")
                    expected.append(values[key].map { .string("\($0)") } ?? .null)
                case 4:
                    try await client.write("PING")
                    expected.append(.status("PONG"))
                default:
                    if number % 50 == 0 {
                        values = [:]
                        try await client.write("FLUSHDB")
                        expected.append(.ok)
                    } else {
                        try await client.write("DEL \(key) none")
                        expected.append(.integer(values.removeValue(forKey: key) == nil ? 0 : 1))
                    }
                }
            }
            for reply in expected {
                try await client.expectReply(reply)
            }
        }
    }

    /// A failing command does not affect the rest of its batch, and many pipelined reads need only a few requests.
    @Test func pipelinedCommandsAreBatchedAndFailIndependently() async throws {
        let store = MemoryStore(isOwner: false)
        let server = RedisServer(databases: [.init(name: "0", store: store)], password: nil)
        try await withMemoryPort(server) { client in
            let sets = ["SET a 1", "SET broken 1", "SET b 2 EX 60", "SET c 3 EX 60", "SET d 4", "SET a 5"]
            try await client.send((sets + ["GET a", "GET broken", "GET b", "TTL c", "STRLEN d", "GET x"]).map { $0 + "\r\n" }.joined())
            let replies = [
                "+OK", "-ERR Failure()", "+OK", "+OK", "+OK", "+OK", "$1|5", "$-1", "$1|2", ":60", ":1", "$-1",
            ]
            for reply in replies {
                #expect(try await client.text() == reply + "|")
            }
            let before = store.reads.load(ordering: .relaxed)
            try await client.send(String(repeating: "GET a\r\nGET b\r\n", count: 50))
            for _ in 0..<50 {
                for reply in ["$1|5|", "$1|2|"] {
                    #expect(try await client.text() == reply)
                }
            }
            #expect(store.reads.load(ordering: .relaxed) - before < 20)
        }
    }

    /// The client pipelines more commands than the server runs at once, so the server buffers the rest. The first command is slow, and is
    /// the last of the running commands to finish. The server must then start the buffered commands.
    @Test(.timeLimit(.minutes(1))) func pipelineResumesAfterSlowCommand() async throws {
        try await withMemoryPort { client in
            try await client.send("GET slow\r\n" + String(repeating: "GET k\r\n", count: 1000))
            for _ in 0...1000 {
                try await client.expectReply(.null)
            }
        }
    }

    @Test func configAndInfoDescribeServer() async throws {
        try await withMemoryPort { client in
            try await client.expect(
                "CONFIG SET a b",
                .error("ERR only CONFIG GET is supported. PeerCache is configured by the program that runs it")
            )
            try await client.expect("CONFIG GET databases", .list([.string("databases"), .string("2")]))
            guard case .bytes(let info) = try await client.execute("INFO server replication") else {
                Issue.record("expected a bulk string reply")
                return
            }
            #expect(String(buffer: info).contains("redis_version:7.2.4\r\n"))
            #expect(String(buffer: info).contains("role:master\r\n"))
        }
    }
}
