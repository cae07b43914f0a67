/// What the tier, or another region, has not been told yet: keys that have changed, without their values, and caches that were cleared. A pure value.
package struct Outbox: Sendable {
    package typealias Waiter = @Sendable () -> Void

    /// A key that has changed.
    package struct Change: Sendable {
        package let key: HeldKey
        package let hash: UInt64
        /// Of the change, or of a later one.
        package var stamp: Stamp
    }
    /// A cache of which nothing counts up to this stamp.
    package struct Floor: Sendable {
        package let cache: CacheIndex
        package var stamp: Stamp
    }
    /// What is told at a time.
    package struct Batch: Sendable {
        package var floors: [Floor] = []
        package var changes: [Change] = []
        package init(floors: [Floor] = [], changes: [Change] = []) { (self.floors, self.changes) = (floors, changes) }

        package var isEmpty: Bool { floors.isEmpty && changes.isEmpty }

        /// Of the keys.
        package var oldest: Stamp? { changes.map(\.stamp).min() }

        /// Where the keys are.
        package var buckets: BucketSet { BucketSet(changes.map { BucketIndex(hash: $0.hash) }) }

        package func without(_ others: Batch?) -> Batch {
            guard let others, !others.isEmpty else { return self }
            let keys = Set(others.changes.map(\.key)), caches = Set(others.floors.map(\.cache))  // asked for membership, never iterated
            return Batch(floors: floors.filter { !caches.contains($0.cache) }, changes: changes.filter { !keys.contains($0.key) })
        }
    }
    private struct Pending<Value: Sendable>: Sendable {
        var value: Value
        /// It is part of a batch that is being told.
        var isOnItsWay = false
        /// Writes that have their stamp, and cannot be seen yet: the tier would be told what was held before.
        var writes = 0
        var waiters: [Waiter] = []
    }

    private var changes: [HeldKey: Pending<Change>] = [:]
    private var floors: [CacheIndex: Pending<Floor>] = [:]
    /// Keys that are to be told, from `next` on.
    private var queue: [HeldKey] = []
    private var next = 0
    private let bytesMax: Int
    private var bytes = 0
    private var highest = Stamp.zero

    /// Of an entry: its place in the table and the queue.
    private static let overhead = 192
    static let batchMax = 128

    /// - Parameter bytesMax: when the noted keys take more, their caches are cleared where they were to be told.
    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    package var count: Int { changes.count + floors.count }
    package var isEmpty: Bool { changes.isEmpty && floors.isEmpty }

    /// Of the change that has waited longest; nil: none waits. A key that changes again and again counts from its last change. O(changes).
    package var oldest: Stamp? { (changes.values.map(\.value.stamp) + floors.values.map(\.value.stamp)).min() }

    /// Where the changes are that wait; of caches that were cleared: everywhere. O(changes).
    package var buckets: BucketSet { floors.isEmpty ? BucketSet(changes.values.map { BucketIndex(hash: $0.value.hash) }) : .all }

    /// Whether something about a key is still to be told.
    package func covers(_ key: HeldKey) -> Bool { floors[key.cache] != nil || changes[key] != nil }

    // MARK: Taking notes

    /// A key has changed.
    /// - Parameter isBegun: it is about to, and is told after ``stored(_:)``.
    /// - Returns: false: there were too many keys, and their caches are to be cleared instead.
    @discardableResult
    package mutating func note(_ key: HeldKey, hash: UInt64, _ stamp: Stamp, isBegun: Bool = false) -> Bool {
        highest = max(highest, stamp)
        if let pending = changes[key] {
            changes[key]?.value.stamp = max(pending.value.stamp, stamp)
            if isBegun { changes[key]?.writes += 1 }
            return true
        }
        changes[key] = Pending(value: Change(key: key, hash: hash, stamp: stamp), writes: isBegun ? 1 : 0)
        queue.append(key)
        bytes += key.bytes.count + Self.overhead
        guard bytes > bytesMax else { return true }
        for cache in Set(changes.keys.map(\.cache)) { clear(cache, upTo: highest) }
        return false
    }

    /// A write that was noted when it began can be seen, or was given up.
    package mutating func stored(_ key: HeldKey) {
        guard let pending = changes[key], pending.writes > 0 else { return }
        changes[key]?.writes -= 1
        if pending.writes == 1, !pending.isOnItsWay { queue.append(key) }
    }

    /// Nothing of a cache counts any more, up to a stamp.
    /// - Parameter keepsChanges: what was noted is still to be told.
    package mutating func clear(_ cache: CacheIndex, upTo stamp: Stamp, keepsChanges: Bool = false) {
        if let pending = floors[cache] {
            floors[cache]?.value.stamp = max(pending.value.stamp, stamp)
        } else {
            floors[cache] = Pending(value: Floor(cache: cache, stamp: stamp))
        }
        if keepsChanges { return }
        for (key, pending) in changes where key.cache == cache && pending.value.stamp <= stamp && !pending.isOnItsWay {
            bytes -= key.bytes.count + Self.overhead
            changes[key] = nil
            floors[cache]?.waiters += pending.waiters
        }
        queue = queue[next...].filter { changes[$0] != nil }
        next = 0
    }

    /// Has the waiter called when all changes of a key that were noted have been told. False: they have.
    package mutating func wait(for key: HeldKey, _ waiter: @escaping Waiter) -> Bool {
        if changes[key] != nil {
            changes[key]?.waiters.append(waiter)
        } else if floors[key.cache] != nil {
            floors[key.cache]?.waiters.append(waiter)
        } else {
            return false
        }
        return true
    }

    /// The same for the clearing of a cache.
    package mutating func wait(for cache: CacheIndex, _ waiter: @escaping Waiter) -> Bool {
        guard floors[cache] != nil else { return false }
        floors[cache]?.waiters.append(waiter)
        return true
    }

    // MARK: Telling

    /// The next batch. Floors come first, alone: what is written after them has to be above them.
    package mutating func take() -> Batch {
        var batch = Batch()
        for (cache, pending) in floors where !pending.isOnItsWay {
            floors[cache]?.isOnItsWay = true
            batch.floors.append(pending.value)
        }
        guard batch.floors.isEmpty else { return batch }
        while next < queue.count, batch.changes.count < Self.batchMax {
            let key = queue[next]
            next += 1
            guard let pending = changes[key], !pending.isOnItsWay, pending.writes == 0 else { continue }
            changes[key]?.isOnItsWay = true
            batch.changes.append(pending.value)
        }
        if next == queue.count {
            queue.removeAll(keepingCapacity: queue.capacity <= 4096)
            next = 0
        }
        return batch
    }

    /// A batch has been told. What has changed meanwhile is told again.
    /// - Returns: who waited for that.
    package mutating func told(_ batch: Batch) -> [Waiter] {
        var waiters: [Waiter] = []
        for floor in batch.floors {
            guard let pending = floors[floor.cache] else { continue }
            floors[floor.cache]?.isOnItsWay = false
            guard pending.value.stamp == floor.stamp else { continue }
            waiters += pending.waiters
            floors[floor.cache] = nil
        }
        for change in batch.changes {
            guard let pending = changes[change.key] else { continue }
            guard pending.value.stamp == change.stamp else {
                changes[change.key]?.isOnItsWay = false
                queue.append(change.key)
                continue
            }
            waiters += pending.waiters
            changes[change.key] = nil
            bytes -= change.key.bytes.count + Self.overhead
        }
        return waiters
    }

    /// Nobody knows whether a batch has been heard.
    package mutating func putBack(_ batch: Batch) {
        for floor in batch.floors { floors[floor.cache]?.isOnItsWay = false }
        for change in batch.changes where changes[change.key] != nil {
            changes[change.key]?.isOnItsWay = false
            queue.append(change.key)
        }
    }

    /// Nothing can be told now, and nobody is to wait for that. The notes stay.
    package mutating func releaseWaiters() -> [Waiter] {
        var waiters: [Waiter] = []
        for (key, pending) in changes where !pending.waiters.isEmpty {
            waiters += pending.waiters
            changes[key]?.waiters = []
        }
        for (cache, pending) in floors where !pending.waiters.isEmpty {
            waiters += pending.waiters
            floors[cache]?.waiters = []
        }
        return waiters
    }
}
