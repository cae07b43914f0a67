import PeerCacheCore

@testable import PeerCacheTransport

extension PeerConnection {
    /// The number of received gossip messages that are waiting to be handled.
    var gossipQueued: Int { state.withLock { $0.gossipQueued } }
    var gossipQueuedPeak: Int { state.withLock { $0.gossipQueuedPeak } }
}
