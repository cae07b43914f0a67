package import PeerCacheCore

/// A request for a transfer batch of some slots.
package struct PullRequest: Hashable, Sendable {
    /// A cache whose entries the requester would discard, in some or all of the requested slots.
    package struct SkippedCache: Hashable, Sendable {
        package var name: [UInt8]
        /// A bitmap of positions in ``PullRequest/slots``.
        package var positions: UInt64

        package init(name: [UInt8], positions: UInt64) {
            self.name = name
            self.positions = positions
        }
    }

    package static let slotsMax = 64
    /// Bounds the size of a request. The entries of any further caches are sent and discarded.
    package static let skippedMax = 128

    package var slots: [Slot]
    /// The bucket at which to start in the first slot, in `0...7`.
    package var bucket: Int
    /// Whether only that one bucket is requested.
    package var isBucketOnly: Bool
    /// The ``HeldEntries/checksums`` of the first requested buckets. If there are any, the batch ends at the latest where they do.
    package var checksums: [UInt64] = []
    package var skipped: [SkippedCache] = []
    /// Whether the batch merges two groups' copies, so that its sender must first apply the removals that it has missed.
    package var isMerge = false

    package init(slots: [Slot], bucket: Int, isBucketOnly: Bool = false) {
        self.slots = slots
        self.bucket = bucket
        self.isBucketOnly = isBucketOnly
    }
}

extension PullRequest {
    /// Requests a single bucket, for a repair.
    package init(only bucket: BucketIndex) {
        self.init(slots: [Slot(containing: bucket)], bucket: bucket.index % BucketIndex.perSlot, isBucketOnly: true)
    }

    /// Returns a request that also skips the named caches in every slot, as far as ``skippedMax`` allows.
    package func skipping(_ names: [[UInt8]]) -> PullRequest {
        var request = self
        for name in names where request.skipped.count < Self.skippedMax {
            request.skipped.append(SkippedCache(name: name, positions: .max))
        }
        return request
    }
}
