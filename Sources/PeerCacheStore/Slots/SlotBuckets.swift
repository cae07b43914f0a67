package import PeerCacheCore

/// A subset of one slot's eight buckets. Transfers use it to skip empty buckets, because reading even an empty bucket scans an index block.
package struct SlotBuckets: Sendable {
    private var bits: UInt8 = 0

    package init() {}

    package var isEmpty: Bool { bits == 0 }

    package func contains(_ bucket: BucketIndex) -> Bool {
        bits & Self.mask(of: bucket) != 0
    }

    mutating func insert(_ bucket: BucketIndex) {
        bits |= Self.mask(of: bucket)
    }

    private static func mask(of bucket: BucketIndex) -> UInt8 {
        1 << UInt8(truncatingIfNeeded: bucket.index % BucketIndex.perSlot)
    }
}
