internal import NIOCore

extension RateLimiter where Key == String {
    /// Returns the key under which to limit a client's IP address.
    ///
    /// Each IPv4 address has its own key. All IPv6 addresses in one /64 network share a key, because a client can usually choose any
    /// address in its network. Missing and malformed addresses share the empty key, so they cannot avoid the limit.
    ///
    /// - Parameter address: One IP address, from a source that clients cannot forge. Surrounding whitespace and a port are ignored.
    public static func key(forAddress address: String?) -> String {
        guard let address, let parsed = try? SocketAddress(ipAddress: host(in: address), port: 0) else { return "" }
        guard case .v6 = parsed else {
            return parsed.ipAddress ?? ""
        }

        let bytes = ipv6Bytes(of: parsed)
        // A dual-stack listener reports IPv4 clients as ::ffff:a.b.c.d. Those addresses all have the same first 64 bits.
        let ipv4MappedPrefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]
        if bytes.starts(with: ipv4MappedPrefix) {
            let ipv4Bytes = bytes.dropFirst(ipv4MappedPrefix.count)
            return ipv4Bytes.map { "\($0)" }.joined(separator: ".")
        }

        let network = bytes.withUnsafeBytes { UInt64(bigEndian: $0.loadUnaligned(as: UInt64.self)) }
        return String(network, radix: 16) + "/64"
    }

    private static func ipv6Bytes(of address: SocketAddress) -> [UInt8] {
        // These bytes of `sockaddr_in6` are `sin6_addr`. Naming the field would require importing one of NIO's internal C modules.
        let addressField = 8..<24
        return address.withSockAddr { pointer, size in
            Array(UnsafeRawBufferPointer(start: pointer, count: size)[addressField])
        }
    }

    /// Removes surrounding whitespace, and the port that some proxies append, as in `192.0.2.1:443` or `[2001:db8::1]:443`.
    private static func host(in address: String) -> String {
        let words = address.split(whereSeparator: { $0.isWhitespace })
        guard words.count == 1, let word = words.first else { return "" }
        if word.first == "[" {
            return String(word.dropFirst().prefix(while: { $0 != "]" }))
        }
        let parts = word.split(omittingEmptySubsequences: false, whereSeparator: { $0 == ":" })
        return String(parts.count == 2 ? parts[0] : word)
    }
}
