package import PeerCacheCore

/// Collects what the voters of this peer's lease say about its health (`ownership.md, "Stepping back"`).
///
/// A report is the duration of a ``Sickness``. It counts only if the duration still grows some time after the first report has arrived.
/// Otherwise, a pause or a partition that has just ended would move slots.
package struct SicknessReports: Sendable {
    /// A shorter sickness is not reported.
    private static let reportedDurationMin = TimeSpan.seconds(2)
    /// If another owner has been sick for this long, the voter reports nothing.
    private static let otherDurationMin = TimeSpan.seconds(1)
    /// How long a sickness must continue after its first report.
    private static let confirmationTime = TimeSpan.seconds(1)
    /// How long a report counts after its duration has last grown. A throttled peer receives nothing while it is paused.
    private static let lifetime = TimeSpan.seconds(3)
    /// A single voter cannot tell a sick peer from a bad link.
    private static let votersMin = 2

    private struct Report: Sendable {
        var duration: TimeSpan
        let firstReceivedAt: MonotonicTime
        var grewAt: MonotonicTime
    }

    private var reports = SortedMap<PeerID, Report>()

    package init() {}

    /// Returns the duration that a voter reports to `peer`, or `nil` if it has nothing to report.
    package static func report(to peer: PeerID, sickMembers: SortedMap<PeerID, Sickness>, isOwner: (PeerID) -> Bool) -> TimeSpan? {
        guard let sickness = sickMembers[peer], sickness.duration >= reportedDurationMin else { return nil }
        guard sickness.symptom != .disconnected, sickness.symptom != .longDisconnected else { return nil }
        let isAnotherOwnerSick = sickMembers.contains { other, otherSickness in
            other != peer && isOwner(other) && otherSickness.duration >= otherDurationMin
        }
        return isAnotherOwnerSick ? nil : sickness.duration
    }

    package mutating func record(_ duration: TimeSpan, from voter: PeerID, now: MonotonicTime) {
        reports.removeAll { _, report in now - report.grewAt >= Self.lifetime }
        reports.change(voter, default: Report(duration: duration, firstReceivedAt: now, grewAt: now)) { report in
            if duration > report.duration {
                report.grewAt = now
            }
            report.duration = duration
        }
    }

    /// Whether a majority of the other voters find that this peer is still sick.
    package func isConfirmed(by voters: [PeerID], now: MonotonicTime) -> Bool {
        let count = voters.count { voter in
            guard let report = reports[voter], now - report.grewAt < Self.lifetime else { return false }
            return report.grewAt - report.firstReceivedAt >= Self.confirmationTime
        }
        return count >= Self.votersMin && count > voters.count / 2
    }
}
