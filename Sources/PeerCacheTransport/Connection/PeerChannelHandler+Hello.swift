internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// Decides from the other side's hello frame whether an authenticated channel becomes a ``PeerConnection``.
extension PeerChannelHandler {
    /// Checks the other side's hello frame, and opens the connection if the two peers are compatible.
    func handleHello(_ hello: WireHello, after result: HandshakeResult, sealer: FrameSealer?, _ context: ChannelHandlerContext) {
        let role = result.role
        if let reason = incompatibility(with: hello, role: role) {
            fail(.foreign(reason), context)
            return
        }
        guard checkClock(of: hello, context) else { return }
        if role != .peer, !transport.admitObserver() {
            fail(.foreign(.settings), sending: .idle, context)
            return
        }
        openConnection(after: hello, role: role, sealer: sealer, context)
    }

    /// Returns the reason why the sender cannot belong to this cluster, or `nil` if it can.
    private func incompatibility(with hello: WireHello, role: PeerRole) -> ForeignReason? {
        if !transport.acceptsDevelopmentScope(of: hello) {
            return .cluster
        }
        if hello.settings != transport.localHello.settings {
            return .settings
        }
        if role != .observer, transport.configuration.otherRegions.contains(hello.record.region) {
            return .region
        }
        return nil
    }

    /// Compares the two peers' clocks. If they are too far apart, this closes the connection and returns `false`.
    private func checkClock(of hello: WireHello, _ context: ChannelHandlerContext) -> Bool {
        let delay = max(.zero, ClusterClock.monotonicNow - connectedAt)
        switch transport.compareClock(hello, reading: helloReading, delay: delay) {
        case .accepted:
            return true
        case .mustRestart:
            fail(.timedOut, sending: .idle, context)
            return false
        case .rejected:
            // The membership protocol learns the outcome of outbound handshakes only, so report the skew of an inbound one here.
            if GossipMachine.isInbound(id) {
                transport.membership?.handle(.clockSkew(hello.record.address))
            }
            fail(.foreign(.clock), sending: .clockSkew, context)
            return false
        }
    }

    /// Exempts the channel from the timeout and the limits that apply to unauthenticated clients.
    func endPendingHandshake() {
        handshakeTimer?.cancel()
        transport.admission.handshakeFinished(id)
    }

    private func openConnection(after hello: WireHello, role: PeerRole, sealer: FrameSealer?, _ context: ChannelHandlerContext) {
        endPendingHandshake()
        let isInboundTunnel = hello.isTunnelled && role == .peer && GossipMachine.isInbound(id)
        let connection = PeerConnection(
            id: isInboundTunnel ? GossipMachine.tunnelled(id) : id,
            record: hello.record,
            role: role,
            channel: context.channel,
            sealer: sealer,
            usesTLS: transport.usesTLS,
            direct: transport.makeDirectSocket(for: context.channel),
            clock: transport.clock,
            process: transport.process,
            limits: transport.limits
        )
        phase = .open(connection)
        setSweepDeadline(of: connection, after: context.eventLoop.now)
        sweepTimer = transport.sweepTimer(on: context.eventLoop)
        sweepTimer?.add(self)

        // The handler is notified both before and after the connection enters the directory. See `MessageHandler.opened(_:)`.
        transport.requestHandler.opened(connection)
        transport.connectionEstablished(connection)
        guard case .open = phase else { return }  // The transport closes the connection if a test partitioned the peer.
        transport.requestHandler.opened(connection)
        connection.readStarted()
    }

    /// Checks the connection for timeouts. The ``SweepTimer`` calls this once `sweepDeadline` has passed.
    func sweep(at loopTime: NIODeadline) {
        guard let connection else {
            sweepDeadline = .distantFuture
            return
        }
        let now = ClusterClock.monotonicNow
        let lateness = TimeSpan.nanoseconds((loopTime - sweepDeadline).nanoseconds)
        let previousHealth = connection.health
        connection.sweep(now: now, lateness: lateness)
        transport.checkLink(of: connection, ifWorseThan: previousHealth)
        assembly.expire(now: now)
        setSweepDeadline(of: connection, after: loopTime)
    }

    /// All connections are swept at the same boundaries, so that an idle peer wakes less often.
    private func setSweepDeadline(of connection: PeerConnection, after loopTime: NIODeadline) {
        let period = UInt64(connection.sweepInterval.nanoseconds)
        let elapsedPeriods = loopTime.uptimeNanoseconds / period
        sweepDeadline = .uptimeNanoseconds((elapsedPeriods + 1) * period)
    }
}
