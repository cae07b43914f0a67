internal import PeerCacheEngine

/// Decides when subscribers receive `.missed` on behalf of members that have been declared dead.
///
/// Such a member may only be cut off by a partition, and may keep publishing. This peer cannot tell a partition from a crash, so the
/// notices continue until the member returns or another peer takes its address. To keep false alarms rare, the intervals double.
struct DeadSenderNotices {
    private static let firstIntervalNanoseconds: Int64 = 10_000_000_000

    /// The member that died last. Its notices also cover the members that died earlier.
    private var latest: (id: PeerID, since: UInt64)?
    private var diedAt: Int64 = 0
    private var noticedAt: Int64 = 0

    /// - Parameters:
    ///   - clock: The cluster's time, in which the view records deaths.
    ///   - now: The monotonic time in nanoseconds.
    mutating func isDue(_ view: MembershipView, clock: Stamp, now: Int64) -> Bool {
        let lastUses = Dictionary(view.members.map { ($0.record.address, $0.status.isPresent ? .max : $0.since) }, uniquingKeysWith: max)
        let dead = view.members.filter { $0.status == .dead && $0.since == lastUses[$0.record.address] }.max { $0.since < $1.since }
        if let dead, dead.record.id != latest?.id || dead.since != latest?.since {
            let age = Int64(Stamp(clock: clock.clock - min(clock.clock, dead.since), origin: 0).milliseconds)
            latest = (dead.record.id, dead.since)
            diedAt = now - min(age, 86_400_000) * 1_000_000
            noticedAt = now
        } else if dead == nil, let id = latest?.id, view.member(id) != nil {
            latest = nil  // The member has returned or was replaced. If the view has merely purged it, the notices continue.
        }
        guard latest != nil, now - noticedAt >= max(Self.firstIntervalNanoseconds, noticedAt - diedAt) else { return false }
        noticedAt = now
        return true
    }
}
