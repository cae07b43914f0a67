import NIOCore
import NIOPosix
import PeerCacheCore
import Testing

@testable import PeerCacheRedis

/// A test client that uses a real socket. It reads only when the test requests a reply, so tests can simulate a slow reader.
final class RespClient {
    struct ConnectionClosed: Error {}

    private let channel: any Channel
    private let inbox: Inbox
    private var received = ByteBuffer()

    private init(_ channel: any Channel, _ inbox: Inbox) {
        self.channel = channel
        self.inbox = inbox
    }

    /// Connects, runs `body` and closes the connection.
    static func connected(to address: String?, _ body: (RespClient) async throws -> Void) async throws {
        guard let port = address?.split(separator: ":").last.flatMap({ Int($0) }) else { throw ConnectionClosed() }
        let inbox = Inbox()
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: false)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(inbox) }
            }
            .connect(host: "127.0.0.1", port: port).get()
        defer { channel.close(promise: nil) }
        try await body(RespClient(channel, inbox))
    }

    /// Like ``connected(to:_:)``, but `connect` opens the channel and adds the given handler to it.
    static func connected(
        by connect: (any ChannelHandler & Sendable) async throws -> any Channel,
        _ body: (RespClient) async throws -> Void
    ) async throws {
        let inbox = Inbox()
        let channel = try await connect(inbox)
        defer { channel.close(promise: nil) }
        try await body(RespClient(channel, inbox))
    }

    func send(_ text: String) async throws {
        try await channel.writeAndFlush(ByteBuffer(string: text))
    }

    /// Sends a command whose arguments are separated by spaces, without waiting for the reply.
    /// Closes only the client's output, as `nc -N` does.
    func finishSending() async throws {
        try await channel.close(mode: .output)
    }

    func write(_ command: String) async throws {
        try await write(command.split(separator: " ").map(String.init))
    }

    func write(_ words: [String]) async throws {
        try await send("*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined())
    }

    func execute(_ command: String) async throws -> Reply {
        try await write(command)
        return try await reply()
    }

    func eval(_ script: String, keys: [String] = [], arguments: [String] = []) async throws -> Reply {
        try await write(["EVAL", script, "\(keys.count)"] + keys + arguments)
        return try await reply()
    }

    /// Sends the commands between `MULTI` and `EXEC`, and returns the reply to `EXEC`.
    func transaction(_ commands: String...) async throws -> Reply {
        try await send((["MULTI"] + commands + ["EXEC"]).map { $0 + "\r\n" }.joined())
        for _ in 0...commands.count {
            _ = try await reply()
        }
        return try await reply()
    }

    /// Runs `SCAN` through all pages and returns the keys.
    func scan(_ options: String) async throws -> [Reply] {
        var cursor = "0"
        var found: [Reply] = []
        repeat {
            guard case .list(let page) = try await execute("SCAN \(cursor) \(options)"), page.count == 2, case .bytes(let next) = page[0],
                case .list(let keys) = page[1]
            else { throw NoPage() }
            cursor = String(buffer: next)
            found += keys
        } while cursor != "0"
        return found
    }

    private struct NoPage: Error {}

    func expect(_ command: String, _ reply: Reply, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let found = try await execute(command)
        #expect(found == reply, "\(command)", sourceLocation: sourceLocation)
    }

    /// Sends each command and compares its reply with the expected text, in which `|` stands for CRLF.
    func check(_ steps: KeyValuePairs<String, String>, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for (command, reply) in steps {
            try await write(command)
            let found = try await text()
            #expect(found == reply, "\(command)", sourceLocation: sourceLocation)
        }
    }

    /// Returns the next reply in the text format of ``check(_:sourceLocation:)``.
    func text() async throws -> String {
        var writer = ReplyWriter()
        writer.write(try await reply(), .two)
        return String(buffer: writer.buffer).replacing("\r\n", with: "|")
    }

    func expectReply(_ reply: Reply, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let found = try await self.reply()
        #expect(found == reply, sourceLocation: sourceLocation)
    }

    /// Returns the next reply, or throws ``ConnectionClosed`` if the server has closed the connection.
    func reply() async throws -> Reply {
        while true {
            var rest = received
            if let reply = Self.read(&rest) {
                received = rest
                return reply
            }
            rest = ByteBuffer()
            let waiter = channel.eventLoop.makePromise(of: Void.self)
            inbox.wait(waiter)
            channel.read()
            try await waiter.futureResult.get()
            guard var more = inbox.take() else { throw ConnectionClosed() }
            received.writeBuffer(&more)
        }
    }

    private static func read(_ bytes: inout ByteBuffer) -> Reply? {
        guard let end = bytes.readableBytesView.firstIndex(of: 0x0A), let line = bytes.readString(length: end - bytes.readerIndex - 1)
        else {
            return nil
        }
        bytes.moveReaderIndex(forwardBy: 2)
        let text = String(line.unicodeScalars.dropFirst())
        let number = Int(text) ?? 0
        func items(_ count: Int) -> [Reply]? {
            var items: [Reply] = []
            for _ in 0..<count {
                guard let item = read(&bytes) else { return nil }
                items.append(item)
            }
            return items
        }
        switch line.unicodeScalars.first {
        case "+":
            return .status(text)
        case "-":
            return .error(text)
        case ":":
            return .integer(Int64(number))
        case "_":
            return .null
        case "*":
            return number < 0 ? .nullList : items(number).map { .list($0) }
        case "%":
            return items(2 * number).map { .map($0) }
        case "$", "=":
            if number < 0 {
                return .null
            }
            guard let value = bytes.readSlice(length: number), bytes.readSlice(length: 2) != nil else { return nil }
            return .bytes(ByteBuffer(bytes: value.readableBytesView))
        default:
            return nil
        }
    }
}

/// Buffers the received bytes until `RespClient` takes them.
private final class Inbox: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private struct State {
        var bytes = ByteBuffer()
        var isEnded = false
        var waiter: EventLoopPromise<Void>?
    }

    private let state = Lock(State())

    /// Removes and returns the buffered bytes. Returns nil if there are none and the connection has closed.
    func take() -> ByteBuffer? {
        state.withLock { state in
            defer { state.bytes = ByteBuffer() }
            return state.isEnded && state.bytes.readableBytes == 0 ? nil : state.bytes
        }
    }

    /// Completes the promise once bytes are available or the connection has closed.
    func wait(_ waiter: EventLoopPromise<Void>) {
        updateAndNotify { $0.waiter = waiter }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        updateAndNotify { $0.bytes.writeBuffer(&bytes) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        updateAndNotify { $0.isEnded = true }
    }

    private func updateAndNotify(_ change: (inout State) -> Void) {
        let waiter: EventLoopPromise<Void>? = state.withLock { state in
            change(&state)
            guard state.isEnded || state.bytes.readableBytes > 0 else { return nil }
            defer { state.waiter = nil }
            return state.waiter
        }
        waiter?.succeed()
    }
}
