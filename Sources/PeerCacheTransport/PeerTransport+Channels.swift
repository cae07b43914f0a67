internal import Logging
internal import NIOCore
internal import NIOPosix
internal import PeerCacheCore
internal import PeerCacheMembership

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

extension BindError {
    fileprivate var isInUse: Bool { (underlying as? IOError)?.errnoCode == EADDRINUSE }
}

/// Opens the transport's channels by listening and dialling, and keeps track of them until they close.
extension PeerTransport {
    /// The number of connections that the kernel queues until the listener accepts them.
    private static let backlog: Int32 = 256
    /// The number of reads from one channel before its event loop turns to the others.
    private static let readsPerLoopTick: UInt = 4
    /// A dial's time limit is meant for the TCP connect, but the handshake needs two more round trips, which take a while on slow links.
    private static let handshakeTimeMin = TimeAmount.seconds(1)
    /// The write buffer is kept small, because gossip cannot overtake data that has been written to the channel.
    private static let waterMark = ChannelOptions.Types.WriteBufferWaterMark(low: 64 * 1024, high: 128 * 1024)
    /// The limit on unsent bytes in the kernel. The default of several megabytes would delay gossip, which cannot overtake those bytes.
    private static let unsentBytesMax: ChannelOptions.Types.SocketOption.Value = 128 * 1024
    /// How long sent data may stay unacknowledged before the kernel closes the connection. The default is about 15 minutes.
    private static let userTimeoutMilliseconds: ChannelOptions.Types.SocketOption.Value = 10_000

    // MARK: Listening

    /// Listens on the configured port, or else on the first fallback port that is free. The listener does not accept connections yet.
    func bind() async throws -> any Channel {
        let firstPort = configuration.bind.port
        // Limit the count, so that the last port does not overflow.
        let lastPort = firstPort + min(configuration.fallbackPortCount, UInt16.max - firstPort)
        for port in firstPort..<lastPort {
            do {
                return try await bind(port: port)
            } catch let error as BindError where error.isInUse {
                continue
            }
        }
        // The last port is tried outside the loop, so that its error reaches the caller even if the port is in use.
        return try await bind(port: lastPort)
    }

    private func bind(port: UInt16) async throws -> any Channel {
        do {
            let found = try await AddressResolver.addresses(of: configuration.bind.host, port: port)
            let address = found.first ?? PeerAddress(host: configuration.bind.host, port: port)
            if let loop = configuration.group as? any SimulatedEventLoop {
                return try loop.listen(at: address, childInitializer: initializeAccepted)
            }
            return try await makeServerBootstrap().listen(on: address.host, port: Int(address.port)).get()
        } catch {
            throw BindError(address: configuration.bind, underlying: error)
        }
    }

