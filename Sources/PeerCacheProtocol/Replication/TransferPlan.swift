package import PeerCacheCore

/// The transfers that bring this peer's copy of a slot up to date.
package struct TransferPlan: Hashable, Sendable {
    /// A copy of a slot, and the member that has it.
    package typealias PeerCopy = (peer: PeerID, copy: SlotCopy)

    /// One transfer of the slot from another member.
    package struct Step: Hashable, Sendable {
        package var source: PeerID
        package var mode: BatchMode
        /// Set if this step first brings two separate groups' copies together. The established group has not seen the removals that the
        /// diverged copy has from this reading on, so they win against its values, whatever the stamps.
        package var unseenRemovalsSince: ClockReading?

        package init(_ source: PeerID, _ mode: BatchMode) {
            self.source = source
            self.mode = mode
        }
    }

    /// The steps in the order in which they run. Only the first one can be a replacement.
    package var steps: [Step] = []
    /// The caches whose local entries may be kept, or `nil` for all. It is set only if the local copy is stale.
    package var ownCoverage: StaleCoverage?
    /// The description of the local copy after the last step.
    package var result: SlotCopy

    /// Whether the local copy is the best one, and can lack only the writes that its owner was replicating when it failed.
    var onlyAddsLastWrites: Bool {
        guard ownCoverage == nil else { return false }
        return steps.allSatisfy { step in
            guard case .merge = step.mode else { return false }
            return true
        }
    }
}

extension TransferPlan {
    /// Plans a takeover from the copies that all members have reported (`protocol.md, "Takeover"`).
    /// - Parameters:
    ///   - others: The other members' copies, in ID order.
    ///   - origin: The clock reading at which this peer's group was founded.
    ///   - clock: The current clock reading. It is higher than every stamp that the reporting members have seen.
    ///   - termMin: The earliest term that this peer may keep.
    ///   - startTimes: The clock readings at which the members started. A group that was founded at a member's start began with no data.
    ///   - joinTimes: The clock reading at which each other member last became present in this peer's view.
    package init(
        takingOver own: SlotCopy,
        as me: PeerID,
        others: [PeerCopy],
        origin: ClockReading,
        clock: ClockReading,
        termMin: ClockReading = .zero,
        startTimes: [ClockReading] = [],
        joinTimes: SortedMap<PeerID, ClockReading> = SortedMap()
    ) {
        let planner = TakeoverPlanner(own: own, me: me, others: others, origin: origin, clock: clock, startTimes: startTimes)
        self = planner.makePlan(termMin: termMin, joinTimes: joinTimes)
    }
}
