package import PeerCacheCore
package import PeerCacheMembership

/// Decides whether this peer announces its configured weight or withholds it (`ownership.md, "Withheld weight"`).
///
/// Slots then move by an ordinary handoff, so no safety rule depends on these decisions. This is a pure state machine.
package struct OwnershipMachine: Sendable {
    package enum Effect: Hashable, Sendable {
        /// Withhold the weight until this peer has been healthy for `backoff`.
        case stepBack(backoff: TimeSpan)
        /// Copy the slots that this peer holds in the placement of these owners.
        case copyAhead(owners: [MemberRecord])
        /// Free the copied slots, because the peer has fallen sick again or has learnt that it is in a crash loop.
        case stopCopying
        case takeWeight(Reason)
    }

    /// Why a peer takes its weight. The raw value is logged.
    package enum Reason: String, Sendable {
        case ready = "this peer is healthy and ready"
        case tooFewOwners = "too few other peers own keys"
        case noEstablishedOwner = "there is no established owner to copy from"
        case copyStalled = "copying made no progress"
    }

    private struct CopyProgress: Sendable {
        /// The digest of the member list for which the slots are being copied.
        var digest: UInt64
        var fewestSlotsLeft = Int.max
        var advancedAt: MonotonicTime
    }

    private enum Phase: Sendable {
        /// The search has ended. The peer waits for the whole member table, and for the backoff of a crash loop.
        case joining
        case copying(CopyProgress)
        case owning(since: MonotonicTime)
        case standingBack(healthySince: MonotonicTime)
    }

    private static let backoffMin = TimeSpan.seconds(10)
    private static let backoffMax = TimeSpan.seconds(320)
    /// A sickness is not a relapse if the peer has owned its slots for this long.
    private static let relapseWindow = TimeSpan.seconds(600)
    /// The search ends at the first handshake with an established member. The rest of the member table arrives a moment later.
    private static let memberTableDelay = TimeSpan.milliseconds(200)
    /// Each recent crash after the first adds this much to a joiner's wait.
    private static let crashBackoffStep = TimeSpan.seconds(5)
    /// The peer is unready while it waits, so a much longer wait would fail startup probes.
    private static let crashBackoffMax = TimeSpan.seconds(20)
    private static let copyStallTimeout = TimeSpan.seconds(3)

    private var phase = Phase.owning(since: .distantPast)
    /// How long this peer has to be healthy after it last stepped back.
    private var backoff = TimeSpan.zero
    private var joinedAt = MonotonicTime.distantPast

    package init() {}

    /// Creates the machine of a peer that has started without its weight, and has just finished searching for its cluster.
    package init(joiningAt now: MonotonicTime) {
        phase = .joining
        joinedAt = now
    }

    package var hasSteppedBack: Bool { backoff > .zero }

    package var isCopying: Bool {
        guard case .copying = phase else { return false }
        return true
    }

    package var withholdsWeight: Bool {
        guard case .owning = phase else { return true }
        return false
    }

    /// Call this regularly, and when the member list changes.
    package mutating func step(_ situation: OwnershipSituation, now: MonotonicTime) -> Effect? {
        switch phase {
        case .joining:
            join(situation, now: now)
        case .copying(let progress):
            continueCopying(situation, after: progress, now: now)
        case .owning(let since):
            stepBackIfSick(situation, ownedFor: now - since, now: now)
        case .standingBack(let healthySince):
            returnIfDue(situation, healthyFor: now - healthySince, now: now)
        }
    }

    private mutating func takeWeight(_ reason: Reason, now: MonotonicTime) -> Effect {
        phase = .owning(since: now)
        return .takeWeight(reason)
    }

    // MARK: Copying first

    private mutating func join(_ situation: OwnershipSituation, now: MonotonicTime) -> Effect? {
        if now - joinedAt < Self.memberTableDelay, situation.hasEstablishedOwner {
            return nil
        }
        if let reason = reasonToSkipCopying(situation) {
            return takeWeight(reason, now: now)
        }
        guard !isInCrashBackoff(situation, now: now) else { return nil }
        return startCopying(situation, now: now)
    }

    private func isInCrashBackoff(_ situation: OwnershipSituation, now: MonotonicTime) -> Bool {
        guard !hasSteppedBack, !situation.hasTooFewOwners else { return false }
        let repeatedCrashes = max(0, situation.recentCrashCount - 1)
        let crashBackoff = min(Self.crashBackoffStep * repeatedCrashes, Self.crashBackoffMax)
        return now - joinedAt < crashBackoff
    }

    private func reasonToSkipCopying(_ situation: OwnershipSituation) -> Reason? {
        if hasSteppedBack {
            return situation.hasTooFewOwners ? .tooFewOwners : nil
        }
        guard situation.hasEstablishedOwner else { return .noEstablishedOwner }
        return situation.lacksStrictQuorum ? .tooFewOwners : nil
    }

    private mutating func startCopying(_ situation: OwnershipSituation, now: MonotonicTime) -> Effect {
        phase = .copying(CopyProgress(digest: situation.view.digest, advancedAt: now))
        return .copyAhead(owners: situation.futureOwners)
    }

    private mutating func continueCopying(_ situation: OwnershipSituation, after previous: CopyProgress, now: MonotonicTime) -> Effect? {
        if let reason = reasonToSkipCopying(situation) {
            return takeWeight(reason, now: now)
        }
        if hasSteppedBack, situation.isSick || !situation.holdsLease {
            phase = .standingBack(healthySince: now)
            return .stopCopying
        }
        // The member table, which lists the crashes, may have arrived after the copying began.
        if isInCrashBackoff(situation, now: now) {
            phase = .joining
            return .stopCopying
        }
        var progress = previous
        progress.digest = situation.view.digest
        // Only a new minimum is progress, so that constant changes of the members cannot keep this peer copying forever.
        if progress.digest == previous.digest, situation.slotsToCopy < progress.fewestSlotsLeft {
            progress.fewestSlotsLeft = situation.slotsToCopy
            progress.advancedAt = now
        }
        phase = .copying(progress)

        if now - progress.advancedAt >= Self.copyStallTimeout {
            return takeWeight(.copyStalled, now: now)
        }
        if progress.digest != previous.digest {
            return .copyAhead(owners: situation.futureOwners)
        }
        guard situation.slotsToCopy == 0 else { return nil }
        return takeWeight(.ready, now: now)
    }

    // MARK: Stepping back

    private mutating func stepBackIfSick(_ situation: OwnershipSituation, ownedFor: TimeSpan, now: MonotonicTime) -> Effect? {
        guard situation.isSick, situation.holdsLease, situation.ownsSlots else { return nil }
        guard !situation.hasTooFewOwners, !situation.isAnyWeightWithheld else { return nil }
        if ownedFor >= Self.relapseWindow {
            backoff = .zero
        }
        backoff = min(max(backoff * 2, Self.backoffMin), Self.backoffMax)
        phase = .standingBack(healthySince: now)
        return .stepBack(backoff: backoff)
    }

    private mutating func returnIfDue(_ situation: OwnershipSituation, healthyFor: TimeSpan, now: MonotonicTime) -> Effect? {
        if situation.hasTooFewOwners {
            return takeWeight(.tooFewOwners, now: now)
        }
        // Reports arrive with renewals, so their absence means nothing without the lease.
        if situation.isSick || !situation.holdsLease {
            phase = .standingBack(healthySince: now)
            return nil
        }
        guard healthyFor >= backoff else { return nil }
        return startCopying(situation, now: now)
    }
}
