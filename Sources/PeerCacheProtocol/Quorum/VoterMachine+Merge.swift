internal import PeerCacheCore

/// Fetches a slot's entries and eviction watermarks from its former voters. Suppose that voter A has an entry and voter B does not. If B's
/// watermark has reached the entry's stamp, B may have dropped a newer entry for the key. This peer then discards A's entry.
extension VoterMachine {
    /// Fetches the slot from these peers. This peer starts voting after it has merged the data from all of them.
    mutating func fetch(_ slot: Slot, from peers: [PeerID]) {
        if peers.isEmpty {
            vote(slot)
            return
        }
        sourcesLeft[slot.index] = UInt8(clamping: peers.count)
        for peer in peers {
            sources.change(peer, default: SlotQueue()) { $0.append(slot) }
        }
    }

    mutating func stopFetching(_ slots: SlotSet) {
        for slot in slots.slots {
            sourcesLeft[slot.index] = 0
        }
        sources.updateAll { _, queue in queue.remove(slots) }
    }

    /// Requests the next transfer batch from each source that has no request in flight.
    mutating func sendPulls(_ effects: inout [Effect]) {
        sources.removeAll { _, queue in queue.remaining.isEmpty && queue.call == nil }
        for peer in sources.keys {
            guard var queue = sources[peer], queue.call == nil, !queue.remaining.isEmpty else { continue }
            if let retryAt = queue.retryAt, now < retryAt {
                continue
            }

            queue.moveToFront(awaitedSlots.intersection(assignedSlots))
            let request = PullRequest(slots: Array(queue.remaining.prefix(PullRequest.slotsMax)), bucket: queue.bucket)
            call(.pull(request), of: peer, as: .pull(peer, request), &effects)
            queue.call = lastCall
            sources[peer] = queue
        }
    }

    mutating func pulled(_ id: CallID, from peer: PeerID, request: PullRequest, _ response: Response) {
        guard sources[peer]?.call == id else { return }
        sources.change(peer) { $0.call = nil }

        guard case .pulled(let finishedSlotCount, let nextBucket, _) = response else {
            delayNextPull(from: peer)
            return
        }
        let madeProgress = sources.change(peer) { $0.finish(request, finishedSlotCount: finishedSlotCount, nextBucket: nextBucket) }
        guard madeProgress == true else {
            delayNextPull(from: peer)
            return
        }

        finishFetching(request.slots.prefix(finishedSlotCount))
    }

    private mutating func delayNextPull(from peer: PeerID) {
        let retryTime = now + configuration.retryAfter
        sources.change(peer) { $0.retryAt = retryTime }
    }

    /// Records that one source has delivered these slots. Starts voting on those that have no other source left.
    private mutating func finishFetching(_ slots: ArraySlice<Slot>) {
        for slot in slots where sourcesLeft[slot.index] > 0 {
            sourcesLeft[slot.index] -= 1
            if sourcesLeft[slot.index] == 0 {
                vote(slot)
            }
        }
    }
}
