internal import PeerCacheEngine

extension CachePeer {
    /// Runs the peer's periodic work ten times a second until the task is cancelled.
    func runHousekeeping() async {
        var ticks = 0
        var suspended = cluster.clock.suspendedNanoseconds
        while !Task.isCancelled {
            _ = cluster.clock.detectSuspension()
            if cluster.clock.suspendedNanoseconds != suspended {
                let before = exchange(&suspended, with: cluster.clock.suspendedNanoseconds)
                let duration = suspended - before
                // The near cache's clock stood still while the process was suspended, so its entries may be older than they appear.
                engine.coherence.near.markPossiblyStale(Slot.all)
                engine.replicator.lease.update { $0.discardRenewals(suspendedFor: duration, now: $1) }
            }
            engine.tick()
            if ticks % 10 == 0 {
                report()
            }
            if ticks % 100 == 0 {
                metrics.recordSample(statistics)
            }
            if ticks % 6_000 == 5_999 {
                logAdvice()
            }
            if ticks == 100 {
                warnIfAlone()
            }
            ticks += 1
            try? await ClusterClock.sleep(for: ClusterClock.untilNextTick)
        }
        report()
    }

    /// Reports the metrics, and warns about refused loads at most once per minute.
    private func report() {
        metrics.loopProbe.probe(eventLoopGroup)
        metrics.reporter?.report(statistics)
        for (index, cache) in engine.caches.all.enumerated() {
            let count = cache.statistics.counters.value(.loadsRefused)
            let now = ClusterClock.monotonicNanoseconds
            let refused: UInt64? = refusedLoads.withLock { state in
                if index >= state.counts.count {
                    state.counts.append(0)
                }
                let before = exchange(&state.counts[index], with: count)
                guard count > before, state.warnedAt.map({ now - $0 >= 60_000_000_000 }) ?? true else { return nil }
                state.warnedAt = now
                return count - before
            }
            guard let refused else { continue }
            logger.warning(
                "Loads were rejected with .overloaded because of too many running loaders or waiting callers; see `limits.loadsMax`",
                metadata: [
                    LogKey.cache.rawValue: "\(cache.name)", LogKey.loadsRefused.rawValue: "\(refused)",
                    LogKey.loadersRunning.rawValue: "\(engine.loaders.count)",
                ]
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
        guard (cluster.routing.view?.members.count ?? 1) == (isObserver ? 0 : 1) else { return }
        if configuration.isInDevelopmentMode, isObserver {
            logger.warning("This observer has found no instance in development mode; start one as the same user, from the same checkout")
            return
        }
        if configuration.isInDevelopmentMode {
            logger.info("Running as the only instance in development mode; further instances of this user and checkout will join it")
            return
        }
        logger.warning(
            "No other peers found; running as a single node. If unexpected, compare `discovery`, `cluster` and `security` on all peers",
            metadata: [LogKey.address.rawValue: "\(sources)"]
        )
    }
}
