package import PeerCacheEngine

/// Hooks for `PeerCacheTesting`.
extension CachePeer {
    /// Creates a peer whose entries expire according to `clock`.
    package convenience init(configuration: CachePeerConfiguration, clock: ClusterClock) throws {
        try self.init(configuration: configuration, me: .random(), clock: clock)
    }

    /// Starts a new peer as a single node that owns all keys and uses no network. A later ``run()`` just waits until the peer is stopped.
    package func startStandalone() {
        var record = MemberRecord(id: cluster.me, address: PeerAddress(host: configuration.bind.host, port: 0))
        record.name = configuration.identity.name
        let member = Member(record, status: .alive)
        let me = record.id
        let view = MembershipView(me: me, members: [member], version: 1, digest: member.digestPart)
        cluster.table.publish(Routing(placement: .single(PlacementMember(id: me), digest: view.digest), me: me, view: view))
        engine.store.adoptAllSlots()
        engine.replicator.lease.holdForever()
        cluster.lifecycle.enter(.alone(isRun: false))
        // A test may release the peer and keep only a cache handle. Keep the engine running until the peer and all handles are gone.
        cluster.tasks.start { [engine, weak usage] in
            var isInUse: Bool { usage != nil || !engine.caches.queuesInUse.isEmpty }
            for plugin in engine.plugins.all {
                await plugin.start()
            }
            while !Task.isCancelled, isInUse {
                engine.tickLocally()
                await ClusterClock.waitForNextTick()
            }
            if !isInUse {
                engine.stop()
            }
        }
    }

    /// A closure to call after advancing the clock. It expires entries and times out loads, and returns false if the peer is gone.
    package var clockAdvanceHandler: @Sendable () -> Bool {
        { [weak engine] in
            // Remove all near-cache entries, because their expiry follows the system clock and ignores the test clock. Calling
            // `markPossiblyStale` on all slots instead would take 10 ms in a debug build.
            guard let engine else { return false }
            engine.coherence.near.removeAll()
            engine.tickLocally()
            return true
        }
    }

    /// Simulates a crash of the process. Cancel ``run()`` afterwards.
    package func kill() {
        cluster.lifecycle.kill()
        transport.simulateCrash()
    }

    /// Partitions this peer from the peers at `addresses`. Call it on both sides. An empty list heals the partition.
    package func partition(from addresses: [String]) {
        transport.cutOff(from: Set(addresses.compactMap { PeerAddress($0) }))
    }

    /// Whether ``run()`` has started the search for other peers.
    package var hasStarted: Bool { cluster.lifecycle.transport != nil }

    /// Whether this peer has joined or founded a cluster, and is in contact with that cluster's majority.
    package var isAuthoritative: Bool { cluster.lifecycle.isRunning && !engine.replicator.lease.isOutOfContact }

    /// Whether this peer has been outside the serving group for so long that its calls fail at once.
    package var isCutOff: Bool { cluster.health.isCutOff }

    /// Describes a broken invariant of the store's internal structures, or is nil if they are intact.
    package var storeDefect: String? { engine.store.checkInvariants() }

    package var isObserver: Bool { cluster.isObserver }

    /// This peer's placement digest and the IDs of the members that it considers present. Peers that have converged return the same result.
    package var membersPresent: (ids: Set<String>, digest: UInt64) {
        let routing = cluster.routing
        let members = routing.view?.members ?? []
        let ids = members.filter(\.status.isPresent).map(\.record.id.description)
        return (Set(ids), routing.digest)
    }
}

/// Keeps a standalone test peer running for as long as the token exists. A ``CachePeer`` and its ``Everywhere`` handles retain it.
final class UsageToken: Sendable {}
