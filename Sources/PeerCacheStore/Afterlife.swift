package import PeerCacheCore
internal import Synchronization

/// Values that are held after their time to live, and the knowledge that there is none.
///
/// What a cache holds has one expiry: the end of its time to live and of the cache's *afterlife*. A value is fresh while more than the afterlife
/// is left, so entries are no larger. Whoever wants fresh values only asks the store with a `now` that is later by the afterlife.
extension ByteStore {
    /// From now on values of this cache are held for so many ticks after their time to live: call it before the first write.
    package func setAfterlife(_ cache: CacheIndex, ticks: UInt32) {
        shared.caches.pointee.cell(cache.value)?.pointee.afterlife.store(ticks, ordering: .relaxed)
    }

    package func afterlife(of cache: CacheIndex) -> UInt32 {
        shared.caches.pointee.cell(cache.value)?.pointee.afterlife.load(ordering: .relaxed) ?? 0
    }

    /// Stores that the loader found no value, under the stamp of its lease: any newer write replaces it, and no older load does. It lies among the
    /// values, so however many there are, they do not displace what was removed.
    package func applyAbsence(_ id: KeyID, _ key: RawSpan, stamp: Stamp, ttl: Duration, now: Tick) -> WriteResult {
        key.withUnsafeBytes { key in
            write(WriteRequest(id: id, key: key, content: .absence(ttl: ttl), now: now), stamp: stamp) { _ in stamp }.0
        }
    }
}

extension EntryInfo {
    /// The same with the end of its time to live as the expiry.
    package func fresh(_ afterlife: UInt32) -> EntryInfo {
        guard afterlife > 0, !isTombstone, let expiry else { return self }
        var info = self
        info.expiry = expiry.earlier(by: afterlife)
        return info
    }
}
