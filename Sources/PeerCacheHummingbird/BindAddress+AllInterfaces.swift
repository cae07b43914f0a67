#if Hummingbird
public import Hummingbird
internal import PeerCacheTransport

extension BindAddress {
    /// Listens on all IPv4 and IPv6 addresses of this machine, like a cache peer that is bound to `::`.
    ///
    /// `.hostname("::", port:)` fails on a machine without an IPv6 address, such as a Docker container. This address also works there.
    public static func allInterfaces(port: Int) -> BindAddress {
        .hostname(Wildcard.resolvableHost, port: port)
    }
}
#endif
