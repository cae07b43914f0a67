internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// Establishes a connection by performing the handshake and then exchanging hello frames.
extension PeerChannelHandler {
    func processHandshake(_ bytes: inout ByteBuffer, _ context: ChannelHandlerContext) {
        handshakeBytes.writeBuffer(&bytes)
        while true {
            switch phase {
            case .dialing(var handshake):
                if handshakeBytes.readableBytesView.starts(with: "HTTP/".utf8) {
                    return fail(.foreign(.http), context)
                }
                guard let answer = handshakeBytes.readBytes(length: HandshakeSize.answer) else { return }
                do throws(HandshakeError) {
                    let (finish, result) = try handshake.handle(answer: answer)
                    if transport.isSelfDial(id, result.peer) {
                        return fail(.foreign(.isSelf), context)
                    }
                    completeHandshake(result, sending: finish, context)
                } catch {
                    return fail(.foreign(ForeignReason(error)), context)
                }
            case .listening(var handshake, hasAnswered: false):
                if handshakeBytes.readableBytesView.first == Preface.tls {
                    write(Preface.alert, context)
                    return fail(.foreign(.encryption), context)
                }
                guard let hello = handshakeBytes.readBytes(length: HandshakeSize.hello) else { return }
                if let refusal = handshake.refusal(of: hello) {
                    return refuse(refusal, context)
                }
                let host = context.remoteAddress?.ipAddress ?? ""
                guard !handshake.needsKeyAgreement || transport.allowsKeyAgreement(with: host) else {
                    return fail(.timedOut, context)
                }
                switch handshake.handle(hello: hello) {
                case .answer(let answer):
                    transport.recordHello(hello)
                    // Set the phase before writing. A failed write sets the phase to `.ended` at once, and we must not overwrite that.
                    phase = .listening(handshake, hasAnswered: true)
                    write(answer, context)
                case let step:
                    return refuse(step, context)
                }
            case .listening(var handshake, hasAnswered: true):
                guard let finish = handshakeBytes.readBytes(length: HandshakeSize.finish) else { return }
                do throws(HandshakeError) {
                    completeHandshake(try handshake.handle(finish: finish), sending: [], context)
                } catch {
                    return fail(.foreign(ForeignReason(error)), context)
                }
            case .hello, .open, .ended:
                // Any bytes after the handshake belong to frames.
                bytes = handshakeBytes
                handshakeBytes = ByteBuffer()
                return
            }
        }
    }

    /// Sends the rest of the handshake and the hello frame. The phase is set first, because a failed write changes it to `.ended`.
    private func completeHandshake(_ result: HandshakeResult, sending finish: [UInt8], _ context: ChannelHandlerContext) {
        let cipher = result.frameCipher(isDialer: !GossipMachine.isInbound(id))
        splitter = FrameSplitter(cipher?.opener)
        phase = .hello(result, cipher?.sealer)
        if !defersHello(after: result) {
            sendHello(after: finish, cipher?.sealer, context)
        } else if !finish.isEmpty {
            write(finish, context)
        }
    }

    /// Whether this side sends its hello frame only after it has checked the protocol version in the other side's hello frame.
    ///
    /// Commit 2917800d and unsupported releases all negotiate version 1, so only their hello frames distinguish them. An unsupported peer
    /// that received a hello frame would make this peer a member and assign slots to it. The negotiated version is the highest version of
    /// at least one side, so the two sides never wait for each other.
    private func defersHello(after result: HandshakeResult) -> Bool {
        result.version < transport.configuration.handshake.versions.upperBound
    }

    private func sendHello(after finish: [UInt8], _ sealer: FrameSealer?, _ context: ChannelHandlerContext) {
        var frames = OutboundFrames()
        frames.append(transport.localHello)
        var bytes = context.channel.allocator.buffer(bytes: finish)
        bytes.writeImmutableBuffer(sealer.number(frames.take(hlc: transport.clock.reading())).sealed())
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    private func refuse(_ step: ListenerStep, _ context: ChannelHandlerContext) {
        if case .refuse(let answer, _) = step {
            write(answer, context)
        }
        fail(.foreign(.secret), context)
    }

    func write(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(context.channel.allocator.buffer(bytes: bytes)), promise: nil)
    }

