internal import NIOCore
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

    /// Responses are flushed after this many requests, even in the middle of a socket read, so that the first responses are not delayed.
    private static let responsesPerFlush = 32
    private var requestsRead = 0

    static let handshakeTimeout = TimeAmount.seconds(5)

    let id: ConnectionID
    let transport: PeerTransport
    var phase: Phase
    var handshakeBytes = ByteBuffer()
    var splitter = FrameSplitter()
    private var isReadingFrames = false
    /// The decoder uses 64 KiB, so it is created only after the handshake.
    private lazy var decoder = WireDecoder()
    var assembly: ValueAssembly
    var outcome: Outcome?
    var timeout: Scheduled<Void>?
    var connectedAt: Int64 = 0
    private let deadline: NIODeadline
    /// Whether the remote peer is closing this connection as a duplicate.
    private var isDuplicate = false
    var sweepTimer: Scheduled<Void>?
    /// Whether a goodbye has been sent. Inbound data is ignored from then on.
    var isClosing = false
    /// The clock reading of the hello frame, or 0 if it has none.
    var helloReading: UInt64 = 0

    /// - Parameter deadline: The deadline for the handshake. If `handshakeTimeout` expires earlier, it applies instead.
    init(id: ConnectionID, transport: PeerTransport, phase: Phase, deadline: NIODeadline = .distantFuture) {
        self.id = id
        self.deadline = deadline
        self.transport = transport
        self.phase = phase
        assembly = ValueAssembly(limits: transport.limits)
    }

    // MARK: Channel events

    func channelActive(context: ChannelHandlerContext) {
        let channel = context.channel
        connectedAt = ClusterClock.monotonicNanoseconds
        let handler = NIOLoopBound(self, eventLoop: context.eventLoop)
        timeout = context.eventLoop.scheduleTask(deadline: min(deadline, context.eventLoop.now + Self.handshakeTimeout)) {
            // Report a timeout, because a refusal would suggest a crash. A paused peer's kernel still accepts connections.
            if handler.value.outcome == nil {
                handler.value.outcome = .timedOut
            }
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
        switch phase {
        case .open(let connection):
            connection.readStarted()
            connection.traffic.add(received: bytes.readableBytes)
            readFrames(bytes, context)
        case .hello:
            readFrames(bytes, context)
        default:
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
        if outcome == nil, !(error is TLSRejection && connection != nil) {
            outcome = Outcome(error)
        }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        timeout?.cancel()
        sweepTimer?.cancel()
        let previousPhase = phase
        phase = .ended
        switch previousPhase {
        case .open(let connection):
            connection.closed()
            transport.requestHandler.closed(connection)
            let closeOutcome: Outcome = connection.hasTimedOut ? .timedOut : .closedByPeer(isDuplicate ? .duplicate : nil)
            transport.ended(id, connection, outcome ?? closeOutcome)
        case .dialing, .listening, .hello:
            // The connection was accepted, but closed or reset before the handshake finished.
            transport.ended(id, nil, outcome == .resetByPeer ? .refused : outcome ?? .refused)
        case .ended:
            break
        }
        context.fireChannelInactive()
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
                    return context.close(promise: nil)
                }
            }
        } catch {
            if case .ended = phase {
                return
            }
            transport.refusedFrame(error, from: connection)
            fail(connection == nil ? .timedOut : .closedByPeer(.protocolError), sending: .protocolError, context)
        }
    }

    private func read(_ frame: ByteBuffer, _ context: ChannelHandlerContext) throws(WireError) {
        let result: Result<Void, WireError> = frame.withUnsafeReadableBytes { bytes in
            var isClockAccepted = true
            if let reading = WireDecoder.clock(of: bytes) {
                isClockAccepted = accepts(reading)
            }
            var failure: WireError?
            do throws(WireError) {
                try decoder.decode(bytes) { message in
                    guard failure == nil else { return }
                    do throws(WireError) {
                        try handle(message, context)
                    } catch {
                        failure = error
                    }
                }
            } catch {
                return .failure(error)
            }
            // The peer's clock has jumped ahead of ours since the handshake, which means that one of the hosts was suspended. Close the
            // connection, so that the next handshake compares the clocks again.
            if !isClockAccepted, connection != nil, failure == nil {
                fail(.closedByPeer(.idle), sending: .idle, context)
            }
            return failure.map { .failure($0) } ?? .success(())
        }
        try result.get()
    }

    /// Merges a frame's clock reading. Returns `false` and ignores the reading if it is too far ahead.
    private func accepts(_ reading: UInt64) -> Bool {
        guard case .open = phase else {
            helloReading = reading
            return true
        }
        return transport.clock.merge(reading)
    }

    var connection: PeerConnection? {
        if case .open(let connection) = phase {
            connection
        } else {
            nil
        }
    }

    private func handle(_ message: WireMessage, _ context: ChannelHandlerContext) throws(WireError) {
        if case .hello(let result, let sealer) = phase {
            guard case .hello(let hello) = message, hello.record.id == result.peer else { throw .misplacedHello }
            return handleHello(hello, after: result, sealer, context)
        }
        guard let connection, !isClosing else { return }
        if connection.role == .observer {
            try checkObserver(message)
        }
        switch message {
        case .hello:
            throw .misplacedHello
        case .request(let request):
            receive(request, connection)
        case .unknownRequest(let id):
            reject(id, .unsupported, connection)
        case .response(let response):
            receive(response, connection)
        case .chunk(let id, let isResponse, let bytes):
            try receiveChunk(id, isResponse: isResponse, bytes, connection)
        case .chunksAcknowledged(let chunks):
            connection.chunksAcknowledged(chunks)
        case .cancel(let id):
            assembly.cancel(id: id)
            connection.drop(response: id)
            transport.requestHandler.cancelled(requestID: id, on: connection)
        case .invalidation(let invalidation):
            transport.requestHandler.invalidated(invalidation, by: connection.peer)
        case .gossip(let gossip):
            transport.received(gossip, on: connection)
        case .goodbye(let goodbye):
            if goodbye == .duplicate {
                isDuplicate = true
                transport.directory.retire(connection.id)
            } else {
                outcome = .closedByPeer(goodbye)
            }
            connection.receivedGoodbye(goodbye)
        }
    }

    /// Checks an observer's message. Observers may read and write values and list the members, but not affect replication or membership.
    private func checkObserver(_ message: WireMessage) throws(WireError) {
        switch message {
        case .request(let request):
            switch request.kind {
            // An observer uses `quorumRead` and `quorumStore` to get and set values in strict caches.
            case .get, .getMany, .writeMany, .endLease, .set, .remove, .inspect, .readClock, .clear, .quorumRead, .quorumStore,
                .removeOlder, .readForUpdate,
                .compareAndSet, .listKeys,
                .announceCaches, .status, .invalidateFromRegion, .invalidateBuckets, .compareEverywhere, .removeTags:
                break
            case .lock, .unlock, .validate:
                break
            case .takeFromRateLimit:
                break
            case .replicate, .slotReport, .pull, .compare, .seal, .handOffDirtyBuckets, .renewLease, .reportReads, .renewNear, .publish:
                throw .forbidden
            }
        case .gossip(let gossip):
            if !GossipMachine.isAllowedFromObserver(gossip) {
                throw .forbidden
            }
        case .invalidation:
            throw .forbidden
        case .hello, .unknownRequest, .response, .chunk, .chunksAcknowledged, .cancel, .goodbye:
            break
        }
    }

    // MARK: Requests and responses

    private func receive(_ request: WireRequest, _ connection: PeerConnection) {
        guard request.chunkedBytes > 0 else {
            guard request.value.count <= transport.limits.valueBytesMax || !request.kind.carriesValue else {
                return reject(request.id, .valueTooLarge, connection)
            }
            transport.requestHandler.handle(request, on: connection)
            requestsRead += 1
            if requestsRead.isMultiple(of: Self.responsesPerFlush) {
                connection.flush()
            }
            return
        }
        guard request.chunkedBytes <= UInt64(transport.limits.valueBytesMax) else {
            return reject(request.id, .valueTooLarge, connection)
        }
        let isAccepted = assembly.begin(
            id: request.id,
            header: .request(StoredRequest(request)),
            bytes: request.chunkedBytes,
            nowNanoseconds: ClusterClock.monotonicNanoseconds
        )
        if !isAccepted {
            reject(request.id, .overloaded, connection)
        }
    }

    private func receive(_ wire: WireResponse, _ connection: PeerConnection) {
        guard wire.chunkedBytes > 0 else {
            return connection.complete(wire.id, .success(PeerResponse(wire)))
        }
        // Do not buffer a value that no caller is waiting for.
        guard connection.isAwaitingResponse(wire.id) else { return }
        // Drop incomplete responses whose callers have given up, because the sender no longer counts them against its memory budget.
        assembly.dropResponses { !connection.isAwaitingResponse($0) }
        let isAccepted = assembly.begin(
            id: wire.id,
            header: .response(PeerResponse(wire).withoutContent()),
            bytes: wire.chunkedBytes,
            nowNanoseconds: ClusterClock.monotonicNanoseconds
        )
        if !isAccepted {
            connection.complete(wire.id, .failure(.overloaded))
        }
    }

    private func receiveChunk(
        _ id: UInt64,
        isResponse: Bool,
        _ bytes: UnsafeRawBufferPointer,
        _ connection: PeerConnection
    ) throws(WireError) {
        connection.acknowledgeChunk()
        guard let complete = try assembly.add(bytes, id: id, isResponse: isResponse) else { return }
        switch complete.header {
        case .request(let stored):
            stored.withRequest(value: complete.value) { transport.requestHandler.handle($0, on: connection) }
        case .response(var response):
            response.value = complete.value
            connection.complete(complete.id, .success(response))
        }
    }

    private func reject(_ id: UInt64, _ status: ResponseStatus, _ connection: PeerConnection) {
        if id != 0 {
            connection.respond(WireResponse(id: id, status: status))
        }
    }
}
