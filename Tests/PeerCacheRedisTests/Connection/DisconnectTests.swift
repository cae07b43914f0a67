import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheRedis

/// Tests clients that close their connection, or only their output, right after sending a pipeline.
@Suite(.realTime, .serialized) struct DisconnectTests {
    /// Far more commands than a new connection queues.
    private static let count = 40

    @Test(arguments: ["SET a 1", "MSET a 1 b 1", "KEYS none"]) func receivedCommandsRunAfterADisconnect(filler: String) async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        let pipeline = "INCR slow\r\n" + String(repeating: "\(filler)\r\nINCR n\r\n", count: Self.count)
        try await withMemoryPort(server) { try await $0.send(pipeline + "SET unfinished") }
        try await withMemoryPort(server) { client in
            try await eventually("all commands have run") { try await client.execute("GET n") == .string("\(Self.count)") }
            try await client.expect("EXISTS unfinished", .integer(0))
        }
    }

    @Test(arguments: [1, 3]) func clientThatClosesItsOutputGetsAllReplies(peerCount: Int) async throws {
        try await withPorts(peerCount) { _, ports in
            try await withClients(1, of: ports) { _, client in
                try await client.send((0..<Self.count).map { "MSET a\($0) 1 b\($0) 1\r\nINCR n\r\n" }.joined())
                try await client.finishSending()
                for number in 1...Self.count {
                    try await client.expectReply(.ok)
                    try await client.expectReply(.integer(Int64(number)))
                }
                await #expect(throws: RespClient.ConnectionClosed.self) { try await client.reply() }
            }
        }
    }

    @Test func closedConnectionCountsTowardsTheLimitUntilItsCommandsHaveRun() async throws {
        try await withPorts(3, connectionsMax: 1) { _, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                try await client.expect("SET n 0", .ok)
                try await client.send((0..<Self.count).map { "MSET a\($0) 1 b\($0) 1\r\nINCR n\r\n" }.joined())
            }
            var value: PeerCacheRedis.Reply?
            try await eventually("the port admits another client") {
                try? await RespClient.connected(to: ports[0].address) { value = try await $0.execute("GET n") }
                return value?.isError == false
            }
            #expect(value == .string("\(Self.count)"))
        }
    }

    /// The port cannot tell whether such a client is still there, so an element that it popped could be lost.
    @Test func blpopEndsWhenItsClientClosesItsOutput() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        try await withMemoryPort(server) { client in
            try await client.send("SET a 1\r\nBLPOP l 0\r\nSET b 1\r\n")
            try await client.finishSending()
            try await client.expectReply(.ok)
            #expect(try await client.text().hasPrefix("-TRYAGAIN"))
            await #expect(throws: RespClient.ConnectionClosed.self) { try await client.reply() }
        }
        try await withMemoryPort(server) { try await $0.expect("EXISTS b", .integer(0)) }
    }
}
