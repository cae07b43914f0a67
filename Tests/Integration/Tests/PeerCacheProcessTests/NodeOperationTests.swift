import Foundation
import NIOCore
import NIOPosix
import PeerCacheRedisClient
import Testing

@testable import PeerCache

/// Tests operational tasks on running `peercache-node` processes.
@Suite(.integration, .timeLimit(.minutes(3))) final class NodeOperationTests {
    private let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")

    init() throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    deinit {
        try? FileManager.default.removeItem(at: folder)
    }

    private func file(_ text: String) throws -> String {
        let file = folder.appending(path: UUID().uuidString)
        try Data(text.utf8).write(to: file)
        return file.path
    }

    private func start(_ options: [String]) async throws -> NodeProcess {
        let node = try NodeProcess(options)
        try await eventually("the node is ready") { node.isReady && node.peers != nil && node.redis != nil }
        return node
    }

    private func send(_ commands: [[String]], to node: NodeProcess) async throws -> [RedisReply] {
        let connection = try await node.connect()
        defer { connection.close() }
        var batch = RedisCommands()
        for command in commands {
            batch.append(command.map { Array($0.utf8) })
        }
        return try await connection.send(batch)
    }

    /// The test rotates the secret like a rolling deploy. Each step starts a `peercache-node` process with the next settings and then stops
    /// the previous process.
    @Test func rotatingTheSecretKeepsAllValues() async throws {
        let old = try file(String(repeating: "a", count: 32))
        let new = try file(String(repeating: "b", count: 32))
        let keys = 0..<100
        var node = try await start(["--secret-file", old, "--databases", "1"])
        _ = try await send(keys.map { ["SET", "key \($0)", "\($0)"] }, to: node)
        for step in [
            ["--secret-file", old, "--accepted-secret-file", new], ["--secret-file", new, "--accepted-secret-file", old],
            ["--secret-file", new],
        ] {
            let next = try await start(step + ["--hash-key-file", old, "--databases", "1", "--peers", try #require(node.peers)])
            try await node.stop()
            node = next
            let values = try await send(keys.map { ["GET", "key \($0)"] }, to: node)
            #expect(values == keys.map { .bytes(Array("\($0)".utf8)) }, "\(node.text)")
        }
    }

    @Test func passwordFileWithAByteOrderMarkWorksWithAndWithoutIt() async throws {
        let password = "0123456789abcdef"
        let node = try await start(["--redis-password-file", file("\u{FEFF}\(password)\r\n")])
        for (attempt, isAccepted) in [(password, true), ("\u{FEFF}" + password, true), ("\u{FEFF}", false), (password + "0", false)] {
            let replies = try await send([["AUTH", attempt]], to: node)
            #expect((replies == [.status("OK")]) == isAccepted, "\(attempt)")
        }
    }

    @Test func portInUseNamesTheOption() async throws {
        let first = try await start([])
        let taken = try #require(first.peers)
        for option in ["--bind", "--redis", "--admin"] {
            let node = try NodeProcess([option, taken])
            try await eventually("the error names \(option)") { node.text.contains("Error: \(option) (PEERCACHE_") }
        }
    }

    @Test(arguments: [false, true]) func adminPageShowsRedisClientsAndMGETKeysUnlessHidden(hidesKeys: Bool) async throws {
        let node = try await start(["--admin", "127.0.0.1:0"] + (hidesKeys ? ["--hide-keys"] : []))
        let admin = try #require(node.text.firstMatch(of: /admin=http:..(127.0.0.1:\d+)/)?.1)
        let keys = (0..<4).map { "popular-\($0)" }
        let client = try await node.connect()
        defer { client.close() }
        let reads = String(repeating: "MGET \(keys.joined(separator: " "))\r\n", count: 4000)
        _ = try await exchange(keys.map { "SET \($0) 1\r\n" }.joined() + reads + "QUIT\r\n", with: try #require(node.redis))
        var page = ""
        try await eventually("the page counts the open connection") {
            page = try await exchange("GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", with: String(admin))
            return page.contains("Redis clients <small>1 connected") && page.contains("<td class=\"wide\">4</td>")
        }
        #expect(keys.allSatisfy { page.contains($0) != hidesKeys })
        #expect(!page.contains("Loads"))
    }

    /// Sends a request to a loopback address, and returns everything that arrives until the server closes the connection.
    private func exchange(_ request: String, with address: String) async throws -> String {
        let port = try #require(address.split(separator: ":").last.flatMap { Int($0) })
        let channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture { try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel) }
            }
        return try await channel.executeThenClose { inbound, outbound in
            try await outbound.write(ByteBuffer(string: request))
            var response = ""
            for try await buffer in inbound {
                response += String(buffer: buffer)
            }
            return response
        }
    }
}
