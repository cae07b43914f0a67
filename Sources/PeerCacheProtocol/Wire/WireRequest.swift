package import PeerCacheCore

/// A request in its wire form. Its pointers are valid only during the call that receives it, and must not be stored.
package struct WireRequest {
    package var id: UInt64 = 0
    package var kind: RequestKind
    package var deadlineMilliseconds: UInt32 = 0
    package var cache: UnsafeRawBufferPointer
    package var fingerprint: UInt32 = 0
    package var key = UnsafeRawBufferPointer(start: nil, count: 0)
    package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The time to live, or `nil` if the entry does not expire.
    package var ttlMilliseconds: UInt64?
    /// In a `set`, `remove` or `compareAndSet` request, this is the caller's clock reading when it sent the request.
    package var stamp = Stamp.zero
    /// In a `compareAndSet`, `invalidateFromRegion` or `validate` request, the stamp that the receiver compares with the key's stamp. In a `set`, `remove` or
    /// `writeMany` request, the start time of the caller's last unanswered write. If that older write still arrives, the owner rejects it.
    package var expectedStamp = Stamp.zero
    package var flags = RequestFlags.none
    /// The size of a value that follows in chunks, or zero if the value is inline.
    package var chunkedBytes: UInt64 = 0
    /// The digest of the sender's placement.
    package var placement: UInt64 = 0

    /// The update lock token. `readForUpdate` returns it, and `compareAndSet` sends it back. It is stored in `placement`.
    package var updateLock: UInt64 {
        get { placement }
        set { placement = newValue }
    }

    /// In an `invalidateFromRegion` request, the digest of the value that the receiver may keep. It is stored in the `placement` field.
    package var digest: UInt64 {
        get { placement }
        set { placement = newValue }
    }

    /// In a `writeMany` request, the jitter that shortens each value's time to live. It is stored in the `placement` field.
    package var jitter: Jitter {
        get { Jitter(scaledFraction: placement) }
        set { placement = newValue.scaledFraction }
    }

    /// In an `endLease` request, the lease under which the caller loaded the key.
    package var lease: UInt64 = 0
    /// The quorum sizes of a strict cache (``QuorumSizes/code``), or zero for other caches.
    package var quorumCode: UInt32 = 0
    /// The caller's trace context, as a sequence of null-terminated names and values.
    package var trace = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The value's tags (``ValueTags/bytes``). If there are any, the request has a value even if the `tombstone` flag is set.
    package var tags = UnsafeRawBufferPointer(start: nil, count: 0)

    /// The time at which the caller stops waiting, in milliseconds since 1970 on the caller's clock. `UInt64.max` means no limit.
    ///
    /// Callers give up on an unresponsive owner before their deadline. They wait until the deadline only if the value is sent in chunks.
    package var limitMilliseconds: UInt64 {
        guard deadlineMilliseconds > 0, stamp.clock > 0 else { return .max }
        let deadline = UInt64(deadlineMilliseconds)
        return stamp.milliseconds + (value.count > WireLimits.chunkBytes ? deadline : min(deadline, WireLimits.unresponsiveMilliseconds))
    }

    package init(kind: RequestKind, cache: UnsafeRawBufferPointer) {
        self.kind = kind
        self.cache = cache
    }
}
