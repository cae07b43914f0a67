internal import PeerCacheEngine

/// Decides when subscribers receive `.missed` on behalf of members that have been declared dead.
///
/// Such a member may only be cut off by a partition, and may keep publishing. This peer cannot tell a partition from a crash, so the
/// notices continue until the member returns or another peer takes its address. To keep false alarms rare, the intervals double.
struct DeadSenderNotices {
    private struct Death: Equatable {
        let id: PeerID
        /// The reading of the cluster's clock at which the member was declared dead.
        let since: ClockReading
    }

    private static let firstInterval = TimeSpan.seconds(10)
    /// An older death counts as one day old.
    private static let ageMax = TimeSpan.seconds(86_400)

    /// The member that died last. Its notices also cover the members that died earlier.
    private var latest: Death?
    private var diedAt = MonotonicTime.zero
    private var noticedAt = MonotonicTime.zero

    /// Returns whether a notice is due, and if so, records it as given.
    /// - Parameter clusterNow: The cluster's time, in which the view records deaths.
    mutating func takeDueNotice(in view: MembershipView, clusterNow: Stamp, monotonicNow: MonotonicTime) -> Bool {
        if let death = Self.lastDeath(in: view) {
            if death != latest {
                startNotices(for: death, clusterNow: clusterNow, monotonicNow: monotonicNow)
            }
        } else if let id = latest?.id, view.member(id) != nil {
            // The member has returned or was replaced. If the view has merely purged it, the notices continue.
            latest = nil
        }

        guard latest != nil else { return false }
        let interval = max(Self.firstInterval, noticedAt - diedAt)
        guard monotonicNow - noticedAt >= interval else { return false }
        noticedAt = monotonicNow
        return true
    }

    private mutating func startNotices(for death: Death, clusterNow: Stamp, monotonicNow: MonotonicTime) {
        let age = min(max(.zero, clusterNow.time - death.since.time), Self.ageMax)
        latest = death
        diedAt = monotonicNow - age
        noticedAt = monotonicNow
    }

    /// Returns the most recent death of a member whose address no later member has used.
    private static func lastDeath(in view: MembershipView) -> Death? {
        let uses = view.members.map { member in
            (member.record.address, member.status.isPresent ? ClockReading.max : member.since)
        }
        let lastUseByAddress = Dictionary(uses, uniquingKeysWith: max)
        let unreplaced = view.members.filter { $0.status == .dead && $0.since == lastUseByAddress[$0.record.address] }
        guard let member = unreplaced.max(by: { $0.since < $1.since }) else { return nil }
        return Death(id: member.record.id, since: member.since)
    }
}
