import Logging
import PeerCache

/// The validated settings of an instance, resolved from command-line options and environment variables. The optional ones override what
/// the `PEERCACHE_` variables say.
struct ShopSettings {
    private static let defaultPeerPort = 7600

    var host: String
    var port: Int
    var peerPort: Int?
    var adminPort: Int?
    var name: String?
    var discovery: CachePeerConfiguration.Discovery?
    var database: String
    var productCount: Int
    var cluster: String?
    var secret: String?
    var memoryMegabytes: Int?
    var queryDelay: Duration
    var logLevel: Logger.Level
    var exitWithParent: Bool

    /// Lets the demo start many instances with command-line options. An ordinary application needs only the `PEERCACHE_` variables.
    func applyOverrides(to configuration: inout CachePeerConfiguration) {
        if peerPort != nil || discovery != nil || secret != nil {
            configuration.bind = .init(host: host, port: peerPort ?? Self.defaultPeerPort)
            configuration.discovery = discovery ?? .none
        }
        if let cluster {
            configuration.cluster = cluster
        }
        if let secret {
            configuration.security = .sharedSecret(secret)
        }
        if let memoryMegabytes {
            configuration.memory = .megabytes(memoryMegabytes)
        }
        if let adminPort {
            configuration.admin = .init(port: adminPort)
        }
        if let name {
            configuration.identity.name = name
        }
    }
}
