#if os(Linux)
import Foundation
import NIOCore
import NIOPosix
import PeerCacheRedisClient
import Testing

/// Checks that a full `peercache-node` stays within the documented container limit while many clients use large values.
@Suite(.integration, .timeLimit(.minutes(5))) struct NodeMemoryTests {
    private static let memoryMegabytes = 128
    /// The rule is `1.5 × memory + 64 MiB`.
    private static let containerMebibytes = memoryMegabytes * 3 / 2 + 64
    private static let clientCount = 20
    private static let roundCount = 3
    private static let value = [UInt8](repeating: UInt8(ascii: "v"), count: 8_000_000)

    private func peakMebibytes(of node: NodeProcess) throws -> Int {
        let file = try FileHandle(forReadingFrom: URL(filePath: "/proc/\(node.id)/status"))
        let lines = String(decoding: file.availableData, as: UTF8.self).split(separator: "\n")
        let line = try #require(lines.first { $0.hasPrefix("VmHWM:") })
        return try #require(Int(line.filter(\.isNumber))) / 1024
    }

    /// Lets all clients send their commands at the same time, and expects this reply to each.
    private func expect(
        _ reply: RedisReply,
        from node: NodeProcess,
        clientCount: Int = Self.clientCount,
        to pipeline: @escaping @Sendable (_ client: Int) -> [[[UInt8]]]
    ) async throws {
        let address = try RedisAddress("redis://\(try #require(node.redis))")
        try await withThrowingDiscardingTaskGroup { clients in
            for client in 0..<clientCount {
                clients.addTask {
                    let group = MultiThreadedEventLoopGroup.singleton
                    let connection = try await RedisConnection.open(address, group: group, bytesMax: 5 * Self.value.count)
                    defer { connection.close() }
                    var commands = RedisCommands()
                    for command in pipeline(client) {
                        commands.append(command)
                    }
                    for _ in 0..<Self.roundCount {
                        let replies = try await connection.send(commands)
                        let isExpected = replies.allSatisfy { $0 == reply }
                        #expect(isExpected, "\(String(describing: replies).prefix(200))")
                    }
                }
            }
        }
    }

    /// A pipeline's reads run as one multi-key read, which holds some values while it waits for those of the other node.
    @Test func pipelinedReadsFromAnotherNodeFitTheContainerLimit() async throws {
        let options = ["--memory", "\(Self.memoryMegabytes)MB", "--copies", "1"]
        let node = try NodeProcess(options)
        try await eventually("the node is ready") { node.isReady && node.redis != nil }
        let other = try NodeProcess(options + ["--peers", try #require(node.peers)])
        try await eventually("the other node is ready") { other.isReady }

        let keys = (0..<4).map { Array("key \($0)".utf8) }
        try await expect(.status("OK"), from: node, clientCount: 1) { _ in keys.map { [Array("SET".utf8), $0, Self.value] } }
        let before = try peakMebibytes(of: node)
        try await expect(.bytes(Self.value), from: node) { _ in keys.map { [Array("GET".utf8), $0] } }
        // The stores are almost empty, so leave room for the three quarters of `memory` that a full one takes.
        let peak = try peakMebibytes(of: node)
        #expect(peak + Self.memoryMegabytes * 3 / 4 < Self.containerMebibytes, "\(before) MiB before the reads")
        try await other.stop()
    }

    @Test func twentyClientsWithLargeValuesFitTheContainerLimit() async throws {
        let node = try NodeProcess(["--memory", "\(Self.memoryMegabytes)MB"])
        try await eventually("the node is ready") { node.isReady && node.redis != nil }
        let set = Array("SET".utf8)
        let hotKey = Array("hot".utf8)

        try await expect(.status("OK"), from: node) { [[set, Array("key \($0)".utf8), Self.value]] }
        try await expect(.status("OK"), from: node) { _ in [[set, hotKey, Self.value]] }
        #expect(try peakMebibytes(of: node) < Self.containerMebibytes, "after the writes")
        try await expect(.bytes(Self.value), from: node) { _ in [[Array("GET".utf8), hotKey]] }
        #expect(try peakMebibytes(of: node) < Self.containerMebibytes, "after the reads")
    }
}
#endif
