/// Creates the components of a peer's engine, connects them, and drives their periodic work.
///
/// No component refers back to the engine. Each receives its dependencies in its initializer.
package final class Engine: Sendable {
    /// The limits for the cleanup that one tick does.
    private enum TickLimits {
        static let expiredEntries = 100_000
        static let sweptBytes = 32 << 20
        static let tagSweepWork = 500_000
    }

    package let cluster: Cluster
    package let store: ByteStore
    package let caches = CacheRegistry()
    package let plugins = Plugins()
    package let coherence: NearCoherence
    package let replicator: Replicator
    package let writes: WriteTracking
    package let pendingRemovals: PendingRemovals
    package let removalRetrier: RemovalRetrier
    package let links: CacheLinks
    package let dependencies: DependencyGraph
    package let updater: PlacementUpdater
    package let ownership: OwnershipDriver
    package let callers: RemoteCallers
    /// The tasks that run single-key loaders and batch loaders. A cancelled loader counts against the task limit until it returns.
    package let loaders: TaskOwner
    package let batches: TaskOwner
    /// The tasks that resolve the misses of this peer's keys. They have their own limit, because they mostly wait for other instances.
    private let lookups: TaskOwner
    package let hotKeys = HotKeys()
    private let readHistory = ReadHistory()
    private let writeStamps = WriteStamps()
    private let nearLoan: NearLoan
    package let nearRenewer: NearRenewer
    private let nearValidator: NearValidator
    private let nearRenewals: NearRenewalServer
    private let tagForwarder: TagRemovalForwarder
    private let doubtClearer: DoubtClearer
    private let lostSlots = LostSlotTracker()
    private let loadsMax: Int

    /// - Parameter memoryBytes: The peer's total memory budget, which ``MemoryBudget`` divides.
    package init(
        cluster: Cluster,
        store: ByteStore,
        memoryBytes: Int,
        loadsMax: Int,
        resumeDelay: TimeSpan,
        replica: ReplicaConfiguration,
        gossip: GossipConfiguration
    ) {
        self.cluster = cluster
        self.store = store
        self.loadsMax = loadsMax
        loaders = TaskOwner(countMax: loadsMax)
        lookups = TaskOwner(countMax: loadsMax, threads: .library)
        batches = TaskOwner(countMax: loadsMax)

        let memory = MemoryBudget(totalBytes: memoryBytes)
        let near = NearStore(limits: .init(entriesMax: memory.nearEntriesMax, costMax: memory.nearBytes))
        let heapTrimmer = HeapTrimmer(loanBytesMax: memory.nearLoanBytesMax)
        nearLoan = NearLoan(budget: memory, store: store, near: near, heapTrimmer: heapTrimmer)
        coherence = NearCoherence(near: near, cluster: cluster, bytesMax: memory.sharerBytes)

        // The ownership lease lasts no longer than the time for which a member must be a suspect before it is declared dead.
        let lease = LeaseKeeper(
            cluster: cluster,
            duration: gossip.period * gossip.suspicionFactor,
            writeDuration: gossip.rejectionSpan,
            resumeDelay: resumeDelay
        )
        pendingRemovals = PendingRemovals(cluster: cluster, caches: caches, bytesMax: memory.pendingRemovalBytes)
        removalRetrier = RemovalRetrier(cluster: cluster, caches: caches, lease: lease, pendingRemovals: pendingRemovals)
        let invalidationLog = InvalidationLog(
            cluster: cluster,
            caches: caches,
            pendingRemovals: pendingRemovals,
            bytesMax: memory.invalidationLogBytes
        )
        replicator = Replicator(
            cluster: cluster,
            store: store,
            caches: caches,
            lease: lease,
            coherence: coherence,
            invalidationLog: invalidationLog,
            configuration: replica
        )
        let replication = ReplicationTracker(cluster: cluster, replicator: replicator)
        nearRenewals = NearRenewalServer(
            cluster: cluster,
            caches: caches,
            coherence: coherence,
            replicator: replicator,
            replication: replication
        )
        nearRenewer = NearRenewer(cluster: cluster, caches: caches, coherence: coherence, replicator: replicator, server: nearRenewals)
        nearValidator = NearValidator(
            cluster: cluster,
            caches: caches,
            coherence: coherence,
            server: nearRenewals,
            bytesMax: memory.nearValidationBytes
        )

        let journal = WriteJournal(
            cluster: cluster,
            lease: lease,
            replication: replication,
            pendingRemovals: pendingRemovals,
            bytesMax: memory.journalBytes
        )
        let gate = PlacementGate(clock: cluster.clock, caches: caches)
        let majority = MajorityCheck(cluster: cluster, lease: lease)
        writes = WriteTracking(replication: replication, journal: journal, gate: gate, majority: majority)

        links = CacheLinks(caches: caches, pendingRemovals: pendingRemovals)
        dependencies = DependencyGraph(cluster: cluster, caches: caches) { [weak plugins = plugins] name in
            plugins?.send(.inputAdded(dependentName: name))
        }
        tagForwarder = TagRemovalForwarder(cluster: cluster, store: store, caches: caches)
        callers = RemoteCallers(cluster: cluster, caches: caches)
        doubtClearer = DoubtClearer(cluster: cluster, replicator: replicator)
        updater = PlacementUpdater(
            cluster: cluster,
            caches: caches,
            replicator: replicator,
            coherence: coherence,
            writes: writes,
            pendingRemovals: pendingRemovals,
            removalRetrier: removalRetrier,
            lostSlots: lostSlots,
            plugins: plugins
        )
        ownership = OwnershipDriver(cluster: cluster, caches: caches, replicator: replicator, placements: updater.placements)
    }

    package func makeCache(_ definition: CacheDefinition) -> UntypedCache {
        let services = PeerServices(
            cluster: cluster,
            store: store,
            coherence: coherence,
            nearRenewer: nearRenewer,
            nearValidator: nearValidator,
            replicator: replicator,
            writes: writes,
            pendingRemovals: pendingRemovals,
            links: links,
            dependencies: dependencies,
            tagForwarder: tagForwarder,
            hotKeys: hotKeys,
            readHistory: readHistory,
            writeStamps: writeStamps,
            lostSlots: lostSlots,
            lookups: lookups,
            loaders: loaders,
            loadsMax: loadsMax
        )
        return UntypedCache(definition, services: services)
    }

    package func makeRequestHandler() -> any MessageHandler {
        let removals = RemovalServer(cluster: cluster, store: store, caches: caches, callers: callers, tagForwarder: tagForwarder)
        return RequestServer(
            cluster: cluster,
            caches: caches,
            callers: callers,
            replicator: replicator,
            replication: writes.replication,
            coherence: coherence,
            nearRenewals: nearRenewals,
            removals: removals,
            plugins: plugins
        )
    }

    /// Does the periodic work. Call it every 100 ms.
    package func tick() {
        cluster.health.tick()
        callers.releaseClosedDuplicates()
        callers.revokeLeasesOfSickCallers()
        coherence.tick()
        writes.replication.tick()
        replicator.reportRecentReads()
        writes.journal.tick()
        tagForwarder.tick()
        dependencies.tick()
        doubtClearer.tick()
        tickLocally()
    }

    /// Does the periodic work that a peer needs even if it runs without a network.
    package func tickLocally() {
        let now = cluster.clock.tick()
        _ = store.expire(now: now, entriesMax: TickLimits.expiredEntries)
        _ = store.sweep(now: now, bytesMax: TickLimits.sweptBytes)
        store.sweepRemovedTags(workMax: TickLimits.tagSweepWork)

        nearLoan.tick()
        nearRenewer.suspendLongLivedEntriesIfCutOff()
        nearValidator.tick()
        nearRenewer.tick()
        removalRetrier.tick()
        plugins.send(.tick)
        for queue in caches.queuesInUse {
            queue.tick()
        }
        // A replaced cache that is still in use must not override its successor, whose kind may differ.
        for cache in caches.all {
            cache.descriptor.applyRetention(in: store)
        }
        for cache in caches.inUse {
            cache.hitChecker.compareSamples()
            cache.auditor?.tick()
            cache.nearCache.decodedSize.tick()
            cache.nearCache.subscribers.tick()
            cache.sourceLoader.tick()
        }
    }

    /// Cancels all background tasks, and prevents new ones from starting.
    package func cancelTasks() {
        for tasks in [lookups, loaders, batches, callers.batchTasks, cluster.applicationTasks, cluster.tasks, writes.retries] {
            tasks.stop()
        }
        coherence.acknowledgements.leaseWaits.stop()
        cluster.changes.notify()
    }

    /// Stops the engine permanently, and fails the operations that are still waiting.
    package func stop() {
        cluster.lifecycle.enter(.stopped)
        cancelTasks()
        plugins.send(.stopped)
        // A stopped peer receives no more invalidations.
        coherence.near.disable()
        for queue in caches.queuesInUse {
            queue.stop()
        }
    }
}
