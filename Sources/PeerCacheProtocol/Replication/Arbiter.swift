package import PeerCacheCore
internal import PeerCacheMembership

/// Lets discovery decide which group serves, once members have been lost without evidence (`one-group.md`).
///
/// A group that misses a member *yields* if most listed addresses are silent, or if it cannot tell. A group that does not serve may
/// resume when it has had most listed addresses for so long that any other group must have yielded.
///
/// This is a pure state machine, and a part of the ``OwnershipLease``.
package struct Arbiter: Sendable {
    /// The recent responses of the members that the lease asks for renewals.
    struct Contact {
        /// The members that count toward the majority, without the lost ones.
        var memberCount: Int
        /// Whether a majority of the voters has renewed the lease.
        var hasVotes: Bool
        /// The time since which every voter has responded.
        var allRespondedAt: MonotonicTime
        var silentMembers: [PeerID]
        /// The time of the latest admission, if a member that serves has just admitted this peer.
        var admittedAt: MonotonicTime?
    }

    /// How long a group serves without the help of discovery, after it was last complete.
    package static let grace = TimeSpan.seconds(40)
    /// How long a lookup counts. It allows for a few failed ones.
    package static let lookupLifetime = TimeSpan.seconds(10)
    package static let lookupInterval = TimeSpan.seconds(1)
    /// Another group sees a change within `Census.answerLifetime`, needs up to three seconds for a lookup and a dial, and yields within
    /// `lookupLifetime`. The delay also exceeds `grace`.
    package static let standardResumeDelay = TimeSpan.seconds(45)
    /// How long a serving member must admit this peer before it resumes. The members of that group refute their deaths meanwhile.
    private static let admissionDelay = TimeSpan.seconds(10)

    private let resumeDelay: TimeSpan
    private var census: Census?
    /// The members that were declared dead for not responding and may be running in another group, with the time of their loss.
    private var absent = SortedMap<PeerID, MonotonicTime>()
    /// The time at which each suspected member stopped responding to this group.
    private var suspectedAt = SortedMap<PeerID, MonotonicTime>()
    private var completeAt = MonotonicTime.distantPast
    /// The time of the latest lookup in which at most half of the addresses were silent.
    private var confirmedAt = MonotonicTime.distantPast
    /// The period in which this peer has had most of the listed addresses.
    private var claim: ClosedRange<MonotonicTime>?
    /// The period in which serving members have admitted this peer.
    private var admission: ClosedRange<MonotonicTime>?
    private var lastLossAt = MonotonicTime.distantPast
    private var deadline = MonotonicTime.distantFuture
    private(set) var hasYielded = false

    init(resumeDelay: TimeSpan) {
        self.resumeDelay = resumeDelay
    }

    /// The time at which this peer yields, unless it learns more.
    var validUntil: MonotonicTime { hasYielded ? .distantPast : deadline }

    var absentMembers: [PeerID] { absent.keys }

    var missingAddresses: [PeerAddress] { census?.missingAddresses ?? [] }

    /// Whether discovery lists an address at which a group may be serving that this peer has never met.
    var findsSilentAddress: Bool { silentCount(including: []) > 0 }

    var prospect: Outage.Prospect {
        guard let census else { return .waitsForInstances }
        if census.listedAt == nil || census.entries.isEmpty {
            return .waitsForDiscovery
        }
        return claim == nil ? .waitsForInstances : .resumesSoon
    }

    func mayResume(now: MonotonicTime) -> Bool {
        if let admission, admission.upperBound >= max(admission.lowerBound, lastLossAt) + Self.admissionDelay {
            return true
        }
        guard let claim, now < claim.upperBound + Self.lookupLifetime else { return false }
        return now >= max(claim.lowerBound, lastLossAt) + resumeDelay
    }

    // MARK: Inputs

    /// A peer that joins a group that misses a member gets no grace of its own.
    mutating func start(now: MonotonicTime) {
        if absent.isEmpty {
            completeAt = now
        }
    }

    /// Call this when the lease lapses. A majority of the list from before the lapse must not count toward the delay.
    mutating func restartWait(now: MonotonicTime) {
        lastLossAt = now
    }

    mutating func resume() {
        hasYielded = false
    }

    /// - Parameter previous: The previous view, or `nil` if the deaths in `view` precede this peer.
    mutating func follow(_ view: MembershipView, after previous: MembershipView?, now: MonotonicTime) {
        for member in view.members where member.cause == .silent {
            guard let previous, previous.member(member.record.id)?.cause != .silent else { continue }
            absent[member.record.id] = now
            // A peer that is alone can take long to declare the death, but the member has been out of contact since the suspicion.
            lastLossAt = max(lastLossAt, suspectedAt[member.record.id] ?? now)
        }
        absent.removeAll { id, _ in !view.isLost(id) }
        recordSuspicions(in: view, after: previous, now: now)
    }

    private mutating func recordSuspicions(in view: MembershipView, after previous: MembershipView?, now: MonotonicTime) {
        suspectedAt.removeAll { id, _ in view.member(id)?.status != .suspect }
        for member in view.members where member.status == .suspect {
            let id = member.record.id
            let hasRefuted = previous?.member(id)?.record.incarnation != member.record.incarnation
            if hasRefuted || !suspectedAt.contains(id) {
                suspectedAt[id] = now
            }
        }
    }

    /// Also counts the lost members that discovery lists, but whose deaths precede this peer.
    mutating func record(_ census: Census?, in view: MembershipView?, now: MonotonicTime) {
        self.census = census
        guard let census, let view else { return }
        for entry in census.entries {
            if case .silent(let id?) = entry.finding, view.isLost(id), !absent.contains(id) {
                absent[id] = now
            }
        }
    }

    mutating func shiftBack(by suspension: TimeSpan) {
        completeAt = completeAt - suspension
        confirmedAt = confirmedAt - suspension
        census?.listedAt = nil
        claim = nil
        admission = nil
    }

    mutating func update(_ contact: Contact, now: MonotonicTime) {
        if contact.hasVotes, now < validUntil {
            dismissUnlistedMembers()
        }
        if absent.isEmpty {
            completeAt = max(completeAt, min(now, contact.allRespondedAt))
        }
        let isArbitrating = listsAllInstances(count: contact.memberCount + absent.count)
        if isArbitrating {
            weighCensus(contact, now: now)
        }
        admission = contact.admittedAt.map { latest in min(admission?.lowerBound ?? latest, latest)...latest }

        let isAlone = contact.memberCount == 1 && absent.isEmpty
        deadline = .distantFuture
        if isArbitrating, !isAlone, census?.isFixedPair == false {
            deadline = max(completeAt + Self.grace, confirmedAt + Self.lookupLifetime)
        }
        let isComplete = absent.isEmpty && contact.silentMembers.isEmpty && !findsSilentAddress
        if now >= deadline {
            hasYielded = true
        } else if isComplete || admission != nil {
            hasYielded = false
        }
    }

    // MARK: Reading the census

    /// A fixed list that is shorter than the cluster only names some peers to start from.
    private func listsAllInstances(count: Int) -> Bool {
        guard let census else { return false }
        return !census.isFixedList || census.count >= count
    }

    private mutating func weighCensus(_ contact: Contact, now: MonotonicTime) {
        guard let census, let listedAt = census.listedAt, !census.entries.isEmpty else { return }
        guard now < listedAt + Self.lookupLifetime else { return }
        if contact.hasVotes, 2 * silentCount(including: contact.silentMembers) <= census.count {
            confirmedAt = max(confirmedAt, listedAt)
        }
        if census.listsMe, 2 * reachedCount(without: contact.silentMembers) > census.count {
            extendClaim(to: listedAt, now: now)
        } else {
            claim = nil
        }
    }

    private mutating func extendClaim(to time: MonotonicTime, now: MonotonicTime) {
        guard let claim, now < claim.upperBound + Self.lookupLifetime else {
            claim = time...time
            return
        }
        self.claim = claim.lowerBound...max(claim.upperBound, time)
    }

    /// Forgets a member if an answer from after its loss lists this group, but not it.
    private mutating func dismissUnlistedMembers() {
        guard !absent.isEmpty, let census, let listedAt = census.listedAt, reachedCount(without: []) > 0 else { return }
        absent.removeAll { id, lostAt in
            let isListed = census.entries.contains { $0.finding == .silent(member: id) }
            return !isListed && listedAt >= lostAt + Census.answerLifetime
        }
    }

    private func reachedCount(without silentMembers: [PeerID]) -> Int {
        let entries = census?.entries ?? []
        return entries.count { entry in
            guard case .member(let id) = entry.finding else { return false }
            return !silentMembers.contains(id)
        }
    }

    private func silentCount(including silentMembers: [PeerID]) -> Int {
        guard let census else { return 0 }
        let silentEntryCount = census.entries.count { entry in
            switch entry.finding {
            case .member(let id):
                silentMembers.contains(id)
            case .vacant, .unanswered:
                false
            case .silent:
                true
            }
        }
        return silentEntryCount + census.unresolvedCount
    }
}

extension MembershipView {
    /// Whether a member has stopped responding, and there is no evidence that it has ended.
    fileprivate func isLost(_ id: PeerID) -> Bool {
        member(id)?.cause == .silent && !restarted.contains(id)
    }
}
