internal import NIOCore
internal import NIOPosix
internal import PeerCacheMembership

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

typealias Outcome = GossipMachine.ConnectionOutcome

extension GossipMachine.ConnectionOutcome {
    /// Classifies the error of a failed dial or a broken connection for the membership protocol.
    init(_ error: any Error) {
        if let refusal = error as? TLSRejection {
            self = .foreign(refusal.reason)
            return
        }
        switch (error as? IOError)?.errnoCode ?? Self.errno(ofConnectionError: error) {
        case ECONNREFUSED: self = .refused
        case ECONNRESET, EPIPE: self = .resetByPeer
        default: self = .timedOut
        }
    }

    private static func errno(ofConnectionError error: any Error) -> CInt? {
        guard let failures = (error as? NIOConnectionError)?.connectionErrors else { return nil }
        let codes = failures.map { ($0.error as? IOError)?.errnoCode }
        // A host name counts as refused only if every address refused or reset the dial. A reset can arrive before `connect` returns.
        return codes.allSatisfy { $0 == ECONNREFUSED || $0 == ECONNRESET } && !codes.isEmpty ? ECONNREFUSED : nil
    }
}

extension ForeignReason {
    init(_ error: HandshakeError) {
        switch error {
        case .refused(.secret), .wrongProof, .lowOrderPoint: self = .secret
        case .refused(.cluster): self = .cluster
        case .refused(.version), .malformed, .outOfOrder: self = .version
        case .refused(.encryption): self = .encryption
        case .refused(.certificate): self = .certificate
        }
    }
}

extension IOError {
    /// Describes the resource that is lacking for a new connection and which limit to raise, or is `nil` for other errors.
    var shortage: String? {
        switch errnoCode {
        case EMFILE: "the process has reached its limit of \(sysconf(CInt(_SC_OPEN_MAX))) open files; raise the limit (ulimit -n)"
        case ENFILE: "the system is out of file descriptors; raise the limit (fs.file-max)"
        case ENOBUFS, ENOMEM: "the system is out of memory"
        default: nil
        }
    }
}
