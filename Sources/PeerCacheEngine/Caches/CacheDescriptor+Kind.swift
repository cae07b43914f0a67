/// The rules that follow from a cache's kind.
extension CacheDescriptor {
    /// Whether a data source can restore every value, including those on other peers and in the tier. Only then may they be dropped.
    package var isReloadable: Bool {
        switch kind {
        case .reloadable:
            true
        case .cacheOnly, .bestEffort:
            false
        case .strict:
            hasLoader || isVersion
        }
    }

    /// Whether this is a primary-backup cache whose values have no other source. They are handed off first.
    package var holdsLastCopies: Bool {
        switch kind {
        case .cacheOnly, .bestEffort:
            true
        case .reloadable, .strict:
            false
        }
    }

    /// Whether calls throw while the replicas, the tier or too many peers are missing, because nothing else can supply the values.
    package var failsClosed: Bool {
        switch kind {
        case .cacheOnly:
            types.hostOptions?.failsClosed ?? !hasLoader
        case .reloadable, .bestEffort, .strict:
            false
        }
    }

    package var requiresTier: Bool { hasBackingStore && failsClosed }

    /// Whether a replica's value, or a miss, is better than waiting for a slow owner. That is not so for values such as sessions.
    var acceptsFallbackReads: Bool {
        switch kind {
        case .reloadable, .bestEffort:
            true
        case .cacheOnly, .strict:
            hasLoader
        }
    }

    /// Whether a write that is refused as too large removes the key, because a miss is then better than the outdated value.
    var removesValueOnOversizedWrite: Bool { isReloadable }

    /// Tells the store what it may do with this cache's values when it is full.
    package func applyRetention(in store: ByteStore) {
        guard failure == nil else { return }
        // The store may have no room to record it. The next tick then tries again.
        try? store.setRetention(retention(in: store), of: index)
    }

    /// Session stores, claims and singletons have secret keys. That option is not announced, but a peer that only hosts a session store
    /// recognizes it as the only cache that has read leases and no types.
    private var holdsLoginsOrClaims: Bool { keysAreSecret || (usesReadLeases && hasNoTypes) }

    private func retention(in store: ByteStore) -> Retention {
        if isReloadable {
            return .reloadable
        }
        switch kind {
        case .cacheOnly where !hasBackingStore:
            guard failsClosed else { return .keptUnlessLoaded }
            return holdsLoginsOrClaims ? .preferred : .kept
        // Only rate limiters are such caches. If other caches could evict their counts, a client could reset its limit.
        case .bestEffort where store.hasQuota(index):
            return .selfEvicting
        // A peer that only hosts a strict cache does not know its loader, but only a reloadable cache announces a format.
        case .strict where format == nil:
            return .keptUnlessLoaded
        case .reloadable, .cacheOnly, .bestEffort, .strict:
            return .evictable
        }
    }

    /// The entries that this peer drops if it may have missed invalidations, or `nil` if it keeps them all.
    var dropScope: ByteStore.DropScope? {
        if isReloadable {
            return .allValues
        }
        // Values from the tier count as loaded, and without a loader they may be the last copies.
        return failsClosed ? nil : .loadedValues
    }
}
