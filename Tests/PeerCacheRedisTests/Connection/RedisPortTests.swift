import NIOCore
import PeerCache
import PeerCacheCore
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// End-to-end tests of `RedisPort` with real peers and sockets.
@Suite(.realTime, .serialized) struct RedisPortTests {
    @Test func portsOfTwoPeersServeSameKeys() async throws {
        try await withPorts(2) { _, ports in
            try await RespClient.connected(to: ports[0].address) { one in
                try await RespClient.connected(to: ports[1].address) { other in
                    for number in 0..<50 {
                        try await one.expect("SET k\(number) \(number)", .ok)
                    }
                    for number in 0..<50 {
                        try await other.expect("GET k\(number)", .string("\(number)"))
                    }
                    try await other.expect("DEL k0 k1 k2 x", .integer(3))
                    try await one.expect("MGET k1 k3", .list([.null, .string("3")]))
                    // If `MSET` has several values for one key, the last value wins.
                    let pairs = (0..<50).map { "m\($0 % 40) \($0)" }.joined(separator: " ")
                    try await one.expect("MSET \(pairs)", .ok)
                    let keys = (0..<40).map { "m\($0)" }.joined(separator: " ")
                    try await other.expect("MGET \(keys)", .list((0..<40).map { .string("\($0 < 10 ? $0 + 40 : $0)") }))
                    try await one.expect("SELECT 1", .ok)
                    try await one.expect("GET k3", .null)
                }
            }
        }
    }

    /// The test uses enough keys that each peer owns some of them.
    @Test func updatesExpiryAndScanWorkAcrossPeers() async throws {
        try await withPorts(2) { _, ports in
            try await RespClient.connected(to: ports[0].address) { one in
                try await RespClient.connected(to: ports[1].address) { other in
                    for number in 0..<20 {
                        let key = "k\(number)"
                        try await one.expect("SET \(key) 1 EX 100", .ok)
                        try await other.expect("INCRBY \(key) 41", .integer(42))
                        try await one.expect("TTL \(key)", .integer(100))
                        try await other.expect("SET \(key) 2 NX", .null)
                        try await other.expect("PERSIST \(key)", .integer(1))
                        try await one.expect("TTL \(key)", .integer(-1))
                        try await one.expect("HSET h\(number) a b", .integer(1))
                        try await other.expect("HGET h\(number) a", .string("b"))
                    }
                    for client in [one, other] {
                        let found = try await client.scan("MATCH k*")
                        #expect(Set(found) == Set((0..<20).map { Reply.string("k\($0)") }))
                        try await client.expect("DBSIZE", .integer(40))
                    }
                    try await other.expect("FLUSHDB", .ok)
                    try await one.expect("DBSIZE", .integer(0))
                }
            }
        }
    }

    /// The Redis port does not know that another peer has a loader until that loader fails during a batch read. After that failure, the
    /// port reads pipelined keys individually.
    @Test func failingLoaderOnAnotherPeerRunsOncePerKey() async throws {
        struct Down: Error {}
        try await withPorts(2) { peers, ports in
            let loads = Lock([String]())
            _ = peers[1].cache("zero", key: String.self, value: String.self) { key in
                loads.withLock { $0.append(key) }
                throw Down()
            }
            try await RespClient.connected(to: ports[0].address) { client in
                for round in ["first", "second"] {
                    try await client.send((0..<40).map { "GET \(round)\($0)\r\n" }.joined())
                    for _ in 0..<40 {
                        try await client.expectReply(.null)
                    }
                }
            }
            let second = loads.withLock { $0.filter { $0.hasPrefix("second") } }
            #expect(!second.isEmpty)
            #expect(second.count == Set(second).count)
        }
    }

