/// What the peer counts as a whole.
package enum PeerCounter: Int, CaseIterable, Sendable {
    /// Calls to other peers, and those without an answer.
    case peerRequests, peerErrors
    /// Copies sent, and those that a full queue or a missing connection dropped.
    case copiesSent, copiesDropped
    /// Invalidations of near copies told and heard, losses of them noticed here, and keys whose sharers lost their copies for want of room.
    case invalidationsSent, invalidationsReceived, invalidationGaps, sharersDisplaced
    /// Acknowledged writes that the journal had no room for, and those that a next owner was told of.
    case journalOverflows, journalReplays
    /// Writes refused because their stamp was too far ahead.
    case clockSkew
    /// Buckets of slots that were made equal with another holder's, and entries shipped for that.
    case bucketsRepaired, entriesShipped
    /// Reads that another holder answered while a slot was being gathered.
    case warmHits
    /// Bytes of pages taken in.
    case bytesPulled
    /// Voters of strict caches that a read brought up to the value it found.
    case writeBacks
}
