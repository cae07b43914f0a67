/// Removes a version or a replaced cache once no process uses it (`protocol.md, "Versions"`).
///
/// A peer stops invalidating a cache that it has forgotten, so no member may have any of its values by then. The peer that notices the
/// unused cache therefore takes all members through each ``RetirementStep``.
package final class CacheRetirement: Plugin {
    private struct State {
        var isRunning = false
        var nextAttemptAt = MonotonicTime.distantPast
        var retryDelay = CacheRetirement.retryDelayMin

        mutating func endAttempt(isComplete: Bool, now: MonotonicTime) {
            isRunning = false
            nextAttemptAt = isComplete ? .distantPast : now + retryDelay
            retryDelay = isComplete ? CacheRetirement.retryDelayMin : min(retryDelay * 2, CacheRetirement.retryDelayMax)
        }
    }

    /// The pause after a failed attempt doubles, because a user that this peer is not connected to may stay for days.
    private static let retryDelayMin = TimeSpan.seconds(1)
    private static let retryDelayMax = TimeSpan.seconds(60)

    private let cluster: Cluster
    private let caches: CacheRegistry
    private let links: CacheLinks
    private let dependencies: DependencyGraph
    private let callers: RemoteCallers
    private let lease: LeaseKeeper
    private let state = Lock(State())
    /// Runs a closure while the application cannot register a cache.
    private let excludingRegistrations: @Sendable (() -> Void) -> Void

    package init(_ engine: Engine, excludingRegistrations: @escaping @Sendable (() -> Void) -> Void) {
        cluster = engine.cluster
        caches = engine.caches
        links = engine.links
        dependencies = engine.dependencies
        callers = engine.callers
        lease = engine.replicator.lease
        self.excludingRegistrations = excludingRegistrations
    }

    // MARK: Starting a retirement

    package func handle(_ event: PluginEvent) {
        switch event {
        case .tick where cluster.lifecycle.hasJoined || cluster.lifecycle.isAlone:
            startIfDue()
        // The member that has prevented a retirement may have left.
        case .didChangePlacement:
            state.withLock { $0 = State(isRunning: $0.isRunning) }
        default:
            break
        }
    }

    private func startIfDue() {
        let superseded = caches.all.filter(isSuperseded)
        guard !superseded.isEmpty, !lease.mayOmitMajority(cluster.routing.view?.potentialOwners ?? []) else { return }
        let mayStart = state.withLock { state in
            guard !state.isRunning, ClusterClock.monotonicNow >= state.nextAttemptAt else { return false }
            state.isRunning = true
            return true
        }
        guard mayStart else { return }

        // The task is refused only if the peer has stopped.
        cluster.tasks.start { [self] in
            var isComplete = true
            for cache in superseded {
                let isRetired = await retire(cache)
                isComplete = isComplete && isRetired
            }
            state.withLock { $0.endAttempt(isComplete: isComplete, now: ClusterClock.monotonicNow) }
        }
    }

    /// A cache stays while none of its linked caches is in use either, because its users may only be restarting.
    private func isSuperseded(_ cache: UntypedCache) -> Bool {
        guard cache.otherVersions.node.isLinked, mayDiscard(cache) else { return false }
        // An observer is connected to too few members to know all users.
        return cluster.isObserver || links.caches(linkedTo: cache.descriptor).contains(where: isInUse)
    }

    private func mayDiscard(_ cache: UntypedCache) -> Bool {
        !isInUse(cache) && cache.descriptor.kind != .cacheOnly
    }

    private func isInUse(_ cache: UntypedCache) -> Bool {
        !cache.descriptor.types.isHosted || caches.announcements.hasUser(of: cache.name)
    }

    /// Returns whether all members have taken all steps.
    private func retire(_ cache: UntypedCache) async -> Bool {
        for step in RetirementStep.allCases {
            if step == .forget {
                // Nothing would invalidate the values that were built from this cache any more.
                do {
                    try await cache.derivedValues.confirmRemovalOfDerivedValues(of: .all)
                } catch {
                    return false
                }
            }
            let message = cache.descriptor.message(.retireCache, body: [step.rawValue])
            guard await cluster.broadcast(message), await take(step, for: cache) else { return false }
        }
        return true
    }

    // MARK: Taking the steps

    package func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .retireCache = message.request else { return false }
        let reply = message.reply
        guard let step = message.body.first.flatMap(RetirementStep.init) else {
            reply.reject(.malformed)
            return true
        }
        guard let cache = caches[message.cache] else {
            reply.send(.ok)
            return true
        }
        callers.start(reply) { [self] in
            let isTaken = await take(step, for: cache)
            reply.send(isTaken ? .ok : .rejected(.conflict))
        }
        return true
    }

    private func take(_ step: RetirementStep, for cache: UntypedCache) async -> Bool {
        guard mayDiscard(cache) else { return false }
        switch step {
        case .check:
            return caches.announcements.beginRetirement(of: cache.name)
        case .clear:
            return await clear(cache)
        case .forget:
            forget(cache)
            return true
        }
    }

    private func clear(_ cache: UntypedCache) async -> Bool {
        let stamp = cluster.makeStamp(above: .zero)
        // A concurrent retirement may have given the cache's place in the store to another cache.
        guard caches[cache.name]?.index == cache.index else { return true }
        cache.bulkRemover.clearLocally(upTo: stamp)
        // Versions share their keys in the tier, so one that remains keeps invalidating them.
        let sharesTier = links.otherVersions(of: cache.descriptor).contains { isInUse($0) && $0.descriptor.hasBackingStore }
        guard !sharesTier, let tier = cache.bulkRemover.backingStore else { return true }
        return await tier.confirmClear(upTo: stamp)
    }

    private func forget(_ cache: UntypedCache) {
        excludingRegistrations {
            caches.announcements.endRetirement(of: cache.name) {
                guard caches.remove(cache) else { return }
                // A user may have come and gone since the previous step.
                let stamp = cluster.makeStamp(above: .zero)
                cache.bulkRemover.clearLocally(upTo: stamp)
                cache.entries.store.setStaleWindow(cache.index, to: .zero)
                // Releasing a quota needs no memory, so it cannot fail.
                try? cache.entries.store.setQuota(cache.index, nil)
                cache.bulkRemover.backingStore?.retire()
                caches.storePlaces.release(cache.name, emptiedUpTo: stamp)
                if caches.versions(of: cache.baseName).isEmpty {
                    cache.statistics.metrics.storeIndices.withLock { $0 = [] }
                }
                links.remove(cache)
                dependencies.remove(cache.descriptor)
                cluster.logger.info(
                    "Removed a cache version or replaced cache that no peer uses any more",
                    metadata: [LogKey.cache.rawValue: "\(cache.name)"]
                )
            }
        }
    }
}
