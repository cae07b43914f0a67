/// A part of the memory limit that a group of caches keeps when the store is full.
///
/// While a group's values fit into its share of a shard, they are not evicted to free memory. Beyond that, they compete like other values.
/// Nothing is set aside, so other caches can use what a group does not need. The shares add up to less than half of the limit, so a full
/// store still has values to evict. Each kind of state has its own share, so that a flood of one kind cannot evict another.
package enum ProtectedShare: Int, Sendable {
    case rateLimits
    case claims
    case singletons

    /// The bytes that each group uses in one shard.
    struct Usage {
        /// The vector serves as a fixed-size array, indexed by the share's raw value.
        private var bytes = SIMD4<Int>()

        subscript(share: ProtectedShare) -> Int {
            get { bytes[share.rawValue] }
            set { bytes[share.rawValue] = newValue }
        }
    }

    /// Returns the size of this share, given the memory limit in bytes.
    func bytes(of limit: Int) -> Int {
        switch self {
        case .rateLimits:
            limit / 4
        case .claims:
            limit / 8
        case .singletons:
            limit / 64
        }
    }
}
