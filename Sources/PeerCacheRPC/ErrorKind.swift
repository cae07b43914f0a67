/// The internal counterpart of `PeerCacheError.Code`.
package enum ErrorKind: Int, CaseIterable, Sendable {
    case invalidConfiguration
    case notRunning
    case alreadyRunning
    case addressUnavailable
    case keyTooLong
    case valueTooLarge
    case incompatibleCache
    case loadFailed
    case loadTimedOut
    case encodingFailed
    case overloaded
    case indeterminate
    case quorumUnavailable
    case peerUnreachable
    case duplicateIdentity
    case shuttingDown
    case ambiguousKeys
    case decodingFailed
    case storeFull

    /// The kinds of error that cache operations can throw. Only `run()` throws the other kinds.
    package static let operationErrors = allCases.filter { ![.alreadyRunning, .addressUnavailable, .duplicateIdentity].contains($0) }
}
