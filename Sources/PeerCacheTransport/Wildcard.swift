package import NIOCore
package import NIOPosix

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// The rule that all listeners share: `::` means every address of this machine, whichever IP versions it has.
package enum Wildcard {
    /// A listener on this address accepts both IPv6 and IPv4.
    private static let dualStack = "::"
    private static let ipv4 = "0.0.0.0"

    /// Replaces `::` with `0.0.0.0` if the kernel has no IPv6.
    static func supported(_ address: SocketAddress) throws -> SocketAddress {
        guard address.ipAddress == dualStack, !kernelHasIPv6 else { return address }
        return try SocketAddress(ipAddress: ipv4, port: address.port ?? 0)
    }

    /// The wildcard for a server that passes its host to the system's resolver. glibc rejects `::` if no interface has an IPv6 address.
    package static var resolvableHost: String {
        let isResolvable = (try? SocketAddress.makeAddressResolvingHost(dualStack, port: 0)) != nil
        return isResolvable && kernelHasIPv6 ? dualStack : ipv4
    }

    private static var kernelHasIPv6: Bool {
        #if canImport(Glibc)
        let descriptor = socket(AF_INET6, CInt(SOCK_STREAM.rawValue), 0)
        #else
        let descriptor = socket(AF_INET6, SOCK_STREAM, 0)
        #endif
        guard descriptor >= 0 else { return errno != EAFNOSUPPORT }
        close(descriptor)
        return true
    }
}

extension ServerBootstrap {
    /// Opens a listener. Unlike `bind(host:port:)`, this does not pass an IP address to the resolver, which may reject it (``Wildcard``).
    package func listen(on host: String, port: Int) -> EventLoopFuture<any Channel> {
        guard let address = try? Wildcard.supported(SocketAddress(ipAddress: host, port: port)) else {
            return bind(host: host, port: port)
        }
        return bind(to: address)
    }
}
