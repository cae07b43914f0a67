internal import PeerCacheCore

/// Where a new owner finds the writes that a stale copy has missed (`protocol.md, "Stale replicas"`).
///
/// A stale copy contributes to a cache only if another copy has those writes. Otherwise it could bring back a removed value.
package enum StaleCoverage: Hashable, Sendable {
    /// No other copy is known to have them.
    case nothing
    /// The takeover starts from a copy of this rank that is not stale.
    case base(rank: UInt8)
    /// The last owner's replicas of these ranks are all stale, but each may have confirmed the writes that the others missed.
    case replicas(ranks: [UInt8])

    /// Finds out whether stale copies can make up for each other, in a takeover that has no better copy.
    /// - Parameter staleCopies: All stale copies of the slot.
    init(of staleCopies: [SlotCopy], origin: ClockReading, term: ClockReading) {
        let wereReplicasThroughout = staleCopies.allSatisfy { copy in
            let isOfLastTerm = copy.origin == origin && copy.term == term
            let wasActiveReplica = copy.staleness == .missedSingleWrites && !copy.isLastOwner && !copy.isDormant
            return isOfLastTerm && wasActiveReplica
        }
        // Two copies of one rank are a replica and its replacement, which count as one.
        let ranks = Set(staleCopies.map(\.rank)).sorted()
        if wereReplicasThroughout, ranks.count > 1 {
            self = .replicas(ranks: ranks)
        } else {
            self = .nothing
        }
    }

    /// Whether the new owner receives every acknowledged write of a cache with these options.
    package func includesCache(copies: Int, ackedBy: Int) -> Bool {
        switch self {
        case .nothing:
            return false
        case .base(let rank):
            return rank < copies
        case .replicas(let ranks):
            // At most `copies - ackedBy` replicas can lack an acknowledged write.
            let replicaCount = ranks.count { $0 > 0 && $0 < copies }
            return replicaCount > copies - ackedBy
        }
    }
}
