import PeerCache
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

/// Tests the ports of two peers, each of which stores every key.
@Suite(.realTime, .serialized) struct ReplicaPortTests {
    private static let keys = (0..<40).map { "key\($0)" }

    /// Stores the keys, and reads them until `reader`'s peer has served all of them itself.
    private func warmUp(writer: RespClient, reader: RespClient, on peer: CachePeer) async throws {
        func remoteReadCount() -> UInt64 { peer.snapshot().caches.values.reduce(0) { $0 + $1.peerHits } }
        for key in Self.keys {
            try await writer.expect("SET \(key) 0", .ok)
        }
        for _ in 0..<1_000 {
            let countBefore = remoteReadCount()
            for key in Self.keys {
                try await reader.expect("GET \(key)", .string("0"))
            }
            if remoteReadCount() == countBefore {
                return
            }
            try await Task.sleep(for: .milliseconds(20))
        }
        Issue.record("The port keeps asking the owner.")
    }

    private func withWarmPorts(_ body: (_ writer: RespClient, _ reader: RespClient) async throws -> Void) async throws {
        try await withPorts(2) { peers, ports in
            try await RespClient.connected(to: ports[0].address) { writer in
                try await RespClient.connected(to: ports[1].address) { reader in
                    try await warmUp(writer: writer, reader: reader, on: peers[1])
                    try await body(writer, reader)
                }
            }
        }
    }

    @Test func readSeesEveryAcknowledgedWrite() async throws {
        try await withWarmPorts { writer, reader in
            for key in Self.keys {
                try await writer.expect("SET \(key) 1", .ok)
                try await reader.expect("GET \(key)", .string("1"))
                try await reader.expect("INCR \(key)", .integer(2))
                try await reader.expect("GET \(key)", .string("2"))
                try await writer.expect("DEL \(key)", .integer(1))
                try await reader.expect("GET \(key)", .null)
            }
        }
    }

    @Test func readSeesAFlush() async throws {
        try await withWarmPorts { writer, reader in
            try await writer.expect("FLUSHALL", .ok)
            for key in Self.keys {
                try await reader.expect("GET \(key)", .null)
            }
        }
    }

    /// Once a client has read one result of a transaction, it must also read the others.
    @Test func plainReadsNeverSeePartOfATransaction() async throws {
        try await withWarmPorts { writer, reader in
            let assignments = Self.keys.map { "\($0) 1" }.joined(separator: " ")
            for command in ["MULTI", "MSET \(assignments)", "EXEC"] {
                try await writer.write(command)
            }
            var hasSeenResult = false
            for key in repeatElement(Self.keys, count: 10).joined() {
                let isResult = try await reader.execute("GET \(key)") == .string("1")
                #expect(isResult || !hasSeenResult)
                hasSeenResult = hasSeenResult || isResult
            }
            for reply in [Reply.ok, .status("QUEUED"), .list([.ok])] {
                try await writer.expectReply(reply)
            }
        }
    }
}
