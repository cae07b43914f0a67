internal import PeerCacheEngine
internal import PeerCacheRegions
internal import PeerCacheQuorum

/// What a peer knows and counts at one moment.
public struct PeerSnapshot: Sendable, Hashable, Codable {
    /// One entry of the member list.
    public struct Member: Sendable, Hashable, Codable {
        /// 32 hexadecimal digits.
        public var id: String
        /// As others dial it.
        public var address: String
        /// The pod's or host's name, as configured there.
        public var name: String
        /// alive, suspect, leaving, left or dead.
        public var status: String
        /// Slots it answers for, 0...16,384.
        public var ownedSlots: Int
    }

    /// The counters of one cache, totals since the start on this peer.
    public struct Cache: Sendable, Hashable, Codable {
        /// Reads answered by a near copy in this process.
        public var nearHits: UInt64
        /// Near hits that were compared with what the key's owner held (``CacheOptions/nearSampling``).
        public var nearSamples: UInt64
        /// Sampled near hits for which the owner had a newer value or a removal at the time of the hit.
        public var nearStale: UInt64
        /// Stale near hits in a million, by the samples; nil: there are no samples.
        public var nearStalePPM: Double? { nearSamples == 0 ? nil : Double(nearStale) * 1_000_000 / Double(nearSamples) }
        /// Reads answered by this peer's store.
        public var ownHits: UInt64
        /// Reads answered by another peer, which may have loaded the value for that. ``loads`` divided by the reads, both added up over all
        /// peers, is the share of reads that ran a loader.
        public var peerHits: UInt64
        /// Reads that were loaded here or had no value. Those that threw are counted nowhere.
        public var misses: UInt64
        /// Loader calls on this peer.
        public var loads: UInt64
        /// Loader calls that threw.
        public var loadErrors: UInt64
        /// Callers that shared another's load.
        public var coalescedWaits: UInt64
        /// Loads here because no holder answered; not stored.
        public var fallbackLoads: UInt64
        /// Reads that failed with `.overloaded`, as `limits.loadsMax` loaders ran on this peer or 65,536 callers waited for the same.
        public var loadsRefused: UInt64
        /// Loads that run now and whose callers have not given up.
        public var loadsRunning: Int
        /// Reads of other peers that this peer answered.
        public var served: UInt64
        /// Calls of `set`.
        public var sets: UInt64
        /// Calls of `remove`.
        public var removes: UInt64
        /// Entries in this peer's store.
        public var entries: Int
        /// Their bytes, overhead included.
        public var bytes: Int
    }

    /// Another region, to which this peer reports its writes.
    public struct Region: Sendable, Hashable, Codable {
        /// As in ``CachePeerConfiguration/otherRegions``.
        public var name: String
        /// Whether the region has answered within the last seconds.
        public var isReached: Bool
        /// Age of the oldest write that the region has not confirmed, in milliseconds; 0: there is none. The region may still hold values
        /// that were replaced here within that time.
        public var behindMilliseconds: Int64
        /// Written keys that this peer still has to report to the region.
        public var keysWaiting: Int
    }

