package import PeerCacheEngine

/// For the product PeerCacheTesting.
extension CachePeer {
    /// - Parameter clock: what entries live by.
    package convenience init(configuration: CachePeerConfiguration, clock: ClusterClock) throws {
        try self.init(configuration: configuration, me: .random(), clock: clock)
    }

    /// Makes a peer that nobody has run take part, without network: it holds all keys. A later ``run()`` only waits for its end.
    package func beginAlone() {
        var record = MemberRecord(id: cluster.me, address: PeerAddress(host: configuration.bind.host, port: 0))
        record.name = configuration.identity.name
        let member = Member(record, status: .alive), me = record.id
        let view = MembershipView(me: me, members: [member], version: 1, digest: member.digestPart)
        cluster.table.publish(Routing(placement: .alone(PlacementMember(id: me), digest: view.digest), me: me, view: view))
        engine.store.adoptAll()
        engine.replicator.lease.holdForever()
        cluster.life.enter(.alone(isRun: false))
        // A test may keep only a handle and release the peer, so this task keeps the engine running for as long as either exists.
        cluster.tasks.start { [engine, weak usage] in
            var isInUse: Bool { usage != nil || !engine.caches.inUse.isEmpty }
            for plugin in engine.plugins.all { await plugin.start() }
            while !Task.isCancelled, isInUse {
                engine.tickLocally()
                try? await ClusterClock.sleep(for: ClusterClock.untilNextTick)
            }
            if !isInUse { engine.stop() }
        }
    }

    /// To be called when the clock was moved forwards: drops what is over, and ends loads that take too long. False: the peer is gone.
    package var clockWatcher: @Sendable () -> Bool {
        { [weak engine] in
            // Their lives are told by the system's clock. Not `suspect`: for all slots that takes a debug build ten milliseconds.
            engine?.coherence.near.removeAll()
            return engine?.tickLocally() != nil
        }
    }

    /// As if the process had been killed. Cancel ``run()`` afterwards.
    package func kill() {
        cluster.life.kill()
        transport.die()
    }

    /// Cuts this peer off from those at these addresses; call it at both ends. Empty: from nobody.
    package func cutOff(from addresses: [String]) { transport.cutOff(from: Set(addresses.compactMap { PeerAddress($0) })) }

    /// ``run()`` has got so far that others are being looked for.
    package var hasStarted: Bool { cluster.life.transport != nil }

    package var isObserver: Bool { cluster.isObserver }

    /// Ids of the members that are believed to be there, and the digest of the placement: equal on peers that agree.
    package var membersPresent: (ids: Set<String>, digest: UInt64) {
        let routing = cluster.routing
        return (Set((routing.view?.members ?? []).filter(\.status.isPresent).map(\.record.id.description)), routing.digest)
    }
}

/// Stays alive for as long as the application has a ``CachePeer`` or one of its ``Everywhere`` handles.
final class UsageToken: Sendable {}
