import NIOCore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests that operators can see failed reads. To a client, a failed read looks like a miss.
@Suite(.realTime, .timeLimit(.minutes(2))) struct FailedReadTests {
    @Test func infoCountsFailedReadsReportedAsMisses() async throws {
        try await withPorts(3) { peers, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                func stats() async throws -> String {
                    guard case .bytes(let info) = try await client.execute("INFO stats") else { return "" }
                    return String(buffer: info)
                }
                try await client.expect("GET key", .null)
                #expect(try await stats().contains("reads_failed:0\r\n"))

                peers[0].partition(from: peers[1...].compactMap(\.address))
                for peer in peers[1...] {
                    peer.partition(from: [peers[0].address].compactMap(\.self))
                }
                try await eventually("the lease has lapsed") { !peers[0].engine.replicator.lease.isHeld }
                try await client.expect("GET key", .null)
                #expect(try await stats().contains("reads_failed:1\r\n"))
            }
        }
    }
}
