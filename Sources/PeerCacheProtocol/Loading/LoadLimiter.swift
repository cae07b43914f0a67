/// Limits the number of concurrent loads in a `getMany`. If a busy peer rejects a load, the key is retried after another load finishes.
/// Keys are identified by their index in the caller's list.
package struct LoadLimiter: Sendable {
    /// The number of keys that one `getMany` loads concurrently at each owner. It is enough to fill a database's connection pool, and small
    /// enough that no load reaches its `loadTimeout` while waiting for a connection.
    package static let maxConcurrency = 64

    private let keyCount: Int
    private let maxConcurrency: Int
    /// The first key that has not been started yet.
    private var nextKey = 0
    /// The keys to retry, after all other keys have been started.
    private var rejectedKeys: [Int] = []
    /// The current limit. It drops when a load is rejected, and rises by one with each load that finishes.
    private var concurrency: Int
    private var runningCount = 0

    /// - Parameter batch: The number of keys per call of the loader. If it takes several, all keys of a request may load at once.
    package init(count: Int, batch: Int = 1) {
        keyCount = count
        maxConcurrency = batch > 1 ? WireLimits.keysMax : Self.maxConcurrency
        concurrency = maxConcurrency
    }

    /// Returns the next key to load, or `nil` if none can start until a running load finishes.
    package mutating func start() -> Int? {
        guard runningCount < concurrency, remainingCount > 0 else { return nil }
        runningCount += 1
        guard nextKey < keyCount else { return rejectedKeys.removeLast() }
        let key = nextKey
        nextKey += 1
        return key
    }

    /// Records that a load has finished.
    package mutating func ended() {
        runningCount -= 1
        concurrency = min(maxConcurrency, concurrency + 1)
    }

    /// Records that a load was rejected. No further load starts until a running one finishes.
    package mutating func ended(refused key: Int) {
        runningCount -= 1
        concurrency = runningCount
        rejectedKeys.append(key)
    }

    /// The number of keys that are neither loaded nor loading.
    package var remainingCount: Int { keyCount - nextKey + rejectedKeys.count }
}
