import ArgumentParser
import Dispatch
import Foundation
import NIOCore
import NIOPosix

/// Measures `SET` followed by `WAIT 1` on a Redis server with replicas, which is the closest equivalent to a cache-only `set`.
///
/// redis-benchmark cannot send this pair of commands, so this class has its own clients. They share one event loop. Each client has its own
/// connection and sends both commands in a single write.
final class RedisWait {
    private let server: ServerProcess
    private let replicas: [ServerProcess]
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let keys: Int
    private let value: String

    /// - Parameter copies: The number of servers, including the primary.
    init(copies: Int, keys: Int, valueBytes: Int) throws {
        self.keys = keys
        value = String(repeating: "x", count: valueBytes)
        server = try ServerProcess.redis("--repl-diskless-sync-delay 0")
        replicas = try (1..<copies).map { [server] _ in try ServerProcess.redis("--replicaof 127.0.0.1 \(server.port)") }
        for replica in replicas {
            try Self.waitUntilConnected(replica)
        }
    }

    /// The name of the measured operation in the results.
    var name: String { "redis SET and WAIT 1, \(replicas.count + 1) copies" }

    private static func waitUntilConnected(_ replica: ServerProcess) throws {
        for _ in 0..<200 {
            let info = ChildProcess.output(of: "redis-cli", ["-p", "\(replica.port)", "info", "replication"]) ?? ""
            if info.contains("master_link_status:up") {
                return
            }
            Thread.sleep(forTimeInterval: 0.05)
        }
        throw ValidationError("the replica did not connect to its redis-server")
    }

    func stop() {
        for replica in replicas {
            replica.stop()
        }
        server.stop()
        try? group.syncShutdownGracefully()
    }

    func run(clients: Int, seconds: Double) async throws -> LoadResult {
        // Connect before the clock starts, because PeerCache's connections are already open too.
        var channels: [any Channel] = []
        for _ in 0..<clients {
            channels.append(try await ClientBootstrap(group: group).connect(host: "127.0.0.1", port: server.port).get())
        }

        let start = DispatchTime.now().uptimeNanoseconds
        let end = start + UInt64(seconds * 1e9)
        let runs = channels.enumerated().map { number, channel in
            let client = SetAndWait(keys: keys, value: value, seed: number, end: end)
            return channel.eventLoop.submit { try channel.pipeline.syncOperations.addHandler(client.take()) }
                .flatMap { channel.closeFuture }
                .flatMapThrowing { try client.result() }
        }
        let recorded = try await EventLoopFuture.whenAllSucceed(runs, on: group.any()).get().joined()
        let elapsed = Double(DispatchTime.now().uptimeNanoseconds - start) / 1e9
        var latencies = Latencies()
        for time in recorded {
            latencies.record(time)
        }
        return latencies.result(seconds: elapsed)
    }
}

/// One benchmark client. Its handler is confined to the event loop, and the latencies are read after the connection has closed.
private final class SetAndWait: Sendable {
    private let lines: NIOLockedBox
    private let keys: Int
    private let value: String
    private let seed: Int
    private let end: UInt64

    init(keys: Int, value: String, seed: Int, end: UInt64) {
        self.keys = keys
        self.value = value
        self.seed = seed
        self.end = end
        lines = NIOLockedBox()
    }

    func take() -> Handler {
        Handler(keys: keys, value: value, seed: seed, end: end, box: lines)
    }

    func result() throws -> [UInt64] {
        guard let times = lines.times else {
            throw ValidationError("redis refused a SET or a WAIT")
        }
        return times
    }

    // `@unchecked Sendable` is safe because `times` is written before the channel closes and read only afterwards.
    final class NIOLockedBox: @unchecked Sendable {
        var times: [UInt64]?
    }

    final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let value: String
        private let end: UInt64
        private let keys: Int
        private let box: NIOLockedBox
        private var state: UInt64
        private var replies = 0
        private var sentAt: UInt64 = 0
        private var hasFailed = false
        private var times: [UInt64] = []

        init(keys: Int, value: String, seed: Int, end: UInt64, box: NIOLockedBox) {
            self.keys = keys
            self.value = value
            self.end = end
            self.box = box
            state = UInt64(seed) &* 0x9E37_79B9_7F4A_7C15 | 1
        }

        func handlerAdded(context: ChannelHandlerContext) {
            next(context)
        }

        private func next(_ context: ChannelHandlerContext) {
            sentAt = DispatchTime.now().uptimeNanoseconds
            if sentAt >= end {
                return context.close(promise: nil)
            }
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            let number = String(Int(state >> 33) % keys)
            let key = "key:" + String(repeating: "0", count: 12 - number.count) + number
            let text =
                "*3\r\n$3\r\nSET\r\n$\(key.utf8.count)\r\n\(key)\r\n$\(value.utf8.count)\r\n\(value)\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$4\r\n1000\r\n"
            context.writeAndFlush(NIOAny(ByteBuffer(string: text)), promise: nil)
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            for byte in unwrapInboundIn(data).readableBytesView {
                if byte == UInt8(ascii: "-") {
                    hasFailed = true
                }
                if byte == UInt8(ascii: "\n") {
                    replies += 1
                }
            }
            guard replies >= 2 else { return }
            replies = 0
            times.append(DispatchTime.now().uptimeNanoseconds - sentAt)
            next(context)
        }

        func channelInactive(context: ChannelHandlerContext) {
            box.times = hasFailed ? nil : times
        }
    }
}
