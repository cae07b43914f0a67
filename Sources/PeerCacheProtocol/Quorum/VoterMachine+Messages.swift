package import PeerCacheCore

/// The inputs and effects that the machine exchanges with its driver, and the requests that it sends to other members.
extension VoterMachine {
    package typealias CallID = UInt64

    package enum Input: Sendable {
        /// The placement has changed. `present` lists the other members that can be contacted, in ID order.
        case placement(Placement, present: [PeerID])
        /// The driver answers each ``Effect/call(_:_:to:)`` exactly once.
        case answered(CallID, Response)
        case tick
    }

    package enum Request: Sendable {
        /// Asks the peer to stop voting under all earlier placements.
        case seal(Seal)
        /// Fetches and applies a transfer batch. A local entry is dropped if the source lacks it and has a watermark above its stamp.
        case pull(PullRequest)
    }

    package enum Response: Sendable {
        case sealed(SealResponse)
        /// The peer has a different placement.
        case placementMismatch
        /// The transfer batch has been applied. The values come from its ``TransferBatchResult``.
        case pulled(finishedSlotCount: Int, nextBucket: Int, bytes: Int)
        /// The call failed, or the response was unusable.
        case none
    }

    /// The driver must carry out the effects in order.
    package enum Effect: Sendable {
        case adopt(Slot)
        case discard(Slot)
        /// Publish the slots on which this peer votes under the current placement.
        case votes(SlotSet)
        case call(CallID, Request, to: PeerID)
        /// Exchange member lists with this peer.
        case synchronize(PeerID)
        /// Restart the slot. Drop all its entries, and raise its eviction watermarks above every existing stamp.
        case reset(Slot)
    }
}
