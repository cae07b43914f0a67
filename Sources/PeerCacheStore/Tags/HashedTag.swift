/// The 64-bit hash of a tag's name, keyed with the cache's secret. Peers store and send this hash instead of the name.
package struct HashedTag: Hashable, Comparable, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    /// Stands in for a list of tags that is too long to store. It matches every tag, so any tag removal in the cache removes the value.
    package static let wildcard = HashedTag(rawValue: .max)

    package var lowerHalf: UInt32 { UInt32(truncatingIfNeeded: rawValue) }
    private var upperHalf: UInt32 { UInt32(truncatingIfNeeded: rawValue >> UInt32.bitWidth) }

    /// Whether the tag has only the lower half of its hash. An older release wrote such tags, and handoffs can keep its values in memory
    /// through any number of rolling deploys. A tag removal must still remove those values.
    package var isTruncated: Bool { upperHalf == 0 }

    /// Whether two tags have the same name. If either tag is truncated, only the lower halves of the hashes are compared.
    package func matches(_ other: HashedTag) -> Bool {
        if isTruncated || other.isTruncated {
            return lowerHalf == other.lowerHalf
        }
        return self == other
    }

    package static func < (left: HashedTag, right: HashedTag) -> Bool {
        left.rawValue < right.rawValue
    }
}
