package import PeerCacheCore

/// Decides which voters a peer asks to renew its ``OwnershipLease`` at each tick (`periodic-work.md, "Lease renewals"`).
///
/// The lease needs only a majority, so the voters take turns while all is well. The choice cannot affect safety, because the lease counts
/// only acknowledged renewals. This is a pure state machine.
package struct RenewalSchedule: Sendable {
    package enum Pace: Sendable {
        /// A majority is asked within four ticks. A renewal allows writes for five, so the first write does not have to wait.
        case idle
        /// A majority is asked at each tick, so that writes continue through a short delay.
        case writing
        /// Every voter is asked at each tick, because this peer or a voter may be in trouble, or a new member is waiting.
        case urgent

        /// The number of ticks within which every voter is asked.
        fileprivate var ticksPerCycle: Int {
            switch self {
            case .idle:
                8
            case .writing:
                2
            case .urgent:
                1
            }
        }
    }

    /// The renewals of one tick.
    package struct Round: Sendable {
        package let pace: Pace
        package let voters: [PeerID]
    }

    /// An idle peer has one tick of its write lease left when a round starts. With less than half of that, it has fallen behind.
    private static let writeMarginMin = TimeSpan.milliseconds(50)

    /// The pace stays up for this long after a write, because more writes are likely.
    private static let writingPeriod = TimeSpan.seconds(3)

    private var writingUntil = MonotonicTime.distantPast
    private var roundStart = MonotonicTime.distantPast
    private var unconfirmedCount = 0

    package init() {}

    /// - Parameter wanted: The pace that this peer needs if its lease and its voters are well.
    package mutating func beginRound(for lease: OwnershipLease, at wanted: Pace, now: MonotonicTime) -> Round {
        let isBehind = lease.writableUntil < now + Self.writeMarginMin
        let isInTrouble = isBehind || unconfirmedCount > 0 || lease.hasDisconnectedVoter
        if wanted == .writing {
            writingUntil = now + Self.writingPeriod
        }
        let routinePace = wanted == .idle && now < writingUntil ? .writing : wanted
        let pace = isInTrouble || lease.hasCandidates ? .urgent : routinePace

        let voters = lease.votersByRenewalTime
        let count = (voters.count + pace.ticksPerCycle - 1) / pace.ticksPerCycle
        roundStart = now
        unconfirmedCount = count
        return Round(pace: pace, voters: Array(voters.prefix(count)))
    }

    /// Records that a voter has granted a renewal, and has reported no trouble with it.
    package mutating func confirm(sentAt: MonotonicTime) {
        if sentAt == roundStart {
            unconfirmedCount -= 1
        }
    }
}