    private func makeServerBootstrap() -> ServerBootstrap {
        ServerBootstrap(group: configuration.group)
            .serverChannelInitializer(initializeListener)
            .serverChannelOption(.backlog, value: Self.backlog)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.autoRead, value: false)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: Self.waterMark)
            .childChannelOption(.maxMessagesPerRead, value: Self.readsPerLoopTick)
            .childChannelInitializer(initializeAccepted)
    }

    private func initializeListener(_ channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            channel.closeOnExec()
            let acceptPause = AcceptPause { error in self.warnIfShortage(error) }
            try channel.pipeline.syncOperations.addHandler(acceptPause)
        }
    }

    private func initializeAccepted(_ channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            guard let id = admit(channel) else { throw ChannelError.ioOnClosedChannel }
            let handler = PeerChannelHandler(
                id: id,
                transport: self,
                phase: .listening(ListenerHandshake(configuration.handshake), hasAnswered: false)
            )
            try channel.pipeline.syncOperations.addHandler(makePreambleReader(for: channel, before: handler))
            try configuration.tls?.secure(channel, isDialer: false) { self.allowsKeyAgreement(with: $0) }
            try channel.pipeline.syncOperations.addHandler(handler)
            Self.setSocketOptions(channel)
        }
    }

    // MARK: Dialling

    /// Connects to the address and starts the handshake. The outcome is reported to the membership protocol under `id`.
    /// - Parameter ticket: The ticket for a tunnel to `expected`, if the address is a relay's.
    func dial(
        _ id: ConnectionID,
        to address: PeerAddress,
        presenting ticket: TunnelTicket? = nil,
        expecting expected: PeerID?,
        within limit: Duration
    ) {
        if isCutOff(from: address) {
            report(.refused, of: id)
            return
        }

        let handshake = DialerHandshake(configuration.handshake, expecting: expected)
        state.withLock { $0.sentHellos[id] = SentHello(bytes: handshake.hello) }
        let handshakeTime = max(.nanoseconds(limit.nanosecondsSaturating), Self.handshakeTimeMin)
        let deadline = configuration.group.any().now + handshakeTime

        let connecting = connect(to: address, on: configuration.group, within: limit) { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = PeerChannelHandler(id: id, transport: self, phase: .dialing(handshake), deadline: deadline)
                if let ticket {
                    handler.tunnelTarget = expected
                    try channel.pipeline.syncOperations.addHandler(TunnelPreambleWriter(ticket))
                }
                try self.initializeDialled(channel, handler: handler)
            }
        }
        connecting.whenFailure { error in
            _ = self.warnIfShortage(error)
            // Report the failure here. The channel never became active, so its handler does not report anything.
            let outcome = Outcome(error)
            self.report(outcome == .resetByPeer ? .refused : outcome, of: id)
        }
    }

    private func initializeDialled(_ channel: any Channel, handler: PeerChannelHandler) throws {
        guard track(channel) else { throw ChannelError.ioOnClosedChannel }
        try configuration.tls?.secure(channel, isDialer: true)
        try channel.pipeline.syncOperations.addHandler(handler)
        Self.setSocketOptions(channel)
    }

    func connect(
        to address: PeerAddress,
        on group: any EventLoopGroup,
        within limit: Duration,
        initializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) -> EventLoopFuture<any Channel> {
        if let loop = group as? any SimulatedEventLoop {
            return loop.connect(to: address, within: limit, initializer: initializer)
        }
        let bootstrap = ClientBootstrap(group: group)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.writeBufferWaterMark, value: Self.waterMark)
            .channelOption(.maxMessagesPerRead, value: Self.readsPerLoopTick)
            .connectTimeout(.nanoseconds(limit.nanosecondsSaturating))
            .channelInitializer(initializer)
        // Pass an IP address as a `SocketAddress`. NIO would send a string to the resolver, where it could wait behind slow lookups.
        if let socketAddress = try? SocketAddress(ipAddress: address.host, port: Int(address.port)) {
            return bootstrap.connect(to: socketAddress)
        }
        return bootstrap.connect(host: address.host, port: Int(address.port))
    }

    // MARK: Open channels

    /// Sets the socket options. If the system lacks an option, the only effect is slower gossip or later detection of a broken link.
    static func setSocketOptions(_ channel: any Channel) {
        channel.closeOnExec()
        #if !canImport(Darwin)
        try? channel.syncOptions?.setOption(ChannelOptions.tcpOption(.tcpUserTimeout), value: userTimeoutMilliseconds)
        #endif
        try? channel.syncOptions?.setOption(ChannelOptions.tcpOption(.tcpNotSentLowWaterMark), value: unsentBytesMax)
    }

    /// Returns whether the error is a resource shortage that prevents new connections. A shortage is logged at most once a minute.
    private func warnIfShortage(_ error: any Error) -> Bool {
        guard let shortage = (error as? IOError)?.shortage else { return false }
        if shortageLog.admits() {
            configuration.logger.warning("Cannot open more connections: \(shortage)")
        }
        return true
    }

    /// Passes the outcome of a dial or connection to the membership protocol.
    func report(_ outcome: Outcome, of id: ConnectionID) {
        state.withLock { $0.sentHellos[id] = nil }
        onOutcome(id, outcome)
        membership?.handle(.connection(id, outcome))
    }

    /// Registers an accepted channel and returns its ID. Returns `nil` if there are too many channels or the transport has stopped.
    private func admit(_ channel: any Channel) -> ConnectionID? {
        guard let admitted = admission.admit(channel) else {
            countsState.withLock { $0.handshakesRefused += 1 }
            return nil
        }
        if let displaced = admitted.displaced {
            countsState.withLock { $0.handshakesRefused += 1 }
            displaced.close(promise: nil)
        }
        let id = admitted.id
        channel.closeFuture.whenComplete { _ in self.admission.channelClosed(id) }
        let isTracked = track(channel)
        return isTracked ? id : nil
    }

    /// Remembers the channel until it closes, so that stopping can close it. Returns `false` if the transport has already stopped.
    func track(_ channel: any Channel) -> Bool {
        let key = ObjectIdentifier(channel)
        let isTracked = state.withLock { state in
            guard !state.isStopped else { return false }
            state.channels[key] = channel
            return true
        }
        guard isTracked else { return false }
        checkDescriptors(opening: channel)
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { $0.channels[key] = nil }
            self.directory.changes.notify()
        }
        return true
    }
}

/// The TCP options that NIO does not define.
extension NIOBSDSocket.Option {
    #if canImport(Darwin)
    /// `TCP_NOTSENT_LOWAT`.
    fileprivate static let tcpNotSentLowWaterMark = NIOBSDSocket.Option(rawValue: 0x201)
    #else
    /// `TCP_NOTSENT_LOWAT`.
    fileprivate static let tcpNotSentLowWaterMark = NIOBSDSocket.Option(rawValue: 25)
    /// `TCP_USER_TIMEOUT`, in milliseconds.
    fileprivate static let tcpUserTimeout = NIOBSDSocket.Option(rawValue: 18)
    #endif
}
