import Hummingbird
import PeerCache

/// Debug builds without `CACHE_PEERS` find each other on one machine. All others need the secret and the addresses, and do not start without them.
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
