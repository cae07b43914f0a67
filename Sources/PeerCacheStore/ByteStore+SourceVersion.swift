package import PeerCacheCore
internal import Synchronization

/// Supports caches whose values begin with a ``SourceVersion``.
extension ByteStore {
    package func isVersioned(_ cache: CacheIndex) -> Bool {
        shared.caches.pointee.isVersioned(cache.value)
    }

    /// Declares that the cache's values begin with a ``SourceVersion``. Call this before the first write.
    package func setVersioned(_ cache: CacheIndex) {
        shared.caches.pointee.state(cache.value)?.pointee.isVersioned.store(true, ordering: .relaxed)
    }

    /// Like ``entryInfo(_:_:)``, but also reads the entry's source version.
    package func entryInfoWithVersion(_ id: KeyID, _ key: RawSpan) -> EntryInfo? {
        withShard(of: id, key) { shard, key in
            guard let entry = shard.storedEntry(id, key) else { return nil }
            return shard.infoWithVersion(entry)
        }
    }

    /// Returns the source version of content that another peer sent, or 0 if the cache is not versioned.
    package func sourceVersion(_ content: UnsafeRawBufferPointer, _ cache: CacheIndex) -> UInt64 {
        guard isVersioned(cache) else { return 0 }
        return SourceVersion.read(content) ?? 0
    }

    /// Returns whether another replica's entry would replace the local one. Returns `false` if the store does not hold the slot.
    package func wouldAccept(_ id: KeyID, _ key: RawSpan, stamp: Stamp, version: UInt64) -> Bool {
        guard isStored(id.slot) else { return false }
        guard let stored = entryInfoWithVersion(id, key) else {
            return latestKnownStamp(id, key) < stamp
        }
        if version != stored.sourceVersion {
            return version > stored.sourceVersion
        }
        return stamp > stored.stamp
    }
}
