package import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import PeerCacheCore
internal import PeerCacheTransport

/// The HTTP/1.1 server of the admin port. It serves one request per connection, limits the number of connections and the request size, and
/// disconnects slow clients.
package final class AdminServer: Sendable {
    static let connectionsMax = 16
    /// The maximum size of a request, including its headers.
    static let requestBytesMax = 8 * 1024
    static let requestTimeout = TimeAmount.seconds(5)
    /// The time that a client has to read the response.
    static let responseTimeout = TimeAmount.seconds(10)

    private struct State {
        var listener: (any Channel)?
        /// The open connections, oldest first.
        var connections: [any Channel] = []
        /// The connections whose response is being prepared or sent.
        var responding: Set<ObjectIdentifier> = []
        var isStopped = false
    }

    private enum Admission {
        case accepted
        /// The connection takes the place of an idle one, which the caller must close outside the lock.
        case replacing(any Channel)
        case rejected
    }

    private let state = Lock(State())
    private let router: AdminRouter
    /// The tasks that answer requests. They are separate from the peer's tasks, so that they run even if the peer is overloaded.
    /// The limit exceeds `connectionsMax` because a client may disconnect while its task is still running.
    private let tasks = TaskOwner(countMax: 16 * connectionsMax, threads: .library)
    /// Probes run on the application's thread pool, so that a liveness probe fails if that pool is deadlocked.
    private let probeTasks = TaskOwner(countMax: 16 * connectionsMax)

    /// - Parameter token: The token that requests must present, except for the probes.
    package init(source: any AdminDataSource, token: String?) {
        router = AdminRouter(source: source, accessControl: AdminAccessControl(token: token))
    }

    /// The port on which the server is listening, or nil if the listener is closed.
    package var port: Int? { state.withLock { $0.listener }?.localAddress?.port }

    package func start(host: String, port: Int, group: any EventLoopGroup) async throws {
        let listener = try await ServerBootstrap(group: group)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.closeOnExec()
                    try channel.pipeline.syncOperations.addHandler(AcceptPause())
                }
            }
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture { try configureConnection(channel) }
            }
            .listen(on: host, port: port).get()

        let isStopped = state.withLock { state in
            state.listener = listener
            return state.isStopped
        }
        // If `stop` ran during the bind, it has not seen this listener.
        if isStopped {
            listener.close(promise: nil)
        }
    }

    private func configureConnection(_ channel: any Channel) throws {
        switch admit(channel) {
        case .accepted:
            break
        case .replacing(let idle):
            idle.close(promise: nil)
        case .rejected:
            throw ChannelError.ioOnClosedChannel
        }
        channel.closeFuture.whenComplete { _ in self.removeConnection(channel) }

        channel.closeOnExec()
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(RequestLimit())
        try pipeline.configureHTTPServerPipeline(withPipeliningAssistance: false, withErrorHandling: false)
        try pipeline.addHandler(AdminHandler(server: self))
    }

    /// Registers a connection. If the connection limit is reached, it replaces the oldest connection that is not waiting for a response.
    /// Health probes are not affected, because they send their request immediately and disconnect after the response.
    private func admit(_ channel: any Channel) -> Admission {
        state.withLock { state in
            guard !state.isStopped else { return .rejected }
            if state.connections.count < Self.connectionsMax {
                state.connections.append(channel)
                return .accepted
            }

            let oldestIdle = state.connections.firstIndex { !state.responding.contains(ObjectIdentifier($0)) }
            guard let oldestIdle else { return .rejected }
            let idle = state.connections.remove(at: oldestIdle)
            state.connections.append(channel)
            return .replacing(idle)
        }
    }

    private func removeConnection(_ channel: any Channel) {
        state.withLock { state in
            state.connections.removeAll { $0 === channel }
            state.responding.remove(ObjectIdentifier(channel))
        }
    }

    /// Starts a task that responds to a request. The response is passed to `send` exactly once, on any thread. After writing the response,
    /// the caller must call ``responseWasSent(to:)``.
    func handleRequest(_ request: AdminRequest, to channel: any Channel, _ send: @escaping @Sendable (AdminResponse) -> Void) {
        state.withLock { _ = $0.responding.insert(ObjectIdentifier(channel)) }
        // The task runs off the event loops, so that it does not delay cache requests.
        let owner = AdminRouter.isProbe(request) ? probeTasks : tasks
        let started = owner.start { [router] in send(await router.respond(request)) }
        if started == nil {
            send(.text(.serviceUnavailable, "Too many requests are in progress."))
        }
    }

    /// Records that the entire response has been written to the socket.
    func responseWasSent(to channel: any Channel) {
        state.withLock { _ = $0.responding.remove(ObjectIdentifier(channel)) }
    }

    /// Closes the listener and all connections. Once this returns, another server can bind to the port.
    package func stop() async {
        let (listener, connections) = state.withLock { state in
            state.isStopped = true
            return (state.listener.take(), state.connections)
        }
        tasks.stop()
        probeTasks.stop()
        for connection in connections {
            connection.close(promise: nil)
        }
        if let listener {
            _ = await listener.eventLoop.perform { listener.close(promise: nil) }
        }
    }
}
