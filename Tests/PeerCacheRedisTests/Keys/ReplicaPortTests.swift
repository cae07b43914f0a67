import PeerCache
import PeerCacheTestTraits
import Testing

@testable import PeerCacheRedis

/// Tests the ports of two peers, each of which stores every key.
@Suite(.realTime, .serialized) struct ReplicaPortTests {
    private static let keys = (0..<40).map { "key\($0)" }

    private func remoteReadCount(of peer: CachePeer) -> UInt64 {
        peer.snapshot().caches.values.reduce(0) { $0 + $1.peerHits }
    }

    /// Stores the keys, and reads them until `reader`'s peer has served all of them itself.
    private func warmUp(writer: RespClient, reader: RespClient, on peer: CachePeer) async throws {
        for key in Self.keys {
            try await writer.expect("SET \(key) 0", .ok)
        }
        for _ in 0..<1_000 {
            let countBefore = remoteReadCount(of: peer)
            for key in Self.keys {
                try await reader.expect("GET \(key)", .string("0"))
            }
            if remoteReadCount(of: peer) == countBefore {
                return
            }
            try await Task.sleep(for: .milliseconds(20))
        }
        Issue.record("The port keeps asking the owner.")
    }

    @Test func portThatIsAddedToAHostedCacheReadsItsCopies() async throws {
        try await withPorts(2) { peers, _ in
            let first = try RedisPort(peers[0], port: 0, databases: ["late"])
            try await eventually("the other peer hosts the cache") { peers[1].snapshot().caches["late"] != nil }
            let second = try RedisPort(peers[1], port: 0, databases: ["late"])
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await first.run() }
                group.addTask { try await second.run() }
                try await eventually("the ports are listening") { first.address != nil && second.address != nil }
                try await RespClient.connected(to: first.address) { writer in
                    try await RespClient.connected(to: second.address) { reader in
                        try await warmUp(writer: writer, reader: reader, on: peers[1])
                        for key in Self.keys {
                            try await writer.expect("SET \(key) 1", .ok)
                            try await reader.expect("GET \(key)", .string("1"))
                        }
                    }
                }
            }
        }
    }

    private func withWarmPorts(
        _ body: (_ writer: RespClient, _ reader: RespClient, _ readerPeer: CachePeer) async throws -> Void
    ) async throws {
        try await withPorts(2) { peers, ports in
            try await RespClient.connected(to: ports[0].address) { writer in
                try await RespClient.connected(to: ports[1].address) { reader in
                    try await warmUp(writer: writer, reader: reader, on: peers[1])
                    try await body(writer, reader, peers[1])
                }
            }
        }
    }

    @Test func readSeesEveryAcknowledgedWrite() async throws {
        try await withWarmPorts { writer, reader, _ in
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
        try await withWarmPorts { writer, reader, _ in
            try await writer.expect("FLUSHALL", .ok)
            for key in Self.keys {
                try await reader.expect("GET \(key)", .null)
            }
        }
    }

    /// A replica does not see key locks, so it could return one key from before a transaction and another from after it.
    @Test(arguments: ["WATCH", "MSET"]) func lockSendsReadsToTheOwner(command: String) async throws {
        try await withWarmPorts { writer, reader, readerPeer in
            let arguments = command == "WATCH" ? Self.keys : Self.keys.map { "\($0) 0" }
            try await writer.expect("\(command) \(arguments.joined(separator: " "))", .ok)
            let countBefore = remoteReadCount(of: readerPeer)
            for key in Self.keys {
                try await reader.expect("GET \(key)", .string("0"))
            }
            #expect(remoteReadCount(of: readerPeer) > countBefore)
        }
    }
}
