internal import PeerCacheEngine

extension CachePeer {
    private static let reportInterval = TimeSpan.seconds(1)
    private static let sampleInterval = TimeSpan.seconds(10)
    private static let adviceInterval = TimeSpan.seconds(600)
    /// How long a peer has to find other peers before it warns that it is alone.
    private static let aloneWarningDelay = TimeSpan.seconds(10)

    /// Runs the peer's periodic work ten times a second until the task is cancelled.
    func runHousekeeping() async {
        var ticks = 0
        var suspendedTime = cluster.clock.suspendedTime
        while !Task.isCancelled {
            _ = cluster.clock.detectSuspension()
            if cluster.clock.suspendedTime != suspendedTime {
                let before = exchange(&suspendedTime, with: cluster.clock.suspendedTime)
                handleSuspension(lasting: suspendedTime - before, total: suspendedTime)
            }
            engine.tick()
            trackConditions()
            if ticks.isMultiple(of: Self.reportInterval / ClusterClock.tickInterval) {
                report()
            }
            if ticks.isMultiple(of: Self.sampleInterval / ClusterClock.tickInterval) {
                metrics.recordSample(statistics)
            }
            // Advice needs statistics, so it comes at the end of each period.
            if (ticks + 1).isMultiple(of: Self.adviceInterval / ClusterClock.tickInterval) {
                logAdvice()
            }
            if ticks == Self.aloneWarningDelay / ClusterClock.tickInterval {
                warnIfAlone()
            }
            ticks += 1
            await waitForNextTick()
        }
        report()
    }

    private func waitForNextTick() async {
        let dueAt = await ClusterClock.waitForNextTick()
        let now = ClusterClock.monotonicNow
        cluster.health.process.recordTimer(lateness: now - dueAt, now: now)
    }

    private func handleSuspension(lasting suspension: TimeSpan, total: TimeSpan) {
        engine.replicator.lease.update { lease, now in
            lease.discardRenewals(suspendedFor: suspension, now: now)
        }
        engine.nearRenewer.resume(afterSuspensionsOf: total)
    }

    /// Reports the metrics, and warns about refused loads at most once per minute.
    private func report() {
        reportLostValues()
        metrics.loopProbe.probe(eventLoopGroup)
        metrics.reporter?.report(statistics)
        for cache in engine.caches.onePerName {
            let count = cache.statistics.counters.value(.loadsRefused)
            let refused = refusedLoads.withLock { $0.record(count, of: cache.baseName) }
            guard let refused else { continue }
            logger.warning(
                "Loads were rejected with .overloaded because of too many running loaders or waiting callers; see `limits.loadsMax`",
                metadata: [
                    LogKey.cache.rawValue: "\(cache.baseName)", LogKey.loadsRefused.rawValue: "\(refused)",
                    LogKey.loadersRunning.rawValue: "\(engine.loaders.count)",
                ]
            )
        }
    }

    /// Counts the values without another source that found no room, and logs an error at most once per minute for each cache.
    private func reportLostValues() {
        for cache in engine.caches.all {
            let count = engine.store.takeLossCount(of: cache.index)
            guard count > 0 else { continue }
            cluster.counters.add(.valuesLost, UInt64(count))
            guard lostValuesLog.admits(cache.baseName) else { continue }
            logger.error(
                "No room for values that have no other source, so they may be lost; raise `memory`, or the cache's `memoryMax`",
                metadata: [LogKey.cache.rawValue: "\(cache.baseName)"]
            )
        }
    }

    /// Warns if no other peer was found. A peer with a mistyped address forms its own healthy cluster, so nothing else reveals the mistake.
    func warnIfAlone() {
        let sources: String
        switch configuration.discovery.kind {
        case .none:
            return
        case .peers(let addresses):
            sources = addresses.isEmpty ? "an empty list" : addresses.joined(separator: ", ")
        case .dns(let name, let port):
            sources = "\(name), port \(port)"
        case .services(let name):
            sources = name
        case .custom:
            sources = "a custom discovery source"
        }
        // An observer is not a member, so its member list does not include itself.
        let memberCountIfAlone = isObserver ? 0 : 1
        let memberCount = cluster.routing.view?.members.count ?? 1
        guard memberCount == memberCountIfAlone else { return }

        if configuration.isInDevelopmentMode, isObserver {
            logger.warning("This observer has found no instance in development mode; start one as the same user, from the same checkout")
            return
        }
        if configuration.isInDevelopmentMode {
            logger.info("Running as the only instance in development mode; further instances of this user and checkout will join it")
            return
        }
        if cluster.lifecycle.transport?.isSearching == true {
            logger.warning(
                "No other peers found yet; still searching. If this continues, compare `discovery`, `cluster` and `security` on all peers",
                metadata: [LogKey.address.rawValue: "\(sources)"]
            )
            return
        }
        let consequence = engine.replicator.lease.hasLapsed ? "not serving" : "running as a single node"
        logger.warning(
            "No other peers found; \(consequence). If unexpected, compare `discovery`, `cluster` and `security` on all peers",
            metadata: [LogKey.address.rawValue: "\(sources)"]
        )
    }
}
