/// The strategy by which local callers read and write keys: through the key's owner (``FastCache``) or a quorum of its voters
/// (``StrictCache``). An option that changes how keys are read or written belongs behind this protocol.
package protocol Consistency: Sendable {
    /// - Parameter offers: Whether the caller can load the key itself.
    func read(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome
    /// Returns the key's fresh value from whichever peer stores it, without starting or waiting for a load.
    func readHeld(_ key: HashedKey) async throws -> Found?
    /// Returns an expired value from any replica. This is the last resort when the owner is unresponsive and the local load has failed.
    func expired(_ key: HashedKey) async -> Found?
    /// Reads many keys at once. A key whose answer is `open` has to be read separately.
    func readMany(_ keys: KeyList) async throws -> [ManyAnswer]
    func write(_ content: Content, to key: HashedKey) async throws -> Written
    /// Updates a key's stored value without loading it. `decide` is called again after a conflicting write.
    func change<Result>(_ key: HashedKey, _ decide: (Found?) throws -> (Change, Result)) async throws -> Result
}

/// The owner-side operations that serve local and remote callers. ``KeyOwner`` and ``StrictCache`` implement it for the two cache kinds.
package protocol KeyHolder: Sendable {
    /// Returns whether the key's local entry may be used without consulting other peers.
    func mayUseHeld(_ hash: UInt64) -> Bool
    /// Returns the local value or cached absence that the key's owner may serve instead of the loader's result.
    /// - Parameter known: The latest stamp that the reader knows for the key.
    func recall(_ key: HashedKey, known: Stamp) -> Recalled?
    /// Finds or loads a key that this peer owns, on behalf of all waiting readers.
    func findOrLoad(_ key: HashedKey, lease: Lease) async -> LoadResult
    /// Returns whether this peer has the key's slot, including its eviction watermarks.
    func isHeld(_ hash: UInt64) -> Bool
}

/// The result of a read, which is either final or asks the caller to load the key.
package enum ReadOutcome: Sendable {
    /// The value, or `nil` if the key has none.
    case found(Found?)
    /// The caller must load the key and then end the lease.
    case lease(LoadLease)

    /// The value that was found, or the one that the lease is to replace.
    package var value: Found? {
        switch self {
        case .found(let found): found
        case .lease(let lease): lease.old
        }
    }
}

/// The state captured when a load begins. The result is stored under this stamp, and only if the placement has not changed since.
package struct Lease: Sendable {
    package var stamp: Stamp
    /// The digest of the placement.
    package var placement: UInt64
    /// Cached entries with this stamp or an older one are ignored. Zero accepts any entry.
    package var replaced = Stamp.zero
}

/// The result of a completed write.
package struct Written: Sendable {
    package var stamp: Stamp
    /// Whether the written value may be put in the near cache.
    package var isCacheable: Bool

    package init(stamp: Stamp, isCacheable: Bool) { (self.stamp, self.isCacheable) = (stamp, isCacheable) }
}
