internal import PeerCacheCore
internal import PeerCacheMembership

/// The members that vote on this peer's ``OwnershipLease``, and their latest answers (`one-group.md, "Changing the voters"`).
///
/// Each peer keeps its own list. The rules for changing it keep two peers from finding majorities that have no voter in common.
struct LeaseVoters: Sendable {
    struct Voter: Sendable {
        /// The time at which this peer sent the latest renewal that the voter has acknowledged.
        var renewedAt: MonotonicTime
        /// Whether the voter was declared dead for not responding.
        var isLost = false
        /// Whether this peer has been without a connection to the voter since that renewal. The voter may then be confirming a crash.
        var wasDisconnected = false
        /// Whether the voter was serving at that renewal.
        var isServing = true
    }

    /// The state of the lease, which decides who may be added or removed.
    enum Phase {
        /// The lease has never been held.
        case starting
        case serving
        case lapsed
    }

    /// The maximum number of voters. It limits the renewal traffic in a large cluster. The members with the lowest IDs are the voters.
    static let countMax = 15
    private static let voteWeight = 2
    /// The voter with the lowest ID has half a vote more than the others, which breaks a tie.
    private static let tieBreakingVoteWeight = 3

    private let me: PeerID
    /// How long an answer counts.
    private let duration: TimeSpan
    /// The members that count toward the majority. An unresponsive member is removed only while this peer holds the lease. Otherwise each
    /// side of a partition would keep removing the other side's members until it had a majority of its own.
    private var members = SortedMap<PeerID, Voter>()
    /// The members that are about to become voters, with the time at which this peer learned of them.
    private var candidates = SortedMap<PeerID, MonotonicTime>()
    /// The time at which this peer sent the latest request that each member has answered, even if it has abstained.
    private var answeredAt = SortedMap<PeerID, MonotonicTime>()
    /// The same for the latest request that each member has answered with an admission.
    private var admittedAt = SortedMap<PeerID, MonotonicTime>()
    /// Whether this peer has joined or returned, and has not fetched its slots yet. It must not outvote a partner that has newer values.
    var isCatchingUp = false
    private(set) var view: MembershipView?
    var phase = Phase.starting

    init(me: PeerID, duration: TimeSpan) {
        self.me = me
        self.duration = duration
        members[me] = Voter(renewedAt: .distantFuture)
    }

    // MARK: Members

    /// The number of members that count toward the majority, including this peer.
    var count: Int { members.count }

    var lostCount: Int { members.values.count(where: \.isLost) }

    var candidateCount: Int { candidates.count }

    var hasDisconnectedVoter: Bool { members.values.prefix(Self.countMax).contains(where: \.wasDisconnected) }

    /// The voters other than this peer.
    var others: [PeerID] { members.keys.prefix(Self.countMax).filter { $0 != me } }

    /// The other voters, starting with the one whose latest renewal is the oldest.
    var othersByRenewalTime: [PeerID] {
        let renewals = others.map { (voter: $0, time: members[$0]?.renewedAt ?? .distantPast) }
        return renewals.sorted { $0.time < $1.time }.map(\.voter)
    }

    /// The members that this peer asks for renewals although they are not voters. One of them may admit it to a group that serves.
    var askedNonVoters: [PeerID] {
        guard phase != .serving, let view else { return [] }
        let nonVoters = view.members.lazy.filter { $0.status.isPresent && !members.contains($0.record.id) }
        return Array(nonVoters.map(\.record.id).prefix(Self.countMax))
    }

    func contains(_ peer: PeerID) -> Bool {
        members.contains(peer)
    }

    func isPresent(_ peer: PeerID) -> Bool {
        view?.member(peer)?.status.isPresent == true
    }

    func isCandidate(_ peer: PeerID) -> Bool {
        candidates.contains(peer)
    }

    private func isPlaced(_ peer: PeerID) -> Bool {
        view?.member(peer)?.status.isPlaced ?? false
    }

