internal import PeerCacheCore

/// Dials dead members. This is the only way to heal a partition whose sides have declared each other dead.
///
/// Most partitions are short, so retries slow down over time. They run every second just after a death, and later at `retryEvery`. A member
/// that has been dead for `retryFastFor` is only retried at `retryEverySlow`.
extension GossipMachine {
    /// A member that has been dead for longer than this is retried only if discovery still lists its address.
    private static let unlistedRetryFor = Duration.seconds(3_600)
    /// When a member dies, this peer dials one dead member per second for this long.
    private static let recentDeathWindow = Duration.seconds(10)

    private var retryEveryRecent: Duration { min(.seconds(1), configuration.retryEvery) }

    /// Dials a random dead member, and schedules the next retry. O(members).
    mutating func retryDeadMember() {
        var candidates = deadMembersWorthDialling()
        let includesLongDead = slowRetryAt <= now
        if includesLongDead {
            // Subtract half an interval, so that the slow retry falls on the regular retry that is nearest to its due time.
            slowRetryAt = now + (configuration.retryEverySlow - configuration.retryEvery / 2)
        } else {
            candidates.removeAll { timeSinceDeath(of: $0) >= configuration.retryFastFor }
        }

        let recentlyDead = candidates.filter { timeSinceDeath(of: $0) < Self.recentDeathWindow }
        let interval = recentlyDead.isEmpty ? configuration.retryEvery : retryEveryRecent
        retryAt = now + random.jittered(interval)

        // Prefer members that died recently. Every other retry chooses among all dead members, so that the rest are still dialled.
        retryCount &+= 1
        if !recentlyDead.isEmpty, !retryCount.isMultiple(of: 2) {
            candidates = recentlyDead
        }
        guard hasDialCapacity else { return }
        guard let member = candidates.randomElement(using: &random) else { return }
        startDial(to: member.record.address, for: .deadMember, expecting: member.record.id, limit: configuration.dialTimeout)
    }

    /// Brings the next retry forward, because a member has just died.
    mutating func retrySoon() {
        let nextRetry = now + random.jittered(retryEveryRecent)
        if let due = retryAt {
            retryAt = min(due, nextRetry)
        }
    }

    /// Returns the disconnected dead members whose processes may still be listening at their addresses.
    private func deadMembersWorthDialling() -> [Member] {
        let usedAddresses = presentAddresses()
        return members.values.filter { member in
            let address = member.record.address
            guard member.status == .dead, !usedAddresses.contains(address) else { return false }
            let isUnlisted = !seeds.isEmpty && !seeds.contains(address)
            if isUnlisted, timeSinceDeath(of: member) >= Self.unlistedRetryFor {
                return false
            }
            return !links.contains(member.record.id) && canDial(address)
        }
    }

    private func timeSinceDeath(of member: Member) -> Duration {
        let diedAt = min(now.reading, member.since).time
        return (now.reading.time - diedAt).duration
    }
}
