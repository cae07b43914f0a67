package import PeerCacheCore

/// Why this peer's group does not serve. Errors, the log, the readiness and the admin page all describe it.
package struct Outage: Sendable {
    package enum Prospect: Sendable {
        case waitsForInstances
        /// The latest lookup has failed, or was empty.
        case waitsForDiscovery
        /// The group has most of the listed addresses, and waits only until any other group must have yielded.
        case resumesSoon
    }

    /// The addresses of the instances that this peer misses, in order.
    package var missingAddresses: [PeerAddress] = []
    package var prospect = Prospect.waitsForInstances

    package init() {}
}
