import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import Synchronization
import Testing

@testable import PeerCacheRedis
@testable import PeerCacheTestSupport

/// Tests a port whose clients use values that are larger than the memory that they share.
@Suite(.realTime, .timeLimit(.minutes(1))) struct ClientMemoryTests {
    private static let value = String(repeating: "v", count: 1 << 20)
    private static let header = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$\(value.utf8.count)\r\n"
    private static let firstHalf = header + value.prefix(value.utf8.count / 2)
    private static let secondHalf = value.suffix(value.utf8.count / 2) + "\r\n"

    private func makeServer(isOwner: Bool = false, stallTimeout: TimeAmount = .hours(1)) -> RedisServer {
        var limits = ServerLimits()
        limits.clientBytesMax = 128 << 10
        limits.stallTimeout = stallTimeout
        return RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: isOwner))], password: nil, limits: limits)
    }

    private func waitForLine(of length: Int, at server: RedisServer) async throws {
        try await eventually("\(length) clients are in the line") { server.memory.lineLength == length }
    }

    private func expectAllMemoryIsFreed(_ server: RedisServer) async throws {
        try await eventually("all memory is freed") { server.memory.usedBytes == 0 && server.memory.lineLength == 0 }
    }

    @Test(arguments: [true, false]) func concurrentLargeCommandsAllSucceedInOrder(isOwner: Bool) async throws {
        let server = makeServer(isOwner: isOwner)
        try await withThrowingDiscardingTaskGroup { clients in
            for key in (0..<8).map(String.init) {
                clients.addTask {
                    try await withMemoryPort(server) { client in
                        try await client.write(["MSET", key, Self.value, "other \(key)", Self.value])
                        try await client.expectReply(.ok)
                        try await client.send("PING\r\nMGET \(key) none\r\nGET \(key)\r\nGETSET \(key) new\r\nGET \(key)\r\n")
                        let value = Reply.string(Self.value)
                        for expected in [.status("PONG"), .list([value, .null]), value, value, .string("new")] {
                            let isExpected = try await client.reply() == expected
                            #expect(isExpected)
                        }
                        try await client.expect("MULTI", .ok)
                        for _ in 0..<2 {
                            try await client.write(["SET", key, Self.value])
                            try await client.expectReply(.status("QUEUED"))
                        }
                        try await client.expect("EXEC", .list([.ok, .ok]))
                    }
                }
            }
        }
        try await expectAllMemoryIsFreed(server)
    }

    @Test(arguments: [true, false]) func largeReadWaitsForTheTurnWhileSmallCommandsContinue(isOwner: Bool) async throws {
        let server = makeServer(isOwner: isOwner)
        try await withMemoryPort(server) { reader in
            try await reader.write(["SET", "large", Self.value])
            try await reader.expectReply(.ok)
            try await withMemoryPort(server) { writer in
                try await writer.send(Self.firstHalf)
                try await waitForLine(of: 1, at: server)
                try await eventually("the limit is exceeded") { !server.memory.fits(0) }
                try await reader.send("GET large\r\nDEL large\r\n")
                try await waitForLine(of: 2, at: server)
                #expect(server.memory.usedBytes < Self.value.utf8.count)
                try await withMemoryPort(server) { try await $0.check(["SET a 1": "+OK|", "STRLEN large": ":1048576|"]) }
            }
            // The writer has disconnected in the middle of its command.
            let hasValue = try await reader.reply() == .string(Self.value)
            #expect(hasValue)
            try await reader.expectReply(.integer(1))
        }
        try await expectAllMemoryIsFreed(server)
    }

    @Test func stalledCommandIsRejectedIfOthersWait() async throws {
        let server = makeServer(stallTimeout: .milliseconds(500))
        try await withMemoryPort(server) { stalled in
            try await stalled.expect("SET k old", .ok)
            try await stalled.send(Self.firstHalf)
            try await waitForLine(of: 1, at: server)
            try await withMemoryPort(server) { other in
                try await other.write(["SET", "other", Self.value])
                try await other.expectReply(.ok)
            }
            try await stalled.send(String(Self.secondHalf))
            #expect(try await stalled.text().hasPrefix("-TRYAGAIN the server's input buffers are full"))
            try await stalled.expect("GET k", .string("old"))
        }
        try await expectAllMemoryIsFreed(server)
    }

    @Test func slowCommandSucceedsIfNoOtherClientWaits() async throws {
        let server = makeServer(stallTimeout: .milliseconds(5))
        try await withMemoryPort(server) { client in
            try await client.send(Self.firstHalf)
            try await waitForLine(of: 1, at: server)
            try await Task.sleep(for: .milliseconds(50))
            try await client.send(String(Self.secondHalf))
            try await client.expectReply(.ok)
        }
    }

    @Test func stalledTransactionIsAbortedIfOthersWait() async throws {
        let server = makeServer(stallTimeout: .milliseconds(500))
        try await withMemoryPort(server) { stalled in
            try await stalled.expect("MULTI", .ok)
            try await stalled.write(["SET", "k", Self.value])
            try await stalled.expectReply(.status("QUEUED"))
            try await withMemoryPort(server) { other in
                try await other.write(["SET", "other", Self.value])
                try await other.expectReply(.ok)
            }
            #expect(try await stalled.execute("EXEC") == .error("EXECABORT Transaction discarded because of previous errors."))
            try await stalled.expect("GET k", .null)
        }
        try await expectAllMemoryIsFreed(server)
    }

    @Test(arguments: [true, false]) func unreadReplyOrEndlessCommandDoesNotBlockOthers(isEndless: Bool) async throws {
        let endlessCommand = ["BLPOP", "list", String(repeating: "0", count: Self.value.utf8.count)]
        // The reply is too large for the socket's buffers.
        let largeRead = ["MGET"] + repeatElement("k", count: 40)
        let server = makeServer(stallTimeout: .milliseconds(500))
        try await withMemoryPort(server) { stalled in
            try await stalled.write(["SET", "k", Self.value])
            try await stalled.expectReply(.ok)
            try await waitForLine(of: 0, at: server)
            try await stalled.write(isEndless ? endlessCommand : largeRead)
            try await waitForLine(of: 1, at: server)
            try await withMemoryPort(server) { other in
                try await other.write(["SET", "other", Self.value])
                try await other.expectReply(.ok)
            }
        }
        try await expectAllMemoryIsFreed(server)
    }
}
