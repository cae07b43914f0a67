package import PeerCacheCore

/// Identifies a registered cache within one store. It is never sent to other peers, because each store assigns its own indices.
package struct CacheIndex: Hashable, Sendable {
    /// The index, which is less than ``CacheTable/cachesMax``.
    package var value: UInt16

    package init(_ value: UInt16) {
        self.value = value
    }
}

/// Locates a key by its cache and its 64-bit hash. The hash is keyed with the cache's secret. Lookups also compare the key's bytes.
package struct KeyID: Hashable, Sendable {
    package var hash: UInt64
    package var cache: CacheIndex

    package init(hash: UInt64, cache: CacheIndex) {
        self.hash = hash
        self.cache = cache
    }

    package var slot: Slot { Slot(hash: hash) }
    package var bucket: BucketIndex { BucketIndex(hash: hash) }
}

/// The metadata of a stored entry, which reads return along with the value.
package struct EntryInfo: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case value
        case removal
        /// The loader found no value.
        case absence
    }

    package var stamp: Stamp
    /// When the entry expires, or `nil` if it never does. A tombstone always has an expiry. See ``withoutStaleWindow(_:)``.
    package var expiry: Tick?
    /// The length of the value without its tags, or 0 for a tombstone.
    package var valueBytes: Int
    package var kind: Kind
    package var tagCount: UInt8 = 0
    /// Whether the value came from a loader or the tier, so that it can be fetched again.
    package var isLoaded = false
    /// The entry's ``SourceVersion``, or 0 if it was not requested or the cache is not versioned.
    package var sourceVersion: UInt64 = 0

    /// Whether the entry has no value, because the key was removed or the loader found nothing.
    package var isTombstone: Bool { kind != .value }
    package var isAbsence: Bool { kind == .absence }
}

/// The result of ``ByteStore/copy(_:_:into:now:withTags:)``.
package enum ReadResult: Hashable, Sendable {
    /// The value's bytes are at the start of the destination.
    case hit(EntryInfo)
    /// The value is longer than the destination, so nothing was copied.
    case tooSmall(EntryInfo)
    /// The key is missing, removed, expired or cleared.
    case miss
}

/// Whether a caller wrote a value (`explicit`) or a loader produced it (`fill`). TinyLFU may reject a loaded value, but LRU never does.
package enum WriteKind: Hashable, Sendable {
    case explicit
    case fill
    /// A loaded value from a transfer. It is admitted like an explicit write, because this store has not seen its reads.
    case transferredFill
}

/// The outcome of a write or a removal in the store.
package enum WriteResult: Hashable, Sendable {
    /// The write was stored, either by this call or by an earlier one.
    case stored
    /// The store has a newer write, and is unchanged.
    case superseded
    /// The write was older than a watermark or did not fit. The key now has no entry, and the store rejects older writes of the key.
    case discarded
    /// The store does not hold the slot or does not know the cache, and is unchanged.
    case notReplica
    /// The caller declined to create a stamp, and the store is unchanged.
    case aborted
    /// There is no room for a kept value that had no stamp yet (see ``Retention``). The key is unchanged.
    case full(MemoryLimit)
}
