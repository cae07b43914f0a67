/// The counters that a peer keeps across all of its caches.
package enum PeerCounter: Int, CaseIterable, Sendable {
    /// Requests sent to other peers, and requests that got no response.
    case peerRequests
    case peerErrors
    /// Writes sent to replicas, and writes dropped because the queue was full or there was no connection.
    case copiesSent
    case copiesDropped
    /// Near-cache invalidations that were sent, received, or detected as missing. An owner tracks which peers have each key in their near
    /// caches. When the owner has no room left to track a key, it invalidates the key and increments `sharersDisplaced`.
    case invalidationsSent
    case invalidationsReceived
    case invalidationGaps
    case sharersDisplaced
    /// Requests sent to owners in order to renew near-cache entries.
    case nearRenewals
    /// Acknowledged writes that did not fit in the journal, and journal entries that were replayed to a new owner.
    case journalOverflows
    case journalReplays
    /// Writes rejected because their stamp was too far in the future.
    case clockSkew
    /// Buckets that anti-entropy has repaired, and the entries sent to other replicas during those repairs.
    case bucketsRepaired
    case entriesShipped
    /// Reads that another replica answered while this peer was still taking over the key's slot.
    case warmHits
    /// Bytes received in transfer batches.
    case bytesPulled
    /// Read repairs sent to voters of strict caches.
    case writeBacks
}
