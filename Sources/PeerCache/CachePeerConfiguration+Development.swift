internal import PeerCacheEngine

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
