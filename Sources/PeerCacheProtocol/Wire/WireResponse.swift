package import PeerCacheCore

/// A response in its wire form. Its pointers are borrowed, like those of ``WireRequest``.
package struct WireResponse {
    package var id: UInt64
    package var status: ResponseStatus
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    package var ttlMilliseconds: UInt64?
    package var stamp = Stamp.zero
    package var chunkedBytes: UInt64 = 0
    package var message = UnsafeRawBufferPointer(start: nil, count: 0)
    package var placement: UInt64 = 0
    /// The number of the last invalidation sent before this response. Zero means that the value must not enter the near cache.
    ///
    /// Two responses reuse this field. A `readForUpdate` response stores the caller's update lock token here.
    /// An `invalidateFromRegion` response stores 1 here if the key may have been written in the responding peer's region too.
    package var nearNumber: UInt64 = 0
    /// If the status is `load`, the caller's lease to load the key.
    package var lease: UInt64 = 0
    /// The responding peer has replicated all its writes up to this clock reading.
    package var replicatedThrough: UInt64 = 0
    /// The reason why the key was not cached when the request arrived. It is set even if a `get` then loaded the key. If `inspect` finds no
    /// value, two other fields add detail. `ttlMilliseconds` says how long ago the value was dropped, and `stamp` is the removal's stamp.
    package var miss: WireMiss?
    /// The entry's source version, in caches that have them.
    package var sourceVersion: UInt64 = 0
    /// Whether the value is a stored entry that has expired.
    package var isExpired = false
    /// The value's tags.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    package init(id: UInt64, status: ResponseStatus) {
        self.id = id
        self.status = status
    }
}

/// The reason for a miss. The raw values are sent on the wire, so they can be added but never changed.
package enum WireMiss: UInt32, Sendable, CaseIterable {
    case neverHeld = 1
    case expired
    case evicted
    case removed
    case removedByTag
    case undecodable
    case ownerLost
}
