internal import PeerCacheEngine
internal import PeerCacheQuorum

/// Whether a peer has joined its cluster and is ready to serve, as far as it knows.
///
/// A peer is ready only in the one group that serves. New peers found that group when they have reached every address that discovery
/// lists, or most addresses of a fixed list. With `.dns`, a peer also waits until DNS lists its own address. Until then, other new peers
/// may be missing from DNS too. If DNS never lists the address, or does not know the names in `discovery`, that wait ends after 40 seconds.
/// Any other discovery failure keeps the peer unready, and so does discovering a peer with a different `cluster`. To avoid losing keys in a
/// deploy, wait until each new peer is ready before you stop the next old one.
///
/// A peer is unready while it is disconnected from any member that holds slots. If that member's host has vanished, removing the member
/// takes ten seconds. A peer is also unready while its strict caches have too few peers, and while it takes over a dead peer's keys. One
/// peer's death can therefore make all peers unready, so use readiness for startup probes and not to route requests.
public struct PeerReadiness: Sendable, Hashable, Codable {
    /// Whether the peer is ready, which is the case if ``reasons`` is empty.
    public var isReady: Bool
    /// Human-readable reasons why the peer is not ready.
    public var reasons: [String]
}

/// The reasons why a peer is not ready, with the distinction that the admin page needs.
struct UnreadyReasons: Sendable {
    var all: [String]
    /// The reasons in ``all`` that say that another peer refuses to let this one join.
    var joinRejections: [String] = []
}

extension CachePeer {
    /// Whether this peer is running, is connected to every member that holds slots, and has fetched the values of its own slots.
    public var readiness: PeerReadiness {
        let reasons = unreadyReasons.all
        return PeerReadiness(isReady: reasons.isEmpty, reasons: reasons)
    }

    var unreadyReasons: UnreadyReasons {
        let phase = cluster.lifecycle.currentPhase
        let routing = cluster.routing
        var reasons = UnreadyReasons(all: startupReasons(in: phase, routing))
        if cluster.isObserver {
            reasons.all += observerReasons(routing)
        } else {
            let membership = membershipReasons(in: phase, routing)
            reasons.all += membership.all
            reasons.joinRejections = membership.joinRejections
            reasons.all += replicationReasons(in: phase, routing)
        }
        return reasons
    }

    /// The reasons for not being ready that apply to both members and observers.
    private func startupReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> [String] {
        var reasons: [String] = []
        switch phase {
        case .idle:
            reasons.append("`run()` has not been called")
        case .starting:
            reasons.append("the peer is starting")
        case .discovering, .running, .alone:
            break
        case .stopping:
            reasons.append("the peer is stopping")
        case .stopped:
            reasons.append("the peer has stopped")
        }
        if routing.view == nil {
            reasons.append("no member list yet")
        }
        for value in everywhereValues.all where value.age == nil {
            reasons.append("the everywhere value \"\(value.name)\" has not been loaded yet")
        }
        return reasons
    }

    private func observerReasons(_ routing: Routing) -> [String] {
        var reasons: [String] = []
        if cluster.directory.all().isEmpty {
            reasons.append("no connection to any peer")
        }
        if routing.placement.isEmpty {
            reasons.append("no peer that holds slots is known")
        }
        return reasons
    }

    /// The reasons why a member has not found or reached the other members.
    private func membershipReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> UnreadyReasons {
        var reasons: [String] = []
        var joinRejections: [String] = []
        if let view = routing.view, view.potentialOwners.isEmpty {
            reasons.append("no peer holds slots: all have weight 0 or are leaving")
        }
        for member in routing.view?.placed ?? [] where member.id != cluster.me && cluster.directory.connection(to: member.id) == nil {
            reasons.append("no connection to peer \(member.id)")
        }
        switch transport.bootstrapStatus {
        case nil:
            guard case .discovering = phase, !engine.replicator.lease.hasLapsed else { break }
            reasons.append(
                transport.isSearching
                    ? "only newly started peers have been found, so the search continues"
                    : "other peers have been found and are being placed"
            )
        case .searching:
            reasons.append("trying the addresses from `discovery`")
        case .unlisted:
            // A peer that has taken over from its predecessor has found its cluster, even if DNS still lags behind.
            guard case .discovering = phase else { break }
            reasons.append("`discovery` does not list this peer yet and may be incomplete; waiting up to 40 seconds")
        case .undiscovered:
            reasons.append("`discovery` has not returned a result yet; see the log for the cause")
        case .foreign(let address, let reason):
            // An instance that cannot join must not make the one that serves unready. Otherwise a bad deploy would stop both.
            guard reason == .cluster || reason == .region || !cluster.lifecycle.hasJoined else { break }
            let rejection = "no other peer was found, and \(address) cannot be joined: \(reason.advice)"
            reasons.append(rejection)
            joinRejections.append(rejection)
        }
        return UnreadyReasons(all: reasons, joinRejections: joinRejections)
    }

    private func isOutsideServingGroup(in phase: PeerLifecycle.Phase) -> Bool {
        switch phase {
        case .running:
            engine.replicator.lease.isOutOfContact
        case .discovering:
            engine.replicator.lease.hasLapsed
        case .idle, .starting, .alone, .stopping, .stopped:
            false
        }
    }

    /// The reasons why a member cannot serve all of its slots.
    private func replicationReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> [String] {
        var reasons: [String] = []
        let registered = engine.caches.all.filter { !$0.descriptor.types.isHosted }
        let needed = registered.compactMap { $0.descriptor.quorumSizes?.votersMin }.max() ?? 0
        let placed = routing.placement.members.count
        if placed > 0, placed < needed {
            reasons.append("strict caches need \(needed) peers that hold slots, and there are \(placed)")
        }
        if isOutsideServingGroup(in: phase) {
            reasons.append("\(cluster.outage); \(Cluster.outageRemedy)")
        }
        if case .running = phase, let reason = engine.ownership.unreadyReason(in: routing) {
            reasons.append(reason)
        }
        let slots = engine.replicator.counts
        if slots.unsettled > 0 {
            let subject = slots.unsettled == 1 ? "1 slot is" : "\(slots.unsettled) slots are"
            reasons.append("\(subject) being fetched from other peers")
        }
        let nonVoting = voters.nonVotingSlotCount
        if nonVoting > 0 {
            reasons.append("this peer does not vote yet on \(nonVoting) \(nonVoting == 1 ? "slot" : "slots") of strict caches")
        }
        if slots.dirty > 0 {
            let subject = slots.dirty == 1 ? "1 slot has" : "\(slots.dirty) slots have"
            reasons.append("\(subject) a replica that missed a write and has not been notified")
        }
        return reasons
    }
}
