internal import PeerCacheEngine
internal import PeerCacheRegions
internal import PeerCacheQuorum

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
        public var nearSamples: UInt64
        /// The number of sampled near-cache hits for which the owner already had a newer value or a removal.
        public var nearStale: UInt64
        /// The estimated number of stale near-cache hits per million, or nil if there are no samples.
        public var nearStalePPM: Double? { nearSamples == 0 ? nil : Double(nearStale) * 1_000_000 / Double(nearSamples) }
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
        /// The number of loads that ran locally because no replica responded. Their results were not stored.
        public var fallbackLoads: UInt64
        /// The number of reads that threw `.overloaded` because `limits.loadsMax` was reached or 65,536 callers were waiting for one load.
        public var loadsRefused: UInt64
        /// The number of running loads whose callers are still waiting.
        public var loadsRunning: Int
        /// The number of reads that this peer served for other peers.
        public var served: UInt64
        /// The number of `set` calls.
        public var sets: UInt64
        /// The number of `remove` calls.
        public var removes: UInt64
        /// The number of this cache's entries in this peer's store.
        public var entries: Int
        /// The size of this cache's entries in bytes, including overhead.
        public var bytes: Int
        /// The number of values that this peer's audits compared with the data source, or nil if ``CacheOptions/audit`` is off.
        public var audits: UInt64?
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
    /// The number of members that hold slots, including this peer.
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
    public var expiries: UInt64
    /// The number of near-cache entries.
    public var nearEntries: Int
    /// The number of near-cache invalidations that this peer has sent to other processes.
    public var invalidationsSent: UInt64
    /// The number of near-cache invalidations that this peer has received.
    public var invalidationsReceived: UInt64
    /// How often this peer detected a lost invalidation. Each time, it stopped using the near-cache entries that came from the sender.
    public var invalidationGaps: UInt64
    /// How often this peer ran out of room to track which processes cache a key. Each time, it invalidated one key in their near caches.
    public var sharersDisplaced: UInt64
    /// The number of this process's writes that a remote owner has acknowledged but not yet replicated.
    public var journalEntries: Int
    /// The number of writes that could be lost if their owner crashes, which would let an older value reappear. This process normally
    /// tracks each write until it is replicated. If the owner crashes first, this process reports the write to the new owner. A write is
    /// counted here if there was no room to track it, or if the report failed.
    public var journalOverflows: UInt64
    /// The number of slots that this peer is taking over and has not finished fetching.
    public var slotsUnsettled: Int
    /// The number of slots that have moved to another owner. This peer keeps their data until the new owner has fetched it.
    public var slotsOwed: Int
    /// The number of slots in which another replica has missed a write, and this peer has yet to tell it. Once that replica has been told,
    /// it counts the slots in its own ``slotsUnsettled``.
    public var slotsDirty: Int
    /// The number of slots for which this peer does not vote in strict caches yet.
    public var slotsSilent: Int
    /// The number of running loaders in all caches, including those whose callers have given up. It never exceeds `limits.loadsMax`.
    public var loadersRunning: Int
    /// The other regions, sorted by name, or nil if the snapshot was encoded by a version of PeerCache without regions.
    public var regions: [Region]?
    /// The number of requests sent to other peers.
    public var peerRequests: UInt64
    /// The number of requests to other peers that received no response.
    public var peerErrors: UInt64
    /// The number of invalidations that this peer is retrying, or nil if an older version of PeerCache encoded the snapshot.
    public var invalidationsWaiting: Int?
}

/// Whether a peer has joined its cluster and is ready to serve, as far as it knows.
///
/// A peer that finds no other peer at its discovery addresses within ten seconds becomes ready as a single node. With `.dns`, the peer also
/// waits until DNS lists its own address. Until then, other new peers may be missing from DNS too. If DNS never lists the address, or does
/// not know the names in `discovery`, the peer becomes ready after 40 seconds. Any other discovery failure keeps the peer unready. The peer
/// also stays unready if it discovers a peer with a different `cluster`, a different `security` setting or a large clock skew. To avoid
/// losing keys in a deploy, wait until each new peer is ready before you stop the next old one.
///
/// A peer is unready while it is disconnected from any member that holds slots. If that member's host has vanished, removing the member
/// takes ten seconds. A peer is also unready while its strict caches have too few peers, and while it takes over a dead peer's keys. One
/// peer's death can therefore make all peers unready, so use readiness for startup probes and not to route requests.
public struct PeerReadiness: Sendable, Hashable, Codable {
    /// Whether the peer is ready, which is the case if ``reasons`` is empty.
    public var isReady: Bool
    /// Human-readable reasons why the peer is not ready.
    public var reasons: [String]
}

