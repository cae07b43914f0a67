internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// The transport's handler for one channel. It runs the handshake and then dispatches frames. No frame is parsed before authentication.
final class PeerChannelHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The handshake states are large. Boxing them keeps the phase cheap to check for every frame.
    enum Phase {
        indirect case dialing(DialerHandshake)
        indirect case listening(ListenerHandshake, hasAnswered: Bool)
        /// Waiting for the hello frame. The sealer is `nil` if there is no secret.
        indirect case hello(HandshakeResult, FrameSealer?)
        case open(PeerConnection)
        case ended
    }

    static let handshakeTimeout = TimeAmount.seconds(5)

    let id: ConnectionID
    let transport: PeerTransport
    var phase: Phase
    /// The received bytes that the handshake has not consumed yet.
    var handshakeBytes = ByteBuffer()
    var splitter = FrameSplitter()
    /// Whether `readFrames` is running, which it checks to detect a reentrant call.
    private var isReadingFrames = false
    /// The decoder uses 64 KiB, so it is created only after the handshake.
    private lazy var decoder = WireDecoder()
    var assembly: ValueAssembly
    /// Why the connection is ending, for the membership protocol. It is `nil` until a reason is known.
    var outcome: Outcome?
    var handshakeTimer: Scheduled<Void>?
    /// When the channel became active. The time since then bounds the age of the clock reading in the hello frame.
    var connectedAt = MonotonicTime.zero
    /// The time by which a dial must have finished its handshake. It is `.distantFuture` for an accepted channel.
    private let dialDeadline: NIODeadline
    /// The only peer that may respond, if this side has dialled through a relay.
    var tunnelTarget: PeerID?
    /// Whether the remote peer is closing this connection as a duplicate.
    var isDuplicate = false
    /// The number of requests that the current socket read has delivered.
    var requestsRead = 0
    var sweepTimer: SweepTimer?
    var sweepDeadline = NIODeadline.distantFuture
    /// Whether a goodbye has been sent. Inbound data is ignored from then on.
    var isClosing = false
    /// The clock reading of the hello frame, or zero if it has none.
    var helloReading = ClockReading.zero

    /// - Parameter deadline: The deadline for the handshake. If `handshakeTimeout` expires earlier, it applies instead.
    init(id: ConnectionID, transport: PeerTransport, phase: Phase, deadline: NIODeadline = .distantFuture) {
        self.id = id
        dialDeadline = deadline
        self.transport = transport
        self.phase = phase
        assembly = ValueAssembly(limits: transport.limits)
    }

    /// The established connection, or `nil` if the handshake has not finished or the channel has closed.
    var connection: PeerConnection? {
        guard case .open(let connection) = phase else { return nil }
        return connection
    }

    // MARK: Channel events

    func channelActive(context: ChannelHandlerContext) {
        let channel = context.channel
        connectedAt = ClusterClock.monotonicNow
        let handler = NIOLoopBound(self, eventLoop: context.eventLoop)
        let handshakeDeadline = min(dialDeadline, context.eventLoop.now + Self.handshakeTimeout)
        handshakeTimer = context.eventLoop.scheduleTask(deadline: handshakeDeadline) {
            // Report a timeout, because a refusal would suggest a crash. A paused peer's kernel still accepts connections.
            handler.value.recordOutcome(.timedOut)
            channel.close(promise: nil)
        }
        if case .dialing(let handshake) = phase {
            write(handshake.hello, context)
        }
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isClosing {
            return
        }
        var bytes = unwrapInboundIn(data)
        switch phase {
        case .dialing, .listening:
            processHandshake(&bytes, context)
        case .hello, .open:
            break
        case .ended:
            return
        }
        // Check the phase again, because the handshake may have just finished and left the first frames in `bytes`.
        switch phase {
        case .open(let connection):
            connection.readStarted()
            connection.traffic.add(received: bytes.readableBytes)
            readFrames(bytes, context)
        case .hello:
            readFrames(bytes, context)
        case .dialing, .listening, .ended:
            break
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        requestsRead = 0
        connection?.readEnded()
        context.fireChannelReadComplete()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        connection?.writabilityChanged()
        context.fireChannelWritabilityChanged()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Do not record a TLS error on an established connection. The peer's address would be marked as foreign, which means that it does
        // not belong to this cluster.
        let isLateTLSError = error is TLSRejection && connection != nil
        if !isLateTLSError {
            recordOutcome(Outcome(error))
        }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        handshakeTimer?.cancel()
        sweepTimer.take()?.remove(self)
        let previousPhase = phase
        phase = .ended
        switch previousPhase {
        case .open(let connection):
            connection.closed()
            transport.requestHandler.closed(connection)
            transport.connectionClosed(connection, outcome: finalOutcome(of: connection))
        case .dialing, .listening, .hello:
            transport.handshakeFailed(id, outcome: unfinishedHandshakeOutcome)
        case .ended:
            break
        }
        context.fireChannelInactive()
    }

    // MARK: Outcomes

    /// Records why the connection is ending, unless an earlier reason is known.
    func recordOutcome(_ newOutcome: Outcome) {
        if outcome == nil {
            outcome = newOutcome
        }
    }

    private func finalOutcome(of connection: PeerConnection) -> Outcome {
        if let outcome {
            return outcome
        }
        if connection.hasTimedOut {
            return .timedOut
        }
        return .closedByPeer(isDuplicate ? .duplicate : nil)
    }

    /// A connection that was accepted, but closed or reset before the handshake finished, counts as refused.
    private var unfinishedHandshakeOutcome: Outcome {
        guard let outcome, outcome != .resetByPeer else { return .refused }
        return outcome
    }

    // MARK: Frames

    private func readFrames(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        splitter.push(bytes)
        // If writing a response fails, NIO calls `channelRead` reentrantly. The new bytes must wait until the current frame has been
        // handled, because its messages point into the decoder's memory.
        guard !isReadingFrames else { return }
        isReadingFrames = true
        defer { isReadingFrames = false }
        do throws(WireError) {
            while let frame = try splitter.next() {
                try read(frame, context)
                if isClosing {
                    return
                }
                if case .ended = phase {
                    return
                }
                // Both sides close after a goodbye, so any later frames are ignored.
                if outcome != nil {
                    context.close(promise: nil)
                    return
                }
            }
        } catch {
            if case .ended = phase {
                return
            }
            transport.refusedFrame(error, from: connection)
            let outcome: Outcome = connection == nil ? .timedOut : .closedByPeer(.protocolError)
            fail(outcome, sending: .protocolError, context)
        }
    }

    private func read(_ frame: ByteBuffer, _ context: ChannelHandlerContext) throws(WireError) {
        // `withUnsafeReadableBytes` cannot rethrow a typed error, so the closure returns it.
        let result = frame.withUnsafeReadableBytes { bytes in
            Result { () throws(WireError) in try read(bytes, context) }
        }
        try result.get()
    }

    private func read(_ frame: UnsafeRawBufferPointer, _ context: ChannelHandlerContext) throws(WireError) {
        var isClockAccepted = true
        if let reading = WireDecoder.clock(of: frame) {
            isClockAccepted = mergeClock(reading)
        }

        // The decoder's callback cannot throw, so remember the first error and skip the remaining messages.
        var failure: WireError?
        try decoder.decode(frame) { message in
            guard failure == nil else { return }
            do throws(WireError) {
                try handle(message, context)
            } catch {
                failure = error
            }
        }
        if let failure {
            throw failure
        }

        // The peer's clock has jumped ahead of ours since the handshake, which means that one of the hosts was suspended. Close the
        // connection, so that the next handshake compares the clocks again.
        if !isClockAccepted, connection != nil {
            fail(.closedByPeer(.idle), sending: .idle, context)
        }
    }

    /// Merges a frame's clock reading. Returns `false` and ignores the reading if it is too far ahead.
    private func mergeClock(_ reading: ClockReading) -> Bool {
        guard case .open = phase else {
            helloReading = reading
            return true
        }
        return transport.clock.merge(reading)
    }
}
