extension WireMiss {
    init(_ cause: RemovalCause) {
        self =
            switch cause {
            case .expired:
                .expired
            case .evicted, .notStored:
                .evicted
            case .removed, .outdated:
                .removed
            case .tagged:
                .removedByTag
            case .released:
                .neverHeld
            }
    }

    package var counter: CacheCounter {
        switch self {
        case .neverHeld:
            .missedNeverHeld
        case .expired:
            .missedExpired
        case .evicted:
            .missedEvicted
        case .removed:
            .missedRemoved
        case .removedByTag:
            .missedTagged
        case .undecodable:
            .missedUndecodable
        case .ownerLost:
            .missedLost
        }
    }
}

extension UntypedCache {
    /// Returns how and when the key's previous entry left the local store. This locks the store for a single lookup.
    func removalRecord(_ key: HashedKey) -> RemovalRecord? {
        key.withView { store.lastRemoval(id(key.hash), $0.bytes.bytes, now: freshnessCutoff(at: cluster.clock.tick())) }
    }

    /// Returns the reason for a miss on a key that this peer owns.
    package func missReason(_ key: HashedKey) -> WireMiss {
        // A released value normally lives on at other peers, so the release does not explain why the value is gone.
        if let removal = removalRecord(key), removal.cause != .released {
            return WireMiss(removal.cause)
        }
        return lostSlots.covers(key.slot, copies: options.copies, now: cluster.milliseconds) ? .ownerLost : .neverHeld
    }

    /// Records a miss by a local caller.
    /// - Parameters:
    ///   - source: Either `loaded` or `absent`.
    ///   - reported: The reason that the owner or the codec gave. If `nil`, the reason is looked up in the local store or ``history``.
    func recordMiss(_ key: HashedKey, _ source: ValueSource, _ reported: WireMiss?) {
        let reason = reported ?? (cluster.routing.isOwned(key.hash) ? missReason(key) : history.lastMiss(key.hash))
        counters.add(reason?.counter ?? .missedUntold)
        history.record(key.hash, source, reason)
    }

    /// Returns the key's local metadata, for `explain` and for checking sampled near-cache hits.
    package func inspect(_ key: HashedKey) -> Inspection {
        let info = key.withView(storedInfo).flatMap { cluster.hasExpired($0.expiry) ? nil : $0 }
        if let info, !info.isTombstone {
            return .stored(info.stamp, ttlMilliseconds: millisecondsLeft(info))
        }
        let now = cluster.milliseconds
        let record = removalRecord(key)
        let age = record.map { removal in
            removal.stamp.map { now - min(now, $0.milliseconds) } ?? UInt64(max(0, removal.at.distance(to: Tick(milliseconds: now))))
                * Tick.milliseconds
        }
        return .missing(missReason(key), millisecondsAgo: age, removal: info?.stamp ?? .zero, cause: record?.cause)
    }
}

/// Tracks which slots have recently lost all of their replicas, so that misses on their keys can be reported as `ownerLost`.
final class LostSlotTracker: Sendable {
    private struct State: Sendable {
        /// The peers that died, each with the time at which its record expires, in milliseconds since 1970.
        var dead: [PeerID: UInt64] = [:]
        /// The placements that were in effect just before peers died, oldest first.
        var placements: [(before: Placement, until: UInt64)] = []

        mutating func removeExpired(now: UInt64) {
            placements.removeAll { $0.until <= now }
            dead = placements.isEmpty ? [:] : dead.filter { $0.value > now }
        }
    }

    private let state = Lock(State())
    /// How long a dead peer is remembered. After this time most lost values have been reloaded, so a missing key is more likely to be new.
    private static let rememberedMilliseconds: UInt64 = 600_000
    private static let placementsMax = 4

    /// Records the peers that were in the previous placement and are now dead.
    /// - Parameter now: The current time, in milliseconds since 1970.
    func update(_ view: MembershipView, after before: Routing, now: UInt64) {
        let placed = Set(before.view?.placed.map(\.id) ?? [])
        let newlyDead = view.members.filter { $0.status == .dead && placed.contains($0.record.id) }.map(\.record.id)
        if newlyDead.isEmpty {
            return
        }
        let until = now + Self.rememberedMilliseconds
        state.withLock { state in
            state.removeExpired(now: now)
            for peer in newlyDead {
                state.dead[peer] = until
            }
            state.placements.append((before.placement, until))
            if state.placements.count > Self.placementsMax {
                state.placements.removeFirst()
            }
        }
    }

    /// Returns whether the slot has recently lost its data, meaning that all of its replicas from some remembered placement are now dead.
    func covers(_ slot: Slot, copies: Int, now: UInt64) -> Bool {
        state.withLock { state in
            if state.placements.isEmpty {
                return false
            }
            state.removeExpired(now: now)
            return state.placements.contains { placement in
                let replicaIDs = placement.before.peers(of: slot, copies: copies)
                return !replicaIDs.isEmpty && replicaIDs.allSatisfy { state.dead[$0] != nil }
            }
        }
    }
}
