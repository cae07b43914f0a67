internal import PeerCacheCore
package import PeerCacheMembership

/// A snapshot of this peer and its cluster, which is the input of the ``OwnershipMachine``.
package struct OwnershipSituation: Sendable {
    /// An owner that started less than this before this peer is founding the cluster with it, and has little to copy.
    private static let foundingTime = TimeSpan.seconds(2)
    /// A crash counts if it happened at most this long before this peer started.
    private static let crashWindow = TimeSpan.seconds(120)

    package var view: MembershipView
    /// The highest `copies` of this peer's caches, including the strict ones.
    package var copies: Int
    package var holdsLease = true
    /// Whether the voters agree that this peer is sick (``SicknessReports``).
    package var isSick = false
    /// The number of owners without which a strict cache has no quorum.
    package var strictVotersMin = 0
    /// The number of slots that remain to be copied since the last ``OwnershipMachine/Effect/copyAhead(owners:)``.
    package var slotsToCopy = 0

    package init(view: MembershipView, copies: Int) {
        self.view = view
        self.copies = copies
    }

    private var otherOwners: [MemberRecord] { view.placed.filter { $0.id != view.me } }

    var ownsSlots: Bool { view.placed.contains { $0.id == view.me } }

    var hasTooFewOwners: Bool { otherOwners.count < copies }

    var isAnyWeightWithheld: Bool { view.potentialOwners.contains(where: \.withholdsWeight) }

    // MARK: Joining

    private var ownRecord: MemberRecord? { view.member(view.me)?.record }

    var lacksStrictQuorum: Bool { otherOwners.count < strictVotersMin }

    var hasEstablishedOwner: Bool {
        guard let ownRecord else { return false }
        return otherOwners.contains { $0.started.later(by: Self.foundingTime) < ownRecord.started }
    }

    /// The number of processes with this peer's address or name that have died recently.
    var recentCrashCount: Int {
        guard let ownRecord else { return 0 }
        let windowStart = ownRecord.started.earlier(by: Self.crashWindow)
        return view.members.count { member in
            guard member.status == .dead, member.since >= windowStart else { return false }
            let hasSameName = !ownRecord.name.isEmpty && member.record.name == ownRecord.name
            return hasSameName || member.record.address == ownRecord.address
        }
    }

    /// The owners once this peer has taken its weight, in ID order.
    var futureOwners: [MemberRecord] {
        guard var record = ownRecord else { return otherOwners }
        record.weight = record.configuredWeight
        return (otherOwners + [record]).sorted { $0.id < $1.id }
    }
}
