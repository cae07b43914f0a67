import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheTesting

/// A TCP proxy that sits in front of a member. The proxy can delay or stall traffic, and can close or half-close connections.
final class ChaosProxy: Sendable {
    private struct State {
        var random: SeededRandom
        var listener: (any Channel)?
        /// Both ends of each connection.
        var channels: [any Channel] = []
        var target = 0
        var delayMaxMilliseconds: Int64 = 30
        var delayedUntil = NIODeadline.uptimeNanoseconds(0)
    }

    private let state: Lock<State>

    init(seed: UInt64) {
        state = Lock(State(random: SeededRandom(seed: seed)))
    }

    /// Starts listening on an ephemeral port.
    func start() async throws {
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { [self] in join($0) }
            .bind(host: "127.0.0.1", port: 0).get()
        state.withLock { $0.listener = listener }
    }

    /// The listening port, or 0 if the proxy has not started.
    var port: Int { state.withLock { $0.listener?.localAddress?.port ?? 0 } }

    /// Sets the destination port for new connections.
    func forward(to port: Int) {
        state.withLock { $0.target = port }
    }

    func end() {
        state.withLock { $0.listener }?.close(promise: nil)
        cut()
    }

    // MARK: Faults

    func cut() {
        for channel in state.withLock(\.channels) {
            channel.close(promise: nil)
        }
    }

    /// Shuts down the output of a random channel, so that its remote end reads EOF.
    func halfClose() {
        state.withLock { $0.channels.randomElement(using: &$0.random) }?.close(mode: .output, promise: nil)
    }

    /// Holds back all traffic that arrives during the given time.
    func hold(milliseconds: Int64) {
        state.withLock { $0.delayedUntil = .now() + .milliseconds(milliseconds) }
    }

    /// Stops delaying and holding back traffic.
    func stopFaults() {
        state.withLock {
            $0.delayMaxMilliseconds = 0
            $0.delayedUntil = .uptimeNanoseconds(0)
        }
    }

    // MARK: Traffic

    /// Pairs an inbound connection with a new connection to the member. If connecting fails, the inbound connection is closed.
    private func join(_ inbound: any Channel) -> EventLoopFuture<Void> {
        ClientBootstrap(group: inbound.eventLoop).channelOption(.allowRemoteHalfClosure, value: true)
            .connect(host: "127.0.0.1", port: state.withLock(\.target))
            .flatMapThrowing { [self] outbound in
                for (channel, other) in [(inbound, outbound), (outbound, inbound)] {
                    state.withLock { $0.channels.append(channel) }
                    channel.closeFuture.whenComplete { [self] _ in
                        state.withLock { $0.channels.removeAll { $0 === channel } }
                    }
                    try channel.pipeline.syncOperations.addHandler(Forwarder(self, to: other))
                }
            }
    }

    /// Returns the time at which to forward data that has just arrived.
    fileprivate func due() -> NIODeadline {
        state.withLock {
            max($0.delayedUntil, .now() + .microseconds(Int64.random(in: 0...$0.delayMaxMilliseconds * 1_000, using: &$0.random)))
        }
    }
}

/// Forwards one direction of a proxied connection.
private final class Forwarder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let proxy: ChaosProxy
    private let other: any Channel
    /// The forwarding time that was scheduled for the previous event. Later events must be forwarded after this time, to preserve their
    /// order.
    private var last = NIODeadline.uptimeNanoseconds(0)

    init(_ proxy: ChaosProxy, to other: any Channel) {
        self.proxy = proxy
        self.other = other
    }

    private func pass(_ context: ChannelHandlerContext, _ action: @escaping @Sendable (any Channel) -> Void) {
        last = max(last + .nanoseconds(1), proxy.due())
        context.eventLoop.scheduleTask(deadline: last) { [other] in action(other) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        pass(context) { $0.writeAndFlush(bytes, promise: nil) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event {
            pass(context) { $0.close(mode: .output, promise: nil) }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        pass(context) { $0.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
