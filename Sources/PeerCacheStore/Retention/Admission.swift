/// Bounds the reserved values (see ``Retention``). A cache may fill only a part of the room that the other caches leave it, so a cache that
/// grows without bound always leaves room for the next one. That part is larger for a write whose refusal would do more harm.
enum Admission {
    /// The owner stores a new key. A refusal loses nothing.
    case newKey
    /// The owner replaces a value with a larger one.
    case growth
    /// The value comes from another peer, or is a logout's marker. A refusal loses it. The limit is high enough for all that a store of
    /// the same size has admitted in the other two ways, in whatever order the values arrive.
    case essential

    /// The percentages of the store that all reserved values can take together.
    private static let normalPercent = 85
    private static let essentialPercent = 91
    private static let overfilledPercent = 93

    /// Returns the total beyond which a store counts as overfilled. Only essential values can take it there.
    static func normalBytesMax(storeBytes: Int) -> Int {
        storeBytes / 100 * normalPercent
    }

    /// Returns the most that one cache may reserve.
    /// - Parameters:
    ///   - storeBytes: The store's limit without its fixed memory.
    ///   - otherBytes: The memory that the other caches have reserved.
    ///   - wasOverfilled: Whether the store has been overfilled, as after a scale-down.
    func bytesMax(storeBytes: Int, otherBytes: Int, wasOverfilled: Bool) -> Int {
        func room(_ percent: Int) -> Int {
            storeBytes / 100 * percent - otherBytes
        }
        let bytesMax =
            switch self {
            case .newKey:
                room(Self.normalPercent) / 3 * 2
            case .growth:
                room(Self.normalPercent) / 16 * 15
            case .essential:
                room(Self.essentialPercent) / 16 * 15
            }
        // A cache that holds less than the others together has not caused the shortage, so it may use what they have left.
        let remainder = room(wasOverfilled ? Self.overfilledPercent : Self.normalPercent) / 16 * 15
        return max(bytesMax, min(otherBytes, remainder))
    }

    /// Returns the most that a cache with this quota may keep.
    func bytesMax(quota: Int) -> Int {
        switch self {
        case .newKey:
            quota
        case .growth:
            quota + min(quota / 2, .max - quota)
        case .essential:
            .max
        }
    }
}
