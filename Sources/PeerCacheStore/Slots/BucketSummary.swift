package import PeerCacheCore

/// The digest and eviction watermark of a bucket, which replicas exchange to find differences. It takes 52 bytes on the wire.
package struct BucketSummary: Hashable, Sendable {
    /// The maximum number of summaries in one request.
    package static let countMax = 512
    /// The number of 32-bit words in an encoded digest: one checksum for each recent time unit, the newest unit, and the older checksum.
    package static let words = BucketDigest.units + 2

    package var index: BucketIndex
    package var watermark: Stamp
    package var digest: BucketDigest

    package init(index: BucketIndex, watermark: Stamp, digest: BucketDigest) {
        self.index = index
        self.watermark = watermark
        self.digest = digest
    }

    /// Returns whether two replicas have different entries in this bucket. Each replica may have evicted any entry up to its own watermark,
    /// so only the time units after the higher of the two watermarks are compared. As a result, replicas that evict often compare only
    /// their recent writes.
    package func differs(from other: BucketSummary) -> Bool {
        let newest = max(digest.newestUnit, other.digest.newestUnit)
        let local = digest.advanced(to: newest)
        let others = other.digest.advanced(to: newest)
        let highest = max(watermark, other.watermark)
        // The checksum of the older entries is only comparable if neither replica has dropped anything.
        if highest == .zero, local.older != others.older {
            return true
        }

        let firstComparedUnit = highest == .zero ? 0 : UInt64(BucketDigest.unit(highest)) + 1
        for age in 0..<UInt32(BucketDigest.units) {
            guard age <= newest, UInt64(newest - age) >= firstComparedUnit else { break }
            let position = Int((newest - age) % UInt32(BucketDigest.units))
            if local.cells[position] != others.cells[position] {
                return true
            }
        }
        return false
    }
}