    /// This peer's id.
    public var id: String
    /// The cluster's name.
    public var cluster: String
    /// The member list, in id order, departed members included.
    public var members: [Member]
    /// Members that hold slots, this one included.
    public var memberCount: Int
    /// The placement's digest: equal on peers that agree.
    public var placementDigest: UInt64
    /// The caches by name.
    public var caches: [String: Cache]
    /// Bytes the store holds, overhead included.
    public var storeBytes: Int
    /// The store's limit in bytes.
    public var storeBytesMax: Int
    /// Entries in the store, all caches.
    public var entries: Int
    /// Entries dropped for room.
    public var evictions: UInt64
    /// Entries dropped because their time was over.
    public var expiries: UInt64
    /// Near copies.
    public var nearEntries: Int
    /// Messages to other processes that near copies of this peer's keys are outdated.
    public var invalidationsSent: UInt64
    /// Such messages that this peer received.
    public var invalidationsReceived: UInt64
    /// How often it noticed that such a message was lost. It then uses none of its near copies from that owner.
    public var invalidationGaps: UInt64
    /// Keys whose near copies elsewhere were dropped because this peer had no room to note who has them.
    public var sharersDisplaced: UInt64
    /// Writes of this process that their owner, another peer, has confirmed and not copied to the other holders yet.
    public var journalEntries: Int
    /// Such writes that this process had no room to remember, or could not report to the successor of a dead owner. An older value may come
    /// back for these keys.
    public var journalOverflows: UInt64
    /// Slots that this peer takes over and has not fetched completely.
    public var slotsUnsettled: Int
    /// Slots that it no longer holds and keeps until the new owner has fetched them.
    public var slotsOwed: Int
    /// Slots of which another holder missed a write and has not been told so yet. After that, they count among that holder's
    /// ``slotsUnsettled``.
    public var slotsDirty: Int
    /// Slots of strict caches on which this peer does not vote yet.
    public var slotsSilent: Int
    /// Loaders that run now, of all caches, also those whose callers have given up: at most `limits.loadsMax`.
    public var loadersRunning: Int
    /// The other regions, by name; nil: the snapshot was encoded by a version of PeerCache without regions.
    public var regions: [Region]?
    /// Calls to other peers.
    public var peerRequests: UInt64
    /// Calls to other peers without an answer.
    public var peerErrors: UInt64
}

/// Whether this peer takes part in its cluster, as far as it knows that.
///
/// If a peer has tried the addresses of its discovery (for at most ten seconds) and found nobody, it is ready, alone. With `.dns` it also
/// waits until DNS has its own address, as name servers may not know yet which other peers have just started. If DNS never has that
/// address, or does not know the names of `discovery`, the peer is ready after 40 seconds. The peer is not ready while discovery fails in
/// another way, or while a peer at one of the addresses has another `cluster`, another `security`, or a clock that is far off. Let a deploy
/// wait until the new peer is ready before it stops the next one: then no keys are lost.
///
/// If a peer has lost the connection to a member that holds slots, it is not ready until the connection is back or the member is dropped
/// (ten seconds for a vanished host). Nor is it ready while there are too few peers for its strict caches, or while it takes over the keys
/// of a dead peer. After a peer has died, all others can be unready at once. So use this for startup probes, and not to decide which
/// instances get requests.
public struct PeerReadiness: Sendable, Hashable, Codable {
    /// Whether the peer takes part: there are no ``reasons`` against it.
    public var isReady: Bool
    /// Why it is not ready, for people.
    public var reasons: [String]
}

extension CachePeer {
    /// What this peer knows and counts now. O(members + slots); for dashboards and tests.
    public func snapshot() -> PeerSnapshot {
        let routing = cluster.routing, memory = engine.store.memory, view = routing.view
        let owned = routing.placement.slotCounts(rank: 0), slots = engine.replicator.counts
        return PeerSnapshot(
            id: cluster.me.description, cluster: configuration.cluster,
            members: (view?.members ?? []).map { member in
                PeerSnapshot.Member(
                    id: member.record.id.description, address: member.record.address.description, name: member.record.name,
                    status: "\(member.status)", ownedSlots: routing.placement.index(of: member.record.id).map { owned[$0] } ?? 0)
            },
            memberCount: view?.placed.count ?? 0, placementDigest: routing.digest,
            caches: Dictionary(uniqueKeysWithValues: engine.caches.all.map { ($0.name, PeerSnapshot.Cache($0)) }),
            storeBytes: memory.counted, storeBytesMax: memory.limit,
            entries: memory.entries, evictions: UInt64(memory.evictions), expiries: UInt64(memory.expiries),
            nearEntries: engine.coherence.near.usage.entries,
            invalidationsSent: cluster.counters.value(.invalidationsSent),
            invalidationsReceived: cluster.counters.value(.invalidationsReceived),
            invalidationGaps: cluster.counters.value(.invalidationGaps), sharersDisplaced: cluster.counters.value(.sharersDisplaced),
            journalEntries: engine.writes.journal.count, journalOverflows: cluster.counters.value(.journalOverflows),
            slotsUnsettled: slots.unsettled, slotsOwed: slots.owed, slotsDirty: slots.dirty,
            slotsSilent: voters.silentCount, loadersRunning: engine.loaders.count,
            regions: (regions?.links ?? []).map { PeerSnapshot.Region($0.status) },
            peerRequests: cluster.counters.value(.peerRequests),
            peerErrors: cluster.counters.value(.peerErrors))
    }

