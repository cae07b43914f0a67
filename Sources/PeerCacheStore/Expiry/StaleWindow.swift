package import PeerCacheCore
internal import Synchronization

/// Support for serving stale values, and for caching that a key has no value.
///
/// A cache's *stale window* is how long its values are kept after their TTL. To save memory, an entry stores only one expiry time, which is
/// the end of the stale window. A caller that wants only fresh values passes the current time plus the stale window as `now`.
extension ByteStore {
    /// Sets how long the cache's values are kept after their TTL has ended. Call this before the first write.
    package func setStaleWindow(_ cache: CacheIndex, to window: TickSpan) {
        shared.caches.pointee.state(cache.value)?.pointee.staleWindow.store(window, ordering: .relaxed)
    }

    package func staleWindow(of cache: CacheIndex) -> TickSpan {
        shared.caches.pointee.state(cache.value)?.pointee.staleWindow.load(ordering: .relaxed) ?? .zero
    }

    /// Records that the loader found no value. `stamp` is the time at which the load began. A later write replaces this entry, but a load
    /// that began earlier does not. The entry is evicted like a value, so that "not found" results cannot displace tombstones.
    package func applyAbsence(
        _ id: KeyID,
        _ key: RawSpan,
        tags: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        stamp: Stamp,
        ttl: Duration,
        now: Tick
    ) -> WriteResult {
        key.withUnsafeBytes { key in
            let request = WriteRequest(id: id, key: key, content: .absence(ttl: ttl), tags: tags, now: now)
            return write(request, stamp: stamp).result
        }
    }
}

extension EntryInfo {
    /// Returns a copy whose expiry is the end of the TTL, without the stale window.
    package func withoutStaleWindow(_ window: TickSpan) -> EntryInfo {
        guard window > .zero, !isTombstone, let expiry else { return self }
        var info = self
        info.expiry = expiry.earlier(by: window)
        return info
    }
}
