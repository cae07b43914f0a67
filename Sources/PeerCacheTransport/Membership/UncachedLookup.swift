package import PeerCacheCore

/// Finds the pods behind a DNS name whose cached addresses are all dead, by asking for the name's SRV records.
///
/// The name server caches that response too, and each target's name separately. A lookup therefore starts with the addresses that come with
/// the records. It resolves their targets once it gets the same addresses again, which usually leaves those names uncached for the next
/// rollout (`membership.md, "Stale DNS responses"`).
package final class UncachedLookup: Sendable {
    package typealias Source = @Sendable (Caller) async throws -> [PeerAddress]

    package enum Caller: Sendable {
        case newPeer
        /// A peer that looks for a successor. It resolves the targets at once, because it may give up before its next lookup.
        case leavingPeer
    }

    private let name: String
    private let port: UInt16
    private let serverPort: UInt16
    private let lookUp: AddressResolver.LookUp
    private let previousAddresses = Lock<Set<PeerAddress>>([])

    /// - Parameters:
    ///   - port: The peer port. It replaces the records' ports, because they include all ports of the service.
    ///   - serverPort: The port of a name server on 127.0.0.1 to query, or 0 to use the system's name servers.
    package init(
        name: String,
        port: UInt16,
        serverPort: UInt16 = 0,
        lookUp: @escaping AddressResolver.LookUp = AddressResolver.systemLookUp
    ) {
        self.name = name
        self.port = port
        self.serverPort = serverPort
        self.lookUp = lookUp
    }

    package func addresses(for caller: Caller, within limit: Duration) async throws -> [PeerAddress] {
        let deadline = ContinuousClock.now + limit
        let records = try await AddressResolver.serviceRecords(of: name, serverPort: serverPort, until: deadline)
        let attached = records.flatMap(\.attachedHosts).map { PeerAddress(host: $0, port: port) }
        let isRepeated = previousAddresses.withLock { previous in
            defer { previous = Set(attached) }
            return previous == Set(attached)
        }
        let resolvesAllTargets = isRepeated || caller == .leavingPeer
        let recordsToResolve = resolvesAllTargets ? records : records.filter(\.attachedHosts.isEmpty)
        let targets = recordsToResolve.map { PeerAddress(host: $0.target.host, port: port) }
        return try await AddressResolver.addresses(of: targets + attached, until: deadline, lookUp: lookUp)
    }
}
