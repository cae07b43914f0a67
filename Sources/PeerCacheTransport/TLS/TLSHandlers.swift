internal import NIOCore
internal import PeerCacheMembership

/// The other end is no peer of this cluster, or takes this one for none.
struct LinkRefusal: Error {
    let reason: ForeignReason
}

/// First bytes of the two kinds of connections, so that each end can tell the other what differs.
enum Preface {
    /// A record of a TLS handshake.
    static let tls: UInt8 = 0x16
    /// A fatal alert: no common version. The answer of a peer without TLS to one that wants it.
    static let alert: [UInt8] = [0x15, 3, 3, 0, 2, 2, 70]
}

#if TLS
internal import NIOSSL
internal import NIOTLS

/// Before TLS: looks at the first byte of the other end.
final class TLSPreface: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let isDialer: Bool
    private let mayAgree: (String) -> Bool
    private var isDone = false, isRefused = false

    init(isDialer: Bool, mayAgree: @escaping (String) -> Bool) { (self.isDialer, self.mayAgree) = (isDialer, mayAgree) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isRefused { return }
        if isDone { return context.fireChannelRead(data) }
        let bytes = unwrapInboundIn(data)
        guard let first = bytes.readableBytesView.first else { return }
        guard first == Preface.tls else {
            isRefused = true
            if !isDialer {
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: AnswerMessage(refusal: .encryption).bytes)), promise: nil)
            }
            context.fireErrorCaught(LinkRefusal(reason: first == UInt8(ascii: "H") ? .http : .encryption))
            return context.close(promise: nil)
        }
        // Answering costs a signature, whoever asks.
        guard isDialer || mayAgree(context.remoteAddress?.ipAddress ?? "") else {
            isRefused = true
            return context.close(promise: nil)
        }
        isDone = true
        context.fireChannelRead(data)
    }
}

/// Behind TLS, which has checked the certificate but not whose it is: lets nothing pass before the name is one of a peer's.
final class CertificateGate: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let names: CertificateNames
    private let isDialer: Bool
    private var isOpen = false

    init(names: CertificateNames, isDialer: Bool) { (self.names, self.isDialer) = (names, isDialer) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent {
            isOpen = isPeer(try? context.pipeline.syncOperations.nioSSL_peerCertificate())
            if !isOpen { refuse(context) }
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func isPeer(_ certificate: NIOSSLCertificate?) -> Bool {
        // The underscore means that a later release may name it otherwise; there is no other way to the names but to parse the certificate.
        certificate?._subjectAlternativeNames().contains { $0.nameType == .dnsName && names.contains($0.contents) } ?? false
    }

    private func refuse(_ context: ChannelHandlerContext) {
        guard isDialer else {
            // To the dialer the handshake of TLS has succeeded.
            return context.channel.close(after: ByteBuffer(bytes: AnswerMessage(refusal: .certificate).bytes), within: .seconds(1))
        }
        context.fireErrorCaught(LinkRefusal(reason: .certificate))
        context.close(promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen { context.fireChannelRead(data) }
    }

    /// The end of a connection is what it would be without TLS, whose own goodbye says nothing more: frames have a length, so none can be cut short
    /// unnoticed.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case NIOSSLError.handshakeFailed(.sslError([.eofDuringHandshake])): break
        case NIOSSLError.handshakeFailed, BoringSSLError.sslError: context.fireErrorCaught(LinkRefusal(reason: .certificate))
        case is NIOSSLError, is BoringSSLError: break
        default: context.fireErrorCaught(error)
        }
    }
}
#endif
