import NIOCore
import NIOEmbedded
import PeerCache
import PeerCacheTransport
import Testing

@testable import PeerCacheRedis

/// A test client on an `EmbeddedChannel`. It uses in-memory stores, so its commands are answered synchronously.
final class EmbeddedRedisClient {
    let server: RedisServer
    private let channel = EmbeddedChannel()

    convenience init(password: String? = nil, databases: Int = 2, limits: ServerLimits = .init()) throws {
        try self.init(
            RedisServer(databases: (0..<databases).map { .init(name: "\($0)", store: MemoryStore()) }, password: password, limits: limits)
        )
    }

    /// Creates a client of an existing server.
    init(_ server: RedisServer) throws {
        self.server = server
        let session = Session(id: 1, address: "", isAuthenticated: !server.hasPassword)
        try channel.pipeline.syncOperations.addHandler(RedisHandler(server: server, tasks: TaskOwner(countMax: 100), session: session))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    }

    deinit {
        _ = try? channel.finish(acceptAlreadyClosed: true)
    }

    var isOpen: Bool { channel.isActive }

    /// Sends raw text and returns the server's output.
    func send(_ text: String) throws -> String {
        try send(ByteBuffer(string: text))
    }

    func send(_ bytes: ByteBuffer) throws -> String {
        if channel.isActive {
            try channel.writeInbound(bytes)
        }
        var answer = ""
        while let part = try channel.readOutbound(as: ByteBuffer.self) {
            answer += String(buffer: part)
        }
        channel.embeddedEventLoop.run()
        return answer
    }

    /// Sends a command whose arguments are separated by spaces, and returns the reply with each CRLF replaced by `|`.
    func execute(_ command: String) throws -> String {
        try ask(command.split(separator: " ").map(String.init))
    }

    func ask(_ words: [String]) throws -> String {
        let answer = try send("*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined())
        return answer.replacing("\r\n", with: "|")
    }
}
