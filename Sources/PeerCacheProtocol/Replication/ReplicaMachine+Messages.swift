package import PeerCacheCore

/// The inputs and effects that the machine exchanges with its driver, and the requests that it sends to other members.
extension ReplicaMachine {
    package typealias CallID = UInt64

    package enum Input: Sendable {
        /// The placement or the set of caches has changed. `present` lists the other live members in ID order. `copies` lists the replica
        /// counts of the primary-backup caches. `voters` is the largest number of voters that any strict cache has.
        case placement(Placement, present: [PeerID], copies: [Int], voters: Int = 0)
        /// The status of this peer's ``OwnershipLease`` has changed.
        case leaseStatus(OwnershipLease.Status)
        /// The response to an ``Effect/call(_:_:to:)``. The driver delivers exactly one response for each call.
        case answered(CallID, Response)
        /// This peer has resumed after a long pause in a two-peer cluster. The other peer may have continued alone during the pause.
        case resumed
        /// This peer is about to serve without a group that may have served in the meantime, and may return.
        case continuedAlone
        /// This peer is back after another member declared it dead. Owners may have stopped replicating to it in the meantime.
        case returned
        /// A member could not replicate writes of these slots to this peer.
        case missed(SlotSet, reportedBy: PeerID)
        /// Requests are waiting for these slots.
        case demand(SlotSet)
        /// This peer expects this placement, and should copy the slots that it would own. `nil` withdraws the expectation.
        case copyAhead(Placement?)
        case tick
    }

    package enum Request: Hashable, Sendable {
        /// Asks for a ``SlotReport``. A member answers only if it has the same placement.
        case report(SlotSet, placement: UInt64)
        /// Notifies a replica that it missed writes to these slots. It acknowledges with a report.
        case missed(SlotSet, placement: UInt64)
        /// Fetches a transfer batch, which may omit entries older than `since`. ``ReplicaMachine/batchModes(of:)`` says how to apply it.
        case pull(PullRequest, since: ClockReading, placement: UInt64)
        /// Asks which of these buckets differ.
        case compare([BucketIndex])
        /// Repairs a bucket, so that both peers have the newer version of each entry.
        case repair(BucketIndex)
    }

    package enum Response: Hashable, Sendable {
        case reported(SlotReport)
        /// The member has a different placement.
        case placementMismatch
        /// A batch has been applied. The values come from its ``TransferBatchResult``.
        case pulled(finishedSlotCount: Int, nextBucket: Int, bytes: Int)
        /// The member no longer has a copy of the first requested slot.
        case noCopy
        case differ([BucketIndex])
        case repaired(bytes: Int)
        case none
    }

    /// The driver must carry out the effects in order.
    package enum Effect: Hashable, Sendable {
        case store(Slot, StoreChange)
        case publish(Slot, SlotAvailability)
        /// Whether this peer is a replica that has verified its copy against the current owner's term. Until then, the copy may lack a
        /// write of the previous owner, and only serves reads that the owner cannot answer.
        case publishSync(Slot, isInSync: Bool)
        /// This is indirect, because a placement change produces thousands of the other effects, which are much smaller.
        indirect case call(CallID, Request, to: PeerID)
        /// Exchange member lists with this peer.
        case synchronize(PeerID)
        /// Repeat this process's invalidations, because this peer has met a group that has been separate since this time.
        /// `isYounger` is true if the other group is known to be the established one.
        case repeatInvalidations(since: ClockReading, isYounger: Bool)
    }

    /// A change to one slot of the store. It affects only the entries of primary-backup caches.
    package enum StoreChange: Hashable, Sendable {
        /// Start accepting entries.
        case adopt
        /// Suspend the eviction watermarks, so that they do not reject the entries that are about to be copied from another peer.
        case beginReplacement
        case endReplacement
        /// Discard the entries of caches that have at most `rank` copies.
        case release(rank: Int)
        /// Discard the values of the caches that the coverage does not include. Their tombstones stay.
        case keepOnly(StaleCoverage)
        /// Discard all entries and stop accepting new ones.
        case discard
    }
}
