import PeerCacheNearCache
import PeerCacheCore
import Synchronization

/// An object to cache in tests. It counts its live instances, so that tests can detect leaks and double releases.
final class Tracked: Sendable {
    final class Count: Sendable {
        let liveCount = Atomic<Int>(0)
        var value: Int { liveCount.load(ordering: .relaxed) }
    }

    let value: Int
    private let count: Count?

    init(_ value: Int, _ count: Count? = nil) {
        self.value = value
        self.count = count
        count?.liveCount.add(1, ordering: .relaxed)
    }

    deinit {
        count?.liveCount.subtract(1, ordering: .relaxed)
    }
}

/// Wraps a `NearStore` for tests, with strings as keys and plain numbers as stamps and times.
struct NearFixture {
    let store: NearStore
    var cache: UInt16 = 1

    init(entries: Int = 1000, cost: Int = 1 << 20, shards: Int = 16) {
        store = NearStore(limits: .init(entriesMax: entries, costMax: cost), shards: shards)
    }

    static func hash(_ key: String) -> UInt64 {
        publicHash(key, seed: 7)
    }

    @discardableResult
    func insert(
        _ key: String,
        _ value: Int = 0,
        stamp: UInt64 = 1,
        bytes: Int = 10,
        expires: Int64 = .max,
        deadline: Int64? = nil,
        now: Int64 = 0,
        count: Tracked.Count? = nil,
        hash: UInt64? = nil,
        token: NearStore.Token? = nil,
        isWrite: Bool = false
    ) -> NearStore.Insertion {
        Array(key.utf8).withUnsafeBytes {
            store.insert(
                Tracked(value, count),
                hash: hash ?? Self.hash(key),
                cache: cache,
                key: $0,
                encodedBytes: bytes,
                stamp: Stamp(clock: ClockReading(rawValue: stamp), origin: 1),
                expires: MonotonicTime(milliseconds: expires),
                deadline: deadline.map(MonotonicTime.init(milliseconds:)),
                now: MonotonicTime(milliseconds: now),
                token: token,
                isWrite: isWrite
            )
        }
    }

    func get(_ key: String, now: Int64 = 0, hash: UInt64? = nil) -> Int? {
        let object = Array(key.utf8).withUnsafeBytes {
            store.object(hash: hash ?? Self.hash(key), cache: cache, key: $0, now: MonotonicTime(milliseconds: now))
        }
        return (object as? Tracked)?.value
    }

    @discardableResult
    func invalidate(_ key: String, upTo stamp: UInt64, hash: UInt64? = nil) -> Bool {
        Array(key.utf8).withUnsafeBytes {
            store.invalidate(
                hash: hash ?? Self.hash(key),
                cache: cache,
                key: $0,
                upTo: Stamp(clock: ClockReading(rawValue: stamp), origin: 1)
            )
        }
    }
}

extension NearStore {
    /// Sweeps the store, and discards the entries that it suspends. Returns the number of removed entries.
    @discardableResult
    func sweep(now: MonotonicTime, entriesMax: Int) -> Int {
        var discarded = 0
        let dropped = sweep(now: now, entriesMax: entriesMax) { entry in
            discard(entry)
            discarded += 1
        }
        return dropped + discarded
    }
}
