package import PeerCacheCore
package import PeerCacheStore

/// An entry of a transfer batch. Its pointers are valid only during the call that receives it.
package struct WireEntry {
    package enum Kind: UInt32, Sendable {
        case value = 0
        case tombstone = 1
        /// The value is too large for the batch, and must be fetched individually.
        case deferred = 2
    }

    /// The entry's cache, as an index into the list of cache names. ``PayloadDecoder/transferBatch(_:_:)`` provides that list.
    package var cache: Int
    package var key: UnsafeRawBufferPointer
    package var value: UnsafeRawBufferPointer
    package var tags = ValueTags.empty
    package var stamp: Stamp
    /// The time to live, measured from the stamp, or `nil` if the entry does not expire.
    package var ttl: TimeToLive?
    package var kind: Kind
    /// The key's latest removal before this value, or zero if the sender knows of none.
    package var lastRemoval = ClockReading.zero
    /// See ``EntryInfo/isLoaded``.
    package var isLoaded = false
}

extension EntryInfo {
    /// The time to live, measured from the stamp. Passing it to ``ByteStore/apply(_:_:value:tags:stamp:ttl:kind:now:)``
    /// reproduces this entry's expiry.
    package var ttl: TimeToLive? {
        expiry?.timeLeft(at: stamp.time)
    }
}
