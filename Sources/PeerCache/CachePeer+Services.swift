package import PeerCacheEngine

/// For services that stand beside a peer and use its caches.
extension CachePeer {
    package var eventLoopGroup: any EventLoopGroup { configuration.eventLoopGroup }
    package var logger: Logger { cluster.logger }
    /// The longest value, in bytes.
    package var valueBytesMax: Int { cluster.valueBytesMax }
    package var valueLimit: String { cluster.valueLimit }
    /// The cluster's time, in milliseconds since 1970. One lock.
    package var clusterMilliseconds: UInt64 { cluster.milliseconds }
}
