internal import NIOCore
internal import PeerCacheEngine

extension CachePeerConfiguration.Discovery {
    /// The maximum length of a DNS name in its text form.
    static let dnsNameBytesMax = 253
    /// The ordinary result waits for the uncached lookup, so a name server that ignores that lookup must not delay it for long.
    private static let uncachedLookupTimeout = Duration.milliseconds(500)

    /// Whether discovery uses one DNS name, which is expected to list the address of every peer.
    var isDNS: Bool {
        switch kind {
        case .dns, .services:
            true
        case .none, .peers, .custom:
            false
        }
    }

    /// Returns a function that looks up the peers' addresses, or nil for `.none`.
    func source() throws(PeerCacheError) -> DiscoverySource? {
        switch kind {
        case .none:
            return nil
        case .peers(let texts):
            let addresses = try Self.parse(texts)
            return { try await AddressResolver.addresses(of: addresses) }
        case .dns(let name, let port):
            // Reject a name with exactly one colon, because it includes a port. An IPv6 address has more colons.
            guard !name.isEmpty, name.count(where: { $0 == ":" }) != 1, let port = UInt16(exactly: port), port > 0 else {
                throw PeerCacheError(
                    .invalidConfiguration,
                    "discovery is .dns(\(Settings.quoted(name)), port: \(port)); use a host name without a port, and 1...65535 as the port"
                )
            }
            return { try await AddressResolver.addresses(of: name, port: port) }
        case .services(let name):
            guard !name.isEmpty, name.utf8.count <= Self.dnsNameBytesMax else {
                let lengths = "1...\(Self.dnsNameBytesMax)"
                throw PeerCacheError(
                    .invalidConfiguration,
                    "discovery is .dns(service: \(Settings.quoted(name))); "
                        + "use a name of \(lengths) bytes, for example \"_cache._tcp.shop\""
                )
            }
            return { try await AddressResolver.services(of: name) }
        case .custom(let source):
            return {
                let texts = try await withTaskExecutorPreference(LibraryExecutor.application) { try await source.value.peers() }
                let addresses = texts.compactMap { PeerAddress($0) }
                let found = try await AddressResolver.addresses(of: addresses)
                guard let invalid = texts.first(where: { PeerAddress($0) == nil }) else { return found }
                // Report the invalid entry, but pass the valid addresses along with the error.
                var error = AddressResolutionError(host: invalid, reason: "use \"host:port\"", isNameUnknown: false)
                error.found = found
                throw error
            }
        }
    }

    /// Looks up the SRV records of the `.dns` name. Kubernetes lists the same pods there, but caches that response separately.
    var uncachedSource: UncachedLookup.Source? {
        guard case .dns(let name, let port) = kind, let port = UInt16(exactly: port) else { return nil }
        let isIPAddress = (try? SocketAddress(ipAddress: name, port: Int(port))) != nil
        guard !isIPAddress else { return nil }
        let lookup = UncachedLookup(name: name, port: port)
        return { caller in try await lookup.addresses(for: caller, within: Self.uncachedLookupTimeout) }
    }

    private static func parse(_ texts: [String]) throws(PeerCacheError) -> [PeerAddress] {
        var addresses: [PeerAddress] = []
        for text in texts {
            guard let address = PeerAddress(text) else {
                throw PeerCacheError(
                    .invalidConfiguration,
                    "discovery has the address \(Settings.quoted(text)); "
                        + "use \"host:port\" with a port of 1...65535, an IPv6 address in brackets, no white space"
                )
            }
            addresses.append(address)
        }
        return addresses
    }
}
