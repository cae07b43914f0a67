/// A queue of the changed keys and cleared caches that must be sent to the tier or to another region. It holds no values and does no I/O.
package struct Outbox: Sendable {
    package typealias Waiter = @Sendable () -> Void

    /// A key that was written or removed.
    package struct Change: Sendable {
        package let key: OwnedKey
        package let hash: UInt64
        package var stamp: Stamp
        /// The latest queued change that makes the key's earlier versions invalid even if no value can be sent, such as a removal.
        package var invalidatedAt: Stamp?
        /// Whether one of the queued changes is a removal.
        package var includesRemoval = false

        package var hashedKey: HashedKey { HashedKey(bytes: key.bytes, hash: hash) }
    }

    /// A cache that was cleared. All of its entries up to this stamp are invalid.
    package struct Clear: Sendable {
        package let cache: CacheIndex
        package var stamp: Stamp
    }

    /// The items that are sent together.
    package struct Batch: Sendable {
        package var clears: [Clear] = []
        package var changes: [Change] = []

        package init(clears: [Clear] = [], changes: [Change] = []) {
            self.clears = clears
            self.changes = changes
        }

        package var isEmpty: Bool { clears.isEmpty && changes.isEmpty }

        package var oldest: Stamp? { changes.map(\.stamp).min() }

        package var buckets: BucketSet { BucketSet(changes.map { BucketIndex(hash: $0.hash) }) }

        package func without(_ others: Batch?) -> Batch {
            guard let others, !others.isEmpty else { return self }
            let keys = Set(others.changes.map(\.key))
            let caches = Set(others.clears.map(\.cache))  // Used only for lookups.
            return Batch(clears: clears.filter { !caches.contains($0.cache) }, changes: changes.filter { !keys.contains($0.key) })
        }
    }

    /// A change or a clear that has not been acknowledged yet, with its progress.
    private struct Pending<Value: Sendable>: Sendable {
        var value: Value
        var isInFlight = false
        /// Whether the key is in the unsent part of `queue`.
        var isQueued = false
        /// The number of writes that are stamped but not stored yet. The key waits for them, so that the tier gets the new value.
        var unfinishedWrites = 0
        var waiters: [Waiter] = []
        /// The number of waiters that were registered before the latest send began. That send includes their changes.
        var sentWaiterCount = 0

        mutating func beginSend() {
            isInFlight = true
            sentWaiterCount = waiters.count
        }

        /// Ends an acknowledged send of an item that has changed again, and returns the waiters whose changes it included.
        mutating func endSend() -> [Waiter] {
            isInFlight = false
            let sent = Array(waiters.prefix(sentWaiterCount))
            waiters.removeFirst(sent.count)
            return sent
        }

        mutating func removeWaiters() {
            waiters = []
            sentWaiterCount = 0
        }
    }

    private var changes: [OwnedKey: Pending<Change>] = [:]
    private var clears: [CacheIndex: Pending<Clear>] = [:]
    /// The keys to send, starting at index `firstUnsentIndex`. Each key appears there at most once, so `bytesMax` also bounds the queue.
    private var queue: [OwnedKey] = []
    private var firstUnsentIndex = 0
    private let bytesMax: Int
    private var usedBytes = 0
    /// The highest stamp of any key that was queued. After an overflow, a clear up to this stamp covers all dropped keys.
    private var highestStamp = Stamp.zero
    /// The caches whose values cannot be loaded again. An overflow clears them only if clearing the others frees too little.
    package var protectedCaches: Set<CacheIndex> = []
    /// The number of calls of ``releaseWaiters()``. If it has not changed during a wait, the waiter's change was acknowledged.
    package private(set) var releaseCount = 0

    /// The estimated bookkeeping bytes for one queued key. They count against the memory limit, in addition to the key's own bytes.
    private static let bookkeepingBytesPerKey = 192
    /// An empty queue keeps its storage if it has room for at most this many keys.
    private static let idleCapacityMax = 4096
    /// The most keys in one batch.
    package static let batchMax = 128

    /// - Parameter bytesMax: The memory limit for queued keys. If it is exceeded, the outbox drops the keys and queues a clear of their
    ///   caches instead.
    package init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    package var count: Int { changes.count + clears.count }
    /// The number of items whose loss would leave invalidated values in the destination. This is O(changes).
    package var invalidationCount: Int { clears.count + changes.values.count { $0.value.includesRemoval } }
    package var isEmpty: Bool { changes.isEmpty && clears.isEmpty }

    /// The length of the send queue, including the keys that were sent but not freed yet. Tests check that it stays bounded.
    var queueLength: Int { queue.count }

    /// The stamp of the oldest pending item, or `nil` if there is none. Only the latest change to each key counts. This is O(changes).
    package var oldest: Stamp? {
        let changeStamps = changes.values.map(\.value.stamp)
        let clearStamps = clears.values.map(\.value.stamp)
        return (changeStamps + clearStamps).min()
    }

    /// The buckets that have pending changes, or all buckets if a clear is pending. This is O(changes).
    package var buckets: BucketSet {
        guard clears.isEmpty else { return .all }
        return BucketSet(changes.values.map { BucketIndex(hash: $0.value.hash) })
    }

    /// Returns whether a change to the key, or a clear of its cache, is pending.
    package func covers(_ key: OwnedKey) -> Bool {
        hasPendingClear(of: key.cache) || changes[key] != nil
    }

    package func hasPendingClear(of cache: CacheIndex) -> Bool {
        clears[cache] != nil
    }

    /// The number of bytes that a queued key counts against the memory limit.
    private static func byteCount(of key: OwnedKey) -> Int {
        key.bytes.count + bookkeepingBytesPerKey
    }

    // MARK: Queuing

    /// Queues a changed key.
    /// - Parameter isInProgress: Whether the write is not visible yet. If so, the key is not sent until ``stored(_:)`` is called.
    /// - Returns: `false` if the queue overflowed, in which case the affected caches will be cleared instead.
    @discardableResult
    package mutating func enqueue(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp, isInProgress: Bool = false) -> Bool {
        highestStamp = max(highestStamp, stamp)
        if let pending = changes[key] {
            changes[key]?.value.stamp = max(pending.value.stamp, stamp)
            if isInProgress {
                changes[key]?.unfinishedWrites += 1
            }
            return true
        }
        changes[key] = Pending(value: Change(key: key, hash: hash, stamp: stamp), unfinishedWrites: isInProgress ? 1 : 0)
        schedule(key)
        usedBytes += Self.byteCount(of: key)
        guard usedBytes > bytesMax else { return true }
        let changedCaches = Set(changes.keys.map(\.cache))
        for cache in changedCaches.subtracting(protectedCaches) {
            clear(cache, upTo: highestStamp)
        }
        // Free at least half of the queue, so that overflows stay rare.
        if usedBytes > bytesMax / 2 {
            for cache in changedCaches.intersection(protectedCaches) {
                clear(cache, upTo: highestStamp)
            }
        }
        return false
    }

    /// Raises the ``Change/invalidatedAt`` of a key that has just been queued.
    package mutating func recordInvalidation(of key: OwnedKey, at stamp: Stamp) {
        let previous = changes[key]?.value.invalidatedAt ?? Stamp.zero
        changes[key]?.value.invalidatedAt = max(previous, stamp)
    }

    /// Makes a key that has just been queued count toward ``invalidationCount``.
    package mutating func recordRemoval(of key: OwnedKey) {
        changes[key]?.value.includesRemoval = true
    }

    /// Reports that a write queued with `isInProgress` has become visible or was abandoned, so that its key can be sent.
    package mutating func stored(_ key: OwnedKey) {
        guard let pending = changes[key], pending.unfinishedWrites > 0 else { return }
        changes[key]?.unfinishedWrites -= 1
        // `pending` is a copy from before the decrement, so a count of one means that this was the last unfinished write.
        if pending.unfinishedWrites == 1, !pending.isInFlight {
            schedule(key)
        }
    }

    /// Appends a pending key to the queue, unless it is already waiting there.
    private mutating func schedule(_ key: OwnedKey) {
        guard changes[key]?.isQueued == false else { return }
        changes[key]?.isQueued = true
        queue.append(key)
    }

    /// Queues a clear, which invalidates all of a cache's entries up to `stamp`.
    /// - Parameter keepsChanges: Whether to keep the cache's queued keys. By default, the keys that the clear covers are dropped.
    package mutating func clear(_ cache: CacheIndex, upTo stamp: Stamp, keepsChanges: Bool = false) {
        if let pending = clears[cache] {
            clears[cache]?.value.stamp = max(pending.value.stamp, stamp)
        } else {
            clears[cache] = Pending(value: Clear(cache: cache, stamp: stamp))
        }
        if keepsChanges {
            return
        }
        for (key, pending) in changes where key.cache == cache {
            guard pending.value.stamp <= stamp, !pending.isInFlight else { continue }
            usedBytes -= Self.byteCount(of: key)
            changes[key] = nil
            clears[cache]?.waiters += pending.waiters
        }
        queue = queue[firstUnsentIndex...].filter { changes[$0] != nil }
        firstUnsentIndex = 0
    }

    /// Registers a waiter to be called when the key's changes so far are acknowledged. Returns `false` if none is pending.
    package mutating func wait(for key: OwnedKey, _ waiter: @escaping Waiter) -> Bool {
        // A pending clear of the cache may have replaced the key's change.
        guard changes[key] != nil else {
            return wait(for: key.cache, waiter)
        }
        changes[key]?.waiters.append(waiter)
        return true
    }

    /// Registers a waiter to be called when the clear of a cache is acknowledged. Returns `false` if none is pending.
    package mutating func wait(for cache: CacheIndex, _ waiter: @escaping Waiter) -> Bool {
        guard clears[cache] != nil else { return false }
        clears[cache]?.waiters.append(waiter)
        return true
    }

    // MARK: Sending

    /// Returns the next batch to send. Clears are sent first, in a separate batch, so that they cannot erase later writes.
    package mutating func nextBatch() -> Batch {
        var batch = Batch()
        for (cache, pending) in clears where !pending.isInFlight {
            clears[cache]?.beginSend()
            batch.clears.append(pending.value)
        }
        guard batch.clears.isEmpty else { return batch }
        while firstUnsentIndex < queue.count, batch.changes.count < Self.batchMax {
            let key = queue[firstUnsentIndex]
            firstUnsentIndex += 1
            changes[key]?.isQueued = false
            // A key that is skipped here is queued again when its send or its last write ends.
            guard let pending = changes[key], !pending.isInFlight, pending.unfinishedWrites == 0 else { continue }
            changes[key]?.beginSend()
            batch.changes.append(pending.value)
        }
        freeSentKeys()
        return batch
    }

    /// Frees the front of the queue once it is at least as long as the rest, which takes amortized constant time per key.
    private mutating func freeSentKeys() {
        if firstUnsentIndex == queue.count {
            queue.removeAll(keepingCapacity: queue.capacity <= Self.idleCapacityMax)
            firstUnsentIndex = 0
        } else if firstUnsentIndex >= queue.count - firstUnsentIndex {
            queue.removeFirst(firstUnsentIndex)
            firstUnsentIndex = 0
        }
    }

    /// Records that a batch was acknowledged. Items that changed while it was in flight are queued again.
    /// - Returns: The waiters whose changes have been delivered. The caller must call them.
    package mutating func acknowledge(_ batch: Batch) -> [Waiter] {
        var waiters: [Waiter] = []
        for pendingClear in batch.clears {
            guard let pending = clears[pendingClear.cache] else { continue }
            guard pending.value.stamp == pendingClear.stamp else {
                waiters += clears[pendingClear.cache]?.endSend() ?? []
                continue
            }
            waiters += pending.waiters
            clears[pendingClear.cache] = nil
        }
        for change in batch.changes {
            guard let pending = changes[change.key] else { continue }
            guard pending.value.stamp == change.stamp else {
                waiters += changes[change.key]?.endSend() ?? []
                schedule(change.key)
                continue
            }
            waiters += pending.waiters
            changes[change.key] = nil
            usedBytes -= Self.byteCount(of: change.key)
        }
        return waiters
    }

    /// Queues the items of a batch again, because it was not acknowledged.
    package mutating func requeue(_ batch: Batch) {
        for pendingClear in batch.clears {
            clears[pendingClear.cache]?.isInFlight = false
        }
        for change in batch.changes where changes[change.key] != nil {
            changes[change.key]?.isInFlight = false
            schedule(change.key)
        }
    }

    /// Removes and returns all waiters, so that they do not block while the destination is unreachable. The items stay queued.
    package mutating func releaseWaiters() -> [Waiter] {
        releaseCount += 1
        var waiters: [Waiter] = []
        for (key, pending) in changes where !pending.waiters.isEmpty {
            waiters += pending.waiters
            changes[key]?.removeWaiters()
        }
        for (cache, pending) in clears where !pending.waiters.isEmpty {
            waiters += pending.waiters
            clears[cache]?.removeWaiters()
        }
        return waiters
    }
}
