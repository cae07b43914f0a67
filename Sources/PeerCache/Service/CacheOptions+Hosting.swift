internal import PeerCacheEngine

/// Converts between a cache's options and the options that ``CacheHosting`` announces to other peers.
extension CacheOptions {
    /// Creates the options of a cache that this peer only stores for others.
    init(hosting kind: CacheKind, copies: Int) {
        switch kind {
        case .reloadable:
            self.init(.reloadable, ttl: nil, copies: copies)
        case .cacheOnly:
            self.init(.cacheOnly, ttl: nil, copies: copies)
        case .bestEffort:
            self.init(.bestEffort, ttl: nil, copies: copies)
        case .strict(let sizes):
            self = .strict(copies: sizes.copies, readFrom: sizes.readFrom, ackedBy: sizes.ackedBy)
        }
    }

    func hostOptions(in store: ByteStore) -> HostOptions {
        var options = HostOptions(kind: kind, bypassesTier: tier == false, staysInRegion: acrossRegions == .nothing)
        options.sourceLag = TimeToLive(roundingUp: TimeSpan(sourceLag ?? .zero))
        options.usesReadLeases = usesReadLeases
        if !allowsSecondLoads {
            options.singleLoadTimeout = TimeToLive(roundingUp: TimeSpan(loadTimeout))
        }
        if announcesMemoryMax, let memoryMax {
            options.memoryMax = UInt64(clamping: memoryMax.bytes)
            options.storeBytes = UInt64(clamping: store.memory.limit)
        }
        return options
    }

    /// Applies announced options on a peer whose store has the given size.
    mutating func adopt(_ cache: WireCache, storeBytes: Int) {
        let announced = cache.hostOptions
        nearFor = announced.usesReadLeases ? nil : cache.nearFor.duration
        staleFor = cache.staleFor.duration
        if announced.singleLoadTimeout > .zero {
            allowsSecondLoads = false
            loadTimeout = announced.singleLoadTimeout.duration
        }
        if announced.bypassesTier {
            tier = false
        }
        if announced.staysInRegion {
            acrossRegions = .nothing
        }
        if announced.sourceLag > .zero {
            sourceLag = announced.sourceLag.duration
        }
        guard announced.memoryMax > 0 else { return }
        // A cap that suits a large store could exceed a small one, so the cache gets at most the same share of this store.
        let share = min(0.5, Double(announced.memoryMax) / Double(max(1, announced.storeBytes)))
        let bytes = min(Int(clamping: announced.memoryMax), Int((Double(storeBytes) * share).rounded()))
        memoryMax = .bytes(max(ByteStore.quotaMin, bytes))
    }
}
