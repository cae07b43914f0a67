import Dispatch
import Foundation
import NIOCore
import NIOPosix
import Synchronization

/// Adds the same round trip to the traffic between the shop's instances and to the traffic to Redis, and measures what it really adds.
///
/// All proxies share one thread. The measurement pings an echo server through such a proxy and directly, and subtracts the medians.
final class DelayedNetwork {
    private static let pingInterval = Duration.milliseconds(20)
    private static let calibrationTime = Duration.seconds(2)

    private final class Pings: Sendable {
        let isStopped = Atomic(false)
        let addedRoundTrip = Mutex<Result<Duration, any Error>>(.success(.zero))
    }

    private let proxyThread = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let echoServer: any Channel
    /// How long a proxy holds bytes in each direction.
    private var hold: Duration

    /// Calibrates the proxies, because forwarding and late timers add to the time for which they hold the bytes.
    init(roundTrip: Duration) throws {
        echoServer = try ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(EchoHandler()) }
            }
            .bind(host: "127.0.0.1", port: 0)
            .wait()
        hold = roundTrip / 2
        let uncalibrated = try addedRoundTrip { Thread.sleep(forTimeInterval: Self.calibrationTime / .seconds(1)) }
        let overhead = uncalibrated - roundTrip
        hold = max(.zero, (roundTrip - overhead) / 2)
    }

    deinit {
        echoServer.close(promise: nil)
        try? proxyThread.syncShutdownGracefully()
    }

    func proxy(to port: Int) throws -> DelayProxy {
        try DelayProxy(to: port, holding: TimeAmount(hold), on: proxyThread.next())
    }

    /// Returns the median time that a proxy adds to a round trip while `body` runs.
    func addedRoundTrip(during body: () throws -> Void) throws -> Duration {
        let echoPort = echoServer.localAddress?.port ?? 0
        let proxy = try proxy(to: echoPort)
        defer { proxy.stop() }
        let pings = Pings()
        let running = DispatchGroup()
        running.enter()
        Thread.detachNewThread { [proxyPort = proxy.port] in
            let result = Result { try Self.compare(proxyPort: proxyPort, echoPort: echoPort, pings) }
            pings.addedRoundTrip.withLock { $0 = result }
            running.leave()
        }
        do {
            defer {
                pings.isStopped.store(true, ordering: .relaxed)
                running.wait()
            }
            try body()
        }
        return try pings.addedRoundTrip.withLock { $0 }.get()
    }

    private static func compare(proxyPort: Int, echoPort: Int, _ pings: Pings) throws -> Duration {
        let delayed = try TextConnection(port: proxyPort)
        defer { delayed.end() }
        let direct = try TextConnection(port: echoPort)
        defer { direct.end() }
        var delayedLatencies = Latencies()
        var directLatencies = Latencies()
        repeat {
            try ping(delayed, into: &delayedLatencies)
            try ping(direct, into: &directLatencies)
        } while !pings.isStopped.load(ordering: .relaxed)
        return delayedLatencies.medianTime - directLatencies.medianTime
    }

    private static func ping(_ connection: TextConnection, into latencies: inout Latencies) throws {
        Thread.sleep(forTimeInterval: pingInterval / .seconds(1))
        var byte: [UInt8] = [0]
        let start = Clock.nanoseconds
        try connection.send(byte)
        _ = try connection.receive(into: &byte, at: 0)
        latencies.record(Clock.nanoseconds - start)
    }
}

extension Latencies {
    fileprivate var medianTime: Duration { .microseconds(result(seconds: 1).p50) }
}

private final class EchoHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        context.writeAndFlush(data, promise: nil)
    }
}
