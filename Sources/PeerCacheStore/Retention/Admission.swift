/// Bounds the reserved values (see ``Retention``). A cache may fill only a part of the room that the other caches leave it, so a cache that
/// grows without bound always leaves room for the next one. That part is larger for a write whose refusal would do more harm.
enum Admission {
    /// The owner stores a new key. A refusal loses nothing.
    case newKey
    /// The owner stores a larger value or an empty marker, or a replica stores a key that its owner has admitted.
    case followUp
    /// Another peer hands over a value, or has already replaced it. A refusal loses the value. The limit is high enough for all that
    /// a store of the same size has admitted in the other two ways, in whatever order the values arrive.
    case transfer

    /// The percentage of the store that all reserved values can take together.
    private var storePercent: Int {
        switch self {
        case .newKey, .followUp:
            85
        case .transfer:
            91
        }
    }

    /// Returns the most that one cache may reserve.
    /// - Parameters:
    ///   - storeBytes: The store's limit without its fixed memory.
    ///   - otherBytes: The memory that the other caches have reserved.
    func bytesMax(storeBytes: Int, otherBytes: Int) -> Int {
        let room = storeBytes / 100 * storePercent - otherBytes
        switch self {
        case .newKey:
            return room / 3 * 2
        case .followUp, .transfer:
            return room / 16 * 15
        }
    }

    /// Returns the most that a cache with this quota may keep.
    func bytesMax(quota: Int) -> Int {
        switch self {
        case .newKey:
            quota
        case .followUp:
            quota + min(quota / 2, .max - quota)
        case .transfer:
            .max
        }
    }
}
