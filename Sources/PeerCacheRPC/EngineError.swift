/// A failure within the library. `PeerCache` converts it to the public `PeerCacheError` before it reaches the application.
package struct EngineError: CodedError, CustomStringConvertible {
    package let kind: ErrorKind
    package let message: String
    package let underlying: (any Error)?
    package let file: String, line: Int

    package init(_ kind: ErrorKind, _ message: String, underlying: (any Error)? = nil, file: String = #fileID, line: Int = #line) {
        (self.kind, self.message, self.underlying, self.file, self.line) = (kind, message, underlying, file, line)
    }

    package var description: String {
        let reason = underlying.map { "\($0)" } ?? ""
        return "PeerCacheError.\(kind): \(message)" + (reason.isEmpty || message.contains(reason) ? "" : " (\(reason))")
    }
}

/// An ``EngineError`` or a `PeerCacheError`. The engine meets the latter when a loader's own read of a cache has failed.
package protocol CodedError: Error {
    var kind: ErrorKind { get }
    var message: String { get }
    var underlying: (any Error)? { get }
}

extension Error {
    package var coded: (any CodedError)? { self as? any CodedError }
}

/// The cases of `PeerCacheError.Code`.
package enum ErrorKind: Int, CaseIterable, Sendable {
    case invalidConfiguration, notRunning, alreadyRunning, addressUnavailable, keyTooLong, valueTooLarge, incompatibleCache
    case loadFailed, loadTimedOut, encodingFailed, overloaded, indeterminate, quorumUnavailable, peerUnreachable
    case duplicateIdentity, shuttingDown, ambiguousKeys

    /// Those that operations of caches throw; the others come from `run()`.
    package static let ofOperations = allCases.filter { ![.alreadyRunning, .addressUnavailable, .duplicateIdentity].contains($0) }
}
