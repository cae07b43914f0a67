package import PeerCacheCore
package import PeerCacheStore
internal import Synchronization

/// The tags of a near-cache entry. Removing a tag does not search for the entries that have it. Instead, each hit checks the entry's tags
/// against the peer's ``TagRemovalLog``. The result is cached until the log changes, so only the first hit after a removal takes a lock.
package final class NearTags: Sendable {
    private let tags: ValueTags
    private let cache: CacheIndex
    private let clock: ClockReading
    private let log: TagRemovalLog
    /// The latest version of the removal log at which this entry was found to be valid.
    private let checkedVersion: Atomic<UInt64>

    /// Returns nil if one of the tags has already been removed.
    package init?(_ tags: ValueTags, in cache: CacheIndex, stamp: Stamp, log: TagRemovalLog) {
        let version = log.version
        if log.isRemoved(tags, in: cache, clock: stamp.clock) {
            return nil
        }
        self.tags = tags
        self.cache = cache
        self.clock = stamp.clock
        self.log = log
        checkedVersion = Atomic(version.rawValue)
    }

    /// Whether the entry may still be used.
    @inline(never)
    package func isCurrent() -> Bool {
        let version = log.version
        let checked = TagRemovalLog.Version(rawValue: checkedVersion.load(ordering: .relaxed))
        if version == checked {
            return true
        }
        // Call `isComplete` last, because the log may discard a matching record while `isRemoved` runs.
        if log.isRemoved(tags, in: cache, clock: clock) {
            return false
        }
        guard log.isComplete(since: checked) || clock > log.discardedClock(in: cache) else { return false }
        checkedVersion.store(version.rawValue, ordering: .relaxed)
        return true
    }
}
