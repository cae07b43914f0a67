internal import PeerCacheCore

/// Polls other members about the slots in the phase `awaitingOwner`. An owner is polled until it serves a slot, and a new replica is polled
/// until it has copied the slot. All slots that wait for the same member share one request.
extension ReplicaMachine {
    /// The state of polling one member.
    struct MemberPoll: Sendable {
        var slots = SlotSet()
        /// The request in flight, if any.
        var call: CallID?
        var sentAt = Instant.zero
        /// The earliest time for the next request.
        var dueAt = Instant.zero
    }

    /// The delay between polls is at least this many times the member's response time, because building reports takes time away from that
    /// member's transfers.
    private static let pollDelayPerResponseTime = 2

    mutating func startPolling(_ target: SlotState.PollTarget, about slot: Slot) {
        states[slot].pollTarget = target
        states[slot].call = nil
        guard let member = polledMember(for: slot) else { return }
        polls.change(member, default: MemberPoll()) { $0.slots.insert(slot) }
    }

    mutating func stopPolling(about slot: Slot) {
        guard let member = polledMember(for: slot) else { return }
        polls.change(member) { $0.slots.remove(slot) }
    }

    mutating func redirectPolling(to target: SlotState.PollTarget, about slot: Slot) {
        stopPolling(about: slot)
        startPolling(target, about: slot)
    }

    /// Delays the first poll of an owner if its only purpose is to release entries. A join displaces replicas of nearly every pair of members.
    /// Sent at once, their polls would compete with the takeover, and many would arrive before the placement does.
    mutating func postponeReleasePolls(after old: Placement) {
        let dueAt = now + configuration.ownerPollInterval
        for (member, poll) in polls {
            let onlyReleases = poll.slots.slots.allSatisfy { slot in
                // A former owner must not delay, because its entries of single-copy caches become outdated.
                guard let copy = states[slot].copy, copy.rank != Rank.owner, !states[slot].needsTransfer else { return false }
                return states[slot].rank > copy.rank && old.owner(of: slot) == member
            }
            if onlyReleases {
                polls.change(member) { $0.dueAt = dueAt }
            }
        }
    }

    private func polledMember(for slot: Slot) -> PeerID? {
        placement.lastPeer(of: slot, copies: Rank.fewestCopies(storedAt: states[slot].pollTarget.rank))
    }

    mutating func sendPolls(_ effects: inout [Effect]) {
        polls.removeAll { _, poll in poll.slots.isEmpty && poll.call == nil }
        guard pollStart <= now else { return }
        for member in polls.keys {
            guard let poll = polls[member], poll.call == nil, poll.dueAt <= now else { continue }
            let id = send(.report(poll.slots, placement: placement.digest), to: member, as: .poll(member, poll.slots), &effects)
            for slot in poll.slots.slots {
                states[slot].call = id
            }
            polls.change(member) { poll in
                poll.call = id
                poll.sentAt = now
            }
        }
    }

    mutating func pollAnswered(
        _ id: CallID,
        by member: PeerID,
        _ report: SlotReport?,
        about slots: SlotSet,
        isEmpty: (Slot) -> Bool,
        _ effects: inout [Effect]
    ) {
        guard let sentAt = polls[member]?.sentAt, polls[member]?.call == id else { return }

        let dueAt: Instant
        if report == nil {
            dueAt = now + configuration.placementMismatchRetry
        } else {
            let responseTime = now - sentAt
            let delay = max(configuration.ownerPollInterval, responseTime * Self.pollDelayPerResponseTime)
            let pauseEnd = pollsMayYield ? endOfPause(afterRequestAt: sentAt) : now
            dueAt = max(now, pauseEnd) + delay
        }
        polls.change(member) { poll in
            poll.call = nil
            poll.dueAt = dueAt
        }

        guard let report else { return }
        for slot in slots.slots where states[slot].call == id {
            switch states[slot].pollTarget {
            case .replica(let rank):
                // When the replica has caught up, move on towards the owner.
                if report[slot]?.isCatchingUp != true {
                    redirectPolling(to: SlotState.PollTarget(rank: rank - 1), about: slot)
                }
            case .owner:
                if let remote = report[slot], remote.isServing {
                    ownerIsServing(slot, owner: member, copy: remote, isEmpty: isEmpty, &effects)
                }
            }
        }
    }
}