    var withholdsWeight: Bool { view?.member(me)?.record.withholdsWeight == true }

    // MARK: Answers

    /// The time since which every voter has responded.
    var allRespondedAt: MonotonicTime { members.keys.prefix(Self.countMax).lazy.map(lastResponse).min() ?? .distantFuture }

    func silentMembers(now: MonotonicTime) -> [PeerID] {
        (others + askedNonVoters).filter { now >= lastResponse(of: $0) + duration }
    }

    /// The time of the latest request that a serving member has answered with an admission, unless that has expired.
    func latestAdmission(now: MonotonicTime) -> MonotonicTime? {
        admittedAt.values.filter { now < $0 + duration }.max()
    }

    func isAdmitted(by peer: PeerID, now: MonotonicTime) -> Bool {
        admittedAt[peer].map { now < $0 + duration } ?? false
    }

    private func lastResponse(of peer: PeerID) -> MonotonicTime {
        guard peer != me else { return .distantFuture }
        return max(members[peer]?.renewedAt ?? .distantPast, answeredAt[peer] ?? .distantPast)
    }

    mutating func record(_ answer: RenewalAnswer, from peer: PeerID, sentAt: MonotonicTime) {
        answeredAt.change(peer, default: sentAt) { $0 = max($0, sentAt) }
        if answer == .admits {
            admittedAt.change(peer, default: sentAt) { $0 = max($0, sentAt) }
        }
        guard answer != .abstains else { return }
        members.change(peer) { voter in
            voter.renewedAt = max(voter.renewedAt, sentAt)
            voter.wasDisconnected = false
            voter.isServing = answer == .admits
        }
    }

    mutating func disconnect(from voter: PeerID) {
        members.change(voter) { $0.wasDisconnected = true }
    }

    mutating func discardAnswers(suspendedFor suspension: TimeSpan) {
        answeredAt = SortedMap()
        admittedAt = SortedMap()
        members.updateAll { peer, voter in
            if peer == me {
                voter.renewedAt = voter.renewedAt - suspension
            } else {
                voter.renewedAt = .distantPast
            }
        }
    }

    /// Renews this peer's own vote, which normally never expires. The exception is the peer that holds the lease of a pair with its own
    /// vote alone. That vote must expire during a long pause, because the other peer may have continued alone.
    /// - Returns: Whether the vote had expired.
    mutating func renewOwnVote(lasting lifetime: TimeSpan, now: MonotonicTime) -> Bool {
        let hasExpired = members[me].map { now >= $0.renewedAt + duration } ?? false
        members[me] = Voter(renewedAt: isFirstOfPair ? now + lifetime : .distantFuture)
        return hasExpired
    }

    // MARK: Counting votes

    /// The time of the latest renewal that a majority has acknowledged.
    var majorityRenewedAt: MonotonicTime { majorityTime(\.renewedAt) }

    private var isFirstOfPair: Bool { members.count == 2 && members.keys.first == me }

    /// Returns the latest time that a majority of the voters reach. Exactly half is enough if it includes the voter with the lowest ID.
    func majorityTime(_ time: (Voter) -> MonotonicTime) -> MonotonicTime {
        let firstWeight = isCatchingUp && isFirstOfPair ? Self.voteWeight : Self.tieBreakingVoteWeight
        let votes = members.values.prefix(Self.countMax).enumerated().map { position, voter in
            (time: time(voter), weight: position == 0 ? firstWeight : Self.voteWeight)
        }
        let totalWeight = votes.reduce(0) { sum, vote in sum + vote.weight }

        var weight = 0
        for vote in votes.sorted(by: { $0.time > $1.time }) {
            weight += vote.weight
            if weight > totalWeight / 2 {
                return vote.time
            }
        }
        return .distantPast
    }

    // MARK: Changing the voters

    /// Stores the view. The voters change only in ``followView(findsSilentAddress:now:)``.
    mutating func record(_ view: MembershipView) {
        self.view = view
        answeredAt.removeAll { peer, _ in view.member(peer)?.status.isPresent != true }
        admittedAt.removeAll { peer, _ in view.member(peer) == nil }
    }

