/// The reason why a key's value was removed from the store. The raw values must fit into three bits.
package enum RemovalCause: UInt8, Hashable, Sendable, CaseIterable {
    /// The value's TTL ended.
    case expired = 1
    /// The value was evicted to make room.
    case evicted
    /// The key was removed, or its whole cache was cleared.
    case removed
    /// One of the value's tags was removed.
    case tagged
    /// The value was too large, found no room, or was older than an eviction watermark.
    case notStored
    /// A comparison with another peer showed that the value may be outdated.
    case outdated
    /// This peer gave up its copy of the slot, because the slot moved or the copy was stale.
    case released

    /// The name in metrics and in `explain`.
    package var name: String {
        switch self {
        case .expired:
            "expired"
        case .evicted:
            "evicted"
        case .removed:
            "removed"
        case .tagged:
            "removed_by_tag"
        case .notStored:
            "not_stored"
        case .outdated:
            "outdated"
        case .released:
            "slot_released"
        }
    }
}
