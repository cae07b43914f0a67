import NIOCore
import NIOPosix
import PeerCacheCore

/// A loopback server that answers the commands of the Redis tier. It runs on event loops only, and ignores stamps and lifetimes.
final class FakeRedisServer: Sendable {
    /// The replication state that `INFO` reports. Its changes follow those of Redis 7.0.
    struct Replication {
        var id = 1
        /// The ID from before the last promotion. It is zero once the replication backlog has been freed.
        var previousID = 0
        var replicaOfCalls = 0
        var reportsStatistics = true

        var info: String {
            let ids = "master_replid:\(id)\r\nmaster_replid2:\(previousID)\r\n"
            guard reportsStatistics else { return ids }
            return ids + "cmdstat_info:calls=1,usec=9\r\ncmdstat_replicaof:calls=\(replicaOfCalls),usec=0\r\n"
        }
    }

    private let values = Lock<[ByteBuffer: ByteBuffer]>([:])
    private let clients = Lock<[any Channel]>([])
    private let readOnlyClients = Lock<[any Channel]>([])
    let runID = Lock("fake")
    let replication = Lock(Replication())

    /// Listens until `body` returns. `body` receives the server's URL.
    func run(_ body: (String) async throws -> Void) async throws {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    self.clients.withLock { $0.append(channel) }
                    try channel.pipeline.syncOperations.addHandler(ByteToMessageHandler(Responder(server: self)))
                }
            }
            .bind(host: "127.0.0.1", port: 0)
            .get()
        defer { listener.close(promise: nil) }
        try await body("redis://127.0.0.1:\(listener.localAddress?.port ?? 0)")
    }

    /// Closes all connections, as a server does with idle ones.
    func closeConnections() async {
        let channels = clients.withLock { exchange(&$0, with: []) }
        for channel in channels {
            try? await channel.close().get()
        }
    }

    /// Changes the replication ID, as a backup, a first replica and the expiry of the replication backlog do.
    func backUp() {
        replication.withLock { replication in
            replication.id += 1
            replication.previousID = 0
        }
    }

    /// Makes the server a replica, and then a primary again.
    func demoteAndPromote() {
        replication.withLock { replication in
            replication.previousID = replication.id
            replication.id += 1
            replication.replicaOfCalls += 2
        }
    }

    /// Leaves the open connections at a read-only replica, and leads new ones to another server with the same data.
    func failOver() {
        runID.withLock { $0 = "promoted" }
        let channels = clients.withLock { $0 }
        readOnlyClients.withLock { $0 = channels }
    }

    subscript(key: [UInt8]) -> [UInt8]? {
        get { values.withLock { $0[ByteBuffer(bytes: key)] }.map { Array($0.readableBytesView) } }
        set { values.withLock { $0[ByteBuffer(bytes: key)] = newValue.map { ByteBuffer(bytes: $0) } } }
    }

    /// The number of connections that were accepted since ``closeConnections()``.
    var connectionCount: Int { clients.withLock { $0.count } }

    func hasValue(containing text: String) -> Bool {
        values.withLock { values in
            values.values.contains { String(buffer: $0).contains(text) }
        }
    }

    private func reply(to command: [ByteBuffer], from client: any Channel) -> ByteBuffer {
        switch String(buffer: command[0]) {
        case "INFO":
            let id = runID.withLock { $0 }
            let replicationInfo = replication.withLock { $0.info }
            return bulkString(ByteBuffer(string: "run_id:\(id)\r\nrole:master\r\n\(replicationInfo)"))
        case "SCRIPT":
            return bulkString(ByteBuffer(string: "digest"))
        case "GETRANGE":
            let value = values.withLock { $0[command[1]] }
            return bulkString(value ?? ByteBuffer())
        case "EVALSHA":
            let isReadOnly = readOnlyClients.withLock { clients in clients.contains { $0 === client } }
            if isReadOnly {
                return ByteBuffer(string: "-READONLY You can't write against a read only replica.\r\n")
            }
            values.withLock { $0[command[3]] = command[4] }
            return ByteBuffer(string: ":1\r\n")
        default:
            return ByteBuffer(string: "+OK\r\n")
        }
    }

    private func bulkString(_ bytes: ByteBuffer) -> ByteBuffer {
        var reply = ByteBuffer(string: "$\(bytes.readableBytes)\r\n")
        reply.writeImmutableBuffer(bytes)
        reply.writeString("\r\n")
        return reply
    }

    private struct Responder: ByteToMessageDecoder {
        typealias InboundOut = Never

        let server: FakeRedisServer

        func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) -> DecodingState {
            var input = buffer
            guard let count = readLength(from: &input) else { return .needMoreData }
            var command: [ByteBuffer] = []
            for _ in 0..<count {
                guard let length = readLength(from: &input), let argument = input.readSlice(length: length) else { return .needMoreData }
                guard readLine(from: &input) != nil else { return .needMoreData }
                command.append(argument)
            }
            buffer = input
            context.channel.writeAndFlush(server.reply(to: command, from: context.channel), promise: nil)
            return .continue
        }

        private func readLength(from input: inout ByteBuffer) -> Int? {
            readLine(from: &input).flatMap { Int($0.filter(\.isNumber)) }
        }

        private func readLine(from input: inout ByteBuffer) -> String? {
            guard let end = input.readableBytesView.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
            return input.readString(length: end - input.readerIndex + 1)
        }
    }
}
