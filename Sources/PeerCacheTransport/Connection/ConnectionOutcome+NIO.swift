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
        switch Self.errnoCode(of: error) {
        case ECONNREFUSED:
            self = .refused
        case ECONNRESET, EPIPE:
            self = .resetByPeer
        default:
            self = .timedOut
        }
    }

    private static func errnoCode(of error: any Error) -> CInt? {
        if let error = error as? IOError {
            return error.errnoCode
        }
        guard let failures = (error as? NIOConnectionError)?.connectionErrors, !failures.isEmpty else { return nil }
        let codes = failures.map { ($0.error as? IOError)?.errnoCode }
        // A host name may have several addresses. The dial counts as refused only if each one refused or reset the connection.
        let isRefused = codes.allSatisfy { $0 == ECONNREFUSED || $0 == ECONNRESET }
        return isRefused ? ECONNREFUSED : nil
    }
}

extension ForeignReason {
    init(_ error: HandshakeError) {
        switch error {
        case .refused(.secret), .wrongProof, .lowOrderPoint:
            self = .secret
        case .refused(.cluster):
            self = .cluster
        case .refused(.version), .malformed, .outOfOrder:
            self = .version
        case .refused(.encryption):
            self = .encryption
        case .refused(.certificate):
            self = .certificate
        }
    }
}

extension IOError {
    /// If the error is a resource shortage, a message that names the resource and the limit to raise. Otherwise `nil`.
    var shortage: String? {
        switch errnoCode {
        case EMFILE:
            "the process has reached its limit of \(sysconf(CInt(_SC_OPEN_MAX))) open files; raise the limit (ulimit -n)"
        case ENFILE:
            "the system is out of file descriptors; raise the limit (fs.file-max)"
        case ENOBUFS, ENOMEM:
            "the system is out of memory"
        default:
            nil
        }
    }
}
