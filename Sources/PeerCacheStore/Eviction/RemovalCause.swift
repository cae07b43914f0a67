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

/// The number of values that were dropped for each cause. Tombstones and cached absences do not count.
package struct RemovalCounts: Hashable, Sendable {
    private var counts = SIMD8<Int>()

    package subscript(cause: RemovalCause) -> Int { counts[Int(cause.rawValue)] }

    mutating func increment(_ cause: RemovalCause) {
        counts[Int(cause.rawValue)] &+= 1
    }

    mutating func add(_ other: RemovalCounts) {
        counts &+= other.counts
    }
}
