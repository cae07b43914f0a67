internal import PeerCacheEngine
internal import PeerCacheRegions

/// A peer's view of the cluster and its counters at one point in time, for dashboards and tests.
public struct PeerSnapshot: Sendable, Hashable, Codable {
    /// A member of the cluster.
    public struct Member: Sendable, Hashable, Codable {
        /// The member's ID, as 32 hexadecimal digits.
        public var id: String
        /// The address that other peers connect to.
        public var address: String
        /// The name that the member was configured with, such as its pod or host name.
        public var name: String
        /// The member's status: `alive`, `suspect`, `leaving`, `left` or `dead`.
        public var status: String
        /// The number of slots that the member owns, 0...16,384.
        public var ownedSlots: Int
    }

    /// The counters of one cache on this peer. Totals count from the peer's start.
    public struct Cache: Sendable, Hashable, Codable {
        /// The number of reads served by this process's near cache.
        public var nearHits: UInt64
        /// The number of near-cache hits that were compared with the owner's value (``CacheOptions/nearSampling``).
        package var nearSamples: UInt64
        /// The number of sampled near-cache hits for which the owner already had a newer value or a removal.
        package var nearStale: UInt64
        /// The number of reads served by this peer's store.
        public var ownHits: UInt64
        /// The number of reads served by another peer, even if that peer had to run the loader. To find out how often a read runs a loader,
        /// divide ``loads`` by the number of reads, after summing both over all peers.
        public var peerHits: UInt64
        /// The number of reads that found no value or were served by a load on this peer. Reads that threw are neither hits nor misses.
        public var misses: UInt64
        /// The number of loader calls on this peer.
        public var loads: UInt64
        /// The number of loader calls that threw.
        public var loadErrors: UInt64
        /// The number of callers that waited for a load that another caller had started.
        public var coalescedWaits: UInt64
        /// The number of loads that ran locally because the key's owner was sick or not serving. Their results were not stored.
        package var fallbackLoads: UInt64
        /// The number of reads that threw `.overloaded` because `limits.loadsMax` was reached or 65,536 callers were waiting for one load.
        package var loadsRefused: UInt64
        /// The number of running loads whose callers are still waiting.
        package var loadsRunning: Int
        /// The number of reads that this peer served for other peers.
        package var served: UInt64
        /// The number of `set` calls.
        package var sets: UInt64
        /// The number of `remove` calls.
        package var removes: UInt64
        /// The number of this cache's entries in this peer's store.
        public var entries: Int
        /// The size of this cache's entries in bytes, including overhead.
        public var bytes: Int
        /// The number of values that this peer's audits compared with the data source, or nil if ``CacheOptions/audit`` is off.
        package var audits: UInt64?
        /// The number of audited values that were stale, or nil if ``CacheOptions/audit`` is off.
        public var staleValues: UInt64?
    }

    /// The state of the link to a remote region, to which this peer reports its writes.
    public struct Region: Sendable, Hashable, Codable {
        /// The region's name in ``CachePeerConfiguration/otherRegions``.
        public var name: String
        /// Whether the region has responded within the last few seconds.
        public var isReached: Bool
        /// The age of the oldest write that the region has not acknowledged, in milliseconds, or 0 if there is none. If a value was
        /// replaced here within that time, the region may still serve the old value.
        public var behindMilliseconds: Int64
        /// The number of written keys that this peer has yet to report to the region.
        public var keysWaiting: Int
    }

    /// This peer's ID.
    public var id: String
    /// The cluster's name.
    public var cluster: String
    /// The members, sorted by ID, including those that have left or died.
    public var members: [Member]
    /// The number of members that hold slots, including this peer. It omits peers that are still copying or have stepped back.
    public var memberCount: Int
    /// A digest of the placement. Peers that agree on the placement have the same digest.
    public var placementDigest: UInt64
    /// The counters of each cache, keyed by its name.
    public var caches: [String: Cache]
    /// The size of the store's contents in bytes, including overhead.
    public var storeBytes: Int
    /// The store's limit in bytes.
    public var storeBytesMax: Int
    /// The number of entries in the store, across all caches.
    public var entries: Int
    /// The number of entries that were evicted to free memory.
    public var evictions: UInt64
    /// The number of entries that were dropped because they had expired.
    package var expiries: UInt64
    /// The number of near-cache entries.
    public var nearEntries: Int
    /// The number of near-cache invalidations that this peer has sent to other processes.
    package var invalidationsSent: UInt64
    /// The number of near-cache invalidations that this peer has received.
    package var invalidationsReceived: UInt64
    /// How often this peer detected a lost invalidation. Each time, it stopped using the near-cache entries that came from the sender.
    package var invalidationGaps: UInt64
    /// How often this peer ran out of room to track which processes cache a key. Each time, it invalidated one key in their near caches.
    package var sharersDisplaced: UInt64
    /// The number of this process's writes that a remote owner has acknowledged but not yet replicated.
    package var journalEntries: Int
    /// The number of writes that could be lost if their owner crashes, which would let an older value reappear. This process normally
    /// tracks each write until it is replicated. If the owner crashes first, this process reports the write to the new owner. A write is
    /// counted here if there was no room to track it, or if the report failed.
    package var journalOverflows: UInt64
    /// The number of slots that this peer is taking over and has not finished fetching.
    public var slotsUnsettled: Int
    /// The number of slots that have moved to another owner. This peer keeps their data until the new owner has fetched it.
    public var slotsOwed: Int
    /// The number of slots in which another replica has missed a write, and this peer has yet to tell it. Once that replica has been told,
    /// it counts the slots in its own ``slotsUnsettled``.
    public var slotsDirty: Int
    /// The number of slots for which this peer does not vote in strict caches yet.
    package var slotsSilent: Int
    /// The number of running loaders in all caches, including those whose callers have given up. It never exceeds `limits.loadsMax`.
    package var loadersRunning: Int
    /// The other regions, sorted by name. It is empty, not nil, if there are none.
    public var regions: [Region]?
    /// The number of requests sent to other peers.
    package var peerRequests: UInt64
    /// The number of requests to other peers that received no response.
    package var peerErrors: UInt64
    /// The number of invalidations that this peer is retrying.
    public var invalidationsWaiting: Int
}

extension PeerSnapshot.Region {
    init(_ status: RegionLink.Status) {
        self.init(
            name: status.name,
            isReached: status.isReachable,
            behindMilliseconds: status.lag.milliseconds,
            keysWaiting: status.waiting
        )
    }
}

extension PeerSnapshot.Cache {
    init(_ cache: UntypedCache) {
        let counters = cache.statistics.counters
        let usage = cache.statistics.usage
        self.init(
            nearHits: counters.value(.nearHits),
            nearSamples: counters.value(.nearSamples),
            nearStale: counters.value(.nearStale),
            ownHits: counters.value(.ownHits),
            peerHits: counters.value(.peerHits),
            misses: counters.misses,
            loads: counters.value(.loads),
            loadErrors: counters.value(.loadErrors),
            coalescedWaits: counters.value(.coalescedWaits),
            fallbackLoads: counters.value(.fallbackLoads),
            loadsRefused: counters.value(.loadsRefused),
            loadsRunning: cache.loadsRunning,
            served: counters.value(.served),
            sets: counters.value(.sets),
            removes: counters.value(.removes),
            entries: usage.entries,
            bytes: usage.bytes,
            audits: cache.auditor.map { _ in counters.value(.audits) },
            staleValues: cache.auditor.map { _ in counters.value(.auditStale) }
        )
    }
}
