/// Remembers the highest source version of a cache's recently stored keys (`protocol.md, "Provisional values"`).
///
/// The store knows a version only while it has the key's entry, which an invalidation, a tag removal or an eviction takes away. A lower
/// version that arrives afterwards comes either from a lagging database, or from a row that was deleted and created again. The cache cannot
/// tell which, so it keeps such a value briefly.
final class KnownVersions: Sendable {
    private struct Record {
        let version: UInt64
        let firstSeen: WallTime
    }

    /// The most records that fit in 768 KiB.
    private static let generationCountMax = 24_576
    static let shortestLifetime = TimeSpan.seconds(1)
    /// A lag becomes less likely as the higher version gets older, so a lower version is kept for this fraction of that age.
    private static let ageDivisor = 4

    private let records = Lock(RecentTable<Record>(generationCountMax: KnownVersions.generationCountMax))

    func record(_ version: UInt64, of hash: UInt64, at time: WallTime) {
        records.withLock { records in
            var highest = Record(version: version, firstSeen: time)
            if let known = records[hash], known.version >= version, time - known.firstSeen < ByteStore.tombstoneLifetime {
                highest = known
            }
            // An unchanged record is inserted again, so that the table does not forget a key that is in use.
            records.insert(highest, for: hash)
        }
    }

    /// Returns how long a value with this version may be kept, or `nil` if no higher version is known.
    func lifetime(of version: UInt64, for hash: UInt64, at time: WallTime) -> TimeSpan? {
        guard let known = records.withLock({ $0[hash] }), version < known.version else { return nil }
        let age = time - known.firstSeen
        guard age < ByteStore.tombstoneLifetime else { return nil }
        return max(Self.shortestLifetime, age / Self.ageDivisor).roundedDownToMilliseconds
    }
}
