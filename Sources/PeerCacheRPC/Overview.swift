// PeerCacheRPC is the engine's network and clock. It has the typed requests and responses that peers exchange, the codec that maps them to
// the wire format, and ``Cluster``, through which everything above it routes and sends them.

// The modules above this one use these throughout, so they are imported once here. None of them reaches the users of `PeerCache`.
@_exported public import Logging
@_exported public import NIOCore
@_exported public import PeerCacheCore
@_exported public import PeerCacheMembership
@_exported public import PeerCacheProtocol
@_exported public import PeerCacheStore
@_exported public import PeerCacheTransport
@_exported public import Synchronization
