import PeerCache
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

@Suite(.realTime) struct FullDatabaseTests {
    private static let value = String(repeating: "v", count: 10_000)

    @Test(arguments: [1, 2]) func fullCacheOnlyDatabaseRefusesWritesAndKeepsItsKeys(peerCount: Int) async throws {
        try await withPorts(peerCount, options: .cacheOnly(), configure: { $0.memory = .megabytes(4) }) { _, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                var replies: [String] = []
                for number in 0..<300 {
                    try await client.write(["SET", "key\(number)", Self.value])
                    replies.append(try await client.text())
                }
                #expect(replies.last?.hasPrefix("-OOM") == true)

                for number in 0..<10 {
                    try await client.write("RENAME key\(number) renamed\(number)")
                    #expect(try await client.text().contains("`memory`"))
                    try await client.check(["STRLEN key\(number)": ":10000|"])
                }
            }
        }
    }
}
