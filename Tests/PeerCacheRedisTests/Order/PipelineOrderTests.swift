import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

/// Tests that a pipelined command waits for the earlier commands of its connection, even if it uses another key.
@Suite(.realTime) struct PipelineOrderTests {
    @Test(arguments: ["SET ready 1", "INCR ready", "MSET ready 1 other 1", "MULTI\r\nSET ready 1\r\nEXEC"])
    func writeDoesNotOvertakeSlowWrite(command: String) async throws {
        let store = MemoryStore(isOwner: false)
        try await withMemoryPort(RedisServer(databases: [.init(name: "0", store: store)], password: nil)) { client in
            try await client.send("INCR slow\r\n\(command)\r\nPING\r\n")
            while try await client.reply() != .status("PONG") {}
        }
        let first = try #require(try await store.get(Array("slow".utf8)))
        let second = try #require(try await store.get(Array("ready".utf8)))
        #expect(first.stamp < second.stamp)
    }
}
