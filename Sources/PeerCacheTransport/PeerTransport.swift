// PeerCacheTransport implements the networking between peers on SwiftNIO. `PeerTransport` listens, dials and drives the membership
// protocol. Each channel performs the handshake, optionally inside TLS, and becomes a `PeerConnection` that carries requests and gossip.
// Higher layers find connections in the `ConnectionDirectory` and serve requests through a `MessageHandler`.

internal import Logging
internal import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
internal import PeerCacheProtocol

/// Manages all communication with other peers: the listener, the handshakes, the connections and the membership protocol.
///
/// Call ``start()``, then ``run()`` until it is cancelled, and then ``stop()``. For a graceful departure, call ``leave()`` before `stop`.
package final class PeerTransport: Sendable {
    let configuration: TransportConfiguration
    package let clock: ClusterClock
    package let directory: ConnectionDirectory
    let process: ProcessMonitor
    let requestHandler: any MessageHandler

    /// The stream of member lists. Only the newest is buffered, because the placement is built from the latest one.
    package let views: AsyncStream<MembershipView>
    private let viewsContinuation: AsyncStream<MembershipView>.Continuation
    private let onEvent: EventHandler
    let onOutcome: OutcomeHandler
    let discoveryRequests: AsyncStream<Void>
    private let discoveryRequestsContinuation: AsyncStream<Void>.Continuation
    /// Yields when this peer's clock is ahead of the cluster's and must be set back. The peer must then stop, call
    /// ``ClusterClock/adoptClusterTime()``, and restart with no data and a new ID.
    package let clockResets: AsyncStream<Void>
    let clockResetsContinuation: AsyncStream<Void>.Continuation

    /// Receives every membership event in order, on the membership's event loop and with no lock held. It must not block. The second
    /// argument returns the member list after the event.
    package typealias EventHandler = @Sendable (MembershipEvent, _ view: () -> MembershipView?) -> Void

    /// Receives the same dial and connection outcomes as the membership protocol. Used by tests.
    package typealias OutcomeHandler = @Sendable (ConnectionID, GossipMachine.ConnectionOutcome) -> Void

    /// The mutable state, which event loops and tasks share under one lock.
    struct State {
        var membership: MembershipDriver?
        var listener: (any Channel)?
        /// All open channels, including those that have not finished the handshake.
        var channels: [ObjectIdentifier: any Channel] = [:]
        /// The hello frame as of ``PeerTransport/start()``. `localHello` brings it up to date for each connection.
        var initialHello: WireHello?
        /// The first handshake message of each pending dial.
        var sentHellos: [ConnectionID: SentHello] = [:]
        /// The timer of each event loop that has had a connection.
        var sweepTimers: [ObjectIdentifier: NIOLoopBound<SweepTimer>] = [:]
        var observerCount = 0
        var isNearDescriptorLimit = false
        /// Set while the advertised address is provisional.
        var provisionalListener: WildcardListener?
        /// Peers that a test has cut off from this one.
        var cutOff: Set<PeerAddress> = []
        /// The only addresses that a test lets discovery return.
        var listable: Set<PeerAddress>?
        /// Peers to which a test has forbidden tunnels.
        var blockedTunnels: Set<PeerID> = []
        var isStopped = false
    }

    /// The first handshake message of an outbound dial. If our own listener receives the same bytes, this process has dialled itself.
    struct SentHello {
        var bytes: [UInt8]
        var wasReceivedLocally = false
    }

    /// An observer's address is never used, but the wire format requires one.
    private static let observerPlaceholderPort: UInt16 = 1
    /// How long ``stop(isLeaving:)`` lets the connections send their goodbyes before it closes the remaining channels.
    private static let goodbyeWait = TimeSpan.milliseconds(500)

    let state = Lock(State())
    let admission = HandshakeAdmission()
    let tunnels = TunnelRegistry()
    let countsState = Lock(TransportCounts())
    /// Limits the warning that no more connections can be opened.
    let shortageLog = LogThrottle<SingleTopic>(interval: .seconds(60))
    let descriptorLimitLog = LogThrottle<SingleTopic>(interval: .seconds(60))

    package init(
        _ configuration: TransportConfiguration,
        clock: ClusterClock,
        directory: ConnectionDirectory,
        process: ProcessMonitor = ProcessMonitor(),
        requestHandler: any MessageHandler,
        onEvent: @escaping EventHandler = { _, _ in },
        onOutcome: @escaping OutcomeHandler = { _, _ in }
    ) {
        self.configuration = configuration
        self.clock = clock
        self.directory = directory
        self.process = process
        self.requestHandler = requestHandler
        self.onEvent = onEvent
        self.onOutcome = onOutcome
        (views, viewsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        (discoveryRequests, discoveryRequestsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        (clockResets, clockResetsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    package var counts: TransportCounts { countsState.withLock { $0 } }

    /// The current member list, or `nil` before ``start()``.
    package var view: MembershipView? { membership?.view }

    /// The local health score, from 0 (healthy) to 7. It rises when expected responses do not arrive. A higher score extends timeouts.
    package var healthScore: Int { membership?.healthScore ?? 0 }

    /// The reason why this peer cannot yet assume that it is alone. `nil` if it has found other members or is sure that there are none.
    package var bootstrapStatus: BootstrapStatus? {
        guard configuration.discovery != nil else { return nil }
        return membership?.bootstrapStatus
    }

    /// The discovered addresses that this peer cannot reach. This is empty if it knows another member.
    package var unreachedAddresses: [UnreachedAddress] { membership?.unreachedAddresses ?? [] }

    /// The state of the addresses that discovery lists, or `nil` if they say nothing about its group.
    package var census: Census? { configuration.discovery == nil ? nil : membership?.census }

    /// Repeats the discovery lookup soon.
    package func requestDiscovery() {
        discoveryRequestsContinuation.yield()
    }

    /// Whether this peer is still searching for its cluster.
    package var isSearching: Bool { configuration.discovery != nil && membership?.isSearching == true }

    /// Whether this peer is leaving without a successor, and discovery suggests that one is starting.
    package var expectsSuccessor: Bool { membership?.expectsSuccessor == true }

    // MARK: Lifetime

    /// Starts listening, and joins the cluster in the background.
    /// - Throws: ``BindError``, or another error if the event loops have been shut down or this peer's record is invalid.
    /// - Returns: The address that other peers dial. An observer does not listen, so its address is a placeholder.
    package func start() async throws -> PeerAddress {
        let isLoopRunning = await configuration.group.next().perform {}
        guard isLoopRunning else { throw EventLoopShutDownError() }

        let listener: (any Channel)?
        let address: PeerAddress
        if isObserver {
            listener = nil
            address = PeerAddress(host: configuration.bind.host, port: Self.observerPlaceholderPort)
        } else {
            listener = try await bind()
            address = await advertisedAddress(listeningAt: listener?.localAddress)
        }

        var record = configuration.record
        record.address = address
        record.hlc = clock.reading()
        record.started = record.hlc
        let machine: GossipMachine
        do {
            machine = try GossipMachine(configuration.gossip, me: record, seed: PeerRandom.number())
        } catch {
            try? await listener?.close()
            throw error
        }

        let membership = MembershipDriver(machine: machine, loop: configuration.group.next(), transport: self)
        state.withLock { state in
            state.membership = membership
            state.listener = listener
            state.initialHello = WireHello(record: record, settings: configuration.settings)
        }
        // Start accepting connections. This had to wait until the membership driver existed.
        try await listener?.setOption(.autoRead, value: true).get()
        // Wait for the join, so that `isSearching` is accurate once this method returns.
        await membership.join()
        return address
    }

    /// Announces weight 0, so that the other members take over this peer's slots.
    package func withholdWeight() async {
        await membership?.setWeight(0)
    }

    /// Announces the configured weight, and returns when ``view`` shows it.
    package func takeWeight() async {
        await membership?.setWeight(configuration.record.configuredWeight)
    }

    /// Announces that this peer is leaving. Other peers remove it from the placement, but this peer keeps responding to requests.
    package func leave() {
        membership?.handle(.command(.leave))
    }

    /// Sends goodbyes and closes the listener and all connections. Requests in flight fail with `.closed`.
    /// - Parameter isLeaving: Whether to announce that this peer has left permanently. Otherwise, peers only see its connections close.
    package func stop(isLeaving: Bool = true) async {
        let membership = membership
        // `finish` queues the final gossip messages, which the connections send before they close.
        let areLoopsRunning = await membership?.finish(isLeaving: isLeaving) ?? true
        let (listener, channels) = markStopped()
        // If the event loops have been shut down, the listener is already closed, and awaiting `close` would hang.
        if areLoopsRunning {
            try? await listener?.close()
        }

        let goodbye: Goodbye = isLeaving ? .leaving : .idle
        for connection in directory.takeAll() {
            connection.close(goodbye)
        }
        tunnels.closeAll()
        await waitForChannelsToClose()
        for channel in channels {
            channel.close(promise: nil)
        }

        // Break the retain cycle between the transport and the membership.
        state.withLock { state in
            state.membership = nil
            state.listener = nil
            state.channels = [:]
        }
        viewsContinuation.finish()
        discoveryRequestsContinuation.finish()
        clockResetsContinuation.finish()
    }

    /// Refuses new channels from now on, and returns the channels that the caller must close.
    func markStopped() -> (listener: (any Channel)?, channels: [any Channel]) {
        state.withLock { state in
            state.isStopped = true
            return (state.listener, Array(state.channels.values))
        }
    }

    private func waitForChannelsToClose() async {
        let deadline = ClusterClock.monotonicNow + Self.goodbyeWait
        // Wait in a new task, because the caller's task may be cancelled and would then return immediately.
        let waiting = Task {
            _ = await directory.changes.wait(until: deadline) {
                state.withLock { $0.channels.isEmpty }
            }
        }
        await waiting.value
    }

    var isObserver: Bool { configuration.handshake.role == .observer }

    /// Dials a member because a request is waiting for it. Only observers need this, because members stay connected to each other.
    package func connect(to peer: PeerID) {
        if isObserver {
            membership?.handle(.command(.connect(to: peer)))
        }
    }

    /// Syncs member lists with a peer, typically because the two disagree about a key's placement.
    package func synchronize(with peer: PeerID) {
        membership?.handle(.command(.sync(with: peer)))
    }

    var membership: MembershipDriver? { state.withLock { $0.membership } }
}

// MARK: Membership effects

extension PeerTransport {
    func perform(_ effect: GossipMachine.Effect) {
        switch effect {
        case .dial(let id, let address, let expected, let limit):
            dial(id, to: address, expecting: expected, within: limit)
        case .dialThroughRelay(let id, let target, let relay, let limit):
            dial(id, to: target, through: relay, within: limit)
        case .send(let message, let peer, let id):
            guard let connection = gossipConnection(to: peer, preferring: id) else { return }
            countsState.withLock { $0.gossipSent += 1 }
            connection.post(message)
        case .close(let id, let goodbye):
            guard let connection = directory.connection(id) else { return }
            directory.retire(id)
            connection.close(goodbye)
        case .resolve:
            requestDiscovery()
        case .event(let event):
            onEvent(event) { self.view }
        case .trace(let trace):
            if case .stoodStill(let duration) = trace {
                let stall = max(.zero, TimeSpan(duration))
                countsState.withLock { $0.stalledTime += stall }
            }
            configuration.logger.debug("gossip", metadata: [LogKey.reason.rawValue: "\(trace)"])
        }
    }

    private func gossipConnection(to peer: PeerID, preferring id: ConnectionID?) -> PeerConnection? {
        if let id, let preferred = directory.connection(id) {
            return preferred
        }
        return directory.connection(to: peer)
    }

    /// Called after the gossip machine has handled an input.
    /// - Parameter view: The new member list, or `nil` if it is unchanged.
    func membershipDidStep(_ view: MembershipView?) {
        if let view {
            viewsContinuation.yield(view)
        }
        directory.changes.notify()
    }
}
