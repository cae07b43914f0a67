/// Remembers this process's latest invalidations, and repeats them when it meets another group of peers (`protocol.md, "Merging groups"`).
///
/// A merge compares the stamps of two groups whose clocks were not synchronized. If the other group's clock is ahead, its value can win
/// against an invalidation that was really made later. A repeated invalidation gets a stamp above both clocks.
final class InvalidationLog: Sendable {
    enum Target: Hashable, Sendable {
        case key(OwnedKey)
        case tag(HashedTag, in: CacheIndex)
        case cache(CacheIndex)

        fileprivate var cacheIndex: CacheIndex {
            switch self {
            case .key(let key):
                key.cache
            case .tag(_, let cache), .cache(let cache):
                cache
            }
        }

        /// The log counts as many bytes as ``PendingRemovals`` does, so that all of it fits into that queue.
        fileprivate var byteCount: Int {
            guard case .key(let key) = self else { return PendingRemovals.bytesPerItem }
            return PendingRemovals.bytesPerItem + key.bytes.count
        }
    }

    /// The time of each target's latest invalidation. When the current generation is full, it replaces the older one.
    private struct State {
        var current: [Target: MonotonicTime] = [:]
        var older: [Target: MonotonicTime] = [:]
        var currentBytes = 0
        /// For each cache, the time of the latest invalidation that the log has discarded.
        var discardedThrough: [CacheIndex: MonotonicTime] = [:]

        mutating func startGeneration() {
            for (target, time) in older where current[target] == nil {
                discardedThrough[target.cacheIndex] = max(discardedThrough[target.cacheIndex] ?? time, time)
            }
            older = current
            current = [:]
            currentBytes = 0
        }

        mutating func takeTargets(in caches: Set<CacheIndex>, invalidatedSince start: MonotonicTime) -> [Target] {
            let all = older.merging(current) { _, later in later }
            let targets = all.filter { $0.value >= start && caches.contains($0.key.cacheIndex) }.map(\.key)  // The order does not matter.
            for target in targets {
                current[target] = nil
                older[target] = nil
            }
            currentBytes = current.keys.reduce(0) { $0 + $1.byteCount }
            return targets
        }
    }

    private let state = Lock(State())
    private let cluster: Cluster
    private let caches: CacheRegistry
    let pendingRemovals: PendingRemovals
    private let bytesPerGeneration: Int

    init(cluster: Cluster, caches: CacheRegistry, pendingRemovals: PendingRemovals, bytesMax: Int) {
        self.cluster = cluster
        self.caches = caches
        self.pendingRemovals = pendingRemovals
        bytesPerGeneration = bytesMax / 2
    }

    func record(_ target: Target) {
        let now = ClusterClock.monotonicNow
        state.withLock { state in
            let previousTime = state.current.updateValue(now, forKey: target)
            guard previousTime == nil else { return }
            state.currentBytes += target.byteCount
            if state.currentBytes >= bytesPerGeneration {
                state.startGeneration()
            }
        }
    }

    func record(_ removed: RemovedEntries, in cache: CacheIndex) {
        switch removed {
        case .all:
            record(.cache(cache))
        case .tagged(let tags):
            for tag in tags {
                record(.tag(tag, in: cache))
            }
        }
    }

    /// A repetition also removes later values, so these must be reloadable. The quorums of a strict cache do not rely on clocks.
    private var droppableCaches: [UntypedCache] {
        caches.all.filter { $0.descriptor.kind == .reloadable }
    }

    /// Queues the invalidations that the other group has not seen. Each is repeated only once, however many members that group has.
    /// - Parameters:
    ///   - separation: The time since which the groups have been separate, by the clock of either group.
    ///   - isYounger: Whether the other group's values win. Invalidations of any age then count, and a discarded one clears its cache.
    func repeatInvalidations(since separation: ClockReading, isYounger: Bool) {
        let affected = droppableCaches
        let separatedFor = cluster.time - separation.earlier(by: ClusterTime.offsetMax).time
        let period: TimeSpan = isYounger ? separatedFor : min(separatedFor, ByteStore.tombstoneLifetime)
        let start = ClusterClock.monotonicNow - period
        if isYounger {
            clearCaches(withInvalidationsDiscardedSince: start)
        }
        let indices = Set(affected.map(\.index))
        let targets = state.withLock { $0.takeTargets(in: indices, invalidatedSince: start) }
        let targetsByCache = Dictionary(grouping: targets, by: \.cacheIndex)
        for cache in affected {
            enqueue(targetsByCache[cache.index] ?? [], of: cache)
        }
    }

    /// Repeats the invalidations that an arriving member may have missed, unless that member refuses this process's reads until it has
    /// merged. It does so only for peers that started before its group was founded. Call this before any read can be routed to the member.
    func repeatInvalidations(forArrivalsIn view: MembershipView, after previous: MembershipView) {
        // An observer is not in the list.
        let ownStart = view.member(cluster.me)?.record.started
        for member in view.members where member.status.isPresent {
            let before = previous.member(member.record.id)
            let mayServeThisProcess = ownStart.map { member.record.started < $0 } ?? true
            guard mayServeThisProcess, before?.status.isPresent != true else { continue }
            // The member may only have been paused, so no written value may be lost.
            repeatInvalidations(since: before?.since ?? member.record.started, isYounger: false)
        }
    }

    private func clearCaches(withInvalidationsDiscardedSince start: MonotonicTime) {
        let discarded = state.withLock { exchange(&$0.discardedThrough, with: [:]) }
        for cache in droppableCaches {
            guard let time = discarded[cache.index], time >= start else { continue }
            pendingRemovals.enqueue(.cache(cache.index))
        }
    }

    private func enqueue(_ targets: [Target], of cache: UntypedCache) {
        var tags: [HashedTag] = []
        for target in targets {
            switch target {
            case .key(let key):
                pendingRemovals.enqueue(.key(key))
            case .tag(let tag, _):
                tags.append(tag)
            case .cache:
                pendingRemovals.enqueue(.cache(cache.index))
            }
        }
        if !tags.isEmpty {
            cache.bulkRemover.queueRemoval(of: tags)
        }
    }
}
