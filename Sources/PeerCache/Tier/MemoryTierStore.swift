internal import PeerCacheCore
internal import PeerCacheTransport

/// An in-memory ``TierStore`` that serves as an example and a test double. Several peers can share one. It never evicts entries.
public final class MemoryTierStore: TierStore {
    private struct Item {
        var value: [UInt8]
        var expiresAt: MonotonicTime?
    }

    private let items = Lock<[[UInt8]: Item]>([:])

    /// Creates an empty store.
    public init() {}

    /// Always returns the same dataset ID, because this store never loses a write.
    public func connect() async throws -> String {
        "memory"
    }

    /// Returns the newest value of each key. The result is nil for a key that is missing or has expired.
    public func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        let now = ClusterClock.monotonicNow
        return items.withLock { items in
            keys.map { key in
                guard let item = items[key] else { return nil }
                if let expiresAt = item.expiresAt, expiresAt <= now {
                    return nil
                }
                return item.value
            }
        }
    }

    /// Stores each entry unless its key already has a higher version, and returns whether each was stored.
    public func write(_ entries: [TierEntry]) async throws -> [Bool] {
        let now = ClusterClock.monotonicNow
        return items.withLock { items in
            entries.map { entry in
                if let old = items[entry.key], TierEntry.version(of: old.value) > entry.version {
                    return false
                }
                items[entry.key] = Item(value: entry.value, expiresAt: entry.lifetime.map { now + TimeSpan($0) })
                return true
            }
        }
    }

    /// The number of entries, including removals and expired entries.
    public var count: Int { items.withLock { $0.count } }
}
