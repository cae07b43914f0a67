package import PeerCacheCore

/// An error for a name that could not be resolved, with the reason that the system gave.
package struct AddressResolutionError: Error, Sendable, CustomStringConvertible {
    package let host: String
    package let reason: String
    /// `true` if the name servers reported that the name does not exist or has no records. `false` if the lookup itself failed.
    package let isNameUnknown: Bool
    package var description: String { "cannot resolve \"\(host)\": \(reason)" }

    /// The addresses that the same lookup found for other names.
    package var found: [PeerAddress] = []

    package init(host: String, reason: String, isNameUnknown: Bool) {
        self.host = host
        self.reason = reason
        self.isNameUnknown = isNameUnknown
    }

    static func timedOut(_ host: String) -> AddressResolutionError {
        AddressResolutionError(host: host, reason: "the lookup timed out", isNameUnknown: false)
    }
}
