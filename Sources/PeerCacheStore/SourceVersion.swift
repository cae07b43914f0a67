package import PeerCacheCore
internal import Synchronization

/// The version that the data source assigned to a value or removal. Versioned caches store it big-endian in a value's first eight bytes.
/// The higher version wins regardless of stamps, so a value read from a lagging database replica cannot overwrite a newer cached entry.
package enum SourceVersion {
    package static let bytes = 8

    /// Returns the version at the start of `content`, or `nil` if the content is too short.
    package static func read(_ content: UnsafeRawBufferPointer) -> UInt64? {
        guard content.count >= bytes else { return nil }
        return UInt64(bigEndian: content.loadUnaligned(as: UInt64.self))
    }
}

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

extension Shard {
    func infoWithVersion(_ entry: EntryRef) -> EntryInfo {
        var info = entry.info
        info.sourceVersion = sourceVersion(entry)
        return info
    }

    /// Returns an entry's source version, or 0 if the cache is not versioned or the entry is a removal without a version.
    func sourceVersion(_ entry: EntryRef) -> UInt64 {
        let tagBytes = Int(entry.tagCount) * ValueTags.tagBytes
        let range = tagBytes..<tagBytes + SourceVersion.bytes
        guard shared.caches.pointee.isVersioned(entry.cache), Int(entry.contentBytes) >= range.upperBound else { return 0 }
        return withUnsafeTemporaryAllocation(byteCount: SourceVersion.bytes, alignment: 8) { buffer in
            guard let start = buffer.baseAddress else { return 0 }
            copyContent(entry, range, to: start)
            return SourceVersion.read(UnsafeRawBufferPointer(buffer)) ?? 0
        }
    }

    /// Compares a write's source version with the stored entry's version. Returns `nil` if the stamps must decide.
    ///
    /// The lower version loses, even if it has the newer stamp. But once the winner is evicted, the store can only compare stamps. It would
    /// then accept the loser if the loser arrived again. To prevent that, this method raises the eviction watermark above both stamps.
    /// - Parameter isNewStamp: Whether the stamp was just created, which means that no other peer has this write.
    mutating func compareVersions(_ request: WriteRequest, stamp: Stamp, existing: UInt32, isNewStamp: Bool) -> VersionComparison? {
        guard existing != 0 else { return nil }
        let entry = entries[existing]
        let cache = request.id.cache.value
        // A "not found" result has no version. If it replaced a versioned tombstone, older versions could be stored again.
        if case .absence = request.content, entry.state.isTombstone, sourceVersion(entry) > 0 {
            return .older
        }
        guard shared.caches.pointee.isVersioned(cache), let newVersion = SourceVersion.read(request.value) else { return nil }

        let storedVersion = sourceVersion(entry)
        let storedStamp = entry.stamp
        if newVersion < storedVersion {
            if stamp > storedStamp, !isNewStamp {
                raiseWatermark(hash: request.hash, to: stamp.successor, of: cache)
            }
            return .older
        }
        guard newVersion > storedVersion, stamp <= storedStamp else { return nil }
        guard stamp > shared.caches.pointee.watermark(cache) else { return nil }
        raiseWatermark(hash: request.hash, to: storedStamp.successor, of: cache)
        return .newer
    }
}

/// Whether a write's source version is older or newer than that of the stored entry.
enum VersionComparison {
    case older
    case newer
}
