internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership

/// Chooses the address that this peer advertises.
///
/// A peer that listens on a wildcard address advertises the local address that it uses to reach the other peers. The first peer of a
/// cluster has no other peers yet, so it starts with a provisional address. It switches to its final address when discovery returns a
/// reachable peer or when another peer connects.
extension PeerTransport {
    /// A listener on `0.0.0.0` or `::`.
    struct WildcardListener {
        let port: UInt16
        /// A listener on `::` accepts both IPv6 and IPv4.
        let acceptsIPv6: Bool
        var hasWarnedOfIPv6 = false

        var loopbackHost: String { acceptsIPv6 ? "::1" : "127.0.0.1" }

        /// Whether other hosts could connect to the listener at this local address.
        func isReachable(at host: String) -> Bool {
            guard host.isReachableFromOtherHosts else { return false }
            return acceptsIPv6 || !host.isIPv6
        }
    }

    /// These addresses are reserved for documentation, so no specific route matches them. A route lookup finds the default route.
    private static let defaultRouteProbes = ["192.0.2.1", "2001:db8::1"].map { PeerAddress(host: $0, port: 9) }
    /// The number of destinations per IP version whose routes are looked up.
    private static let probesPerFamily = 3

    /// Returns the address to advertise at startup, which may be provisional.
    func advertisedAddress(listeningAt local: SocketAddress?) async -> PeerAddress {
        let port = configuration.advertisedPort ?? UInt16(clamping: local?.port ?? 0)
        if let host = configuration.advertisedHost {
            return PeerAddress(host: host, port: port)
        }
        let bound = local?.ipAddress ?? configuration.bind.host
        guard bound == "0.0.0.0" || bound == "::" else {
            return PeerAddress(host: bound, port: port)
        }

        let listener = WildcardListener(port: port, acceptsIPv6: bound == "::")
        let seeds = await initialSeeds()
        let hosts = await localHosts(towards: seeds, for: listener)
        if let host = Self.preferredHost(among: hosts) {
            return PeerAddress(host: host, port: port)
        }
        state.withLock { $0.provisionalListener = listener }
        if let host = hosts.first {
            return PeerAddress(host: host, port: port)
        }
        let guessedHost = await guessHost(for: listener)
        return PeerAddress(host: guessedHost, port: port)
    }

    /// Replaces a provisional address with the local address that the system would use to reach the discovered peers.
    func confirmAddress(discovered seeds: [PeerAddress]) async {
        guard let listener = state.withLock({ $0.provisionalListener }), !seeds.isEmpty else { return }
        if !listener.acceptsIPv6, !listener.hasWarnedOfIPv6, seeds.allSatisfy(\.host.isIPv6) {
            state.withLock { $0.provisionalListener?.hasWarnedOfIPv6 = true }
            configuration.logger.warning(
                "Discovery returned only IPv6 addresses, but this peer listens on 0.0.0.0; bind to [::] so that other peers can connect"
            )
        }
        let hosts = await localHosts(towards: seeds, for: listener)
        if let host = Self.preferredHost(among: hosts) {
            confirmAddress(host)
        }
    }

    /// Replaces a provisional address with the local address of an authenticated connection to another peer.
    func confirmAddress(connectedBy connection: PeerConnection) {
        guard let listener = state.withLock({ $0.provisionalListener }) else { return }
        guard let host = connection.channel.localAddress?.ipAddress?.unmappedIPv4 else { return }
        if listener.isReachable(at: host) {
            confirmAddress(host)
        }
    }

    private func confirmAddress(_ host: String) {
        guard let membership else { return }
        // Taking the listener makes the address final, so only the first confirmation counts.
        let listener = state.withLock { $0.provisionalListener.take() }
        guard let listener else { return }

        let address = PeerAddress(host: host, port: listener.port)
        guard address != membership.myRecord.address else { return }
        configuration.logger.info("Advertised address changed", metadata: [LogKey.address.rawValue: "\(address)"])
        membership.handle(.command(.advertise(address)))
    }

    /// Picks a host to advertise. Link-local IPv4 addresses come last, because in an IPv6-only pod they may work only for outbound traffic.
    private static func preferredHost(among hosts: [String]) -> String? {
        let reachable = hosts.filter(\.isReachableFromOtherHosts)
        return reachable.first { !$0.isLinkLocalIPv4 } ?? reachable.first
    }

    /// Returns the local IP addresses that the system would use to reach the destinations. Only a few destinations per IP version are used.
    private func localHosts(towards destinations: [PeerAddress], for listener: WildcardListener) async -> [String] {
        var hosts: [String] = []
        var remainingIPv4Probes = Self.probesPerFamily
        var remainingIPv6Probes = listener.acceptsIPv6 ? Self.probesPerFamily : 0
        for destination in destinations {
            if destination.host.isIPv6 {
                guard remainingIPv6Probes > 0 else { continue }
                remainingIPv6Probes -= 1
            } else {
                guard remainingIPv4Probes > 0 else { continue }
                remainingIPv4Probes -= 1
            }
            if let host = await AddressResolver.localHost(towards: destination, group: configuration.group) {
                hosts.append(host)
            }
        }
        return hosts
    }

    /// Guesses this host's address from the default routes, or else from the network interfaces. Link-local IPv4 addresses are skipped,
    /// because in a pod they may work only for outbound traffic.
    private func guessHost(for listener: WildcardListener) async -> String {
        let devices = (try? System.enumerateDevices()) ?? []
        let interfaceHosts = devices.compactMap { $0.address?.ipAddress }
        let routeHosts = await localHosts(towards: Self.defaultRouteProbes, for: listener)
        let candidates = routeHosts + interfaceHosts
        let usable = candidates.first { listener.isReachable(at: $0) && !$0.isLinkLocalIPv4 }
        return usable ?? listener.loopbackHost
    }
}

extension String {
    fileprivate var isIPv6: Bool { contains(":") }
    fileprivate var isLinkLocalIPv4: Bool { hasPrefix("169.254.") }

    /// The address without the prefix with which a listener on `::` reports IPv4 addresses. Other addresses are unchanged.
    fileprivate var unmappedIPv4: String {
        let mappedPrefix = "::ffff:"
        guard hasPrefix(mappedPrefix), contains(".") else { return self }
        return String(dropFirst(mappedPrefix.count))
    }

    /// False for loopback addresses. Also false for link-local IPv6 addresses, because dialling one requires an interface name.
    fileprivate var isReachableFromOtherHosts: Bool { self != "::1" && !hasPrefix("127.") && !hasPrefix("fe80:") }
}
