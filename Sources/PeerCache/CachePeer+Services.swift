package import PeerCacheEngine

/// Accessors for services in other modules that run alongside a peer and use its caches.
extension CachePeer {
    package var eventLoopGroup: any EventLoopGroup { configuration.eventLoopGroup }
    package var logger: Logger { cluster.logger }
    /// Whether a service that is created and never run is a mistake.
    package var runsServices: Bool { configuration.runsServices }
    /// The peer's total memory budget, in bytes.
    package var memoryBytes: Int { configuration.memory.bytes }
    /// The maximum size of a cached value, in bytes.
    package var valueBytesMax: Int { cluster.valueBytesMax }

    /// The share of `memory` for connection buffers.
    package var bufferBytes: Int { configuration.memoryBudget.bufferBytes }
    package var valueLimitDescription: String { cluster.valueLimitDescription }
    /// The cluster's time. Reading it takes a lock.
    package var clusterTime: WallTime { cluster.time }
}
