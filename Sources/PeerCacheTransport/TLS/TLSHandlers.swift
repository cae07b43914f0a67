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
}

#if TLS
internal import NIOSSL
internal import NIOTLS

/// Runs before the TLS handler. It uses the first inbound byte to check that the remote end speaks TLS, and it rate-limits handshakes.
final class TLSPreface: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let isDialer: Bool
    private let allowsKeyAgreement: (String) -> Bool
    private var isAccepted = false
    private var isRefused = false

    init(isDialer: Bool, allowsKeyAgreement: @escaping (String) -> Bool) {
        self.isDialer = isDialer
        self.allowsKeyAgreement = allowsKeyAgreement
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isRefused {
            return
        }
        if isAccepted {
            return context.fireChannelRead(data)
        }
        let bytes = unwrapInboundIn(data)
        guard let first = bytes.readableBytesView.first else { return }
        guard first == Preface.tls else {
            isRefused = true
            if !isDialer {
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: AnswerMessage(refusal: .encryption).bytes)), promise: nil)
            }
            context.fireErrorCaught(TLSRejection(reason: first == UInt8(ascii: "H") ? .http : .encryption))
            return context.close(promise: nil)
        }
        // Rate-limit TLS handshakes, because the listener must compute a signature before the client has authenticated.
        guard isDialer || allowsKeyAgreement(context.remoteAddress?.ipAddress ?? "") else {
            isRefused = true
            return context.close(promise: nil)
        }
        isAccepted = true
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
            isOpen = isPeer(try? context.pipeline.syncOperations.nioSSL_peerCertificate())
            if !isOpen {
                refuse(context)
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func isPeer(_ certificate: NIOSSLCertificate?) -> Bool {
        // This underscored API may be renamed in a later release, but the only alternative is to parse the certificate.
        certificate?._subjectAlternativeNames().contains { $0.nameType == .dnsName && names.contains($0.contents) } ?? false
    }

    private func refuse(_ context: ChannelHandlerContext) {
        guard isDialer else {
            // The dialer believes that the TLS handshake succeeded, so send it the reason for the rejection.
            return context.channel.close(after: ByteBuffer(bytes: AnswerMessage(refusal: .certificate).bytes), within: .seconds(1))
        }
        context.fireErrorCaught(TLSRejection(reason: .certificate))
        context.close(promise: nil)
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
