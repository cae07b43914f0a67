package import PeerCacheEngine

/// Sends invalidations for this peer's writes to one other region. The link connects through an observer of that region's cluster. The
/// observer finds the keys' owners, follows membership changes, and reconnects automatically.
package final class RegionLink: Sendable {
    package let name: String
    private let cluster: Cluster
    private let caches: CacheRegistry
    private let logger: Logger
    private let makeObserver: @Sendable () throws -> any RegionObserver

    private struct State {
        var observer: (any RegionObserver)?
        /// The keys to invalidate. If the outbox overflows during a long outage, whole caches are cleared in the other region instead.
        var outbox: Outbox
        var remote: RemoteRegion? { observer.map { RemoteRegion(cluster: $0.cluster) } }
        /// The buckets to invalidate. A whole bucket is invalidated if it is not known which of its keys were written.
        var dirtyBuckets = DirtyBuckets()
        var batchesInFlight = 0
        var keysInFlight = 0
        var health = RegionHealth()
        var isProbing = false

        /// Whether the limits allow another batch. While the region is down, only one batch is sent at a time.
        func maySend(at now: WallTime) -> Bool {
            guard keysInFlight < RegionLink.keysInFlightMax else { return false }
            if health.isDown {
                return batchesInFlight < 1 && now >= health.nextTryAt
            }
            return batchesInFlight < RegionLink.batchesInFlightMax
        }
    }

    private let state: Lock<State>
    private let tasks = Lock(TaskOwner(countMax: RegionLink.batchesInFlightMax, threads: .library))
    /// The tasks that send written values after the keys have been invalidated. A value is skipped if the task limit has been reached.
    private let valueTasks = Lock(TaskOwner(countMax: RegionLink.valueTasksMax, threads: .library))
    private static let valueTasksMax = 16_384

    /// The maximum number of batches in flight while the region is up.
    private static let batchesInFlightMax = 1024
    /// No further batch is sent while the batches in flight contain this many keys.
    private static let keysInFlightMax = 4096
    /// The pause before an observer that has ended is started again.
    private static let restartDelay = Duration.seconds(1)
    /// The region is probed if it has not responded to any request for this long.
    private static let probeInterval = TimeSpan.seconds(1)
    /// If delivering an invalidation takes longer than this, it is repeated later. The databases may be lagging too.
    private static let lateThreshold = TimeSpan.seconds(2)

    package init(
        _ name: String,
        cluster: Cluster,
        caches: CacheRegistry,
        outboxBytes: Int,
        makeObserver: @escaping @Sendable () throws -> any RegionObserver
    ) {
        self.name = name
        self.cluster = cluster
        self.caches = caches
        self.makeObserver = makeObserver
        var logger = cluster.logger
        logger[metadataKey: LogKey.region.rawValue] = "\(name)"
        self.logger = logger
        state = Lock(State(outbox: Outbox(bytesMax: outboxBytes)))
    }

    private var now: WallTime { cluster.time }

    /// Runs the observer until the task is cancelled, and restarts it if it ends.
    package func run() async {
        tasks.withLock { $0 = TaskOwner(countMax: Self.batchesInFlightMax, threads: .library) }
        valueTasks.withLock { $0 = TaskOwner(countMax: Self.valueTasksMax, threads: .library) }
        while !Task.isCancelled {
            do {
                let observer = try makeObserver()
                state.withLock { $0.observer = observer }
                // The task is detached, so that a graceful shutdown does not stop the observer before the outbox has drained.
                let running = Task.detached { try await observer.run() }
                try await withTaskCancellationHandler {
                    try await running.value
                } onCancel: {
                    running.cancel()
                }
            } catch {
                logger.warning("Link to remote region failed; restarting it", metadata: [LogKey.error.rawValue: "\(error)"])
            }
            state.withLock { $0.observer = nil }
            try? await ClusterClock.sleep(for: Self.restartDelay)
        }
        tasks.withLock { $0.stop() }
        valueTasks.withLock { $0.stop() }
    }

    // MARK: State

    /// The observer of the other region, or `nil` if this peer is not running.
    package var observer: (any RegionObserver)? { state.withLock { $0.observer } }

    package struct Status: Sendable {
        package let name: String
        /// Whether the region has responded within the last few seconds.
        package var isReachable: Bool
        /// The age of the oldest unacknowledged change.
        package var lag: TimeSpan
        package var waiting: Int
    }

    package var status: Status {
        let now = now
        return state.withLock { state in
            let oldestChange = state.outbox.oldest?.time
            let oldest = [oldestChange, state.dirtyBuckets.dirtySince].compactMap(\.self).min()
            let lag = max(.zero, now - (oldest ?? now))
            return Status(name: name, isReachable: !state.health.isDown, lag: lag, waiting: state.outbox.count)
        }
    }

    package var isReachable: Bool { state.withLock { !$0.health.isDown } }

    // MARK: Queuing

    package func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp) {
        state.withLock { _ = $0.outbox.enqueue(key, hash: hash, stamp, isInProgress: true) }
    }

    package func stored(_ key: OwnedKey) {
        state.withLock { $0.outbox.stored(key) }
        advance()
    }

    func hasUnsentWrite(of key: OwnedKey, hash: UInt64) -> Bool {
        state.withLock { $0.outbox.covers(key) || $0.dirtyBuckets.isDirty(BucketIndex(hash: hash)) }
    }

    func cleared(_ cache: CacheIndex, upTo stamp: Stamp) {
        state.withLock { $0.outbox.clear(cache, upTo: stamp) }
        advance()
    }

    /// Sends a tag removal to the region. If that is not possible immediately, a clear of the whole cache is queued instead.
    package func removed(_ tags: [HashedTag], from cache: CacheDescriptor, upTo stamp: Stamp) {
        let remote = state.withLock { $0.health.isDown ? nil : $0.remote }
        guard let region = remote?.cluster else {
            cleared(cache.index, upTo: stamp)
            return
        }

        let started = tasks.withLock(\.self).start {
            do {
                _ = try await BulkRemover.removeTags(tags, from: cache, inRegion: region, until: region.removalDeadline)
            } catch {
                self.cleared(cache.index, upTo: stamp)
            }
        }
        if started == nil {
            cleared(cache.index, upTo: stamp)
        }
    }

    func markDirty(_ buckets: BucketSet) {
        state.withLock { $0.dirtyBuckets.markDirty(buckets, at: self.now) }
        advance()
    }

    /// The buckets of all unacknowledged changes, which a leaving peer hands off to the other members.
    var unacknowledged: BucketSet {
        state.withLock { state in
            var pending = state.outbox.buckets
            pending.formUnion(state.dirtyBuckets.all)
            return pending
        }
    }

    // MARK: Sending

    /// Sends pending changes, and probes the region if it has been quiet. Called every 100 ms.
    package func tick() {
        advance()
        let now = now
        let remote = state.withLock { state -> RemoteRegion? in
            guard let remote = state.remote, !state.isProbing else { return nil }
            guard state.health.silence(at: now) >= Self.probeInterval else { return nil }
            state.isProbing = true
            return remote
        }
        guard let remote else { return }

        let started = tasks.withLock(\.self).start {
            let didRespond = await remote.probe()
            let didChange = self.state.withLock { state in
                state.isProbing = false
                return state.health.recordOutcome(didRespond: didRespond, at: self.now)
            }
            if didChange {
                self.logReachability(didRespond)
            }
            if didRespond {
                self.advance()
            }
        }
        if started == nil {
            state.withLock { $0.isProbing = false }
        }
    }

    private enum Delivery: Sendable {
        case changes(Outbox.Batch)
        case buckets(BucketSet)

        var batch: Outbox.Batch? {
            guard case .changes(let batch) = self else { return nil }
            return batch
        }

        var keyCount: Int { batch?.changes.count ?? 0 }
    }

    /// Starts sending as many batches as the limits allow.
    func advance() {
        while let (delivery, remote) = take(at: self.now) {
            let started = tasks.withLock(\.self).start { await self.send(delivery, remote) }
            if started == nil {
                finish(delivery, undelivered: delivery)
                return
            }
        }
    }

    /// Takes the next delivery if the limits allow one. Dirty buckets go before changed keys.
    private func take(at now: WallTime) -> (Delivery, RemoteRegion)? {
        state.withLock { state in
            guard let remote = state.remote, state.maySend(at: now) else { return nil }
            if let buckets = state.dirtyBuckets.take(at: now) {
                state.batchesInFlight += 1
                return (.buckets(buckets), remote)
            }
            let batch = state.outbox.nextBatch()
            if batch.isEmpty {
                return nil
            }
            state.batchesInFlight += 1
            state.keysInFlight += batch.changes.count
            return (.changes(batch), remote)
        }
    }

    private func send(_ delivery: Delivery, _ remote: RemoteRegion) async {
        var undelivered: Delivery?
        switch delivery {
        case .buckets(let buckets):
            let isAcknowledged = await remote.invalidate(buckets, of: caches.all)
            if !isAcknowledged {
                undelivered = delivery
            }
        case .changes(let batch):
            let rest = await sendBatch(batch, remote)
            if !rest.isEmpty {
                undelivered = .changes(rest)
            }
        }
        finish(delivery, undelivered: undelivered)
        if undelivered == nil {
            advance()
        }
    }

    /// Sends a batch, and returns the part of it that was not acknowledged.
    private func sendBatch(_ batch: Outbox.Batch, _ remote: RemoteRegion) async -> Outbox.Batch {
        let caches = caches.byIndex
        return await withTaskGroup(of: Outbox.Batch.self) { group in
            for clear in batch.clears {
                guard let cache = self.caches.descriptor(at: clear.cache) else { continue }
                group.addTask {
                    let isCleared = await remote.clear(cache)
                    return Outbox.Batch(clears: isCleared ? [] : [clear])
                }
            }
            for change in batch.changes {
                group.addTask {
                    guard let cache = caches[change.key.cache] else { return await self.sendForRetiredCache(change, remote) }
                    let response = await remote.invalidate(change.hashedKey, of: cache)
                    if response == .none {
                        return .init(changes: [change])
                    }
                    if cache.descriptor.options.sendsValuesToRegions {
                        let sender = RegionValueSender(change: change, cache: cache, cluster: self.cluster, remote: remote)
                        _ = self.valueTasks.withLock(\.self).start { await sender.send(after: response) }
                    }
                    return .init()
                }
            }
            return await group.reduce(into: .init()) { rest, failed in
                rest.clears += failed.clears
                rest.changes += failed.changes
            }
        }
    }

    /// Sends the change of a version that has been retired here, because it still concerns the versions in the other region.
    /// - Returns: The change, unless it was acknowledged.
    private func sendForRetiredCache(_ change: Outbox.Change, _ remote: RemoteRegion) async -> Outbox.Batch {
        guard let cache = caches.descriptor(at: change.key.cache) else { return .init() }
        let response = await remote.invalidate(change.hashedKey, of: cache, keeping: 0)
        return response == .none ? .init(changes: [change]) : .init()
    }

    /// Records the outcome of a delivery, and queues its unacknowledged part again.
    /// - Parameter undelivered: The part of the batch that was not acknowledged, or `nil` if all of it was.
    private func finish(_ delivery: Delivery, undelivered: Delivery?) {
        let now = now
        let sourceLags = caches.all.map { TimeSpan($0.descriptor.options.effectiveSourceLag).roundedUpToMilliseconds }
        let sourceLag = sourceLags.max() ?? .zero
        // One acknowledged key is enough to show that the region is reachable.
        let didRespond = undelivered == nil || (undelivered?.keyCount ?? 0) < delivery.keyCount
        let didChange = state.withLock { state in
            state.batchesInFlight -= 1
            state.keysInFlight -= delivery.keyCount
            let didChange = state.health.recordOutcome(didRespond: didRespond, at: now)
            let backlog = state.health.backlog(at: now)

            switch delivery {
            case .changes(let batch):
                if let rest = undelivered?.batch {
                    state.outbox.requeue(rest)
                }
                let delivered = batch.without(undelivered?.batch)
                _ = state.outbox.acknowledge(delivered)

                var delay = backlog
                if let oldest = delivered.oldest {
                    delay = max(backlog, now - oldest.time)
                }
                // Database replication may be delayed too, so the other region could reload old data. Invalidate again later.
                if delay > Self.lateThreshold {
                    state.dirtyBuckets.scheduleRepeat(delivered.buckets, delay: delay, lag: sourceLag, at: now)
                }
            case .buckets:
                if undelivered == nil {
                    state.dirtyBuckets.acknowledge(at: now, lag: max(sourceLag, backlog))
                } else {
                    state.dirtyBuckets.requeue(at: now)
                }
            }
            return didChange
        }
        if didChange {
            logReachability(didRespond)
        }
    }

    private func logReachability(_ isReachable: Bool) {
        guard !cluster.tasks.isStopped else { return }
        if isReachable {
            logger.info("Remote region is reachable; sending invalidations")
        } else {
            logger.warning("Remote region is unreachable; queuing invalidations")
        }
    }

}
