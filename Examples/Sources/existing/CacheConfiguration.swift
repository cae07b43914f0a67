import Hummingbird
import PeerCache

/// Builds the peer's configuration from the environment. Debug builds without `CACHE_PEERS` find each other on the local machine. In all
/// other cases, the secret and the peer addresses are required, and the application does not start without them.
func cacheConfiguration() throws -> CachePeerConfiguration {
    let environment = Environment()
    #if DEBUG
    if environment.get("CACHE_PEERS") == nil { return .development() }
    #endif
    var configuration = CachePeerConfiguration(cluster: "shop")
    configuration.bind = .init(host: "::", port: environment.get("CACHE_PORT", as: Int.self) ?? 7600)
    configuration.discovery = try .peers(environment.require("CACHE_PEERS").split(separator: ",").map(String.init))
    configuration.security = try .sharedSecret(environment.require("CACHE_SECRET"))
    configuration.memory = .megabytes(256)
    return configuration
}
