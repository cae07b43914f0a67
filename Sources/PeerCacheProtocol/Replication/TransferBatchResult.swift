package import PeerCacheCore
package import PeerCacheStore

/// The result of applying a transfer batch, including the work that is left for the driver.
package struct TransferBatchResult {
    /// A value that the batch only announced, because it was too large to include.
    package struct Deferred {
        package var key: OwnedKey
        /// The stamp of the announced value.
        package var stamp: Stamp
        /// The ``SourceVersion`` of the value, or zero if the cache has no source versions.
        package var version: UInt64
        /// The time to live, measured from the stamp, or `nil` for none. It is saved here because the value is fetched later, and that
        /// response has no time to live if the value has expired.
        package var ttl: TimeToLive?
        /// See ``EntryInfo/isLoaded``.
        package var isLoaded = false
    }

    /// The sender's watermark for one bucket. Raising it before the bucket's deferred values have arrived would reject those values.
    package struct PendingWatermark {
        var bucket: BucketIndex
        /// The sender's watermark for the whole bucket.
        var stamp: Stamp
        /// Returns the sender's watermark for one cache in this bucket.
        var cacheWatermarks: (CacheIndex) -> Stamp
        /// The local tombstones to discard after the watermark has been raised.
        var tombstones: [LocalEntry] = []
    }

    /// How many of the requested slots are now complete, counted from the start of the request.
    package var finishedSlotCount = 0
    /// The bucket at which the first unfinished slot continues, as a position within that slot.
    package var nextBucket = 0
    /// The size of the batch. The driver adds the size of each deferred value that it fetches.
    package var receivedBytes = 0
    /// The newer values that were too large for the batch, and must be fetched individually.
    package var deferred: [Deferred] = []
    /// The watermarks to raise with ``ByteStore/raiseWatermark(_:)`` after the deferred values have arrived.
    package var watermarks: [PendingWatermark] = []
    /// The values that lost against another group's removal, although they have the higher stamp.
    package var overruled: [OverruledValue] = []
    /// The number of entries and buckets that were rejected, because they had a stamp too far in the future or were in the wrong slot.
    package var rejectedCount = 0
}
