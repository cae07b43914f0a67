#if os(Linux)
import Foundation
import NIOCore
import PeerCacheRedisClient
import Testing

@testable import PeerCache

/// Runs `peercache-node` with a low limit of open files. The limit applies to a whole process, so this test needs a child process.
@Suite(.integration, .timeLimit(.minutes(2))) struct DescriptorLimitTests {
    private static let limit = 100
    private static let warning = "close to its limit of open file descriptors"

    /// Writes a wrapper script next to `peercache-node`. The script prints its process ID and then runs the program with the file limit.
    private func makeWrapper() throws -> URL {
        let wrapper = Programs.folder.appending(path: "limited-node-\(UUID())")
        // Always use two event loops. NIO opens several descriptors per loop, so the total would otherwise depend on the machine.
        let script = """
            #!/bin/sh
            echo $$ >&2
            ulimit -n \(Self.limit)
            NIO_SINGLETON_GROUP_LOOP_COUNT=2 exec "$(dirname "$0")/peercache-node" "$@"
            """
        try Data(script.utf8).write(to: wrapper)
        try FileManager.default.setAttributes([.posixPermissions: 0o755], ofItemAtPath: wrapper.path)
        return wrapper
    }

    /// Returns what each open descriptor of the `peercache-node` process refers to, such as `socket:[1234]`.
    private func descriptors(of node: NodeProcess) throws -> [String] {
        let folder = "/proc/\(node.text.prefix { $0.isNumber })/fd"
        return try FileManager.default.contentsOfDirectory(atPath: folder).compactMap {
            try? FileManager.default.destinationOfSymbolicLink(atPath: "\(folder)/\($0)")
        }
    }

    private func duplicatedSockets(of node: NodeProcess) throws -> Int {
        let sockets = try descriptors(of: node).filter { $0.hasPrefix("socket:") }
        return sockets.count - Set(sockets).count
    }

    @Test func nodeNearTheLimitWarnsAndUsesOneDescriptorPerConnection() async throws {
        let wrapper = try makeWrapper()
        defer { try? FileManager.default.removeItem(at: wrapper) }
        let limited = try NodeProcess([], program: wrapper.lastPathComponent)
        defer { limited.end() }
        try await eventually("the first node is ready") { limited.isReady }
        let seed = try #require(limited.peers)
        let second = try NodeProcess(["--peers", seed])
        defer { second.end() }
        try await eventually("the connection has a second descriptor") { try second.isReady && duplicatedSockets(of: limited) > 0 }
        #expect(!limited.text.contains(Self.warning))

        var clients: [RedisConnection] = []
        for _ in try descriptors(of: limited).count..<Self.limit * 90 / 100 {
            clients.append(try await limited.connect())
        }
        defer {
            for client in clients {
                client.close()
            }
        }
        try await eventually("the node warns") { limited.text.contains(Self.warning) }
        #expect(limited.text.contains("peercache.limit=\(Self.limit)"))
        try await eventually("the second descriptors are closed") { try duplicatedSockets(of: limited) == 0 }

        // Close a few clients to free low descriptor numbers for the next connection. The process stays near its file limit.
        var ping = RedisCommands()
        ping.append("PING")
        for client in clients {
            _ = try await client.send(ping)
        }  // A reply shows that the node has accepted the connection.
        let openCount = try descriptors(of: limited).count
        for client in clients.prefix(4) {
            client.close()
        }
        try await eventually("the node closes those connections") { try descriptors(of: limited).count <= openCount - 4 }

        let third = try NodeProcess(["--peers", seed])
        defer { third.end() }
        try await eventually("another node joins") { third.isReady }
        #expect(try duplicatedSockets(of: limited) == 0)
        #expect(limited.text.ranges(of: Self.warning).count == 1)
    }
}
#endif
