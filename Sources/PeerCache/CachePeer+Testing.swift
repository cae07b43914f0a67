internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
package import PeerCacheTransport

/// For the product PeerCacheTesting.
extension CachePeer {
    /// - Parameter clock: what entries live by.
    package convenience init(configuration: CachePeerConfiguration, clock: ClusterClock) throws {
        try self.init(configuration: configuration, me: .random(), clock: clock)
    }

    /// Makes a peer that nobody has run take part, without network: it holds all keys. A later ``run()`` only waits for its end.
    package func beginAlone() {
        core.beginAlone()
        core.tasks.start { [weak core] in
            if let core { await core.tier?.start(core) }
            while !Task.isCancelled, core?.keepHouseAlone() != nil { try? await ClusterClock.sleep(for: ClusterClock.untilNextTick) }
        }
    }

    /// To be called when the clock was moved forwards: drops what is over, and ends loads that take too long. False: the peer is gone.
    package var clockWatcher: @Sendable () -> Bool {
        { [weak core] in
            // Their lives are told by the system's clock. Not `suspect`: for all slots that takes a debug build ten milliseconds.
            core?.near.removeAll()
            return core?.keepHouseAlone() != nil
        }
    }

    /// As if the process had been killed. Cancel ``run()`` afterwards.
    package func kill() {
        core.life.kill()
        transport.die()
    }

    /// Cuts this peer off from those at these addresses; call it at both ends. Empty: from nobody.
    package func cutOff(from addresses: [String]) { transport.cutOff(from: Set(addresses.compactMap { PeerAddress($0) })) }

    /// ``run()`` has got so far that others are being looked for.
    package var hasStarted: Bool { core.life.transport != nil }

    package var isObserver: Bool { core.isObserver }

    /// Ids of the members that are believed to be there, and the digest of the placement: equal on peers that agree.
    package var membersPresent: (ids: Set<String>, digest: UInt64) {
        let routing = core.table.routing
        return (Set((routing.view?.members ?? []).filter(\.status.isPresent).map(\.record.id.description)), routing.digest)
    }
}

extension LocalPeer {
    fileprivate func beginAlone() {
        var record = MemberRecord(id: me, address: PeerAddress(host: configuration.bind.host, port: 0))
        record.name = configuration.identity.name
        let member = Member(record, status: .alive)
        let view = MembershipView(me: me, members: [member], version: 1, digest: member.digestPart)
        table.publish(Routing(placement: .alone(PlacementMember(id: me), digest: view.digest), me: me, view: view))
        store.adoptAll()
        lease.holdForever()
        life.enter(.alone(isRun: false))
    }

    /// The part of ``Housekeeping`` that needs no other peer.
    fileprivate func keepHouseAlone() {
        dropWhatIsOver()
        pendingRemovals.tick(self)
        tier?.tick(self)
        tickEverywhere()
        for cache in cachesInUse { cache.tick() }
    }
}
