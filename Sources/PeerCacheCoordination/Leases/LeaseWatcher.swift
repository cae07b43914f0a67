internal import PeerCacheEngine

/// Decides when a waiting instance may take a singleton's lease.
///
/// The watcher measures on its own monotonic clock how long the record has stayed unchanged. The holder wrote the record before the watcher
/// first saw it, so the holder's lease ends first, even if the wall clocks of the two machines differ.
struct LeaseWatcher {
    /// The role of a lease's holder.
    private enum Role {
        /// A member, or an observer that the application has allowed to run the singleton.
        case intended
        case restrictedObserver
        /// No record has been seen.
        case unknown
    }

    /// Whether this instance is an observer that the application has not explicitly allowed to run the singleton.
    private let isRestricted: Bool
    /// Identifies this instance's own records.
    let claimant = PeerRandom.number()
    private(set) var record: LeaseRecord?
    /// The peer that may still be running the work, or nil if the lease is free.
    private var holder: String?
    private var changedAt = MonotonicTime.zero
    /// How far a test had advanced the clock when the holder was last a member.
    private var advancedWhilePresent = TimeSpan.zero
    /// The time before which a holder in another group may still be running the work, without a record in this group.
    private var otherGroupEndsAt = MonotonicTime.distantPast
    private var firstReadAt: MonotonicTime?
    /// The role of the latest holder. This outlasts the loss of the record.
    private var lastRole = Role.unknown

    init(isRestricted: Bool) {
        self.isRestricted = isRestricted
    }

    /// Whether this instance leaves the lease to the members, although they have stopped using it.
    var isAbandonedByMembers: Bool { isRestricted && lastRole == .intended && isUnused }

    /// Takes note of the stored record, and returns whether this instance may replace it.
    mutating func mayAcquire(_ stored: LeaseRecord?, in cluster: Cluster) -> Bool {
        let now = ClusterClock.monotonicNow
        let advanced = cluster.clock.advancedTime
        observe(stored, now: now, advanced: advanced)
        if isRestricted, let stored {
            lastRole = stored.isRestricted == true ? .restrictedObserver : .intended
        }

        guard !yieldsToMembers, now + advanced >= otherGroupEndsAt else { return false }
        guard let holder else { return true }
        // A test's manual clock shortens the wait only after the holder has gone. Otherwise every advance would start a second copy.
        if advanced != advancedWhilePresent, cluster.member(holder)?.status.isPresent == true {
            advancedWhilePresent = advanced
        }
        let unchangedFor = now - changedAt
        let advancedSinceGone = advanced - advancedWhilePresent
        return unchangedFor + advancedSinceGone >= SingletonLease.takeoverDelay
    }

    private mutating func observe(_ stored: LeaseRecord?, now: MonotonicTime, advanced: TimeSpan) {
        if firstReadAt == nil {
            firstReadAt = now
        }
        guard stored != record else { return }

        // If the record has disappeared, it was lost or evicted. Its holder may still be running, and will then write it again.
        if let stored {
            let isFree = stored.isReleased || stored.claimant == claimant
            holder = isFree ? nil : stored.peer
        }
        if stored?.token != record?.token {
            advancedWhilePresent = advanced
        }
        record = stored
        changedAt = now
    }

    /// Whether this instance is an observer that must leave the lease to other instances (`decisions.md, "Coordination"`).
    private var yieldsToMembers: Bool {
        guard isRestricted else { return false }
        switch lastRole {
        case .intended:
            return true
        case .restrictedObserver:
            return false
        case .unknown:
            return !isUnused
        }
    }

    /// Whether the record has been unchanged for so long that any member that runs the singleton would have taken the lease.
    private var isUnused: Bool {
        let now = ClusterClock.monotonicNow
        let unchangedSince = max(changedAt, firstReadAt ?? now)
        return now - unchangedSince >= SingletonLease.observerDelay
    }

    /// Call this regularly. While this peer's group does not serve, another group may grant the lease.
    mutating func noteOutage(of cluster: Cluster) {
        guard cluster.health.isCutOff else { return }
        otherGroupEndsAt = ClusterClock.monotonicNow + cluster.clock.advancedTime + SingletonLease.takeoverDelay
    }
}

extension Cluster {
    fileprivate func member(_ id: String) -> Member? {
        routing.view?.members.first { $0.record.id.description == id }
    }
}
