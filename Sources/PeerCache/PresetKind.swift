internal import PeerCacheEngine

/// Records which kind of cache a preset of ``CacheOptions`` has declared, and what it has chosen beyond the public properties.
///
/// It is left out of comparisons, because options whose public properties are equal must be equal.
struct PresetKind: Hashable, Sendable {
    var kind: CacheKind?
    /// Whether a `nearFor` of zero means read leases instead of no near cache.
    var usesReadLeases = false

    static func == (left: Self, right: Self) -> Bool {
        true
    }

    func hash(into hasher: inout Hasher) {}
}
