/// The counters that a peer keeps across all of its caches.
package enum PeerCounter: Int, CaseIterable, Sendable {
    /// Requests sent to other peers.
    case peerRequests
    /// Requests that got no response.
    case peerErrors
    /// Writes sent to replicas.
    case copiesSent
    /// Writes to replicas that were dropped, because the queue was full or there was no connection.
    case copiesDropped
    /// Near-cache invalidations that were sent.
    case invalidationsSent
    /// Near-cache invalidations that were received.
    case invalidationsReceived
    /// Near-cache invalidations that were detected as missing.
    case invalidationGaps
    /// Keys that an owner invalidated because it had no room left to track which peers have them in their near caches.
    case sharersDisplaced
    /// Requests sent to owners in order to renew near-cache entries.
    case nearRenewals
    /// Acknowledged writes that did not fit in the journal.
    case journalOverflows
    /// Journal entries that were replayed to a new owner.
    case journalReplays
    /// Writes rejected because their stamp was too far in the future.
    case clockSkew
    /// Buckets that anti-entropy has repaired.
    case bucketsRepaired
    /// Entries sent to other replicas during those repairs.
    case entriesShipped
    /// Reads that another replica answered while this peer was still taking over the key's slot.
    case warmHits
    /// Bytes received in transfer batches.
    case bytesPulled
    /// Read repairs sent to voters of strict caches.
    case writeBacks
    /// Values without another source that this peer had no room for, or that a leaving peer has failed to hand off.
    case valuesLost
}
