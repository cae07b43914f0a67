internal import PeerCacheCore

/// Decides whether a lone peer has reason to doubt that it is the only instance (`membership.md, "Peers in doubt"`).
extension GossipMachine {
    /// How long dials may fail if a deploy can explain it. Discovery lists a successor before it listens, and a lost machine for a while.
    private static let deployGrace = Duration.seconds(20)
    /// How long dials may fail after the member has left or crashed. DNS can list its address for another 30 seconds.
    private static let exitGrace = Duration.seconds(60)
    /// How long other dials may fail. The route to a new instance can take a moment to appear.
    private static let routingGrace = Duration.seconds(2)

    /// The discovered addresses that keep failing for no known reason. This is empty if another member is present.
    package var unreachedAddresses: [UnreachedAddress] {
        guard !configuration.isObserver, !configuration.expectsOtherClustersInDiscovery, !hasOtherPresentMember else { return [] }
        var unreached: [UnreachedAddress] = []
        for (address, seed) in seeds where seed.isListed && !seed.isKnown {
            guard let failure = seed.failure else { continue }
            if isLasting(failure) {
                unreached.append(UnreachedAddress(address: address, cause: failure.cause))
            }
        }
        return unreached
    }

    private func isLasting(_ failure: Seed.Failure) -> Bool {
        if failure.occupant == .exited {
            // The last lookup may precede the exit, because a cluster's lookups can be further apart than the grace period.
            return failure.isRelisted && now - failure.since >= Self.exitGrace
        }
        let mayBeDeploy = failure.cause == .refused || failure.occupant == .unresponsive
        let grace = mayBeDeploy ? Self.deployGrace : Self.routingGrace
        return failure.since < searchEndsAt || now - failure.since >= grace
    }

    var hasOtherPresentMember: Bool { members.values.contains(where: isOtherPresentMember) }

    /// Records a failed dial, if its address is a seed. O(members).
    mutating func recordSeedFailure(at address: PeerAddress, outcome: ConnectionOutcome) {
        // A leaving peer expects its dials to fail until its successor listens.
        guard stage == .joined, var seed = seeds[address], !seed.isKnown else { return }
        let occupant = latestOccupant(of: address, seed)
        let cause = self.cause(of: outcome, at: address)
        let isExpectedRefusal = occupant == .exited && cause == .refused
        guard let cause, !isExpectedRefusal else {
            seeds.change(address) { $0.failure = nil }
            return
        }
        let isRelisted = seed.failure?.isRelisted ?? false
        seed.failure = Seed.Failure(since: seed.failure?.since ?? now, cause: cause, occupant: occupant, isRelisted: isRelisted)
        seeds[address] = seed

        // A cluster's lookups are rare, so a survivor would not notice in time that the address is no longer listed.
        if occupant != .exited, hadContact, !hasOtherPresentMember, let due = resolveAt {
            resolveAt = min(due, now + configuration.resolveEveryAlone)
        }
    }

    /// Returns `nil` if the outcome shows that no other instance of this cluster runs at the address.
    private func cause(of outcome: ConnectionOutcome, at address: PeerAddress) -> UnreachedAddress.Cause? {
        switch outcome {
        case .established, .foreign(.isSelf), .foreign(.cluster), .foreign(.region):
            return nil
        case .foreign(let reason):
            return .foreign(reason)
        case .timedOut:
            return .timedOut
        case .refused, .resetByPeer, .closedByPeer:
            // Between machines, a refusal may come from a firewall.
            let isLoopback = address.host.hasPrefix("127.") || address.host == "::1" || address.host == "localhost"
            return isLoopback || address.host == me.address.host ? nil : .refused
        }
    }

    private func latestOccupant(of address: PeerAddress, _ seed: Seed) -> Seed.Failure.Occupant {
        let occupants = members.values.filter { $0.record.address == address || $0.record.id == seed.lastResponder }
        let latest = occupants.max { $0.record.started < $1.record.started }
        guard let latest else { return .unknown }
        let hasExited = latest.status == .left || latest.cause == .crashed
        return hasExited ? .exited : .unresponsive
    }
}
