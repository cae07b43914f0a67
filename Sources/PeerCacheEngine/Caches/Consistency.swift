/// How callers of this process read and write keys: by the key's owner (``FastCache``), or by a quorum of its voters (``StrictCache``). An option that
/// changes how keys are read or written has its place behind these functions.
package protocol Consistency: Sendable {
    /// - Parameter offers: the caller would load the key itself.
    func read(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome
    /// The fresh value that is held of a key, wherever that is. Neither loads nor waits for a load.
    func readHeld(_ key: HashedKey) async throws -> Found?
    /// An expired value that any holder has, for a loader that failed while the owner did not answer.
    func expired(_ key: HashedKey) async -> Found?
    /// Reads many keys at once. A key whose answer is `open` has to be read separately.
    func readMany(_ keys: KeyList) async throws -> [ManyAnswer]
    func write(_ content: Content, to key: HashedKey) async throws -> Written
    /// Changes what is held of a key, without loading. `decide` runs again if another write came first.
    func change<Result>(_ key: HashedKey, _ decide: (Found?) throws -> (Change, Result)) async throws -> Result
}

/// What this peer does with keys that it owns or holds, for all who ask: ``KeyOwner`` in fast caches, ``StrictCache`` in strict ones.
package protocol KeyHolder: Sendable {
    /// Whether what the own store holds of a key may be used without asking anybody.
    func mayUseHeld(_ hash: UInt64) -> Bool
    /// What this peer, the key's owner, holds that may stand in for its loader.
    /// - Parameter known: the highest stamp that the reader knows of.
    func recall(_ key: HashedKey, known: Stamp) -> Recalled?
    /// Loads a key that this peer owns, for all who wait.
    func findOrLoad(_ key: HashedKey, lease: Lease) async -> LoadResult
    /// Whether this peer knows what was stored and dropped in the key's slot.
    func isHeld(_ hash: UInt64) -> Bool
}

/// What a read ends in.
package enum ReadOutcome: Sendable {
    /// Nil: the key has no value.
    case found(Found?)
    /// The caller is to load the key, and to end the lease.
    case lease(LoadLease)

    /// The value that was found, or the one that the lease is to replace.
    package var value: Found? {
        switch self {
        case .found(let found): found
        case .lease(let lease): lease.old
        }
    }
}

/// What a load began with: what it brings is stored under this stamp, and only while the same peers hold the key.
package struct Lease: Sendable {
    package var stamp: Stamp
    /// Digest of the placement.
    package var placement: UInt64
    /// What is held with this stamp, or an earlier one, is not good enough; zero: whatever is held is.
    package var replaced = Stamp.zero

}

/// A write that is done.
package struct Written: Sendable {
    package var stamp: Stamp
    /// A near copy of what was written may be made.
    package var isCacheable: Bool

    package init(stamp: Stamp, isCacheable: Bool) { (self.stamp, self.isCacheable) = (stamp, isCacheable) }
}
