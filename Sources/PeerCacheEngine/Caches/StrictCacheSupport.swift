/// The engine's interface to strict caches, which use quorums instead of the primary-backup protocol.
///
/// It creates the components in which a strict cache differs, and reports the slots on which this peer votes. The engine does not import
/// `PeerCacheQuorum`, whose `QuorumSupport` implements this protocol.
package protocol StrictCacheSupport: AnyObject, Sendable {
    var quorumSizes: QuorumSizes { get }
    /// Returns whether this peer is one of the slot's voters in the given placement.
    func isVoting(on slot: Slot, placement: UInt64) -> Bool
    /// Creates the component that takes the place of a cache's ``PrimaryBackupResolver``.
    func makeResolver(for local: LocalComponents, sourceLoader: SourceLoader) -> any MissResolver
    /// Creates the component that takes the place of a cache's ``PrimaryBackupCache``.
    func makeConsistency(for local: LocalComponents, keyLoader: KeyLoader) -> any Consistency
    /// Serves a request that is addressed to a key's owner. For strict caches, this replaces ``OwnerServer``.
    func serve(_ request: CacheRequest)
}

/// The lowest components of a cache, on which ``StrictCacheSupport`` builds the components of a strict cache.
package struct LocalComponents: Sendable {
    package let cluster: Cluster
    package let cache: CacheDescriptor
    package let entries: CacheEntries
    package let statistics: CacheStatistics
    package let nearCache: NearEntries
    package let inputs: InputTracker
    package let requests: SharedRequests
}
