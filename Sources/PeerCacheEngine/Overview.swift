// PeerCacheEngine implements primary-backup caches on untyped keys and values. ``Engine`` creates its components and connects them.
//
// - ``UntypedCache`` lists the components of one cache, from the lowest layer to the highest.
// - A read goes through ``CacheClient``, ``PrimaryBackupCache``, ``KeyOwner`` and ``KeyLoader``.
// - A write goes through ``CacheClient``, ``PrimaryBackupCache``, ``KeyOwner`` and ``ReplicaWriter``.
// - A membership change starts in `PlacementUpdater.swift`, and ``Replicator`` then moves the slots.
//
// The engine imports no feature module, although it has branches for strict caches and regions. Features attach through
// ``Plugin``, ``WriteObserver``, ``BackingStore`` and ``StrictCacheSupport``.

@_exported public import PeerCacheNearCache
@_exported public import PeerCacheRPC
