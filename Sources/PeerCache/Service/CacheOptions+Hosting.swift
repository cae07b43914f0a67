internal import PeerCacheEngine

/// Converts between a cache's options and the options that ``CacheHosting`` announces to other peers.
extension CacheOptions {
    func hostOptions(in store: ByteStore) -> HostOptions {
        var options = HostOptions(bypassesTier: tier == false, staysInRegion: acrossRegions == .nothing)
        options.sourceLag = TimeToLive(roundingUp: TimeSpan(sourceLagSetting.explicit ?? .zero))
        options.presetKind = presetKind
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
    mutating func adopt(_ announced: HostOptions, storeBytes: Int) {
        presetKind = announced.presetKind
        if announced.usesReadLeases {
            enableReadLeases()
        }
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
