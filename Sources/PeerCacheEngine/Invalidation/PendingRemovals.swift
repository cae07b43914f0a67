/// Removals that no owner has confirmed yet, and that are repeated until one has: those of `Cache.invalidate(_:)`, and what ``WriteJournal`` has
/// to tell. Until then, reads of this process do without what others hold of an invalidated key.
package final class PendingRemovals: Sendable {
    enum Item: Hashable, Sendable {
        case key(HeldKey)
        /// What is older than a write that a crashed owner had confirmed.
        case older(HeldKey, than: Stamp)
        /// The tags of the cache that are in `State.tags`.
        case tags(CacheIndex)
        /// The whole cache, as too many of its keys would have to be remembered.
        case cache(CacheIndex)

        var cache: CacheIndex {
            switch self {
            case .key(let key), .older(let key, _): key.cache
            case .tags(let cache), .cache(let cache): cache
            }
        }

        /// In bytes, as charged.
        fileprivate var cost: Int {
            switch self {
            case .key(let key), .older(let key, _): key.bytes.count + 192
            case .tags, .cache: 192
            }
        }
    }

    private struct State {
        /// With the number under which each was remembered last: whoever began before that has not removed it.
        var items: [Item: UInt64] = [:]
        /// Those that are not being repeated, the next one last, and those that were tried since. Also some that are over.
        var next: [Item] = [], later: [Item] = []
        /// The pending tags of each cache, with the number under which each was last remembered.
        var tags: [CacheIndex: [HashedTag: UInt64]] = [:]
        var running = 0
        var bytes = 0
    }
    private let state = Lock(State())
    private let count = Atomic(0), last = Atomic<UInt64>(0)
    /// If the remembered keys take more than this, their caches are emptied instead.
    private let bytesMax: Int

    private static let runningMax = 64
    /// The bytes that a pending tag is charged, and the number of tags in one retry.
    private static let tagCost = 48, tagsPerRetry = 4096
    package let recent = RecentInvalidations()
    private let cluster: Cluster
    private let caches: CacheRegistry
    private let lease: LeaseKeeper

    init(cluster: Cluster, caches: CacheRegistry, lease: LeaseKeeper, bytesMax: Int) {
        (self.cluster, self.caches, self.lease) = (cluster, caches, lease)
        self.bytesMax = bytesMax
    }

    /// Nothing waits. One load.
    package var isIdle: Bool { count.load(ordering: .relaxed) == 0 }

    /// The number of pending keys, tags and caches.
    package var waiting: Int { state.withLock { $0.tags.values.reduce($0.items.count) { $0 + $1.count - 1 } } }

    /// Whether what others hold of a key may be outdated.
    package func covers(_ key: HashedKey, of cache: UntypedCache) -> Bool {
        if isIdle { return false }
        return state.withLock { $0.items[.key(HeldKey(key, of: cache))] != nil || $0.items[.cache(cache.index)] != nil }
    }

    func hasTags(in cache: CacheIndex) -> Bool { !isIdle && state.withLock { $0.tags[cache] != nil } }

    /// Whether the removal of one of the tags is pending.
    package func covers(_ tags: ValueTags, in cache: CacheIndex) -> Bool {
        guard !isIdle, !tags.isEmpty, let pending = state.withLock({ $0.tags[cache] }) else { return false }
        return tags.tags.contains { tag in
            tag == .wildcard || pending[tag] != nil || tag.isLegacy && pending.keys.contains(where: tag.matches)
        }
    }

    func remember(_ tags: [HashedTag], in cache: CacheIndex) { if !tags.isEmpty { remember(.tags(cache), tags: tags) } }

    func remember(_ item: Item, tags: [HashedTag] = []) {
        change { state in
            let number = last.add(1, ordering: .relaxed).newValue
            for tag in tags where state.tags[item.cache, default: [:]].updateValue(number, forKey: tag) == nil {
                state.bytes += Self.tagCost
            }
            if case .key(let key) = item, state.items[.cache(key.cache)] != nil { return state.items[.cache(key.cache)] = number }
            enter(item, number, &state)
            guard state.bytes > bytesMax else { return }
            let older = state.items.keys.filter { if case .older = $0 { true } else { false } }
            for item in older { drop(item, &state) }
            cluster.counters.add(.journalOverflows, UInt64(older.count))
            guard state.bytes > bytesMax else { return }
            let caches = Set(state.items.keys.map(\.cache))  // each by itself
            (state.items, state.tags, state.next, state.later, state.bytes) = ([:], [:], [], [], 0)
            for cache in caches { enter(.cache(cache), number, &state) }
        }
    }

    private func enter(_ item: Item, _ number: UInt64, _ state: inout State) {
        // One that is being repeated goes into the queue again when that has ended.
        guard state.items.updateValue(number, forKey: item) == nil else { return }
        state.later.append(item)
        state.bytes += item.cost
    }

    private func drop(_ item: Item, _ state: inout State) {
        if state.items.removeValue(forKey: item) != nil { state.bytes -= item.cost }
    }

    /// To be taken before a write that makes up for what has been remembered: see ``forget(_:of:upTo:)``.
    var mark: UInt64 { last.load(ordering: .relaxed) }

    /// A key has been written.
    /// - Parameter mark: from before the write. What was remembered later is not forgotten.
    package func forget(_ key: HashedKey, of cache: UntypedCache, upTo mark: UInt64) {
        // A write that lost against a higher version has removed nothing.
        if isIdle || cache.types.isVersioned { return }
        change { state in
            let item = Item.key(HeldKey(key, of: cache))
            if let number = state.items[item], number <= mark { drop(item, &state) }
        }
    }

    /// The clock goes back: what crashed owners had confirmed lies ahead of all that comes.
    package func startOver() {
        recent.removeAll()
        change { state in
            for item in state.items.keys { if case .older = item { drop(item, &state) } }
        }
    }

    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            count.store(state.items.count, ordering: .relaxed)
        }
    }

    /// Called every 100 ms.
    package func tick() {
        // An item that fails at once is queued again at once, so the loop needs its own bound.
        for _ in 0..<Self.runningMax {
            guard let first = next() else { return }
            let isStarted = cluster.tasks.start {
                var item: (Item, number: UInt64)? = first
                while let (removed, number) = item {
                    let isConfirmed = await self.remove(removed)
                    self.ended(removed, number, isConfirmed: isConfirmed)
                    // Without a pause as long as owners answer.
                    item = isConfirmed ? self.next() : nil
                }
            }
            if isStarted == nil { return ended(first.0, first.number, isConfirmed: false) }
        }
    }

    private func next() -> (Item, number: UInt64)? {
        if isIdle { return nil }
        return state.withLock { state in
            guard state.running < Self.runningMax else { return nil }
            if state.next.isEmpty { (state.next, state.later) = (state.later.reversed(), []) }
            while let item = state.next.popLast() {
                guard let number = state.items[item] else { continue }
                state.running += 1
                return (item, number)
            }
            return nil
        }
    }

    private func ended(_ item: Item, _ number: UInt64, isConfirmed: Bool) {
        change { state in
            state.running -= 1
            guard let latest = state.items[item] else { return }
            if case .tags(let cache) = item, state.tags[cache] != nil { return state.later.append(item) }
            if isConfirmed, latest == number { drop(item, &state) } else { state.later.append(item) }
        }
    }

    /// Retries some of a cache's tags, and forgets those that have not been invalidated again in the meantime.
    private func removeTags(of cache: UntypedCache) async throws {
        let batch = state.withLock { Array(($0.tags[cache.index] ?? [:]).prefix(Self.tagsPerRetry)) }
        try await cache.removeAll(tagged: batch.map(\.key), until: cluster.removalDeadline)
        change { state in
            for (tag, number) in batch where state.tags[cache.index]?[tag] == number {
                state.tags[cache.index]?[tag] = nil
                state.bytes -= Self.tagCost
            }
            if state.tags[cache.index]?.isEmpty == true { state.tags[cache.index] = nil }
        }
    }

    private func remove(_ item: Item) async -> Bool {
        guard let cache = caches.byIndex[item.cache] else { return true }
        // A peer that has not found the others yet takes itself for the owner of all.
        guard cluster.life.speaksAsOwner else { return false }
        do {
            switch item {
            case .key(let key):
                let key = cache.key(key.bytes)
                cache.noteInvalidation(of: key, at: try await cache.consistency.write(.tombstone(), to: key).stamp)
            case .older(let key, let stamp):
                do {
                    _ = try await FastCache(cache: cache).write(.tombstone(), to: cache.key(key.bytes), olderThan: stamp)
                } catch let error as any CodedError where error.kind == .incompatibleCache {
                    return true  // a deploy has changed the cache: the next owner has nothing of it that can be read
                }
                guard CallerJournal.isReplayFinal(isObserver: cluster.isObserver, holdsLease: lease.isHeld) else { return false }
                cluster.counters.add(.journalReplays)
            case .tags: try await removeTags(of: cache)
            case .cache: try await cache.removeAll()
            }
            return true
        } catch { return false }
    }

    /// Waits until all are confirmed. False: they are not.
    package func drain(within patience: Duration) async -> Bool {
        let deadline = ClusterClock.monotonicNanoseconds &+ patience.nanosecondsSaturating
        while !isIdle, ClusterClock.monotonicNanoseconds < deadline {
            tick()
            guard (try? await ClusterClock.sleep(for: .milliseconds(20))) != nil else { break }
        }
        return isIdle
    }
}
