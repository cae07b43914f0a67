/// The error type of the internal modules. `PeerCache` converts these errors to the public `PeerCacheError` for the application.
package struct EngineError: CodedError, CustomStringConvertible {
    package let kind: ErrorKind
    package let message: String
    package let underlying: (any Error)?
    package let file: String
    package let line: Int

    package init(_ kind: ErrorKind, _ message: String, underlying: (any Error)? = nil, file: String = #fileID, line: Int = #line) {
        self.kind = kind
        self.message = message
        self.underlying = underlying
        self.file = file
        self.line = line
    }

    package var description: String {
        let summary = "PeerCacheError.\(kind): \(message)"
        guard let underlying else { return summary }

        // The message often quotes the underlying error already.
        let reason = "\(underlying)"
        guard !reason.isEmpty, !message.contains(reason) else { return summary }
        return "\(summary) (\(reason))"
    }
}

/// The common interface of ``EngineError`` and the public `PeerCacheError`. The engine has to handle both, because a loader that reads
/// another cache can throw a `PeerCacheError`.
package protocol CodedError: Error {
    var kind: ErrorKind { get }
    var message: String { get }
    var underlying: (any Error)? { get }
}

extension Error {
    package var coded: (any CodedError)? { self as? any CodedError }
}