    /// Adds and removes members according to the latest view.
    /// - Parameter findsSilentAddress: Whether discovery lists an address at which an unknown group may be serving.
    mutating func followView(findsSilentAddress: Bool, now: MonotonicTime) {
        guard let view else { return }
        // A new voter has had no time to respond, so assume that it acknowledged the same renewal as the majority. If this peer is just
        // starting, assume that the voter has responded now. That is safe because this peer has no data yet.
        let inherited = phase == .starting ? now : min(now, majorityRenewedAt)
        members.updateAll { peer, voter in
            voter.isLost = view.member(peer)?.cause == .silent
            // Another group can report a voter's death while its last vote is still valid. This peer would then take over its slots.
            if voter.isLost {
                voter.renewedAt = .distantPast
            }
        }
        removeDepartedMembers(findsSilentAddress: findsSilentAddress, now: now)
        // Without the lease, add no new members. They could turn the smaller side of a partition into a majority.
        guard phase != .lapsed else {
            candidates = SortedMap()
            return
        }
        addNewMembers(of: view, renewedAt: inherited, now: now)
    }

    /// Stops counting the members that are dead or have left, and returns whether there were any.
    mutating func removeAllDepartedMembers() -> Bool {
        let departed = members.keys.filter { $0 != me && !isPlaced($0) }
        for peer in departed {
            members[peer] = nil
        }
        return !departed.isEmpty
    }

    /// Whether no known member can be serving behind a partition. A single one would be enough for that, because the majority may have
    /// shrunk its quorum before the others ended.
    func haveAllMissingMembersEnded(now: MonotonicTime) -> Bool {
        let silent = silentMembers(now: now)
        return members.allSatisfy { peer, member in
            if member.isLost {
                return hasRestarted(peer)
            }
            return !isPlaced(peer) || !silent.contains(peer)
        }
    }

    /// Whether a new member runs at the address of a dead one. An address that two voters have shared identifies neither of them.
    private func hasRestarted(_ peer: PeerID) -> Bool {
        guard let view, view.restarted.contains(peer), let address = view.member(peer)?.record.address else { return false }
        let others = view.members.filter { $0.record.address == address && $0.record.id != peer }
        let isShared = others.contains { members.contains($0.record.id) }
        return !isShared && others.contains { $0.status == .alive }
    }

    private mutating func removeDepartedMembers(findsSilentAddress: Bool, now: MonotonicTime) {
        let departed = members.filter { peer, _ in peer != me && !isPlaced(peer) }
        guard !departed.isEmpty else { return }
        // A voter that does not serve still counts the lost members, and could form another majority with them.
        let servingMajorityRenewedAt = majorityTime { $0.isServing ? $0.renewedAt : .distantPast }
        let removesLost = phase == .starting || (phase == .serving && now < servingMajorityRenewedAt + duration)
        let removesEnded = phase != .lapsed || (lostCount == 0 && !findsSilentAddress && haveAllMissingMembersEnded(now: now))
        for (peer, voter) in departed where voter.isLost ? removesLost : removesEnded {
            members[peer] = nil
        }
    }

    /// A member becomes a voter once the majority has answered since it appeared. It may otherwise have joined a side that is cut off.
    private mutating func addNewMembers(of view: MembershipView, renewedAt inherited: MonotonicTime, now: MonotonicTime) {
        let confirmedAt = phase == .starting ? now : majorityRenewedAt
        let previous = candidates
        candidates = SortedMap()
        for member in view.potentialOwners where !members.contains(member.id) {
            let appearedAt = previous[member.id] ?? now
            let replacesVoter = others.contains { view.member($0)?.record.address == member.address }
            if appearedAt <= confirmedAt || replacesVoter {
                members[member.id] = Voter(renewedAt: inherited)
            } else {
                candidates[member.id] = appearedAt
            }
        }
    }
}
