/// Decides how long a read waits for a sick owner (`availability-paths.md, "Reads"`).
extension PrimaryBackupCache {
    /// Whether this read takes a replica's value, or a miss, instead of waiting for a slow owner.
    func acceptsFallbackReads(_ intent: ReadIntent) -> Bool {
        intent.freshness == .configured && cache.acceptsFallbackReads
    }

    /// Returns how long a read waits for a sick peer.
    func readPolicy(_ intent: ReadIntent, canLoad: Bool, _ deadline: Deadline) -> WaitPolicy {
        if canLoad {
            return cache.loadWaitPolicy
        }
        // An owner that fell silent when the read began is found to be unresponsive just after the deadline.
        let limit = deadline.time + RequestTimeout.minimum
        return acceptsFallbackReads(intent) ? .unlessSlow(orSickAfter: limit) : .unlessUnresponsive(orSickAfter: limit)
    }

    /// Returns whether a reader that must see all writes may load a key itself, after its request to a sick owner has timed out.
    func mayLoadLocally(_ key: HashedKey, despite owner: PeerID) async -> Bool {
        // A replica could return an overwritten value, whereas loading is like reading the key after an eviction.
        let health = cluster.health[owner]
        guard health == .stalled else { return health == .slow }

        // The owner may be holding the request for a transaction's lock, and a miss must not reveal a part of that transaction.
        let message = cache.message(.readForUpdate(locking: .ifContended), key: key.bytes)
        let response = await cluster.call(owner, message, timeout: cluster.defaultTimeout, waiting: .unlessSick)
        guard case .versionedValue(let versioned) = response else { return false }
        releaseUpdateLock(versioned, of: key, to: owner)
        return versioned.found == nil
    }
}
