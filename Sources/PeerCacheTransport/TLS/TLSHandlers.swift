internal import NIOCore
internal import PeerCacheMembership

/// An error that the TLS handlers fire if the remote end does not belong to this cluster, or if the remote end rejects this peer.
struct TLSRejection: Error {
    let reason: ForeignReason
}

/// The bytes used to detect and report that only one side of a connection uses TLS.
enum Preface {
    /// The first byte of a TLS handshake record.
    static let tls: UInt8 = 0x16
    /// A fatal `protocol_version` alert. A peer that does not use TLS sends it in response to a TLS client.
    static let alert: [UInt8] = [0x15, 3, 3, 0, 2, 2, 70]
    /// The first byte of an HTTP response.
    static let http = UInt8(ascii: "H")
}

#if TLS
internal import NIOSSL
internal import NIOTLS

/// Runs before the TLS handler. It uses the first inbound byte to check that the remote end speaks TLS, and it rate-limits handshakes.
final class TLSPreface: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State {
        case waitingForFirstByte
        case accepted
        case refused
    }

    private let isDialer: Bool
    private let allowsKeyAgreement: (String) -> Bool
    private var state = State.waitingForFirstByte

    init(isDialer: Bool, allowsKeyAgreement: @escaping (String) -> Bool) {
        self.isDialer = isDialer
        self.allowsKeyAgreement = allowsKeyAgreement
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch state {
        case .waitingForFirstByte:
            checkFirstRead(context: context, data: data)
        case .accepted:
            context.fireChannelRead(data)
        case .refused:
            break
        }
    }

    private func checkFirstRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        guard let firstByte = bytes.readableBytesView.first else { return }
        guard firstByte == Preface.tls else {
            state = .refused
            if !isDialer {
                let refusal = ByteBuffer(bytes: AnswerMessage(refusal: .encryption).bytes)
                context.writeAndFlush(wrapOutboundOut(refusal), promise: nil)
            }
            let reason: ForeignReason = firstByte == Preface.http ? .http : .encryption
            context.fireErrorCaught(TLSRejection(reason: reason))
            context.close(promise: nil)
            return
        }

        // Rate-limit TLS handshakes, because the listener must compute a signature before the client has authenticated.
        guard isDialer || allowsKeyAgreement(context.remoteAddress?.ipAddress ?? "") else {
            state = .refused
            context.close(promise: nil)
            return
        }
        state = .accepted
        context.fireChannelRead(data)
    }
}

/// Checks the name in the remote certificate, because the TLS handler verifies only the chain. Inbound data is dropped until then.
final class CertificateGate: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let names: CertificateNames
    private let isDialer: Bool
    private var isOpen = false

    init(names: CertificateNames, isDialer: Bool) {
        self.names = names
        self.isDialer = isDialer
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent {
            let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate()
            isOpen = hasAcceptedName(certificate)
            if !isOpen {
                refuse(context)
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func hasAcceptedName(_ certificate: NIOSSLCertificate?) -> Bool {
        guard let certificate else { return false }
        // This underscored API may be renamed in a later release, but the only alternative is to parse the certificate.
        let alternativeNames = certificate._subjectAlternativeNames()
        return alternativeNames.contains { $0.nameType == .dnsName && names.contains($0.contents) }
    }

    private func refuse(_ context: ChannelHandlerContext) {
        if isDialer {
            context.fireErrorCaught(TLSRejection(reason: .certificate))
            context.close(promise: nil)
        } else {
            // The dialer believes that the TLS handshake succeeded, so send it the reason for the rejection.
            let refusal = ByteBuffer(bytes: AnswerMessage(refusal: .certificate).bytes)
            context.channel.close(after: refusal, within: .seconds(1))
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen {
            context.fireChannelRead(data)
        }
    }

    /// Ignores unclean TLS shutdowns, so that a closed connection is reported in the same way with and without TLS. We do not need the TLS
    /// close notification to detect truncation, because frames are length-prefixed.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case NIOSSLError.handshakeFailed(.sslError([.eofDuringHandshake])):
            break
        case NIOSSLError.handshakeFailed, BoringSSLError.sslError:
            context.fireErrorCaught(TLSRejection(reason: .certificate))
        case is NIOSSLError, is BoringSSLError:
            break
        default:
            context.fireErrorCaught(error)
        }
    }
}
#endif
