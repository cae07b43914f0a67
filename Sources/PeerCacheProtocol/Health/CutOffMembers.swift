package import PeerCacheCore

/// Tracks the members that report, with each lease renewal, that they have lost contact with their majority.
///
/// A peer that joins a minority never counted the missing members, so it holds its own lease. Without these reports, its calls would
/// retry the older members until their deadlines. This is a pure state machine.
package struct CutOffMembers: Sendable {
    private struct Reports {
        let firstAt: MonotonicTime
        var lastAt: MonotonicTime
    }

    /// How long calls wait for this peer, or for a reporting member, to regain its majority. That is enough to confirm a crash, or to
    /// finish returning from a partition. Afterwards, calls fail at once.
    package static let grace = TimeSpan.seconds(1)
    /// A report outlasts the interval between two renewals.
    private static let reportLifetime = TimeSpan.milliseconds(250)

    private var members = SortedMap<PeerID, Reports>()
    /// Whether this peer's first takeover is waiting. A member that is cut off then holds up this peer and the other new peers too.
    package var blocksAllOwners = false

    package init() {}

    package mutating func recordReport(by member: PeerID, now: MonotonicTime) {
        members.removeAll { _, reports in now - reports.lastAt > Self.reportLifetime }
        members.change(member, default: Reports(firstAt: now, lastAt: now)) { $0.lastAt = now }
    }

    /// Whether calls to `owner` have to wait for a member that is cut off.
    package func blocks(_ owner: PeerID, now: MonotonicTime) -> Bool {
        guard blocksAllOwners else { return contains(owner, now: now) }
        return members.keys.contains { contains($0, now: now) }
    }

    private func contains(_ member: PeerID, now: MonotonicTime) -> Bool {
        guard let reports = members[member], now - reports.lastAt <= Self.reportLifetime else { return false }
        return reports.lastAt - reports.firstAt >= Self.grace
    }
}