    /// Whether this peer takes part: it runs, it is connected to every member that holds slots, and it has fetched the values of its own
    /// slots.
    public var readiness: PeerReadiness {
        var reasons: [String] = []
        let phase = cluster.life.now, routing = cluster.routing
        switch phase {
        case .idle: reasons.append("`run()` has not been called")
        case .starting: reasons.append("the peer is starting")
        case .searching, .running, .alone: break
        case .stopping: reasons.append("the peer is stopping")
        case .stopped: reasons.append("the peer has stopped")
        }
        if routing.view == nil { reasons.append("no member list yet") }
        for value in everywhereValues.all where value.ageMilliseconds == nil {
            reasons.append("no value yet of \"\(value.name)\"")
        }
        if cluster.isObserver {
            if cluster.directory.all().isEmpty { reasons.append("no connection to any peer") }
            if routing.placement.isEmpty { reasons.append("no peer that holds slots is known") }
            return PeerReadiness(isReady: reasons.isEmpty, reasons: reasons)
        }
        if routing.view != nil, routing.placement.isEmpty { reasons.append("no peer holds slots: all have weight 0 or are leaving") }
        for member in routing.view?.placed ?? [] where member.id != cluster.me && cluster.directory.connection(to: member.id) == nil {
            reasons.append("no connection to peer \(member.id)")
        }
        switch transport.solitude {
        case nil:
            guard case .searching = phase else { break }
            reasons.append(
                transport.isSearching
                    ? "only newly started peers have been found, so the search continues"
                    : "other peers have been found and are being placed")
        case .searching: reasons.append("the addresses that `discovery` names are being tried")
        case .unlisted: reasons.append("`discovery` does not name this peer yet, so it may not know others either: for up to 40 seconds")
        case .undiscovered: reasons.append("`discovery` has not answered yet: the log says why")
        case .foreign(let address, let reason): reasons.append("no other peer was found, and \(address) answers: \(reason.advice)")
        }
        let needed = engine.caches.all.compactMap { $0.scheme?.votersMin }.max() ?? 0, placed = routing.placement.members.count
        if placed > 0, placed < needed { reasons.append("strict caches need \(needed) peers that hold slots, and there are \(placed)") }
        if case .running = phase, routing.myIndex != nil, engine.replicator.lease.hasLapsed {
            reasons.append("this peer is not in contact with a majority of its cluster")
        }
        let slots = engine.replicator.counts
        if slots.unsettled > 0 { reasons.append("\(slots.unsettled) slots are being fetched from other peers") }
        let silent = voters.silentCount
        if silent > 0 { reasons.append("this peer does not vote yet on \(silent) slots of strict caches") }
        if slots.dirty > 0 { reasons.append("\(slots.dirty) slots have a copy that missed a write and has not been told") }
        return PeerReadiness(isReady: reasons.isEmpty, reasons: reasons)
    }
}

extension PeerSnapshot.Region {
    init(_ status: RegionLink.Status) {
        self.init(name: status.name, isReached: status.isReached, behindMilliseconds: status.behind, keysWaiting: status.waiting)
    }
}

extension PeerSnapshot.Cache {
    init(_ cache: UntypedCache) {
        let counters = cache.counters, usage = cache.store.usage(of: cache.index)
        self.init(
            nearHits: counters.value(.nearHits), nearSamples: counters.value(.nearSamples), nearStale: counters.value(.nearStale),
            ownHits: counters.value(.ownHits), peerHits: counters.value(.peerHits),
            misses: counters.misses, loads: counters.value(.loads),
            loadErrors: counters.value(.loadErrors), coalescedWaits: counters.value(.coalescedWaits),
            fallbackLoads: counters.value(.fallbackLoads), loadsRefused: counters.value(.loadsRefused),
            loadsRunning: cache.loadsRunning, served: counters.value(.served),
            sets: counters.value(.sets), removes: counters.value(.removes), entries: usage.entries, bytes: usage.bytes)
    }
}
