package import Logging
package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol

/// Finds addresses of other peers; failures are logged and asked again.
package typealias DiscoverySource = @Sendable () async throws -> [PeerAddress]

/// What a transport needs to know.
package struct TransportConfiguration: Sendable {
    package var handshake: HandshakeConfiguration
    /// Around the handshake, which is one without a secret then.
    package var tls: MutualTLS?
    package var settings: SettingsFingerprint
    package var gossip = GossipConfiguration()
    /// Address to listen at; port 0 lets the system choose.
    package var bind: PeerAddress
    /// Further ports to try, in order, while the one before is taken.
    package var morePorts: UInt16 = 0
    /// Host that other peers dial, when it is not the one to listen at.
    package var advertisedHost: String?
    /// Port that other peers dial, when it is not the one listened at.
    package var advertisedPort: UInt16?
    /// The record without its address, which is known after binding.
    package var record: MemberRecord
    package var discovery: DiscoverySource?
    /// Regions with clusters of their own.
    package var otherRegions: Set<String> = []
    /// Discovery is cancelled and asked again later when it takes longer.
    package var discoveryMax: Duration = .seconds(10)
    package var limits = ConnectionLimits()
    /// Connections of observers at a time; more are refused.
    package var observersMax = 256
    package var group: any EventLoopGroup
    package var logger: Logger

    package init(
        handshake: HandshakeConfiguration, settings: SettingsFingerprint, bind: PeerAddress, record: MemberRecord,
        group: any EventLoopGroup, logger: Logger
    ) {
        self.handshake = handshake
        self.settings = settings
        self.bind = bind
        self.record = record
        self.group = group
        self.logger = logger
    }
}

/// Bounds of one connection.
package struct ConnectionLimits: Sendable {
    /// Calls of this side that wait for an answer; beyond it calls fail with `overloaded`.
    package var requestsMax = 8192
    /// Bytes of small items that wait for the socket. Beyond it calls fail with `overloaded`, and answers close the connection.
    package var outboundBytesMax = 16 * 1024 * 1024
    /// Bytes of large values that are being sent; others wait for their turn.
    package var largeBytesMax = 16 * 1024 * 1024
    /// A connection that could not send anything for this long is closed.
    package var stalledMax: Duration = .seconds(5)
    /// From a goodbye to the end of its connection: for what is still to be sent, and for the other side to read it and close as well.
    package var goodbyeMax: Duration = .seconds(2)
    /// A peer from which nothing came for this long does not answer: what it was asked before fails. It is asked for a sign of life
    /// when less than half of this has passed.
    package var silentMax: Duration = .milliseconds(Int64(WireLimits.silentMilliseconds))
    /// Chunked requests being assembled at a time.
    package var assembliesMax = 256
    /// Bytes of chunked values being assembled at a time. At least ``largeBytesMax`` and one value more, or it
    /// refuses what the other end lets in.
    package var assemblyBytesMax = 64 * 1024 * 1024
    package var assemblyTimeout: Duration = .seconds(10)
    /// A longer value is refused.
    package var valueBytesMax = 8 * 1024 * 1024

    package init() {}
}

/// What a transport counts. All are totals since the start.
package struct TransportCounts: Sendable, Hashable {
    package var framesRefused: UInt64 = 0
    package var handshakesRefused: UInt64 = 0
    package var connectionsOpened: UInt64 = 0
    /// Messages of the membership.
    package var gossipSent: UInt64 = 0
    package var gossipReceived: UInt64 = 0
    /// That this process stood still.
    package var stalledNanoseconds: UInt64 = 0

    package init() {}
}
