/// The strategy that local callers use to read and write keys. ``PrimaryBackupCache`` contacts the key's owner, and ``StrictCache``
/// contacts a quorum of the key's voters. An option that changes how keys are read or written belongs behind this protocol.
package protocol Consistency: Sendable {
    func read(_ key: HashedKey, callerCanLoad: Bool) async throws -> ReadOutcome
    /// Returns the key's fresh value from whichever peer stores it, without starting or waiting for a load.
    func readCached(_ key: HashedKey) async throws -> FoundValue?
    /// Returns an expired value from any replica. This is the last resort when the owner is unresponsive and the local load has failed.
    func expired(_ key: HashedKey) async -> FoundValue?
    /// Reads many keys at once. A key whose result is `unresolved` has to be read separately.
    func readMany(_ keys: KeyList) async throws -> [BatchResult]
    func write(_ content: Content, to key: HashedKey) async throws -> WriteReceipt
    /// Updates a key's stored value without loading it. `decide` is called again after a conflicting write.
    func update<Result>(_ key: HashedKey, _ decide: (FoundValue?) throws -> (UpdateAction, Result)) async throws -> Result
}

/// The owner-side operations that serve local and remote callers. ``KeyOwner`` and ``StrictCache`` implement it for the two cache kinds.
package protocol KeyHolder: Sendable {
    /// Returns whether the key's local entry may be used without consulting other peers.
    func isLocalReplicaUsable(_ hash: UInt64) -> Bool
    /// Returns the locally stored value or absence, if the key's owner may serve it in place of the loader's result.
    /// - Parameter known: The latest stamp that the reader knows for the key.
    func cachedFallback(_ key: HashedKey, known: Stamp) -> CachedFallback?
    /// Finds or loads a key that this peer owns, on behalf of all waiting readers.
    func findOrLoad(_ key: HashedKey, lease: LoadToken) async -> LoadResult
    /// Returns whether this peer has the key's slot, including its eviction watermarks.
    func hasSlot(_ hash: UInt64) -> Bool
}

/// The result of a read, which is either final or asks the caller to load the key.
package enum ReadOutcome: Sendable {
    case found(FoundValue?)
    /// The caller must load the key and then end the lease.
    case lease(LoadLease)

    /// The value that was found. For a lease, this is the old value that the load will replace.
    package var value: FoundValue? {
        switch self {
        case .found(let found):
            found
        case .lease(let lease):
            lease.old
        }
    }
}

/// Records when a load began. The loaded value is stored with `stamp`, unless the placement has changed during the load.
package struct LoadToken: Sendable {
    package var stamp: Stamp
    /// The digest of the placement.
    package var placement: UInt64
    /// Cached entries with this stamp or an older one are ignored. Zero accepts any entry.
    package var replaced = Stamp.zero
}

/// The result of a completed write.
package struct WriteReceipt: Sendable {
    package var stamp: Stamp
    /// Whether the written value may be put in the near cache.
    package var isCacheable: Bool

    package init(stamp: Stamp, isCacheable: Bool) {
        self.stamp = stamp
        self.isCacheable = isCacheable
    }
}
