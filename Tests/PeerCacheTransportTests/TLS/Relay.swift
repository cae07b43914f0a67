import NIOCore
import NIOPosix
import PeerCacheCore

/// A TCP proxy between two peers that records all their traffic.
final class Relay: Sendable {
    private final class State: Sendable {
        let recorded = Lock<[UInt8]>([])
        let channels = Lock<[any Channel]>([])
    }

    private let state: State
    private let listener: any Channel
    var address: PeerAddress { PeerAddress(host: "127.0.0.1", port: UInt16(listener.localAddress?.port ?? 0)) }
    var recorded: [UInt8] { state.recorded.withLock { $0 } }

    /// - Parameter port: The port of the peer to forward connections to.
    init(to port: UInt16) async throws {
        let state = State()
        let peer = try SocketAddress(ipAddress: "127.0.0.1", port: Int(port))
        self.state = state
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { inbound in
                ClientBootstrap(group: inbound.eventLoop).connect(to: peer).flatMap { outbound in
                    state.channels.withLock { $0 += [inbound, outbound] }
                    return outbound.pipeline.addHandler(Pipe(state: state, partner: inbound))
                        .and(inbound.pipeline.addHandler(Pipe(state: state, partner: outbound))).map { _ in }
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    /// Closes all connections, as the kernel does for a killed process.
    func cut() {
        for channel in state.channels.withLock({ $0 }) {
            channel.close(promise: nil)
        }
    }

    func stop() async throws {
        try await listener.close()
        cut()
    }

    private final class Pipe: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer
        let state: State
        let partner: any Channel

        init(state: State, partner: any Channel) {
            self.state = state
            self.partner = partner
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes = unwrapInboundIn(data)
            state.recorded.withLock { $0 += bytes.readableBytesView }
            partner.writeAndFlush(bytes, promise: nil)
        }

        func channelInactive(context: ChannelHandlerContext) {
            partner.close(promise: nil)
        }
    }
}
