import Foundation
package import NIOCore
import PeerCacheCore
import PeerCacheTransport

/// The listeners of one ``TestRuntime``. The network behaves like a single host, so the port alone identifies a listener.
final class InMemoryNetwork: Sendable {
    private struct State {
        var listeners: [Int: InMemoryChannel] = [:]
        /// Tests reserve real ephemeral ports when they need an address that refuses connections. A simulated listener must not get one of
        /// those port numbers, so simulated ports start below the system's ephemeral range.
        var lastEphemeralPort = 10_000
        /// The deliveries that wait for each blocked link. A link is a pair of event loops.
        var blocked: [Set<ObjectIdentifier>: [TestRuntime.Work]] = [:]
    }

    /// The one-way delay. Without a delay, a test that sends requests in a loop would keep the virtual clock from advancing.
    static let latencyNanoseconds: Int64 = 200_000

    private let state = Lock(State())

    func listen(
        at address: PeerAddress,
        on loop: InMemoryEventLoop,
        childInitializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) throws -> any Channel {
        let port = address.port == 0 ? ephemeralPort() : Int(address.port)
        guard state.withLock({ $0.listeners[port] == nil }) else {
            throw IOError(errnoCode: EADDRINUSE, reason: "bind")
        }
        let listener = InMemoryChannel(
            on: loop,
            local: try SocketAddress(ipAddress: address.host, port: port),
            childInitializer: childInitializer
        )
        state.withLock { $0.listeners[port] = listener }
        listener.closeFuture.whenComplete { _ in self.state.withLock { $0.listeners[port] = nil } }
        return listener
    }

    /// Must be called on `loop`. As with TCP, connecting succeeds even if the listener's event loop is paused.
    func connect(
        to address: PeerAddress,
        on loop: InMemoryEventLoop,
        initializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) -> EventLoopFuture<any Channel> {
        loop.scheduleTask(in: .nanoseconds(Self.latencyNanoseconds)) {}.futureResult.flatMapThrowing {
            guard let listener = self.state.withLock({ $0.listeners[Int(address.port)] }) else {
                throw IOError(errnoCode: ECONNREFUSED, reason: "connect")
            }
            return listener.makeConnection(from: try SocketAddress(ipAddress: "127.0.0.1", port: self.ephemeralPort()), on: loop)
        }.flatMap { (channel: InMemoryChannel) in channel.activate(initializer).map { channel } }
    }

    /// Runs `delivery` now, or when the link between the two event loops is no longer blocked.
    func deliver(from source: InMemoryEventLoop?, to target: InMemoryEventLoop, _ delivery: @escaping TestRuntime.Work) {
        let isBlocked = state.withLock { state in
            guard let source, !state.blocked.isEmpty else { return false }
            return state.blocked[[ObjectIdentifier(source), ObjectIdentifier(target)]]?.append(delivery) != nil
        }
        if !isBlocked {
            delivery()
        }
    }

    fileprivate func setLink(_ link: Set<ObjectIdentifier>, isBlocked: Bool) {
        let waiting = state.withLock { $0.blocked.removeValue(forKey: link) } ?? []
        if isBlocked {
            state.withLock { $0.blocked[link] = waiting }
        } else {
            for delivery in waiting {
                delivery()
            }
        }
    }

    private func ephemeralPort() -> Int {
        state.withLock { state in
            state.lastEphemeralPort = state.lastEphemeralPort == 30_000 ? 10_000 : state.lastEphemeralPort + 1
            return state.lastEphemeralPort
        }
    }
}

extension TestRuntime {
    /// Blocks or unblocks the link between two peers' event loops. As with TCP, the connections stay open and the data arrives later.
    package func setLink(between first: any EventLoopGroup, and second: any EventLoopGroup, isBlocked: Bool) {
        execute { self.network.setLink([ObjectIdentifier(first), ObjectIdentifier(second)], isBlocked: isBlocked) }
    }
}
