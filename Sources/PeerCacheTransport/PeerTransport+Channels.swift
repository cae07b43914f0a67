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

extension PeerTransport {
    func bind() async throws -> any Channel {
        let first = configuration.bind.port
        let last = first + min(configuration.fallbackPortCount, .max - first)
        for port in stride(from: first, to: last, by: 1) {
            do {
                return try await bind(port: port)
            } catch let error as BindError where error.isInUse {}
        }
        return try await bind(port: last)
    }

    private func bind(port: UInt16) async throws -> any Channel {
        do {
            let found = try await AddressResolver.addresses(of: configuration.bind.host, port: port)
            let address = found.first ?? PeerAddress(host: configuration.bind.host, port: port)
            if let loop = configuration.group as? any SimulatedEventLoop {
                return try loop.listen(at: address, childInitializer: initializeAccepted)
            }
            return try await ServerBootstrap(group: configuration.group)
                .serverChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        channel.closeOnExec()
                        try channel.pipeline.syncOperations.addHandler(AcceptPause { self.warnIfShortage($0) })
                    }
                }
                .serverChannelOption(.backlog, value: 256)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .serverChannelOption(.autoRead, value: false)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .childChannelOption(.writeBufferWaterMark, value: Self.waterMark)
                .childChannelOption(.maxMessagesPerRead, value: 4)
                .childChannelInitializer(initializeAccepted)
                .bind(to: SocketAddress(ipAddress: address.host, port: Int(address.port))).get()
        } catch {
            throw BindError(address: configuration.bind, underlying: error)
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
            try configuration.tls?.secure(channel, isDialer: false) { self.allowsKeyAgreement(with: $0) }
            try channel.pipeline.syncOperations.addHandler(handler)
            Self.setSocketOptions(channel)
        }
    }

    /// The write buffer is kept small, because gossip cannot overtake data that has been written to the channel.
    static let waterMark = ChannelOptions.Types.WriteBufferWaterMark(low: 64 * 1024, high: 128 * 1024)
    /// The limit on unsent bytes in the kernel. The default of several megabytes would delay gossip, which cannot overtake those bytes.
    private static let unsentBytesMax: ChannelOptions.Types.SocketOption.Value = 128 * 1024

    /// How long sent data may stay unacknowledged before the kernel closes the connection. The default is about 15 minutes.
    private static let userTimeoutMilliseconds: ChannelOptions.Types.SocketOption.Value = 10_000

    /// Sets the socket options. If the system lacks an option, the only effect is slower gossip or later detection of a broken link.
    private static func setSocketOptions(_ channel: any Channel) {
        channel.closeOnExec()
        #if canImport(Darwin)
        let optionNumber: CInt = 0x201
        #else
        let optionNumber: CInt = 25
        let timeout = ChannelOptions.tcpOption(NIOBSDSocket.Option(rawValue: 18))  // TCP_USER_TIMEOUT, milliseconds
        try? channel.syncOptions?.setOption(timeout, value: userTimeoutMilliseconds)
        #endif
        let option = ChannelOptions.tcpOption(NIOBSDSocket.Option(rawValue: optionNumber))  // TCP_NOTSENT_LOWAT
        try? channel.syncOptions?.setOption(option, value: unsentBytesMax)
    }

    func dial(_ id: ConnectionID, _ address: PeerAddress, _ expected: PeerID?, _ limit: Duration) {
        if isCutOff(from: address) {
            return report(id, .refused)
        }
        let handshake = DialerHandshake(configuration.handshake, expecting: expected)
        state.withLock { $0.hellos[id] = SentHello(bytes: handshake.hello) }
        // `limit` is meant for the TCP connect, but the handshake needs two more round trips. Allow at least a second, for slow links.
        let deadline = configuration.group.any().now + max(.nanoseconds(limit.nanosecondsSaturating), .seconds(1))
        connect(to: address, within: limit) { channel in
            channel.eventLoop.makeCompletedFuture {
                guard self.track(channel) else { throw ChannelError.ioOnClosedChannel }
                try self.configuration.tls?.secure(channel, isDialer: true)
                try channel.pipeline.syncOperations.addHandler(
                    PeerChannelHandler(id: id, transport: self, phase: .dialing(handshake), deadline: deadline)
                )
                Self.setSocketOptions(channel)
            }
        }.whenFailure { error in
            _ = self.warnIfShortage(error)
            // Report the failure here. The channel never became active, so its handler does not report anything.
            let evidence = Outcome(error)
            self.report(id, evidence == .resetByPeer ? .refused : evidence)
        }
    }

    private func connect(
        to address: PeerAddress,
        within limit: Duration,
        initializer: @escaping SimulatedEventLoop.ChannelInitializer
    ) -> EventLoopFuture<any Channel> {
        if let loop = configuration.group as? any SimulatedEventLoop {
            return loop.connect(to: address, within: limit, initializer: initializer)
        }
        let bootstrap = ClientBootstrap(group: configuration.group)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.writeBufferWaterMark, value: Self.waterMark)
            .channelOption(.maxMessagesPerRead, value: 4)
            .connectTimeout(.nanoseconds(limit.nanosecondsSaturating))
            .channelInitializer(initializer)
        // Pass an IP address as a `SocketAddress`. NIO would send a string to the resolver, where it could wait behind slow lookups.
        let ip = try? SocketAddress(ipAddress: address.host, port: Int(address.port))
        return ip.map(bootstrap.connect(to:)) ?? bootstrap.connect(host: address.host, port: Int(address.port))
    }

    /// Returns whether the error is a resource shortage that prevents new connections. A shortage is logged at most once a minute.
    private func warnIfShortage(_ error: any Error) -> Bool {
        guard let shortage = (error as? IOError)?.shortage else { return false }
        if shouldWarn(lastWarnedAt: \.shortageWarningAt) {
            configuration.logger.warning("Cannot open more connections: \(shortage)")
        }
        return true
    }

    func report(_ id: ConnectionID, _ evidence: Outcome) {
        state.withLock { $0.hellos[id] = nil }
        onOutcome(id, evidence)
        membership?.handle(.connection(id, evidence))
    }

    /// Registers an accepted channel and returns its ID. Returns `nil` if there are too many channels or the transport has stopped.
    private func admit(_ channel: any Channel) -> ConnectionID? {
        guard let (id, displaced) = admission.begin(channel) else {
            countsState.withLock { $0.handshakesRefused += 1 }
            return nil
        }
        if let displaced {
            countsState.withLock { $0.handshakesRefused += 1 }
            displaced.close(promise: nil)
        }
        channel.closeFuture.whenComplete { _ in self.admission.ended(id) }
        return track(channel) ? id : nil
    }

    private func track(_ channel: any Channel) -> Bool {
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
