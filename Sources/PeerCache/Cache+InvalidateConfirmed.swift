internal import PeerCacheEngine

/// Invalidations that throw unless they are complete. Use them to consume a queue of changes, whose messages must not be lost.
extension Cache {
    /// Removes the value of a key that has changed in the data source, and confirms that it is gone.
    ///
    /// After this returns, no serving peer returns the old value or a value derived from it. The near caches, the replicas and the tier
    /// have the removal, and no running load can store the old value. Other regions are notified, but the call does not wait for them.
    /// See `docs/reference/invalidation.md, "Confirmed invalidations"` for the exceptions.
    ///
    /// - Throws: ``PeerCacheError`` as soon as a peer that has to confirm is slow or unreachable, if the tier is down, or if this peer is
    ///   in a minority. The healthy peers still receive the invalidation. It is not retried in the background, so repeat the call.
    ///   An observer throws `.invalidConfiguration` for keys and whole caches, unless the cache is strict or has `tier: false`.
    public func invalidateConfirmed(_ key: Key) async throws {
        let keys: [Key] = [key]
        try await invalidateConfirmed(keys)
    }

    /// Invalidates several keys concurrently, like ``invalidateConfirmed(_:)-(Key)``. A key that fails does not stop the others.
    @_disfavoredOverload
    public func invalidateConfirmed(_ keys: some Sequence<Key>) async throws {
        let keys = Set(keys.map(\.keyBytes))
        try await confirm { invalidator in
            let failures = try await invalidator.invalidateConfirmed(keys: keys)
            if let error = failures.values.first {
                throw error
            }
            try await untyped.checkCanConfirmTier()
        }
    }

    /// Removes the values that have a tag, with the guarantees and errors of ``invalidateConfirmed(_:)-(Key)``.
    public func invalidateConfirmed(tagged tag: String) async throws {
        try await invalidateConfirmed(taggedAnyOf: [tag])
    }

    /// Removes the values that have at least one of the tags, as ``invalidateConfirmed(tagged:)`` does for one tag.
    public func invalidateConfirmed(taggedAnyOf tags: some Sequence<String>) async throws {
        let names = Array(tags)
        try await confirm { try await $0.invalidateConfirmed(tags: names) }
    }

    /// Empties the cache on all peers, with the guarantees and errors of ``invalidateConfirmed(_:)-(Key)``.
    public func invalidateAllConfirmed() async throws {
        try await confirm { invalidator in
            try await invalidator.invalidateAllConfirmed()
            try await untyped.checkCanConfirmTier()
        }
    }

    private func confirm(_ invalidate: (Invalidator) async throws -> Void) async throws {
        do {
            try await invalidate(untyped.invalidator)
        } catch {
            try Task.checkCancellation()
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }
}
