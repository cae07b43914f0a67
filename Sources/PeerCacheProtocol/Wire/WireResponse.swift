package import PeerCacheCore

/// A response in its wire form. Its pointers are borrowed, like those of ``WireRequest``.
package struct WireResponse {
    package var id: UInt64
    package var status: ResponseStatus
    package var value = UnsafeRawBufferPointer.empty
    /// The remaining time to live, or `nil` if the entry does not expire.
    package var ttl: TimeToLive?
    package var stamp = Stamp.zero
    /// The size of a value that follows in chunks, or zero if the value is inline.
    package var chunkedBytes: UInt64 = 0
    /// A human-readable description, in UTF-8. If the status is `notOwner`, it is the name of a `RefusalReason`, or empty.
    package var message = UnsafeRawBufferPointer.empty
    /// If the status is `notOwner`, the digest of the responding peer's placement.
    package var placement: UInt64 = 0
    /// The number of the last invalidation sent before this response. Zero means that the value must not enter the near cache.
    package var nearNumber: UInt64 = 0
    /// If the status is `load`, the caller's lease to load the key. In a response to `endLease`, the lease that has ended.
    package var lease: UInt64 = 0
    /// The responding peer has replicated all its writes up to this clock reading.
    package var replicatedThrough = ClockReading.zero
    /// How long a new task waits for the responding peer's thread pool, in whole milliseconds.
    package var poolDelay = TimeSpan.zero
    /// Whether the responding peer has lost contact with its majority.
    package var isCutOff = false
    /// For how long the responding voter has found the requester sick, in whole milliseconds.
    package var sickFor = TimeSpan.zero
    /// The reason why the key was not cached when the request arrived. It is set even if a `get` then loaded the key.
    package var miss: WireMiss?
    /// The entry's source version, in caches that have them.
    package var sourceVersion: UInt64 = 0
    /// Whether the value is a stored entry that has expired.
    package var isExpired = false
    /// The value's tags.
    package var tags = UnsafeRawBufferPointer.empty

    package init(id: UInt64, status: ResponseStatus) {
        self.id = id
        self.status = status
    }
}

// MARK: Reused fields

// Released peers use some fields for several purposes. Each further meaning has an accessor here. Give new data a field of its own.
extension WireResponse {
    /// In the response to `readForUpdate`, the token of the caller's update lock, or zero if the caller holds no lock.
    package var updateLock: UInt64 {
        get { nearNumber }
        set { nearNumber = newValue }
    }

    /// In the response to `invalidateFromRegion`, whether the key may have been written in the responding peer's region too.
    package var mayConflict: Bool {
        get { nearNumber != 0 }
        set { nearNumber = newValue ? 1 : 0 }
    }

    /// In the response to a write, whether a sick peer may still use the old value in its near cache.
    package var hasLaggingReader: Bool {
        get { isCutOff }
        set { isCutOff = newValue }
    }

    /// In the response to `renewLease`, how the responding peer has voted. An unknown answer counts as no vote.
    package var renewalAnswer: RenewalAnswer {
        get { RenewalAnswer(rawValue: sourceVersion) ?? .abstains }
        set { sourceVersion = newValue.rawValue }
    }

    /// In the response to `compareEverywhere`, the schema of the responding peer's value.
    package var schema: UInt64 {
        get { sourceVersion }
        set { sourceVersion = newValue }
    }

    /// If `inspect` has found no value, how long ago the value was dropped.
    package var timeSinceRemoval: TimeSpan? {
        get { ttl?.timeSpan }
        set { ttl = newValue.map(TimeToLive.init(roundingDown:)) }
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
