internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// Performs the handshake, and sends this side's hello frame after it.
extension PeerChannelHandler {
    /// Whether a handshake step has consumed its message, so that the next step can run.
    private enum Progress {
        case advanced
        /// The message is incomplete, or the handshake has failed.
        case stopped
    }

    /// Consumes the handshake's bytes. If the handshake finishes, `bytes` contains whatever followed it.
    func processHandshake(_ bytes: inout ByteBuffer, _ context: ChannelHandlerContext) {
        handshakeBytes.writeBuffer(&bytes)
        var progress = Progress.advanced
        while progress == .advanced {
            switch phase {
            case .dialing(let handshake):
                progress = readAnswer(handshake, context)
            case .listening(let handshake, hasAnswered: false):
                progress = readHandshakeHello(handshake, context)
            case .listening(let handshake, hasAnswered: true):
                progress = readFinish(handshake, context)
            case .hello, .open, .ended:
                bytes = handshakeBytes
                handshakeBytes = ByteBuffer()
                return
            }
        }
    }

    private func readAnswer(_ handshake: DialerHandshake, _ context: ChannelHandlerContext) -> Progress {
        if handshakeBytes.readableBytesView.starts(with: "HTTP/".utf8) {
            fail(.foreign(.http), context)
            return .stopped
        }
        guard let answer = handshakeBytes.readBytes(length: HandshakeSize.answer) else { return .stopped }

        var handshake = handshake
        do throws(HandshakeError) {
            let (finish, result) = try handshake.handle(answer: answer)
            if let tunnelTarget, result.peer != tunnelTarget {
                fail(.timedOut, context)
                return .stopped
            }
            if transport.isSelfDial(id, answeredBy: result.peer) {
                fail(.foreign(.isSelf), context)
                return .stopped
            }
            completeHandshake(result, sending: finish, context)
            return .advanced
        } catch {
            fail(.foreign(ForeignReason(error)), context)
            return .stopped
        }
    }

    private func readHandshakeHello(_ handshake: ListenerHandshake, _ context: ChannelHandlerContext) -> Progress {
        if handshakeBytes.readableBytesView.first == Preface.tls {
            write(Preface.alert, context)
            fail(.foreign(.encryption), context)
            return .stopped
        }
        guard let hello = handshakeBytes.readBytes(length: HandshakeSize.hello) else { return .stopped }

        var handshake = handshake
        if let refusal = handshake.refusal(of: hello) {
            refuse(refusal, context)
            return .stopped
        }
        let host = context.remoteAddress?.ipAddress ?? ""
        if handshake.needsKeyAgreement, !transport.allowsKeyAgreement(with: host) {
            fail(.timedOut, context)
            return .stopped
        }

        let step = handshake.handle(hello: hello)
        guard case .answer(let answer) = step else {
            refuse(step, context)
            return .stopped
        }
        transport.recordHello(hello)
        // Set the phase before writing. A failed write sets the phase to `.ended` at once, and we must not overwrite that.
        phase = .listening(handshake, hasAnswered: true)
        write(answer, context)
        return .advanced
    }

    private func readFinish(_ handshake: ListenerHandshake, _ context: ChannelHandlerContext) -> Progress {
        guard let finish = handshakeBytes.readBytes(length: HandshakeSize.finish) else { return .stopped }

        var handshake = handshake
        do throws(HandshakeError) {
            let result = try handshake.handle(finish: finish)
            completeHandshake(result, sending: [], context)
            return .advanced
        } catch {
            fail(.foreign(ForeignReason(error)), context)
            return .stopped
        }
    }

    /// Sends the rest of the handshake and the hello frame. The phase is set first, because a failed write changes it to `.ended`.
    private func completeHandshake(_ result: HandshakeResult, sending finish: [UInt8], _ context: ChannelHandlerContext) {
        let cipher = result.frameCipher(isDialer: !GossipMachine.isInbound(id))
        splitter = FrameSplitter(cipher?.opener)
        phase = .hello(result, cipher?.sealer)
        sendHello(after: finish, sealedBy: cipher?.sealer, context)
    }

    private func sendHello(after finish: [UInt8], sealedBy sealer: FrameSealer?, _ context: ChannelHandlerContext) {
        var hello = transport.localHello
        hello.isTunnelled = tunnelTarget != nil
        var frames = OutboundFrames()
        frames.append(hello)
        var bytes = context.channel.allocator.buffer(bytes: finish)
        bytes.writeImmutableBuffer(seal(&frames, with: sealer))
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    private func seal(_ frames: inout OutboundFrames, with sealer: FrameSealer?) -> ByteBuffer {
        let plaintext = frames.take(reading: transport.clock.reading())
        return sealer.number(plaintext).sealed()
    }

    /// Sends the refusal, if the step has one, and closes the channel. The outcome is the same for every reason, because the outcome of a
    /// failed inbound handshake is not reported.
    private func refuse(_ step: ListenerStep, _ context: ChannelHandlerContext) {
        if case .refuse(let answer, _) = step {
            write(answer, context)
        }
        fail(.foreign(.secret), context)
    }

    func write(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        let buffer = context.channel.allocator.buffer(bytes: bytes)
        context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
    }

    func fail(_ outcome: Outcome, _ context: ChannelHandlerContext) {
        recordOutcome(outcome)
        context.close(promise: nil)
    }

    /// Sends a goodbye with the reason and closes the channel. Only authenticated peers receive a goodbye.
    func fail(_ outcome: Outcome, sending goodbye: Goodbye, _ context: ChannelHandlerContext) {
        recordOutcome(outcome)
        isClosing = true
        if let connection {
            transport.directory.retire(connection.id)
            connection.close(goodbye)
            return
        }
        guard case .hello(_, let sealer) = phase else {
            context.close(promise: nil)
            return
        }
        var frames = OutboundFrames()
        frames.append(goodbye)
        context.channel.close(after: seal(&frames, with: sealer), within: transport.limits.goodbyeTimeout)
    }

}
