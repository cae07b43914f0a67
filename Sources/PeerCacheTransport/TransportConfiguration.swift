package import Logging
package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol

/// Finds the addresses of other peers. Failures are logged and retried.
package typealias DiscoverySource = @Sendable () async throws -> [PeerAddress]

/// The settings with which a `PeerTransport` is created.
package struct TransportConfiguration: Sendable {
    package var handshake: HandshakeConfiguration
    /// Wraps connections in TLS if set. The handshake inside TLS uses no secret.
    package var tls: MutualTLS?
    package var settings: SettingsFingerprint
    /// Identifies the user and the checkout in development mode. Peers with different scopes reject each other.
    package var developmentScope: UInt64?
    package var gossip = GossipConfiguration()
    /// The address to listen on. With port 0, the system chooses a port.
    package var bind: PeerAddress
    /// The number of subsequent ports to try if the port is in use.
    package var fallbackPortCount: UInt16 = 0
    /// The host that other peers dial, if it differs from the listen address.
    package var advertisedHost: String?
    /// The port that other peers dial, if it differs from the listen port.
    package var advertisedPort: UInt16?
    /// This peer's record. Its address is filled in after binding.
    package var record: MemberRecord
    package var discovery: DiscoverySource?
    /// Finds the same peers with a query that is rarely made, so that a name server is unlikely to have cached its response.
    package var uncachedDiscovery: UncachedLookup.Source?
    /// The names of regions that run their own clusters. Peers from these regions must not join this cluster.
    package var otherRegions: Set<String> = []
    /// The timeout for discovery. If discovery takes longer, it is cancelled and retried later.
    package var discoveryTimeout: Duration = .seconds(10)
    package var limits = ConnectionLimits()
    /// The maximum number of connections from observers, which are clients that store no data. Further connections are refused.
    package var observersMax = 256
    package var group: any EventLoopGroup
    package var logger: Logger

    package init(
        handshake: HandshakeConfiguration,
        settings: SettingsFingerprint,
        bind: PeerAddress,
        record: MemberRecord,
        group: any EventLoopGroup,
        logger: Logger
    ) {
        self.handshake = handshake
        self.settings = settings
        self.bind = bind
        self.record = record
        self.group = group
        self.logger = logger
    }
}
