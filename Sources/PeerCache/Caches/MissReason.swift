internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Why nothing was held for a key when it was read.
///
/// The owner of a key remembers what became of it: of half as many keys as it holds, those that went last. Of 300 keys that were never held one is named
/// wrongly.
public enum MissReason: String, Sendable, Hashable, Codable, CaseIterable {
    /// The key has not been held, or that was too long ago to be remembered.
    case neverHeld = "never_held"
    /// Its time to live was over.
    case expired
    /// It gave way to others, as the memory was full, or could not be kept.
    case evicted
    /// It was removed, alone or with everything in its cache.
    case removed
    /// It was removed with one of its tags.
    case removedByTag = "removed_by_tag"
    /// What was held could not be decoded by the cache's codec.
    case undecodable
    /// All peers that held the key's part of the cache have died within the last ten minutes, or none of them answered.
    case ownerLost = "owner_lost"
}

extension MissReason {
    init(_ miss: WireMiss) {
        self =
            switch miss {
            case .neverHeld: .neverHeld
            case .expired: .expired
            case .evicted: .evicted
            case .removed: .removed
            case .removedByTag: .removedByTag
            case .undecodable: .undecodable
            case .ownerLost: .ownerLost
            }
    }

    init(_ fate: KeyFate) {
        self =
            switch fate {
            case .expired: .expired
            case .evicted: .evicted
            case .removed: .removed
            case .tagged: .removedByTag
            }
    }

    var wire: WireMiss {
        switch self {
        case .neverHeld: .neverHeld
        case .expired: .expired
        case .evicted: .evicted
        case .removed: .removed
        case .removedByTag: .removedByTag
        case .undecodable: .undecodable
        case .ownerLost: .ownerLost
        }
    }

    var counter: CacheCounter {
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
        key.withView { peer.store.past(id(key.hash), $0.bytes.bytes, now: freshness(at: peer.clock.tick())) }
    }

    /// Why this peer, the owner of a key, has or had nothing.
    func missReason(_ key: HashedKey) -> MissReason {
        if let past = past(key) { return MissReason(past.fate) }
        return peer.metrics.lostOwners.covers(key.slot, copies: options.copies, now: peer.clock.reading() >> 16) ? .ownerLost : .neverHeld
    }

    /// A read of this process missed.
    /// - Parameters:
    ///   - source: `loaded` or `absent`.
    ///   - told: what the owner said, or the codec; nil: this peer is the owner, or the read has noted in the ``trail`` what it knows.
    func missed(_ key: HashedKey, _ source: ReadSource, _ told: MissReason?) {
        let reason = told ?? (peer.table.routing.isOwned(key.hash) ? missReason(key) : trail.lastMiss(key.hash))
        counters.add(reason?.counter ?? .missedUntold)
        trail.note(key.hash, source, reason)
    }
}

extension Cache {
    /// Why the last read of a key in this process missed; nil: it hit, or others have been read since.
    package func lastMiss(_ key: Key) -> MissReason? { core.trail.lastMiss(core.hash(key.keyBytes)) }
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
