internal import PeerCacheEngine

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

extension CachePeerConfiguration {
    private static let developmentPeersMax = 8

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
    /// Instances join each other only if the same user runs them from the same checkout. A debug build outside a checkout joins those
    /// in its own directory. These restrictions do not apply to a release build outside a checkout, or if you set ``discovery`` or
    /// change the host of ``bind``.
    ///
    /// ``fromEnvironment(cluster:environment:logger:)`` does the same if no variables are set, and also works in production.
    /// - Parameter cluster: The cluster's name. Defaults to the program's name, so that different programs form separate clusters.
    public static func development(cluster: String? = nil) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: cluster ?? ProcessInfo.processInfo.processName)
        configuration.useDevelopmentAddresses(in: .current, isReleaseBuild: isReleaseBuild)
        return configuration
    }

    /// Sets `bind` and `discovery` to the loopback ports that belong to the cluster's name, the user and the checkout.
    ///
    /// An installed release build may be in production on one machine, with a new directory for each deploy. Only the cluster's name
    /// counts for such a build, because every deploy would otherwise start a separate cluster and lose all sessions.
    mutating func useDevelopmentAddresses(in scope: DevelopmentScope, isReleaseBuild: Bool) {
        let isInstalled = isReleaseBuild && !scope.isCheckout
        let hash = isInstalled ? publicHash(cluster) : clusterHash(in: scope)
        let first = 17_600 + Int(hash % 50) * Self.developmentPeersMax
        bind = Endpoint(host: "127.0.0.1", port: first)
        fallbackPortCount = UInt16(Self.developmentPeersMax - 1)
        discovery = .peers((0..<Self.developmentPeersMax).map { "127.0.0.1:\(first + $0)" })
        // These must come last, because setting `discovery` resets them.
        isInDevelopmentMode = true
        developmentScope = isInstalled ? nil : scope
    }

    mutating func leaveDevelopmentMode() {
        isInDevelopmentMode = false
        developmentScope = nil
    }

    /// The name that peers compare in their handshake. It keeps development clusters apart even if they get the same ports.
    var handshakeClusterName: String {
        guard let developmentScope else { return cluster }
        return "development \(clusterHash(in: developmentScope))"
    }

    private func clusterHash(in scope: DevelopmentScope) -> UInt64 {
        let path = scope.directory.joined(separator: "/")
        return publicHash("\(scope.user) \(path) \(cluster)")
    }
}

extension DevelopmentScope {
    fileprivate var isCheckout: Bool {
        let path = directory.joined(separator: "/")
        return FileManager.default.fileExists(atPath: "/\(path)/Package.swift")
    }
}
