import NIOCore
import PeerCache
import PeerCacheCore
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests that transactions, scripts and multi-key commands are atomic when clients on different peers compete for the same keys.
@Suite(.realTime, .serialized) struct AtomicityTests {
    private func number(_ reply: Reply) -> Int {
        switch reply {
        case .integer(let number):
            Int(number)
        case .bytes(let text):
            Int(String(buffer: text)) ?? .min
        case .null:
            0
        default:
            .min
        }
    }

    private func numbers(_ reply: Reply) -> [Int] {
        if case .list(let items) = reply {
            items.map(number)
        } else {
            []
        }
    }

    @Test func watchIgnoresTheTransactionsOwnWrites() async throws {
        try await withPorts(3) { _, ports in
            try await withClients(3, of: ports) { index, client in
                try await client.expect("WATCH k\(index)", .ok)
                let reply = try await client.transaction("INCR k\(index)", "PING", "EXPIRE k\(index) 100")
                #expect(reply == .list([.integer(1), .status("PONG"), .integer(1)]))
            }
        }
    }

    @Test func watchDetectsKeyThatWasCreatedAndDeleted() async throws {
        try await withPorts(3) { _, ports in
            try await withClients(3, of: ports) { index, client in
                try await client.check(["WATCH k\(index)": "+OK|", "SET k\(index) 1": "+OK|", "DEL k\(index)": ":1|"])
                #expect(try await client.transaction("UNWATCH", "SET a 1", "SET b 1") == .nullList)
                try await client.expect("EXISTS a b", .integer(0))
            }
        }
    }

    @Test func plainCommandsCannotWriteInsideATransaction() async throws {
        try await withPorts(3) { _, ports in
            try await withClients(6, of: ports) { index, client in
                for _ in 0..<30 {
                    guard index < 3 else {
                        #expect(try await !client.execute("INCR a").isError)
                        try await client.expect("SET b 0", .ok)
                        continue
                    }
                    let replies = numbers(try await client.transaction("INCR a", "TIME", "INCR b", "INCR a"))
                    try #require(replies.count == 4)
                    #expect(replies[3] == replies[0] + 1)
                }
            }
            try await withClients(1, of: ports) { try await $1.expect("GET a", .string("270")) }
        }
    }

    @Test(arguments: [false, true]) func readsNeverSeePartOfAWrite(isStrict: Bool) async throws {
        let keys = (0..<6).map { "k\($0)" }
        try await withPorts(3, options: isStrict ? .strict : nil) { _, ports in
            let isWriting = Lock(true)
            try await withClients(5, of: ports) { index, client in
                guard index > 0 else {
                    defer { isWriting.withLock { $0 = false } }
                    for round in 1...100 {
                        try await client.expect("MSET " + keys.map { "\($0) \(round)" }.joined(separator: " "), .ok)
                    }
                    return
                }
                var latest = 0
                while isWriting.withLock({ $0 }) {
                    if index < 3 {
                        let values = numbers(try await client.execute("MGET " + keys.joined(separator: " ")))
                        #expect(Set(values).count == 1, "\(values)")
                        continue
                    }
                    for key in keys {
                        let value = number(try await client.execute("GET \(key)"))
                        #expect(value >= latest)
                        latest = value
                    }
                }
            }
        }
    }

    @Test func renameAndMsetnxHaveOneWinner() async throws {
        try await withPorts(3) { _, ports in
            try await withClients(1, of: ports) { _, client in
                for round in 0..<20 {
                    try await client.expect("SET source\(round) 1", .ok)
                }
            }
            let wins = Lock(0)
            try await withClients(6, of: ports) { index, client in
                for round in 0..<20 {
                    if try await client.execute("RENAME source\(round) target\(round)-\(index)") == .ok {
                        wins.withLock { $0 += 1 }
                    }
                    if try await client.execute("MSETNX own\(round)-\(index) 1 shared\(round) 1") == .integer(1) {
                        wins.withLock { $0 += 1 }
                    }
                }
            }
            #expect(wins.withLock { $0 } == 40)
            try await withClients(1, of: ports) { try await $1.expect("DBSIZE", .integer(60)) }
        }
    }

    @Test func rejectedCommandsWriteNothing() async throws {
        try await withPorts(1) { _, ports in
            try await withClients(1, of: ports) { _, client async throws in
                #expect(try await client.execute("MSET a 1 \(String(repeating: "k", count: 1025)) 1").isError)
                #expect(try await client.transaction("SET a 1", "DBSIZE").isError)
                #expect(try await client.transaction("PING", "DBSIZE") == .list([.status("PONG"), .integer(0)]))
            }
        }
    }

    @Test func transactionsSupportMultipleDatabasesAndLargeValues() async throws {
        let large = String(repeating: "v", count: 300_000)
        let keys = (0..<2500).map { "k\($0)" }
        try await withPorts(2) { _, ports in
            try await withClients(1, of: ports) { _, client in
                for key in keys.prefix(6) {
                    try await client.write(["SET", key, large, "EX", "100"])
                    try await client.expectReply(.ok)
                    let reply = try await client.transaction("COPY \(key) x DB 1 REPLACE", "SELECT 1", "STRLEN x", "TTL x", "SELECT 0")
                    #expect(numbers(reply)[2] == large.utf8.count)
                    #expect(90...100 ~= numbers(reply)[3])
                }
                try await client.expect("DEL " + keys.joined(separator: " "), .integer(6))
            }
        }
    }

    #if Lua
    @Test func watchPreventsLostUpdatesByScripts() async throws {
        try await withPorts(3) { _, ports in
            try await withClients(6, of: ports) { _, client in
                var successes = 0
                while successes < 10 {
                    try await client.expect("WATCH k", .ok)
                    let next = number(try await client.execute("GET k")) + 1
                    let reply = try await client.transaction("EVAL \"return redis.call('SET', KEYS[1], ARGV[1])\" 1 k \(next)")
                    try #require(!reply.isError)
                    if reply != .nullList {
                        successes += 1
                    }
                }
            }
            try await withClients(1, of: ports) { try await $1.expect("GET k", .string("60")) }
        }
    }

    @Test(arguments: [true, false]) func scriptWithTwoKeysGrantsALockOnce(declaresBoth: Bool) async throws {
        let script = "if redis.call('EXISTS', ARGV[1]) == 1 then return 0 end redis.call('SET', KEYS[1], 1) return 1"
        try await withPorts(3) { _, ports in
            for round in 0..<20 {
                let grants = Lock(0)
                try await withClients(2, of: ports) { index, client in
                    let own = "k\(round)-\(index)"
                    let other = "k\(round)-\(1 - index)"
                    let reply = try await client.eval(script, keys: declaresBoth ? [own, other] : [own], arguments: [other])
                    grants.withLock { $0 += number(reply) }
                }
                #expect(grants.withLock { $0 } == 1)
            }
        }
    }
    #endif
}
