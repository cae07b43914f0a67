/// Bounds the reserved values (see ``Retention``). A cache may fill only a part of the room that the other caches leave it, so a cache that
/// grows without bound always leaves room for the next one. That part is larger for a write whose refusal would do more harm.
enum Admission {
    /// The owner stores a new key. A refusal loses nothing.
    case newKey
    /// The owner replaces a value with a larger one.
    case growth
    /// The value comes from another peer, or may be a logout's marker. A refusal loses it. The limit fits every value that a store of the
    /// same size has admitted as `newKey` or `growth`, regardless of their order of arrival.
    case essential
    /// A preferred cache stores a logout's marker. The logout then frees more than the marker takes.
    case marker

    /// The percentages of the store that all reserved values can take together.
    private static let normalPercent = 85
    private static let essentialPercent = 91
    private static let overfilledPercent = 93
    private static let markerPercent = 95

    /// Returns the total beyond which a store counts as overfilled. Only essential values can take it there.
    static func normalBytesMax(storeBytes: Int) -> Int {
        storeBytes / 100 * normalPercent
    }

    /// Returns the most that one cache may reserve.
    /// - Parameters:
    ///   - storeBytes: The store's limit without its fixed memory.
    ///   - otherBytes: The memory that the other caches have reserved.
    ///   - wasOverfilled: Whether the store has been overfilled, as after a scale-down.
    ///   - isPreferred: Whether the cache's retention is ``Retention/preferred``.
    func bytesMax(storeBytes: Int, otherBytes: Int, wasOverfilled: Bool, isPreferred: Bool) -> Int {
        func room(_ percent: Int) -> Int {
            storeBytes / 100 * percent - otherBytes
        }
        let normalRoom = room(Self.normalPercent)
        // Other caches stop at three quarters, so that a preferred cache of any size still has room after their flood.
        let growthMax = isPreferred ? normalRoom / 16 * 15 : normalRoom / 4 * 3
        let bytesMax =
            switch self {
            case .newKey:
                normalRoom / 3 * 2
            case .growth:
                growthMax
            case .essential:
                room(Self.essentialPercent) / 16 * 15
            case .marker:
                room(Self.markerPercent) / 16 * 15
            }

        // A cache that is smaller than the other caches together has not caused the shortage, so it may use more of the remaining room.
        // A preferred cache may do so up to its limit in an empty store.
        let entitledBytes = isPreferred ? Self.normalBytesMax(storeBytes: storeBytes) / 3 * 2 : otherBytes
        let remainder = wasOverfilled ? room(Self.overfilledPercent) / 16 * 15 : growthMax
        return max(bytesMax, min(entitledBytes, remainder))
    }

    /// Returns the most that a cache with this quota may keep.
    func bytesMax(quota: Int) -> Int {
        switch self {
        case .newKey:
            quota
        case .growth:
            quota + min(quota / 2, .max - quota)
        case .essential, .marker:
            .max
        }
    }
}
