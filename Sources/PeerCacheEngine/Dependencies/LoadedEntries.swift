/// The entries of an input cache that this peer has recently loaded as their owner.
///
/// An ``InputRenewal`` may replace these entries early, because they came from the data source. Any other entry may have been written with
/// `set`. The store, handoffs and the tier do not record the difference. If an entry is forgotten here, it only misses its early reload.
final class LoadedEntries: Sendable {
    /// The most entries that fit in 288 KiB.
    private static let generationCountMax = 24_576

    private let fingerprints = Lock(RecentTable<Void>(generationCountMax: LoadedEntries.generationCountMax))

    func insert(_ key: HashedKey, stamp: Stamp) {
        let fingerprint = Self.fingerprint(key, stamp)
        fingerprints.withLock { $0.insert((), for: fingerprint) }
    }

    func contains(_ key: HashedKey, stamp: Stamp) -> Bool {
        let fingerprint = Self.fingerprint(key, stamp)
        return fingerprints.withLock { $0[fingerprint] != nil }
    }

    private static func fingerprint(_ key: HashedKey, _ stamp: Stamp) -> UInt64 {
        let origin = UInt64(stamp.origin) << 32
        return key.hash ^ stamp.clock.rawValue ^ origin
    }
}
