package import PeerCacheCore
package import PeerCacheStore

/// The result of applying a transfer batch, including the work that is left for the driver.
package struct TransferBatchResult {
    /// A value that the batch only announced, because it was too large to include.
    package struct Deferred {
        package var key: OwnedKey
        package var stamp: Stamp
        package var version: UInt64
        /// The time to live, measured from the stamp, or `nil` for none. It is saved here because the value is fetched later, and that
        /// response has no time to live if the value has expired.
        package var ttl: TimeToLive?
    }

    /// The sender's watermark for one bucket. Raising it before the bucket's deferred values have arrived would reject those values.
    package struct PendingWatermark {
        var bucket: BucketIndex
        var stamp: Stamp
        var cacheWatermarks: (CacheIndex) -> Stamp
        /// The local tombstones to discard after the watermark has been raised.
        var tombstones: [LocalEntry] = []
    }

    /// The number of requested slots that are finished.
    package var slots = 0
    /// The first bucket that is still missing from the next slot.
    package var next = 0
    package var bytes = 0
    /// The newer values that were too large for the batch, and must be fetched individually.
    package var deferred: [Deferred] = []
    /// The watermarks to raise with ``ByteStore/raiseWatermark(_:)`` after the deferred values have arrived.
    package var watermarks: [PendingWatermark] = []
    /// The number of entries and buckets that were rejected, because they had a stamp too far in the future or were in the wrong slot.
    package var refused = 0
}
