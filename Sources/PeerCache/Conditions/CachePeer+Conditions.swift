internal import PeerCacheEngine
internal import PeerCacheTier

extension CachePeer {
    /// Passes the current faults to the ``ConditionTracker``, and logs its events. Housekeeping calls this at every tick.
    func trackConditions() {
        let view = cluster.routing.view
        let observations = observeFaults(in: view)
        let events = metrics.conditions.withLock { tracker in
            tracker.removePeers { isOutOfSight($0, in: view) }
            return tracker.update(observations, now: ClusterClock.monotonicNow)
        }
        for event in events {
            ConditionLog.write(event, to: logger)
        }
    }

    /// Whether this peer no longer measures the health of `peer`. An observer does so only while it has or dials a connection.
    private func isOutOfSight(_ peer: PeerID, in view: MembershipView?) -> Bool {
        guard let member = view?.member(peer), member.status.isPresent else { return true }
        return isObserver && cluster.directory.connection(to: peer) == nil && cluster.health.sickMembers[peer] == nil
    }

    private func observeFaults(in view: MembershipView?) -> SortedMap<ConditionTracker.Subject, ConditionTracker.Observation> {
        func address(of peer: PeerID) -> String {
            view?.member(peer)?.record.address.description ?? peer.description
        }
        let health = cluster.health
        var observations = SortedMap<ConditionTracker.Subject, ConditionTracker.Observation>()
        observations[.process] = .stalledProcess(health.process.recentDelays, address: address(of: cluster.me))
        for member in health.sickMembers.keys {
            observations[.peer(member)] = .sickPeer(health[member], address: address(of: member))
        }
        observations[.valueFields] = .differingFields(in: releaseWatch.cachesWithOtherFields, address: address(of: cluster.me))
        // An observer owns no keys, so it has neither a lease nor takeovers.
        guard !isObserver else { return observations }

        if engine.replicator.lease.hasLapsed {
            let missing = health.outage.withLock { $0.missingAddresses }
            observations[.lease] = .lapsedLease(cluster.outage, missing: missing, hasJoined: cluster.lifecycle.hasJoined)
        }
        if let tier, !tier.isUp {
            observations[.tier] = .tierOutage(address: address(of: cluster.me))
        }
        observations[.discovery] = .inDoubt(about: cluster.unreachedAddresses)
        observations[.takeover] = .waitingTakeover(addresses: engine.replicator.membersAwaitedByTakeover.map(address))
        for cache in engine.caches.all {
            for outlier in cache.keyLoader.loads.outliers {
                let peer = peerID(of: outlier.site)
                guard !isOutOfSight(peer, in: view) else { continue }
                observations[.loads(peer)] = .loadOutlier(outlier.problem, cache: cache.name, address: address(of: peer))
            }
        }
        return observations
    }

    private func peerID(of site: LoadSite) -> PeerID {
        guard case .remote(let peer) = site else { return cluster.me }
        return peer
    }
}
