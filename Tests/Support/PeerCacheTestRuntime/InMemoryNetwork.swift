import Foundation
package import NIOCore
import PeerCacheCore
import PeerCacheTransport

/// The listeners and links of one ``TestRuntime``. The network behaves like a single host, so the port alone identifies a listener.
final class InMemoryNetwork: Sendable {
    private struct State {
        var listeners: [Int: InMemoryChannel] = [:]
        var lastEphemeralPort = InMemoryNetwork.ephemeralPorts.lowerBound
        /// The links that are not healthy.
        var conditions: [Link: LinkCondition] = [:]
        /// The deliveries that wait for each link that drops packets.
        var heldDeliveries: [Link: [(source: InMemoryEventLoop, delivery: TestRuntime.Work)]] = [:]
        /// The connections of simulated processes, in the order in which they were made.
        var channels: [InMemoryChannel] = []
        /// The one-way delay between peers that do not run in simulated processes.
        var latency = InMemoryNetwork.latency
    }

    /// Tests reserve real ephemeral ports when they need an address that refuses connections. A simulated listener must not get one of
    /// those port numbers, so simulated ports lie below the system's ephemeral range.
    private static let ephemeralPorts = 10_000...30_000
    /// The one-way delay. Without a delay, a test that sends requests in a loop would keep the virtual clock from advancing.
    private static let latency = Duration.microseconds(200)
    /// How long TCP waits before it repeats an unanswered connection request.
    private static let connectRetryInterval = Duration.seconds(1)

    private let state = Lock(State())

    // MARK: Connecting

    func listen(
        at address: PeerAddress,
        on loop: InMemoryEventLoop,
        childInitializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) throws -> any Channel {
        let port = address.port == 0 ? ephemeralPort() : Int(address.port)
        guard state.withLock({ $0.listeners[port]?.isListening != true }) else {
            throw IOError(errnoCode: EADDRINUSE, reason: "bind")
        }
        let listener = InMemoryChannel(
            on: loop,
            local: try SocketAddress(ipAddress: address.host, port: port),
            childInitializer: childInitializer
        )
        state.withLock { $0.listeners[port] = listener }
        listener.closeFuture.whenComplete { _ in
            self.state.withLock { state in
                if state.listeners[port] === listener {
                    state.listeners[port] = nil
                }
            }
        }
        return listener
    }

    /// Must be called on `loop`. As with TCP, connecting succeeds even if the listener's event loop is paused.
    func connect(
        to address: PeerAddress,
        on loop: InMemoryEventLoop,
        within limit: Duration,
        initializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) -> EventLoopFuture<any Channel> {
        let delay = loop.scheduleTask(in: TimeAmount(Self.latency)) {}
        let connection = delay.futureResult.flatMap { self.requestConnection(to: Int(address.port), on: loop, within: limit) }
        return connection.flatMap { channel in channel.activate(initializer).map { channel } }
    }

    private func requestConnection(to port: Int, on loop: InMemoryEventLoop, within limit: Duration) -> EventLoopFuture<InMemoryChannel> {
        let refusal = IOError(errnoCode: ECONNREFUSED, reason: "connect")
        guard let listener = state.withLock({ $0.listeners[port] }) else {
            return loop.makeFailedFuture(refusal)
        }
        let condition = condition(of: loop.link(to: listener.loop))
        let dropsPackets = condition.dropsPackets(of: loop) || condition.dropsPackets(of: listener.loop)
        // Tests without processes block a link in order to hold up a handshake, so they can still connect.
        if dropsPackets, loop.process != nil {
            return repeatConnectionRequest(to: port, on: loop, within: limit)
        }
        guard listener.isListening, condition != .rejecting else {
            return loop.makeFailedFuture(refusal)
        }
        return loop.makeCompletedFuture {
            listener.makeConnection(from: try SocketAddress(ipAddress: "127.0.0.1", port: ephemeralPort()), on: loop)
        }
    }

    private func repeatConnectionRequest(
        to port: Int,
        on loop: InMemoryEventLoop,
        within limit: Duration
    ) -> EventLoopFuture<InMemoryChannel> {
        let wait = min(limit, Self.connectRetryInterval)
        return loop.flatScheduleTask(in: TimeAmount(wait)) {
            guard wait < limit else {
                throw ChannelError.connectTimeout(TimeAmount(limit))
            }
            return self.requestConnection(to: port, on: loop, within: limit - wait)
        }.futureResult
    }

    private func ephemeralPort() -> Int {
        state.withLock { state in
            let next = state.lastEphemeralPort + 1
            state.lastEphemeralPort = Self.ephemeralPorts.contains(next) ? next : Self.ephemeralPorts.lowerBound
            return state.lastEphemeralPort
        }
    }

    // MARK: Delivering

    func setLatency(_ latency: Duration) {
        state.withLock { $0.latency = latency }
    }

    /// Returns how long data that is sent now takes to arrive.
    func drawLatency(from source: InMemoryEventLoop, to target: InMemoryEventLoop) -> Duration {
        guard source.process != nil else { return state.withLock { $0.latency } }
        var jitterMax = Self.latency
        if case .slow(let delay) = condition(of: source.link(to: target)) {
            jitterMax += delay
        }
        return Self.latency + source.runtime.draw { $0.duration(upTo: jitterMax) }
    }

    /// Runs `delivery` now, or when the link no longer drops packets.
    func deliver(over link: Link, from source: InMemoryEventLoop, _ delivery: @escaping TestRuntime.Work) {
        guard condition(of: link).dropsPackets(of: source) else {
            delivery()
            return
        }
        state.withLock { $0.heldDeliveries[link, default: []].append((source, delivery)) }
    }

    // MARK: Faults

    private func condition(of link: Link) -> LinkCondition {
        state.withLock { $0.conditions[link] ?? .healthy }
    }

    func setLink(_ link: Link, _ condition: LinkCondition) {
        let held = state.withLock { state in
            state.conditions[link] = condition == .healthy ? nil : condition
            return state.heldDeliveries.removeValue(forKey: link) ?? []
        }
        for (source, delivery) in held {
            deliver(over: link, from: source, delivery)
        }
    }

    /// Keeps track of one end of a connection, so that faults can reach it.
    func register(_ channel: InMemoryChannel) {
        state.withLock { state in
            state.channels.removeAll { $0.isClosed }
            state.channels.append(channel)
        }
    }

    var openChannels: [InMemoryChannel] { state.withLock { $0.channels.filter { !$0.isClosed } } }

    /// Closes the sockets of a killed process. Its listeners stay registered, because they tell on which machine their ports are.
    func closeSockets(of process: SimulatedProcess) {
        let listeners = state.withLock { Array($0.listeners.values) }
        for channel in openChannels + listeners where channel.loop.process === process {
            channel.abandon()
        }
    }
}

extension TestRuntime {
    /// Blocks or unblocks the link between two peers' event loops. As with TCP, the connections stay open and the data arrives later.
    package func setLink(between first: any EventLoopGroup, and second: any EventLoopGroup, isBlocked: Bool) {
        let link: Link = [ObjectIdentifier(first), ObjectIdentifier(second)]
        execute { self.network.setLink(link, isBlocked ? .dropping : .healthy) }
    }
}

extension TestRuntime {
    /// Sets the one-way delay between peers that do not run in simulated processes.
    package func setNetworkLatency(_ latency: Duration) {
        network.setLatency(latency)
    }
}
