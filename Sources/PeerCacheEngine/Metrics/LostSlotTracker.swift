/// Tracks which slots have recently lost all of their replicas, so that misses on their keys can be reported as `ownerLost`.
final class LostSlotTracker: Sendable {
    private struct State: Sendable {
        /// The peers that died, each with the time at which its record expires.
        var dead: [PeerID: WallTime] = [:]
        /// The placements that were in effect just before peers died, oldest first.
        var placements: [(before: Placement, until: WallTime)] = []

        mutating func removeExpired(now: WallTime) {
            placements.removeAll { $0.until <= now }
            dead = placements.isEmpty ? [:] : dead.filter { $0.value > now }
        }
    }

    private let state = Lock(State())
    /// How long a dead peer is remembered. After this time most lost values have been reloaded, so a missing key is more likely to be new.
    private static let retention = TimeSpan.seconds(600)
    private static let placementsMax = 4

    /// Records the peers that were in the previous placement and are now dead.
    func update(_ view: MembershipView, after before: Routing, now: WallTime) {
        let placed = Set(before.view?.placed.map(\.id) ?? [])
        let newlyDead = view.members.filter { $0.status == .dead && placed.contains($0.record.id) }.map(\.record.id)
        if newlyDead.isEmpty {
            return
        }
        let until = now + Self.retention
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
    func covers(_ slot: Slot, copies: Int, now: WallTime) -> Bool {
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
