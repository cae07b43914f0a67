internal import PeerCacheEngine

/// Records which kind of cache a preset of ``CacheOptions`` has declared.
///
/// It is left out of comparisons, because options whose public properties are equal must be equal.
struct PresetKind: Hashable, Sendable {
    var kind: CacheKind?

    static func == (left: Self, right: Self) -> Bool {
        true
    }

    func hash(into hasher: inout Hasher) {}
}
