// PeerCacheEngine implements primary-backup caches on untyped keys and values. ``Engine`` creates its components and connects them.
//
// - A read goes through `Client.swift`, `OwnerReads.swift` and `SingleFlight.swift`.
// - A write goes through `Client.swift`, `OwnerWrites.swift` and `OwnerReplication.swift`.
// - A membership change starts in `PlacementUpdater.swift`, and ``Replicator`` then moves the slots.
//
// The engine imports no feature module, although it has branches for strict caches and regions. Features attach through `Plugin.swift`.

@_exported public import PeerCacheNearCache
@_exported public import PeerCacheRPC
