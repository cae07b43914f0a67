/// The tags that stand for the inputs of a derived value. Key hashes and tag hashes include their cache's secret, so these tags identify
/// an input in any dependent cache.
extension HashedTag {
    /// Every change to any input removes this tag. A value gets it if its inputs are unknown or too many to list.
    static let anyInput = HashedTag(rawValue: .max - 1)

    /// Marks a value that has an input with a TTL. This tag is never removed.
    static let expiringInput = HashedTag(rawValue: .max - 2)

    /// Marks a load's result as an ``Amendment``. This tag is never removed.
    static let amendment = HashedTag(rawValue: .max - 3)

    /// An arbitrary constant that distinguishes a cache's tag from the tag with the empty name.
    private static let cacheTagMask: UInt64 = 0x9E37_79B9_7F4A_7C15

    /// The bits are inverted to distinguish a key from a tag that has the same name.
    static func input(keyHash: UInt64) -> HashedTag {
        HashedTag(rawValue: ~keyHash)
    }

    /// The tag of all values that were derived from `cache`.
    static func input(_ cache: CacheDescriptor) -> HashedTag {
        HashedTag(rawValue: cache.hash([]) ^ cacheTagMask)
    }

    /// The tag of values that were derived from a missing key of `cache`. A miss reveals no tags, so any tag removal may concern it.
    static func absence(_ cache: CacheDescriptor) -> HashedTag {
        HashedTag(rawValue: input(cache).rawValue ^ 1)
    }
}
