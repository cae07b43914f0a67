internal import PeerCacheEngine

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

extension CachePeerConfiguration {
    private static let developmentPeersMax = 8
    private static let firstDevelopmentPort = 17_600
    /// The development ports form this many ranges, with one port per peer. A cluster's name selects its range.
    private static let developmentPortRangeCount: UInt64 = 50

    #if DEBUG
    static let isReleaseBuild = false
    #else
    static let isReleaseBuild = true
    #endif

    /// Returns a development configuration in which the instances of a program on this machine find each other without further setup.
    ///
    /// Up to eight instances listen on 127.0.0.1. Each takes the first free one of eight ports between 17600 and 17999. Other machines
    /// cannot join, so no secret is needed.
    ///
    /// Instances join each other only if the same user runs them from the same checkout. Outside a checkout, a debug build joins
    /// that user's instances in its own directory, and a release build joins that user's other release builds. Peers in a test runner join
    /// only those of the same process. These restrictions do not apply if you set ``discovery`` or change the host of ``bind``.
    ///
    /// ``fromEnvironment(cluster:environment:logger:)`` does the same if no variables are set, and also works in production.
    /// - Parameter cluster: The cluster's name. Defaults to the program's name, so that different programs form separate clusters.
    public static func development(cluster: String? = nil) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: cluster ?? ProcessInfo.processInfo.processName)
        configuration.useDevelopmentAddresses(in: .current(isReleaseBuild: isReleaseBuild))
        return configuration
    }

    /// Sets `bind` and `discovery` to the loopback ports that belong to the cluster's name. All scopes share these ports.
    mutating func useDevelopmentAddresses(in scope: DevelopmentScope) {
        let rangeIndex = Int(publicHash(cluster) % Self.developmentPortRangeCount)
        let first = Self.firstDevelopmentPort + rangeIndex * Self.developmentPeersMax
        bind = Endpoint(host: "127.0.0.1", port: first)
        fallbackPortCount = UInt16(Self.developmentPeersMax - 1)
        discovery = .peers((0..<Self.developmentPeersMax).map { "127.0.0.1:\(first + $0)" })
        // This must come last, because setting `discovery` resets it.
        developmentScope = scope
    }

    /// The message for a peer that found none of the development ports free, or nil if the peer tries only one port.
    func developmentPortsFailureMessage(lastTried address: PeerAddress) -> String? {
        guard fallbackPortCount > 0, isInDevelopmentMode else { return nil }
        return """
            Cannot listen on any development port from \(bind.port) to \(address.port), which all users and checkouts share. \
            Stop an instance, or use another cluster name.
            """
    }
}
