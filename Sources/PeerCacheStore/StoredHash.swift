internal import PeerCacheCore

/// Converts between a key's 64-bit hash and its *stored hash*. The stored hash is the upper half, and the only part that an entry keeps.
///
/// Its top bits select the key's slot and bucket, so each slot and bucket is one range of stored hashes. A cursor that walks through these
/// ranges is a `UInt64`, so that it can reach ``end``.
package enum StoredHash {
    /// The position after the last stored hash.
    static let end: UInt64 = 0x1_0000_0000
    /// The number of bits below the 14 bits that select a slot.
    private static let slotShift: UInt64 = 18
    /// The number of bits below the 17 bits that select a bucket.
    private static let bucketShift: UInt64 = 15

    @inlinable package static func of(_ hash: UInt64) -> UInt32 {
        UInt32(truncatingIfNeeded: hash &>> 32)
    }

    /// Returns a 64-bit hash that has this upper half. Its lower half is zero.
    @inlinable package static func widened(_ hash: UInt32) -> UInt64 {
        UInt64(hash) &<< 32
    }

    static func bucket(of hash: UInt32) -> BucketIndex {
        BucketIndex(hash: widened(hash))
    }

    /// Returns the index of the slot at a cursor. At ``end``, the result is `Slot.count`.
    static func slot(at cursor: UInt64) -> Int {
        Int(cursor &>> slotShift)
    }

    static func bucket(at cursor: UInt64) -> Int {
        Int(cursor &>> bucketShift)
    }

    static func first(inSlot slot: Int) -> UInt32 {
        UInt32(slot) << slotShift
    }

    static func first(inBucket bucket: Int) -> UInt64 {
        UInt64(bucket) << bucketShift
    }
}

extension KeyID {
    var storedHash: UInt32 { StoredHash.of(hash) }
}
