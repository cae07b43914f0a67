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

/// The resource limits and timeouts of one `PeerConnection`.
package struct ConnectionLimits: Sendable {
    /// The maximum number of outbound requests in flight. Further requests fail with `overloaded`.
    package var requestsMax = 8192
    /// The maximum bytes in the send queue, not counting large values. Above this limit, requests fail with `overloaded`. If the queue
    /// grows to twice the limit, the connection is closed.
    package var outboundBytesMax = 16 * 1024 * 1024
    /// The maximum total size of the large values that are being sent at the same time. Further values wait.
    package var largeBytesMax = 16 * 1024 * 1024
    /// A connection that could not send anything for this long is closed.
    package var writeTimeout: Duration = .seconds(5)
    /// How long a connection may stay open after sending its closing message, the goodbye. This gives the peer time to read the remaining
    /// data and close its own end.
    package var goodbyeTimeout: Duration = .seconds(2)
    /// A peer that sends nothing for this long counts as unresponsive. Each request to that peer then fails after it has waited this long.
    /// The connection sends a liveness probe before half of this time has passed.
    package var unresponsiveTimeout: Duration = .milliseconds(Int64(WireLimits.unresponsiveMilliseconds))
    /// The maximum number of chunked requests being assembled at a time.
    package var assembliesMax = 256
    /// The maximum total size of the chunked values that are being assembled. It must be at least ``largeBytesMax`` + ``valueBytesMax``.
    /// Otherwise the receiver could reject values from a sender that is within its own limits.
    package var assemblyBytesMax = 64 * 1024 * 1024
    package var assemblyTimeout: Duration = .seconds(10)
    /// The maximum size of a value. Larger values are rejected.
    package var valueBytesMax = 8 * 1024 * 1024

    package init() {}
}

/// A transport's counters, for metrics. They are cumulative over the transport's lifetime.
package struct TransportCounts: Sendable, Hashable {
    package var framesRefused: UInt64 = 0
    package var handshakesRefused: UInt64 = 0
    package var connectionsOpened: UInt64 = 0
    package var gossipSent: UInt64 = 0
    package var gossipReceived: UInt64 = 0
    /// The total time for which this process was paused.
    package var stalledNanoseconds: UInt64 = 0

    package init() {}
}
