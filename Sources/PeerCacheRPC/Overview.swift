// PeerCacheRPC gives the engine and its plug-ins access to the network and the clock. It routes the transport's typed requests to
// other peers, and adds deadlines, metrics and tracing.
// Start with ``Cluster``, which routes and sends the requests of all higher modules.

// Higher modules use these imports throughout, so they are re-exported here. They are not visible to users of `PeerCache`.
@_exported public import Logging
@_exported public import NIOCore
@_exported public import PeerCacheCore
@_exported public import PeerCacheMembership
@_exported public import PeerCacheProtocol
@_exported public import PeerCacheStore
@_exported public import PeerCacheTransport
@_exported public import Synchronization
