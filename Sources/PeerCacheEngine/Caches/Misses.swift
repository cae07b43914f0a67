extension WireMiss {

    init(_ fate: KeyFate) {
        self =
            switch fate {
            case .expired: .expired
            case .evicted: .evicted
            case .removed: .removed
            case .tagged: .removedByTag
            }
    }

    package var counter: CacheCounter {
        switch self {
        case .neverHeld: .missedNeverHeld
        case .expired: .missedExpired
        case .evicted: .missedEvicted
        case .removed: .missedRemoved
        case .removedByTag: .missedTagged
        case .undecodable: .missedUndecodable
        case .ownerLost: .missedLost
        }
    }
}

extension UntypedCache {
    /// What became of a key here, or of what was held before its present value. One look at the store, under its lock.
    func past(_ key: HashedKey) -> KeyPast? {
        key.withView { store.past(id(key.hash), $0.bytes.bytes, now: freshness(at: cluster.clock.tick())) }
    }

    /// Why this peer, the owner of a key, has or had nothing.
    package func missReason(_ key: HashedKey) -> WireMiss {
        if let past = past(key) { return WireMiss(past.fate) }
        return lostOwners.covers(key.slot, copies: options.copies, now: cluster.milliseconds) ? .ownerLost : .neverHeld
    }

    /// A read of this process missed.
    /// - Parameters:
    ///   - source: `loaded` or `absent`.
    ///   - told: what the owner said, or the codec; nil: this peer is the owner, or the read has noted in the ``trail`` what it knows.
    func missed(_ key: HashedKey, _ source: ValueSource, _ told: WireMiss?) {
        let reason = told ?? (cluster.routing.isOwned(key.hash) ? missReason(key) : trail.lastMiss(key.hash))
        counters.add(reason?.counter ?? .missedUntold)
        trail.note(key.hash, source, reason)
    }

    /// What this peer knows of a key, for `explain` and for samples of near-cache hits.
    package func inspect(_ key: HashedKey) -> Inspection {
        let info = key.withView(heldInfo).flatMap { cluster.isOver($0.expiry) ? nil : $0 }
        if let info, !info.isTombstone { return .stored(info.stamp, ttlMilliseconds: millisecondsLeft(info)) }
        let now = cluster.milliseconds
        let age = past(key).map { past in
            past.stamp.map { now - min(now, $0.milliseconds) } ?? UInt64(max(0, past.at.distance(to: Tick(milliseconds: now))))
                * Tick.milliseconds
        }
        return .missing(missReason(key), millisecondsAgo: age, removal: info?.stamp ?? .zero)
    }
}

/// Knows which slots have lost all of their holders lately.
final class LostOwners: Sendable {
    private struct State: Sendable {
        /// Until when they count, in milliseconds since 1970.
        var dead: [PeerID: UInt64] = [:]
        /// Of the moments before peers died, the oldest first.
        var placements: [(before: Placement, until: UInt64)] = []

        mutating func forget(now: UInt64) {
            placements.removeAll { $0.until <= now }
            dead = placements.isEmpty ? [:] : dead.filter { $0.value > now }
        }
    }
    private let state = Lock(State())
    /// Then most of what was lost has been loaded again, and keys are rather new.
    private static let rememberedMilliseconds: UInt64 = 600_000
    private static let placementsMax = 4

    /// A member list has taken the place of another one.
    /// - Parameter now: in milliseconds since 1970.
    func follow(_ view: MembershipView, after before: Routing, now: UInt64) {
        let placed = Set(before.view?.placed.map(\.id) ?? [])
        let died = view.members.filter { $0.status == .dead && placed.contains($0.record.id) }.map(\.record.id)
        if died.isEmpty { return }
        let until = now + Self.rememberedMilliseconds
        state.withLock { state in
            state.forget(now: now)
            for peer in died { state.dead[peer] = until }
            state.placements.append((before.placement, until))
            if state.placements.count > Self.placementsMax { state.placements.removeFirst() }
        }
    }

    /// Whether a slot's holders, as they were before peers died, are all dead.
    func covers(_ slot: Slot, copies: Int, now: UInt64) -> Bool {
        state.withLock { state in
            if state.placements.isEmpty { return false }
            state.forget(now: now)
            return state.placements.contains { placement in
                let holders = placement.before.peers(of: slot, copies: copies)
                return !holders.isEmpty && holders.allSatisfy { state.dead[$0] != nil }
            }
        }
    }
}
