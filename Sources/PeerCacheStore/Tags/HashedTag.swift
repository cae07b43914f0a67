/// The 64-bit hash of a tag's name, keyed with the cache's secret. Peers store and send this hash instead of the name.
package struct HashedTag: Hashable, Comparable, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    /// Stands in for a list of tags that is too long to store. It matches every tag, so any tag removal in the cache removes the value.
    package static let wildcard = HashedTag(rawValue: .max)

    package static func < (left: HashedTag, right: HashedTag) -> Bool {
        left.rawValue < right.rawValue
    }
}
