internal import PeerCacheCore
internal import PeerCacheTransport

/// A ``TierStore`` in the memory of this process: an example, and a stand-in for tests. Several peers can share it. It keeps everything.
public final class MemoryTierStore: TierStore {
    private struct Item {
        var value: [UInt8]
        /// Nil: it does not end.
        var end: Duration?
    }
    private let items = Lock<[[UInt8]: Item]>([:])

    /// An empty store.
    public init() {}

    /// It loses nothing, so its state needs no second name.
    public func connect() async throws -> String { "memory" }

    /// The newest value of each key.
    public func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        let now = Duration.nanoseconds(ClusterClock.monotonicNanoseconds)
        return items.withLock { items in
            keys.map { key in
                guard let item = items[key], item.end.map({ $0 > now }) ?? true else { return nil }
                return item.value
            }
        }
    }

    /// Stores what is not older than what is there.
    public func write(_ entries: [TierEntry]) async throws -> [Bool] {
        let now = Duration.nanoseconds(ClusterClock.monotonicNanoseconds)
        return items.withLock { items in
            entries.map { entry in
                if let old = items[entry.key], TierEntry.version(of: old.value) > entry.version { return false }
                items[entry.key] = Item(value: entry.value, end: entry.lifetime.map { now + $0 })
                return true
            }
        }
    }

    /// Entries, removals and what has ended included.
    public var count: Int { items.withLock { $0.count } }
}
