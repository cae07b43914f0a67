internal import PeerCacheEngine

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

extension CachePeerConfiguration {
    private static let developmentPeersMax = 8

    /// Returns a development configuration in which the instances of a program on this machine find each other without further setup.
    ///
    /// Up to eight instances listen on 127.0.0.1. The cluster's name determines eight ports between 17600 and 17999, and each instance
    /// takes the first free one. Other machines cannot join, so no secret is needed.
    /// - Parameter cluster: The cluster's name. Defaults to the program's name, so that different programs form separate clusters.
    public static func development(cluster: String? = nil) -> CachePeerConfiguration {
        let cluster = cluster ?? ProcessInfo.processInfo.processName
        var configuration = CachePeerConfiguration(cluster: cluster)
        let first = 17_600 + Int(publicHash(cluster) % 50) * developmentPeersMax
        configuration.bind = Endpoint(host: "127.0.0.1", port: first)
        configuration.fallbackPortCount = UInt16(developmentPeersMax - 1)
        configuration.discovery = .peers((0..<developmentPeersMax).map { "127.0.0.1:\(first + $0)" })
        return configuration
    }
}