    private func fail(_ evidence: Outcome, _ context: ChannelHandlerContext) {
        if self.outcome == nil {
            self.outcome = evidence
        }
        context.close(promise: nil)
    }

    /// Sends a goodbye with the reason and closes the channel. Only authenticated peers receive a goodbye.
    func fail(_ evidence: Outcome, sending goodbye: Goodbye, _ context: ChannelHandlerContext) {
        if self.outcome == nil {
            self.outcome = evidence
        }
        isClosing = true
        if let connection {
            transport.directory.retire(connection.id)
            return connection.close(goodbye)
        }
        guard case .hello(_, let sealer) = phase else {
            return context.close(promise: nil)
        }
        var frames = OutboundFrames()
        frames.append(goodbye)
        context.channel.close(
            after: sealer.number(frames.take(hlc: transport.clock.reading())).sealed(),
            within: transport.limits.goodbyeTimeout
        )
    }

    func handleHello(_ hello: WireHello, after result: HandshakeResult, _ sealer: FrameSealer?, _ context: ChannelHandlerContext) {
        guard hello.record.versionHigh >= MemberRecord.oldestSupportedVersion else {
            if GossipMachine.isInbound(id) {
                var address = hello.record.address
                // An observer's record has only a placeholder address.
                if result.role == .observer, let host = context.remoteAddress?.ipAddress {
                    address = PeerAddress(host: host, port: address.port)
                }
                transport.membership?.handle(.outdatedPeer(address))
            }
            isClosing = true
            return fail(.foreign(.outdated), context)
        }
        if defersHello(after: result) {
            sendHello(after: [], sealer, context)
            guard case .hello = phase else { return }  // A failed write ends the connection.
        }
        let role = result.role
        guard transport.acceptsDevelopmentScope(of: hello, role: role) else {
            return fail(.foreign(.cluster), context)
        }
        guard hello.settings == transport.localHello.settings else {
            return fail(.foreign(.settings), context)
        }
        guard role == .observer || !transport.configuration.otherRegions.contains(hello.record.region) else {
            return fail(.foreign(.region), context)
        }
        let delay = max(0, ClusterClock.monotonicNanoseconds - connectedAt) / 1_000_000
        switch transport.compareClock(hello, reading: helloReading, delay: UInt64(delay)) {
        case .accepted:
            break
        case .mustRestart:
            return fail(.timedOut, sending: .idle, context)
        case .rejected:
            // The membership protocol learns the outcome of outbound handshakes only, so report the skew of an inbound one here.
            if GossipMachine.isInbound(id) {
                transport.membership?.handle(.clockSkew(hello.record.address))
            }
            return fail(.foreign(.clock), sending: .clockSkew, context)
        }
        guard role == .peer || transport.admitObserver() else {
            return fail(.foreign(.settings), sending: .idle, context)
        }
        timeout?.cancel()
        let connection = PeerConnection(
            id: id,
            record: hello.record,
            role: role,
            channel: context.channel,
            sealer: sealer,
            usesTLS: transport.usesTLS,
            direct: transport.makeDirectSocket(for: context.channel),
            clock: transport.clock,
            limits: transport.limits
        )
        phase = .open(connection)
        scheduleSweep(of: connection, context.eventLoop)
        transport.requestHandler.opened(connection)
        transport.established(connection)
        guard case .open = phase else { return }  // `established` closes the connection if a test partitioned the peer.
        transport.requestHandler.opened(connection)
        connection.readStarted()
    }

    /// Schedules the next check for timeouts. All connections check at the same 100 ms boundaries, so that an idle peer wakes less often.
    private func scheduleSweep(of connection: PeerConnection, _ eventLoop: any EventLoop) {
        let period: UInt64 = 100_000_000
        let next = NIODeadline.uptimeNanoseconds((eventLoop.now.uptimeNanoseconds / period + 1) * period)
        let handler = NIOLoopBound(self, eventLoop: eventLoop)
        sweepTimer = eventLoop.scheduleTask(deadline: next) {
            let now = ClusterClock.monotonicNanoseconds
            connection.sweep(nowNanoseconds: now)
            handler.value.assembly.expire(nowNanoseconds: now)
            if case .open = handler.value.phase {
                handler.value.scheduleSweep(of: connection, eventLoop)
            }
        }
    }
}