    @Test func concurrentIncrementsAreNotLost() async throws {
        try await withPorts(2) { _, ports in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for address in ports.map(\.address) {
                    group.addTask {
                        try await RespClient.connected(to: address) { client in
                            for number in 0..<300 {
                                _ = try await client.execute("INCR n\(number % 6)")
                            }
                        }
                    }
                }
                try await group.waitForAll()
            }
            try await RespClient.connected(to: ports[0].address) { client in
                try await client.expect("MGET n0 n1 n2 n3 n4 n5", .list((0..<6).map { _ in .string("100") }))
            }
        }
    }

    /// About half of the keys belong to another peer. Replies must still arrive in command order, and the commands on each key must take
    /// effect in that order.
    @Test func pipelinePreservesOrder() async throws {
        try await withPorts(2) { _, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                for round in 0..<20 {
                    var expected: [Reply] = []
                    for number in 0..<100 {
                        let key = "k\(number % 7)"
                        try await client.write("SET \(key) \(round)-\(number)")
                        try await client.write("GET \(key)")
                        try await client.write("PING \(number)")
                        expected += [.ok, .string("\(round)-\(number)"), .string("\(number)")]
                    }
                    for reply in expected {
                        try await client.expectReply(reply)
                    }
                }
            }
        }
    }

    /// The pipelined commands use keys of three owners, and some of the values are too large for a batched response.
    @Test func pipelineWorksAcrossOwnersWithLargeValues() async throws {
        try await withPorts(3) { _, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                func value(_ number: Int) -> String {
                    String(repeating: "v", count: number % 10 == 0 ? 100_000 : 10) + "\(number)"
                }
                for expiry in ["", " EX 100"] {
                    try await client.send((0..<200).map { "SET k\($0) \(expiry.count)\r\n" }.joined())
                    for _ in 0..<200 {
                        try await client.expectReply(.ok)
                    }
                    for number in 0..<200 where number % 10 == 0 {
                        try await client.write(["SET", "k\(number)", value(number)])
                    }
                    try await client.send((0..<200).map { $0 % 10 == 0 ? "" : "SET k\($0) \(value($0))\(expiry)\r\n" }.joined())
                    for _ in 0..<200 {
                        try await client.expectReply(.ok)
                    }
                    try await client.send((0..<201).map { "GET k\($0)\r\n" }.joined() + "TTL k1\r\n")
                    for number in 0..<200 {
                        try await client.expectReply(.string(value(number)))
                    }
                    try await client.expectReply(.null)
                    // Allow a wide range, because several seconds can pass on a busy machine.
                    let ttl = try await client.reply()
                    let expected: ClosedRange<Int64> = expiry.isEmpty ? (-1)...(-1) : 50...100
                    #expect(expected.map(Reply.integer).contains(ttl))
                }
            }
        }
    }

    @Test func swiftCacheSharesValuesWithRedisClients() async throws {
        try await withPorts(1) { peers, ports in
            let cache = peers[0].cache("zero", key: [UInt8].self, value: ByteBuffer.self, options: .reloadable(ttl: .hours(1)))
            try await RespClient.connected(to: ports[0].address) { client in
                try await client.expect("SET k v", .ok)
                #expect(try await cache.get(Array("k".utf8)) == ByteBuffer(string: "v"))
                try await cache.set(Array("m".utf8), ByteBuffer(string: "w"))
                try await client.expect("GET m", .string("w"))
            }
        }
    }

    @Test func connectionsBeyondLimitAreRejected() async throws {
        try await withPorts(1, connectionsMax: 1) { _, ports in
            try await RespClient.connected(to: ports[0].address) { first in
                try await first.expect("PING", .status("PONG"))
                try await RespClient.connected(to: ports[0].address) { second in
                    try await second.expectReply(.error("ERR max number of clients reached"))
                    await #expect(throws: RespClient.ConnectionClosed.self) { try await second.reply() }
                }
                try await first.expect("PING", .status("PONG"))
            }
        }
    }

    /// A client requests a large amount of data without reading it. The server must apply backpressure and keep serving other clients.
    @Test func slowReaderDoesNotBlockOtherClients() async throws {
        try await withPorts(1) { _, ports in
            try await RespClient.connected(to: ports[0].address) { slow in
                try await RespClient.connected(to: ports[0].address) { other in
                    let value = String(repeating: "v", count: 1 << 20)
                    try await other.write(["SET", "large", value])
                    try await other.expectReply(.ok)
                    // These commands produce 200 MiB of replies.
                    for _ in 0..<200 {
                        try await slow.write("GET large")
                    }
                    for _ in 0..<100 {
                        try await other.expect("PING", .status("PONG"))
                    }
                    for _ in 0..<200 {
                        try await slow.expectReply(.string(value))
                    }
                }
            }
        }
    }

    @Test func initRejectsUnsafeSettings() throws {
        let peer = try CachePeer(configuration: CachePeerConfiguration(cluster: "redis"))
        func message(_ body: () throws -> RedisPort) -> String {
            do {
                _ = try body()
                return "no error"
            } catch {
                return "\(error)"
            }
        }
        #expect(message { try RedisPort(peer, host: "0.0.0.0") }.contains("password is not set, but host \"0.0.0.0\" is not a loopback"))
        #expect(message { try RedisPort(peer, password: "short") }.contains("password is 5 bytes long; use 16...512 bytes"))
        #expect(message { try RedisPort(peer, port: 70_000) }.contains("port is 70000"))
        #expect(message { try RedisPort(peer, databases: []) }.contains("databases"))
        #expect(message { try RedisPort(peer, host: "0.0.0.0", password: "sixteen letters!") } == "no error")
    }
}
