package import PeerCacheCore

/// The response to a report request, which is called `claim` on the wire.
///
/// Legacy peers, which run the version at commit a5176cb, do not send ``report``. They describe their copies with the other properties.
/// When support for that version ends, this file can be deleted and `SlotReport` can replace this type.
package struct ReportResponse: Hashable, Sendable {
    package var report: SlotReport?
    /// The slots that the peer has in full. If a slot is also in ``partial``, the peer lacks the caches that have few `copies`.
    package var complete: SlotSet
    /// The slots in which the peer has some entries.
    package var partial: SlotSet
    /// The slots whose most recent owner is the peer. Each slot comes with the clock reading at which the peer took it over.
    package var owned: [SlotsSince]

    package init(report: SlotReport? = nil, complete: SlotSet = .init(), partial: SlotSet = .init(), owned: [SlotsSince] = []) {
        (self.report, self.complete, self.partial, self.owned) = (report, complete, partial, owned)
    }
}

/// Converts reports to and from the format of commit a5176cb, so that old and new versions can share a cluster during a rolling deploy.
extension ReplicaMachine {
    func legacyReport(from response: ReportResponse, of slots: SlotSet, by peer: PeerID) -> SlotReport {
        // A legacy peer does not report when its group was founded. Use the peer's start time, because the group is at least that old.
        SlotReport(origin: startTime(of: peer) ?? 0, slots: slots) { slot in
            let isComplete = response.complete.contains(slot), isPartial = response.partial.contains(slot)
            guard isComplete || isPartial else { return nil }
            var copy = SlotCopy(term: response.owned[slot], rank: isPartial ? 1 : 0, isComplete: isComplete)
            copy.isLastOwner = !isPartial && copy.term > 0
            copy.isServing = copy.isLastOwner
            return copy
        }
    }

    func legacyAnswer(with report: SlotReport, of slots: SlotSet, to requester: PeerID) -> ReportResponse {
        var response = ReportResponse(report: report)
        let requesterIndex = placement.index(of: requester)
        for slot in slots.slots {
            guard let copy = report[slot], !copy.isStale else { continue }
            if copy.isComplete { response.complete.insert(slot) }
            if copy.isComplete ? lacksCaches(of: slot, neededBy: requesterIndex) : !copy.isEmpty { response.partial.insert(slot) }
            if copy.isLastOwner { response.owned.insert(slot, since: copy.term) }
        }
        return response
    }

    /// Whether a member may fetch a transfer batch of the slot. A legacy replica may try to copy the slot from the previous owner. That
    /// request is rejected if the previous owner has already released some caches, because the batch would wrongly look complete.
    func canSendBatch(of slot: Slot, to requester: PeerID) -> Bool {
        guard states[slot].copy != nil else { return false }
        return placement.owner(of: slot) == requester || !lacksCaches(of: slot, neededBy: placement.index(of: requester))
    }

    private func lacksCaches(of slot: Slot, neededBy member: Int?) -> Bool {
        guard let rank = states[slot].copy?.rank, rank > 0 else { return false }
        return hasCaches(between: placement.rank(of: member, in: slot), and: rank)
    }
}
