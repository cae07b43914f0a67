package import PeerCacheCore
internal import PeerCacheMembership
package import PeerCacheProtocol
package import PeerCacheTransport
internal import Synchronization

/// Tells the health of the other members and of this process. Calls, warnings and changes of ownership all rely on it.
package final class ClusterHealth: Sendable {
    package let process = ProcessMonitor()
    package let cutOffMembers = Lock(CutOffMembers())
    /// What this peer waits for while its group does not serve.
    package let outage = Lock(Outage())
    private let directory: ConnectionDirectory
    private let table: RoutingTable
    private let isObserver: Bool
    private let periods = Lock(SortedMap<PeerID, Sickness>())
    let dials = Lock(PendingDials())
    private let lastDisagreementAt = Lock<MonotonicTime?>(nil)
    private let hasLostMajority = Atomic(false)

    init(directory: ConnectionDirectory, table: RoutingTable, isObserver: Bool) {
        self.directory = directory
        self.table = table
        self.isObserver = isObserver
    }

    package subscript(peer: PeerID) -> PeerHealth {
        if let connection = directory.connection(to: peer) {
            return connection.health
        }
        // An observer connects on demand, so a missing connection says nothing until a call needs it.
        let since = isObserver ? dials.withLock { $0.start(of: peer) } : directory.disconnectedSince(peer)
        guard peer != table.routing.me, let since else { return .healthy }
        return .withoutConnection(for: ClusterClock.monotonicNow - since, isObserver: isObserver)
    }

    /// Returns the policy that a call follows now. A peer that is cut off waits for no slow member, even if the call has no fallback.
    package func effective(_ policy: WaitPolicy) -> WaitPolicy {
        isCutOff ? .unlessSlow() : policy
    }

    /// Returns whether a call should take its fallback or fail now, instead of waiting for the peer.
    package func shouldAvoid(_ peer: PeerID, under policy: WaitPolicy) -> Bool {
        effective(policy).hasFallback && !self[peer].isAnswering
    }

    /// The present members that are sick, or were until a moment ago.
    package var sickMembers: SortedMap<PeerID, Sickness> { periods.withLock { $0 } }

    /// Whether this peer has been outside a serving group for so long that calls should not wait for it.
    package var isCutOff: Bool {
        get { hasLostMajority.load(ordering: .relaxed) }
        set { hasLostMajority.store(newValue, ordering: .relaxed) }
    }

    /// Returns the health that a call of several rounds can expect of the peer.
    package func sustained(_ peer: PeerID) -> PeerHealth {
        let current = self[peer]
        return periods.withLock { $0[peer] }?.sustainedHealth(current: current) ?? current
    }

    /// Returns what a call can expect if it keeps trying to reach `owner`.
    package func outlook(for owner: PeerID?) -> CallerOperation.Outlook {
        if isCutOff {
            return .cutOff
        }
        if let owner, cutOffMembers.withLock({ $0.blocks(owner, now: ClusterClock.monotonicNow) }) {
            return .cutOff
        }
        if let owner, !self[owner].isAnswering {
            return .ownerAvoided
        }
        // The owner's takeover needs several rounds, so a throttled member delays it even if it is answering right now.
        let isAnyMemberAvoided = sickMembers.keys.contains { !sustained($0).isAnswering }
        return isAnyMemberAvoided || mayMembersDisagree ? .otherMemberAvoided : .normal
    }

    /// Records that a member, which may be this peer, is back after being declared dead.
    package func recordReturn() {
        lastDisagreementAt.withLock { $0 = ClusterClock.monotonicNow }
    }

    /// Records that a member has been declared dead because it did not respond.
    package func recordSilentDeath() {
        lastDisagreementAt.withLock { $0 = ClusterClock.monotonicNow }
    }

    /// A returning member may still be reconnecting to others, and another member may still be challenging a verdict. Both delay takeovers,
    /// and this peer cannot tell either from its own connections.
    package var mayMembersDisagree: Bool {
        guard let startedAt = lastDisagreementAt.withLock({ $0 }) else { return false }
        return ClusterClock.monotonicNow - startedAt < Sickness.recoveryTime
    }

    /// Measures the thread pool, and updates ``sickMembers``. Call it every 100 ms, from one task.
    package func tick() {
        process.probePool()
        let now = ClusterClock.monotonicNow
        dials.withLock { dials in
            dials.prune(now: now) { directory.connection(to: $0) != nil }
        }
        let previous = sickMembers
        var current = SortedMap<PeerID, Sickness>()
        for member in table.routing.reachableMembers {
            guard let sickness = Sickness.following(previous[member], health: self[member], now: now) else { continue }
            current[member] = sickness
            // A throttled peer would seem to have recovered as soon as no request waits for it.
            directory.connection(to: member)?.requestProbe()
        }
        periods.withLock { $0 = current }
    }
}
