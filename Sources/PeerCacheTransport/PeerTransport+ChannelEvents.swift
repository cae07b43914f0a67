internal import Logging
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// The methods that channel handlers call on their event loops.
extension PeerTransport {
    var limits: ConnectionLimits { configuration.limits }
    var usesTLS: Bool { configuration.tls != nil }

    /// The hello frame to send. It contains this peer's latest record, because refuting a suspicion raises the record's incarnation.
    var localHello: WireHello {
        let (membership, hello) = state.withLock { ($0.membership, $0.initialHello) }
        var current = hello ?? WireHello(record: configuration.record, settings: configuration.settings)
        if let membership {
            current.record = membership.myRecord
        }
        current.developmentScope = configuration.developmentScope
        current.clockWeight = clock.weight(members: recentlyActivePeerCount)
        return current
    }

    /// Whether a peer may connect in development mode. A peer without a scope may, because its settings name this peer's address.
    func acceptsDevelopmentScope(of hello: WireHello) -> Bool {
        guard let ownScope = configuration.developmentScope, let scope = hello.developmentScope else { return true }
        return scope == ownScope
    }

    /// Whether the rate limit allows the listener to perform an X25519 agreement with a client at this IP address.
    func allowsKeyAgreement(with host: String) -> Bool {
        admission.allowsKeyAgreement(with: host, now: ClusterClock.monotonicNow)
    }

    /// Records that the listener is answering this hello, so that ``isSelfDial(_:answeredBy:)`` can recognize this process's own dials.
    func recordHello(_ hello: [UInt8]) {
        state.withLock { state in
            guard let entry = state.sentHellos.first(where: { $0.value.bytes == hello }) else { return }
            state.sentHellos[entry.key]?.wasReceivedLocally = true
        }
    }

    /// Whether this process has dialled itself. Comparing IDs is not enough, because a process on a cloned machine has the same ID. This
    /// method also checks that our own listener received the dial's hello, which contains a unique nonce.
    func isSelfDial(_ dial: ConnectionID, answeredBy peer: PeerID) -> Bool {
        guard peer == configuration.handshake.me else { return false }
        return state.withLock { $0.sentHellos[dial]?.wasReceivedLocally ?? false }
    }

    /// Admits an observer, or returns `false` if there are too many. The observer counts against the limit until its connection closes.
    func admitObserver() -> Bool {
        state.withLock { state in
            guard state.observerCount < configuration.observersMax else { return false }
            state.observerCount += 1
            return true
        }
    }

    /// Makes a connection that has finished its handshake available for requests and gossip.
    func connectionEstablished(_ connection: PeerConnection) {
        logIfFirstTunnel(connection)
        countsState.withLock { $0.connectionsOpened += 1 }
        directory.add(connection)
        // The membership protocol keeps no state about observers.
        if connection.role == .observer {
            return
        }
        report(.established(connection.record), of: connection.id)
        confirmAddress(connectedBy: connection)
        endIfCutOff(connection)
    }

    func received(_ gossip: GossipMessage, on connection: PeerConnection) {
        countsState.withLock { $0.gossipReceived += 1 }
        guard let membership, connection.mayQueueGossip() else { return }
        let input: GossipMachine.Input =
            switch connection.role {
            case .observer:
                .observer(connection.peer, gossip, on: connection.id)
            case .peer:
                .message(gossip, from: connection.peer, on: connection.id)
            }
        membership.handle(input) { connection.gossipHandled() }
    }

    /// Handles a channel that closed before its connection was established.
    func handshakeFailed(_ id: ConnectionID, outcome: Outcome) {
        // The membership protocol waits for the result of each dial, but does not know of inbound handshakes.
        if !GossipMachine.isInbound(id) {
            report(outcome, of: id)
        }
    }

    /// Handles the end of an established connection.
    func connectionClosed(_ connection: PeerConnection, outcome: Outcome) {
        directory.remove(connection)
        logIfLastTunnel(connection)
        switch connection.role {
        case .observer:
            state.withLock { $0.observerCount -= 1 }
        case .peer:
            report(outcome, of: connection.id)
        }
    }

    /// Compares the remote peer's clock with ours. Requests a restart if we have to adopt the remote peer's time.
    func compareClock(_ hello: WireHello, reading: ClockReading, delay: TimeSpan) -> ClusterTime.HandshakeResult {
        let result = clock.compare(hello.record.id, reading, weight: hello.clockWeight, members: recentlyActivePeerCount, delay: delay)
        if result == .mustRestart {
            clockResetsContinuation.yield()
        }
        return result
    }

    /// The number of recently active peers, including this one. When two peers' clocks disagree, this count helps decide which clock wins.
    /// An observer reports 0, so that no peer adopts the observer's time.
    private var recentlyActivePeerCount: Int {
        if isObserver {
            return 0
        }
        let since = ClusterClock.monotonicNow - ClusterTime.recentContactWindow
        let otherCount = directory.all().count { $0.lastReceivedAt > since }
        return otherCount + 1
    }

    func refusedFrame(_ error: WireError, from connection: PeerConnection?) {
        countsState.withLock { $0.framesRefused += 1 }
        configuration.logger.debug(
            "Rejected a frame",
            metadata: [
                LogKey.peer.rawValue: "\(connection?.peer.description ?? "unknown")",
                LogKey.error.rawValue: "\(error)",
            ]
        )
    }
}