extension CachePeer {
    /// Returns this peer's current view of the cluster and its counters, for dashboards and tests. Takes O(members + slots) time.
    public func snapshot() -> PeerSnapshot {
        let routing = cluster.routing
        let memory = engine.store.memory
        let view = routing.view
        let owned = routing.placement.ownedSlotCounts
        let slots = engine.replicator.counts
        return PeerSnapshot(
            id: cluster.me.description,
            cluster: configuration.cluster,
            members: (view?.members ?? []).map { member in
                PeerSnapshot.Member(
                    id: member.record.id.description,
                    address: member.record.address.description,
                    name: member.record.name,
                    status: "\(member.status)",
                    ownedSlots: routing.placement.index(of: member.record.id).map { owned[$0] } ?? 0
                )
            },
            memberCount: view?.placed.count ?? 0,
            placementDigest: routing.digest,
            caches: Dictionary(uniqueKeysWithValues: engine.caches.all.map { ($0.name, PeerSnapshot.Cache($0)) }),
            storeBytes: memory.usedBytes,
            storeBytesMax: memory.limit,
            entries: memory.entries,
            evictions: UInt64(memory.evictions),
            expiries: UInt64(memory.expiries),
            nearEntries: engine.coherence.near.usage.entries,
            invalidationsSent: cluster.counters.value(.invalidationsSent),
            invalidationsReceived: cluster.counters.value(.invalidationsReceived),
            invalidationGaps: cluster.counters.value(.invalidationGaps),
            sharersDisplaced: cluster.counters.value(.sharersDisplaced),
            journalEntries: engine.writes.journal.count,
            journalOverflows: cluster.counters.value(.journalOverflows),
            slotsUnsettled: slots.unsettled,
            slotsOwed: slots.owed,
            slotsDirty: slots.dirty,
            slotsSilent: voters.nonVotingSlotCount,
            loadersRunning: engine.loaders.count,
            regions: (regions?.links ?? []).map { PeerSnapshot.Region($0.status) },
            peerRequests: cluster.counters.value(.peerRequests),
            peerErrors: cluster.counters.value(.peerErrors),
            invalidationsWaiting: engine.pendingRemovals.pendingCount
        )
    }

    /// Whether this peer is running, is connected to every member that holds slots, and has fetched the values of its own slots.
    public var readiness: PeerReadiness {
        let phase = cluster.lifecycle.currentPhase
        let routing = cluster.routing
        var reasons = startupReasons(in: phase, routing)
        if cluster.isObserver {
            reasons += observerReasons(routing)
        } else {
            reasons += membershipReasons(in: phase, routing)
            reasons += replicationReasons(in: phase, routing)
        }
        return PeerReadiness(isReady: reasons.isEmpty, reasons: reasons)
    }

    /// The reasons for not being ready that apply to both members and observers.
    private func startupReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> [String] {
        var reasons: [String] = []
        switch phase {
        case .idle:
            reasons.append("`run()` has not been called")
        case .starting:
            reasons.append("the peer is starting")
        case .discovering, .running, .alone:
            break
        case .stopping:
            reasons.append("the peer is stopping")
        case .stopped:
            reasons.append("the peer has stopped")
        }
        if routing.view == nil {
            reasons.append("no member list yet")
        }
        for value in everywhereValues.all where value.ageMilliseconds == nil {
            reasons.append("the everywhere value \"\(value.name)\" has not been loaded yet")
        }
        return reasons
    }

    private func observerReasons(_ routing: Routing) -> [String] {
        var reasons: [String] = []
        if cluster.directory.all().isEmpty {
            reasons.append("no connection to any peer")
        }
        if routing.placement.isEmpty {
            reasons.append("no peer that holds slots is known")
        }
        return reasons
    }

    /// The reasons why a member has not found or reached the other members.
    private func membershipReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> [String] {
        var reasons: [String] = []
        if routing.view != nil, routing.placement.isEmpty {
            reasons.append("no peer holds slots: all have weight 0 or are leaving")
        }
        for member in routing.view?.placed ?? [] where member.id != cluster.me && cluster.directory.connection(to: member.id) == nil {
            reasons.append("no connection to peer \(member.id)")
        }
        switch transport.bootstrapStatus {
        case nil:
            guard case .discovering = phase else { break }
            reasons.append(
                transport.isSearching
                    ? "only newly started peers have been found, so the search continues"
                    : "other peers have been found and are being placed"
            )
        case .searching:
            reasons.append("trying the addresses from `discovery`")
        case .unlisted:
            reasons.append("`discovery` does not list this peer yet and may be incomplete; waiting up to 40 seconds")
        case .undiscovered:
            reasons.append("`discovery` has not returned a result yet; see the log for the cause")
        case .foreign(let address, let reason):
            reasons.append("no other peer was found, and \(address) cannot be joined: \(reason.advice)")
        }
        return reasons
    }

    /// The reasons why a member cannot serve all of its slots.
    private func replicationReasons(in phase: PeerLifecycle.Phase, _ routing: Routing) -> [String] {
        var reasons: [String] = []
        let needed = engine.caches.all.compactMap { $0.descriptor.quorumSizes?.votersMin }.max() ?? 0
        let placed = routing.placement.members.count
        if placed > 0, placed < needed {
            reasons.append("strict caches need \(needed) peers that hold slots, and there are \(placed)")
        }
        if case .running = phase, routing.myIndex != nil, engine.replicator.lease.hasLapsed {
            reasons.append("this peer is not in contact with a majority of its cluster")
        }
        let slots = engine.replicator.counts
        if slots.unsettled > 0 {
            reasons.append("\(slots.unsettled) slots are being fetched from other peers")
        }
        let nonVoting = voters.nonVotingSlotCount
        if nonVoting > 0 {
            reasons.append("this peer does not vote yet on \(nonVoting) slots of strict caches")
        }
        if slots.dirty > 0 {
            reasons.append("\(slots.dirty) slots have a replica that missed a write and has not been notified")
        }
        return reasons
    }
}

extension PeerSnapshot.Region {
    init(_ status: RegionLink.Status) {
        self.init(name: status.name, isReached: status.isReachable, behindMilliseconds: status.lag, keysWaiting: status.waiting)
    }
}

extension PeerSnapshot.Cache {
    init(_ cache: UntypedCache) {
        let counters = cache.statistics.counters
        let usage = cache.entries.store.usage(of: cache.index)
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
