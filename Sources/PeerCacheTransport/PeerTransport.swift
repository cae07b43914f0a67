internal import Logging
internal import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
internal import PeerCacheProtocol

/// The address to listen at is taken or not ours.
package struct BindError: Error, Sendable {
    package let address: PeerAddress
    package let underlying: any Error
}

/// The event loops that a transport was given have been shut down.
package struct EventLoopsEnded: Error, Sendable, CustomStringConvertible {
    package var description: String { "eventLoopGroup has been shut down; shut it down only after the peer has stopped" }
}

/// Everything between this peer and the others: the listener, the connections, the handshakes, and the member list over them.
///
/// Lifetime: ``start()``, then ``run()`` until it is cancelled, then ``stop()``. ``leave()`` before `stop` makes it a graceful departure.
package final class PeerTransport: Sendable {
    let configuration: TransportConfiguration
    package let clock: ClusterClock
    package let directory: ConnectionDirectory
    let requestHandler: any PeerRequestHandler

    /// Member lists, newest only: the placement is built from the last one.
    package let views: AsyncStream<MembershipView>
    private let viewsContinuation: AsyncStream<MembershipView>.Continuation
    private let onEvent: EventHandler
    let onEvidence: EvidenceHandler
    let resolutions: AsyncStream<Void>
    private let resolutionsContinuation: AsyncStream<Void>.Continuation
    /// This peer's time gave way to the cluster's, which is behind: it has to stop, call ``ClusterClock/startOver()``, and begin anew, empty and
    /// with another id.
    package let timeLosses: AsyncStream<Void>
    let timeLossesContinuation: AsyncStream<Void>.Continuation

    /// Hears of every event, in order, on the event loop of the membership, with no lock held: it must not wait. The second argument gives the
    /// member list after the event.
    package typealias EventHandler = @Sendable (MembershipEvent, _ view: () -> MembershipView?) -> Void

    /// Hears what the membership is told of a dial or a connection. For tests.
    package typealias EvidenceHandler = @Sendable (ConnectionID, GossipMachine.Evidence) -> Void

    struct State {
        var membership: MembershipShell?
        var listener: (any Channel)?
        var children: [ObjectIdentifier: any Channel] = [:]
        var hello: WireHello?
        /// Of the dials in flight.
        var hellos: [ConnectionID: OwnHello] = [:]
        /// Connections of observers.
        var observers = 0
        /// When it was last logged that no further connection can be opened, in monotonic nanoseconds.
        var shortageNotedAt: Int64?
        /// When the last warning about the file descriptor limit was logged, in monotonic nanoseconds.
        var descriptorWarningAt: Int64?
        /// Whether the process was near its file descriptor limit at the last check.
        var isNearDescriptorLimit = false
        /// Set while the advertised address is provisional.
        var provisionalListener: WildcardListener?
        /// Peers that a test has cut off from this one.
        var cutOff: Set<PeerAddress> = []
        var isStopped = false
    }
    /// What one of our dials said first.
    struct OwnHello {
        var bytes: [UInt8]
        /// Our own listener has heard it.
        var isHeard = false
    }
    let state = Lock(State())
    let admission: HandshakeAdmission
    let countsState = Lock(TransportCounts())

    package init(
        _ configuration: TransportConfiguration, clock: ClusterClock, directory: ConnectionDirectory,
        requestHandler: any PeerRequestHandler, onEvent: @escaping EventHandler = { _, _ in },
        onEvidence: @escaping EvidenceHandler = { _, _ in }
    ) {
        self.configuration = configuration
        self.clock = clock
        self.directory = directory
        self.requestHandler = requestHandler
        self.onEvent = onEvent
        self.onEvidence = onEvidence
        admission = HandshakeAdmission()
        (views, viewsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        (resolutions, resolutionsContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        (timeLosses, timeLossesContinuation) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    package var counts: TransportCounts { countsState.withLock { $0 } }

    /// The member list now, or nil before ``start()``.
    package var view: MembershipView? { state.withLock { $0.membership }?.view }

    /// 0: healthy; up to 7: this peer has missed answers lately, so it gives others more time.
    package var healthScore: Int { state.withLock { $0.membership }?.healthScore ?? 0 }

    /// Why a peer that knows no other should not take itself for the only one yet; nil: it knows others, or may do so.
    package var solitude: Solitude? { configuration.discovery == nil ? nil : state.withLock { $0.membership }?.solitude }

    /// Whether this peer may not have found its cluster yet.
    package var isSearching: Bool { configuration.discovery != nil && state.withLock { $0.membership }?.isSearching == true }

    // MARK: Lifetime

    /// Listens, and joins the cluster in the background.
    /// - Throws: ``BindError``, or what makes the event loops or the membership settings impossible.
    /// - Returns: the address that other peers dial; nobody dials an observer, which does not listen.
    package func start() async throws -> PeerAddress {
        guard await configuration.group.next().perform({}) else { throw EventLoopsEnded() }
        let listener = isObserver ? nil : try await bind()
        // The wire wants an address of everybody; an observer's is not looked at.
        var address = PeerAddress(host: configuration.bind.host, port: 1)
        if let listener { address = await advertisedAddress(listeningAt: listener.localAddress) }
        var record = configuration.record
        record.address = address
        record.hlc = clock.reading()
        record.started = record.hlc
        let machine: GossipMachine
        do { machine = try GossipMachine(configuration.gossip, me: record, seed: .random(in: .min ... .max)) } catch {
            try? await listener?.close()
            throw error
        }
        let membership = MembershipShell(machine: machine, loop: configuration.group.next(), transport: self)
        state.withLock { state in
            state.membership = membership
            state.listener = listener
            state.hello = WireHello(record: record, settings: configuration.settings)
        }
        // Only now may connections find a member list.
        try await listener?.setOption(.autoRead, value: true).get()
        // Whoever asks from now on learns whether it searches.
        await membership.join()
        return address
    }

    /// Tells the others that this peer goes: they stop placing slots here, and it still answers.
    package func leave() { membership?.handle(.command(.leave)) }

    /// Says goodbye and closes everything. Calls in flight end with `.closed`.
    /// - Parameter isLeaving: tells the others that this peer has left, for good. Otherwise they only see these connections end.
    package func stop(isLeaving: Bool = true) async {
        let membership = membership
        // Its last messages are queued by then, and the connections send them before they close.
        let hasLoops = await membership?.finish(isLeaving: isLeaving) ?? true
        let (listener, children) = state.withLock { state in
            state.isStopped = true
            return (state.listener, state.children.values.map { $0 })
        }
        // Event loops that were shut down have closed their channels, and answer nothing more.
        if hasLoops { try? await listener?.close() }
        for connection in directory.takeAll() { connection.close(isLeaving ? .leaving : .idle) }
        let deadline = ClusterClock.monotonicNanoseconds + 500_000_000
        // In a task of its own: that of the caller may have been cancelled, and would not wait.
        await Task { _ = await directory.changes.wait(until: deadline) { state.withLock { $0.children.isEmpty } } }.value
        for channel in children { channel.close(promise: nil) }
        // The shell holds the transport: without this, what ran would never be freed.
        state.withLock { ($0.membership, $0.listener, $0.children) = (nil, nil, [:]) }
        viewsContinuation.finish()
        resolutionsContinuation.finish()
        timeLossesContinuation.finish()
    }

    var isObserver: Bool { configuration.handshake.role == .observer }

    /// Dials a member for a call that waits. Only observers need this: peers keep a connection to each member.
    package func connect(to peer: PeerID) { if isObserver { membership?.handle(.command(.connect(to: peer))) } }

    /// Asks a peer for its member list: it placed a key elsewhere than this peer.
    package func synchronize(with peer: PeerID) { membership?.handle(.command(.sync(with: peer))) }

    var membership: MembershipShell? { state.withLock { $0.membership } }
}

// MARK: What the membership wants done

extension PeerTransport {
    func perform(_ effect: GossipMachine.Effect) {
        switch effect {
        case .dial(let id, let address, let expected, let limit): dial(id, address, expected, limit)
        case .send(let message, let peer, let id):
            guard let connection = id.flatMap({ directory.connection($0) }) ?? directory.connection(to: peer) else { return }
            countsState.withLock { $0.gossipSent += 1 }
            connection.post(message)
        case .close(let id, let goodbye):
            guard let connection = directory.connection(id) else { return }
            directory.retire(id)
            connection.close(goodbye)
        case .resolve: resolutionsContinuation.yield()
        case .event(let event): onEvent(event) { self.view }
        case .trace(let trace):
            if case .stoodStill(let duration) = trace {
                countsState.withLock { $0.stalledNanoseconds += UInt64(max(0, duration.nanosecondsSaturating)) }
            }
            configuration.logger.debug("gossip", metadata: [LogKey.reason.rawValue: "\(trace)"])
        }
    }

    /// The machine has handled an input.
    /// - Parameter view: the member list, if that has changed.
    func stepped(_ view: MembershipView?) {
        if let view { viewsContinuation.yield(view) }
        directory.changes.notify()
    }
}
