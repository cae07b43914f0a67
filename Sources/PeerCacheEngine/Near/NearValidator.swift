/// Asks the owners whether this peer's suspended near-cache entries are still current (`protocol.md, "Near cache"`).
///
/// A change of owner makes thousands of entries possibly stale, although few of their values have changed. A validation is a batch read
/// without the values, so those entries need neither a request of their own nor decoding. ``NearRenewalServer`` is the owner's side.
///
/// The validator also runs the near cache's sweep, because the sweep finds the entries to validate.
final class NearValidator: Sendable {
    private typealias Item = ValidationQueue.Item
    private typealias Group = ValidationQueue.Group

    /// An entry is dropped if no owner has judged it within this time, which allows for detecting a crash and taking over.
    static let suspensionMax = TimeSpan.seconds(30)
    private static let sweptEntriesPerTick = 20_000

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let coherence: NearCoherence
    private let server: NearRenewalServer
    private let queue: Lock<ValidationQueue>
    /// The groups that a task is validating. Each has its own task, so that an unresponsive owner does not delay the others.
    private let runningGroups = Lock(Set<Group>())

    init(cluster: Cluster, caches: CacheRegistry, coherence: NearCoherence, server: NearRenewalServer, bytesMax: Int) {
        self.cluster = cluster
        self.caches = caches
        self.coherence = coherence
        self.server = server
        queue = Lock(ValidationQueue(bytesMax: bytesMax))
    }

    /// Sweeps the near cache if that is due, and starts to validate the suspended entries. Called every 100 ms.
    func tick() {
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
        if coherence.near.isSweepDue(now: now) {
            coherence.near.sweep(now: now, entriesMax: Self.sweptEntriesPerTick, onSuspension: add)
        }
        coherence.near.releaseRetired()
        for group in queue.withLock({ $0.groups }) {
            startValidating(group)
        }
    }

    /// Queues an entry that has just been suspended.
    func add(_ entry: NearStore.SuspendedEntry) {
        enqueue(Item(entry: entry, deadline: ClusterClock.coarseNow + Self.suspensionMax))
    }

    /// Queues an item for its key's current owner. If that is not possible, this drops the entry.
    private func enqueue(_ item: Item) {
        guard let owner = cluster.routing.owner(item.entry.hash), ClusterClock.coarseNow < item.deadline else {
            coherence.near.discard(item.entry)
            return
        }
        let isQueued = queue.withLock { $0.append(item, owner: owner) }
        if !isQueued {
            coherence.near.discard(item.entry)
        }
    }

    private func startValidating(_ group: Group) {
        let isNew = runningGroups.withLock { $0.insert(group).inserted }
        guard isNew else { return }
        let task = cluster.tasks.start {
            await self.validate(group)
            self.runningGroups.withLock { _ = $0.remove(group) }
        }
        if task == nil {
            runningGroups.withLock { _ = $0.remove(group) }
        }
    }

    /// Validates batches for as long as most of their entries are decided. An owner that is not ready thus receives one batch per tick.
    private func validate(_ group: Group) async {
        while !Task.isCancelled {
            let batch = queue.withLock { $0.takeBatch(of: group) }
            let undecided = await validate(batch, of: group)
            undecided.forEach(enqueue)
            guard undecided.count * 2 < batch.count else { return }
            await Task.yield()
        }
    }

    /// Resumes or drops the batch's entries, and returns the items that remain undecided.
    private func validate(_ batch: [Item], of group: Group) async -> [Item] {
        let near = coherence.near
        guard let cache = caches.byIndex[CacheIndex(group.cache)], cache.descriptor.renewsNearEntries else {
            for item in batch {
                near.discard(item.entry)
            }
            return []
        }
        guard !cache.fences.pendingRemovals.hasTags(in: cache.index) else { return batch }

        // Take the tokens before reading the routing, so that any later change of owner outdates them.
        let now = ClusterClock.coarseNow
        let tokens = batch.map { near.token(hash: $0.entry.hash, cache: group.cache, now: now) }
        let routing = cluster.routing
        var validation = NearValidation(cache: cache.descriptor.nameBytes)
        var requested: [(item: Item, token: NearStore.Token)] = []
        for (item, token) in zip(batch, tokens) where near.isSuspended(item.entry) {
            if routing.owner(item.entry.hash) == group.owner, now < item.deadline {
                validation.append(item.entry.key, stamp: item.entry.stamp)
                requested.append((item, token))
            } else {
                enqueue(item)
            }
        }
        guard !requested.isEmpty, let verdicts = await send(validation, to: group.owner) else { return requested.map(\.item) }
        // An owner returns no verdicts if it has registered the cache without a near cache.
        guard verdicts.count == requested.count else {
            let queued = queue.withLock { $0.close(group, in: routing.placement) }
            return queued + requested.map(\.item)
        }

        var undecided: [Item] = []
        for ((item, token), verdict) in zip(requested, verdicts) {
            let isDecided = apply(verdict, to: item.entry, of: cache, token: token)
            if !isDecided {
                undecided.append(item)
            }
        }
        return undecided
    }

    /// Returns `nil` if the owner has not responded, or if one of its invalidations is missing.
    private func send(_ validation: NearValidation, to owner: PeerID) async -> [NearValidation.Verdict]? {
        if owner == cluster.me {
            return server.verdicts(on: validation, of: owner)
        }
        guard cluster.directory.connection(to: owner) != nil else { return nil }
        cluster.counters.add(.nearRenewals)
        let message = Message(.renewNear, body: NearRenewal(validation: validation).bytes)
        guard case .body(let body) = await cluster.call(owner, message, timeout: cluster.defaultTimeout) else { return nil }
        guard let confirmation = body.withUnsafeReadableBytes({ try? NearConfirmation($0) }) else { return nil }
        guard coherence.mayCache(confirmation.number, from: owner) else { return nil }
        return confirmation.verdicts
    }

    /// Returns `false` if the entry stays suspended.
    private func apply(
        _ verdict: NearValidation.Verdict,
        to entry: NearStore.SuspendedEntry,
        of cache: UntypedCache,
        token: NearStore.Token
    ) -> Bool {
        switch verdict {
        case .notServed:
            return false
        case .outdated:
            coherence.near.discard(entry)
            return true
        case .current:
            // The owner does not know of this peer's pending invalidations.
            let pending = cache.fences.pendingRemovals
            let key = HashedKey(bytes: entry.key, hash: entry.hash)
            guard !pending.covers(key, of: cache.descriptor), !pending.hasTags(in: cache.index) else { return false }
            return coherence.near.resume(entry, token: token, expires: token.takenAt + cache.descriptor.initialNearLifetime)
        }
    }
}
