internal import PeerCacheCore

/// Reads and compares the ``SourceVersion`` of entries. The caller holds the shard's lock.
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
        // The version only matters if it contradicts the stamps. Even then, it cannot bring back a write from before a clear.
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
