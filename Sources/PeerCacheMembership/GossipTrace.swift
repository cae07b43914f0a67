package import PeerCacheCore

/// A diagnostic event for logs and metrics. No behaviour depends on it.
package enum GossipTrace: Hashable, Sendable {
    /// An invalid record was rejected.
    case recordRefused(PeerID, RecordProblem)
    /// The record of `id` was rejected because the present member `holder` has the same origin tag (the low 32 bits of an ID).
    case originTagTaken(id: PeerID, holder: PeerID)
    /// A member was not added because the table already has `membersMax` entries.
    case tableFull(PeerID)
    /// A message was dropped because it listed more than `membersMax` members.
    case messageTooLarge(from: PeerID, members: Int)
    /// Discovery returned more than `candidatesMax` addresses, and this many were dropped.
    case candidatesDropped(Int)
    /// Another peer reported the member as dead. The member recently sent a frame, so this peer pings it before accepting the report.
    case verdictChallenged(PeerID, by: PeerID)
    /// This process was paused for this long, and its timeouts were extended.
    case stoodStill(Duration)
    /// The probe target did not respond within the period.
    case probeFailed(PeerID)
    /// A suspicion ended because the member responded to this peer.
    case suspicionLifted(PeerID)
    case caseOpened(PeerID)
    case voted(PeerID)
    /// A crash was confirmed by the votes of the peers with these origin tags.
    case crashProven(PeerID, by: [UInt32])
    /// A crash vote ended without confirming a crash, because the member showed that it is alive or the vote timed out.
    case caseClosed(PeerID)
    /// A crash vote was not opened because `crashVotesMax` are already open.
    case casesFull(PeerID)
}
