internal import PeerCacheCore

/// Computes the table of a `Placement`, one rank at a time. For each slot, it picks the nearest eligible peer that has room.
///
/// A peer is *eligible* if it is not in the slot's list yet. Until the list covers every zone, the peer must also be in a new zone. The
/// *load bound* gives a peer room for `ceil(1.05 * fairShare)` slots at each rank (Mirrokni et al., "Consistent Hashing with Bounded
/// Loads", 2016). If zones or weights are very unequal, the builder exceeds the load bound rather than break the zone rule.
///
/// The builder uses ``SlotPreferences`` instead of the paper's ring, because fewer slots move. The figures below apply when one of N peers
/// leaves a placement with 2 ranks. Each is the worst result from 20 to 200 member sets. A slot is *promoted* if its first replica becomes
/// its owner.
/// - `SlotPreferences`: With 16 peers, 1.05/N of the slots move and 99.6 % are promoted. With 100 peers, 1.24/N move and 93 % are promoted
///   (mean 98.4 %). The load bound has almost no effect with up to 8 peers. With 16 peers, it displaces 0.01 % of the slots.
/// - A ring with 150 points per peer: With 16 peers, 1.25/N move and 90 % are promoted (mean 97 %). With 100 peers, 1.58/N move. The peers'
///   shares vary by 8 %, so the load bound displaces 1.5 % of the slots. It displaces different slots for each member set.
/// - Plain rendezvous order: With 100 peers, 1.39/N move.
/// - Assigning the nearest peer-slot pairs first: The same number of slots move, but fewer are promoted (mean 96.7 % with 100 peers).
///
/// When an owner is killed, its successor may be a peer in the same zone, which has no data. The successor then fetches the slot from the
/// existing replica. If each zone has `m` of the `N` peers, this happens to `(m - 1) / (N - 1)` of the slots.
///
/// The builder uses unsafe buffers, because it makes millions of accesses and arrays are fifty times slower in a debug build.
struct PlacementBuilder: ~Copyable {
    /// The number of peers per slot. It cannot exceed the number of members with a nonzero weight.
    let ranks: Int
    /// The member index for each slot and rank, at position `slot * ranks + rank`.
    private(set) var table: ContiguousArray<UInt16> = []
    /// The number of slots at rank 0, for each member.
    private(set) var ownedSlotCounts: [Int]

    /// A member with a nonzero weight. The buffers below identify peers by their position in `peers`.
    private struct Peer {
        var member: UInt16
        var weight: Int
        var zone: Int
        /// The maximum number of slots at one rank.
        var slotsMax: Int
    }

    private let peers: UnsafeMutableBufferPointer<Peer>
    private let zoneCount: Int
    private let preferences: SlotPreferences
    /// The table under construction. It has the same layout as `table`, but its elements are indices into `peers`.
    private let assignments: UnsafeMutableBufferPointer<UInt16>
    /// For each slot, the first position in its preference list that is worth examining. The earlier peers already have lower ranks.
    private let firstCandidates: UnsafeMutableBufferPointer<Int>
    // With the thread sanitizer, Swift 6.3.1 crashes on `buffer[i] += 1` unless these two buffers are declared with `var`.
    /// The number of slots that each peer has at the current rank.
    private var loads: UnsafeMutableBufferPointer<Int>
    /// The number of peers in each zone that have room at the current rank.
    private var peersWithRoomByZone: UnsafeMutableBufferPointer<Int>
    private var peersWithRoom = 0
    /// The slot that ``makeRoom(_:_:)`` examined last.
    private var swapCursor = 0
    /// The number of slots that ``makeRoom(_:_:)`` may still examine at the current rank.
    private var swapBudget = 0

    /// The load bound, as a percentage of a peer's fair share.
    static let loadPercentMax = 105
    /// Limits the search for swaps at one rank to a few passes over all slots.
    private static let swapBudgetMax = 4 * Slot.count

    /// - Parameter members: At most 65,535 members, sorted by ID and without duplicates.
    init(members: [PlacementMember], ranks: Int) {
        var peers = Self.weightedPeers(of: members)
        let zoneCount = Self.numberZones(of: &peers, members: members)

        self.peers = .allocate(copying: peers)
        self.ranks = min(ranks, peers.count)
        self.zoneCount = zoneCount
        ownedSlotCounts = Array(repeating: 0, count: members.count)
        preferences = SlotPreferences(peers: peers.map { (members[Int($0.member)].id, $0.weight) })
        assignments = .allocate(repeating: 0, count: Slot.count * self.ranks)
        firstCandidates = .allocate(repeating: 0, count: Slot.count)
        loads = .allocate(repeating: 0, count: peers.count)
        peersWithRoomByZone = .allocate(repeating: 0, count: zoneCount)
    }

    deinit {
        peers.deallocate()
        assignments.deallocate()
        firstCandidates.deallocate()
        loads.deallocate()
        peersWithRoomByZone.deallocate()
    }

    /// Returns the members that have a nonzero weight, with their load bounds. Their zones are not set yet.
    private static func weightedPeers(of members: [PlacementMember]) -> [Peer] {
        let weights = members.map { min(max($0.weight, 0), MemberLimits.weightMax) }
        let totalWeight = weights.reduce(0, +)

        var peers: [Peer] = []
        for (index, weight) in weights.enumerated() where weight > 0 {
            let dividend = Slot.count * loadPercentMax * weight  // This is at most 1.8 × 10⁹.
            let divisor = 100 * totalWeight
            let slotsMax = (dividend + divisor - 1) / divisor  // This rounds up.
            peers.append(Peer(member: UInt16(truncatingIfNeeded: index), weight: weight, zone: 0, slotsMax: slotsMax))
        }
        return peers
    }

    /// Numbers the peers' zones in the order of their names, and returns the number of zones.
    private static func numberZones(of peers: inout [Peer], members: [PlacementMember]) -> Int {
        let names = peers.map { members[Int($0.member)].zone }
        var previousName: String?
        var zoneCount = 0
        for peer in peers.indices.sorted(by: { names[$0] < names[$1] }) {
            if names[peer] != previousName {
                zoneCount += 1
            }
            peers[peer].zone = zoneCount - 1
            previousName = names[peer]
        }
        return zoneCount
    }

    /// Computes ``table`` and ``ownedSlotCounts``.
    mutating func run() {
        for slot in 0..<Slot.count {
            firstCandidates[slot] = preferences.range(of: slot).lowerBound
        }
        for rank in 0..<ranks {
            assignSlots(at: rank)
            if rank == 0 {
                for peer in peers.indices {
                    ownedSlotCounts[Int(peers[peer].member)] = loads[peer]
                }
            }
        }

        // All empty arrays share one buffer. Setting its count would be reported as a data race.
        guard !assignments.isEmpty else { return }
        table = ContiguousArray(unsafeUninitializedCapacity: assignments.count) { table, count in
            for position in 0..<assignments.count {
                let peer = Int(assignments[position])
                table.initializeElement(at: position, to: peers[peer].member)
            }
            count = assignments.count
        }
    }

    private mutating func assignSlots(at rank: Int) {
        loads.update(repeating: 0)
        peersWithRoomByZone.update(repeating: 0)
        for peer in peers {
            peersWithRoomByZone[peer.zone] += 1
        }
        peersWithRoom = peers.count
        swapCursor = 0
        swapBudget = Self.swapBudgetMax

        for slot in 0..<Slot.count {
            if rank > 0 {
                skipCandidate(Int(assignments[slot * ranks + rank - 1]), of: slot)
            }
            let peer = firstChoice(slot, rank) ?? choose(slot, rank)
            assignments[slot * ranks + rank] = UInt16(truncatingIfNeeded: peer)
            addLoad(peer)
        }
    }

    private func candidates(of slot: Int) -> Range<Int> {
        firstCandidates[slot]..<preferences.range(of: slot).upperBound
    }

    /// Stops examining a peer whose rank in the slot is final, if it is the first candidate. It usually is.
    private func skipCandidate(_ peer: Int, of slot: Int) {
        let candidates = candidates(of: slot)
        if !candidates.isEmpty, preferences.peer(at: candidates.lowerBound) == peer {
            firstCandidates[slot] = candidates.lowerBound + 1
        }
    }

    private func hasRoom(_ peer: Int) -> Bool {
        loads[peer] < peers[peer].slotsMax
    }

    private mutating func addLoad(_ peer: Int) {
        loads[peer] += 1
        guard loads[peer] == peers[peer].slotsMax else { return }
        peersWithRoom -= 1
        peersWithRoomByZone[peers[peer].zone] -= 1
    }

    private mutating func removeLoad(fromFull peer: Int) {
        loads[peer] -= 1
        peersWithRoom += 1
        peersWithRoomByZone[peers[peer].zone] += 1
    }

    /// Whether a peer is eligible for this rank, given the peers at the slot's lower ranks.
    private func isEligible(_ peer: Int, _ slot: Int, _ rank: Int) -> Bool {
        // The lower ranks use one zone each, so an unused zone remains as long as the rank is below the number of zones.
        let needsNewZone = rank < zoneCount
        let start = slot * ranks
        for position in start..<start + rank {
            let replica = Int(assignments[position])
            if replica == peer {
                return false
            }
            if needsNewZone, peers[replica].zone == peers[peer].zone {
                return false
            }
        }
        return true
    }

    /// Returns the first candidate, if ``choose(_:_:)`` would pick it. This decides nearly all slots.
    private func firstChoice(_ slot: Int, _ rank: Int) -> Int? {
        guard let position = candidates(of: slot).first else { return nil }
        let peer = preferences.peer(at: position)
        return hasRoom(peer) && isEligible(peer, slot, rank) ? peer : nil
    }

    private mutating func choose(_ slot: Int, _ rank: Int) -> Int {
        if hasEligiblePeerWithRoom(slot, rank) {
            if let peer = nearestWithRoom(slot, rank) {
                return peer
            }
            // In rare cases the preference list is too short. The least loaded peer is then the best choice for balance.
            if let peer = leastLoaded(slot, rank, where: { hasRoom($0) }) {
                return peer
            }
        }
        if let peer = makeRoom(slot, rank) {
            return peer
        }

        // No eligible peer has room, so exceed the load bound.
        for position in candidates(of: slot) {
            let peer = preferences.peer(at: position)
            if isEligible(peer, slot, rank) {
                return peer
            }
        }
        // An eligible peer always exists. If a zone is unused, its peers are eligible. Otherwise, every peer not yet listed is eligible.
        return leastLoaded(slot, rank, where: { _ in true }) ?? 0
    }

    private func nearestWithRoom(_ slot: Int, _ rank: Int) -> Int? {
        for position in candidates(of: slot) {
            let peer = preferences.peer(at: position)
            if hasRoom(peer), isEligible(peer, slot, rank) {
                return peer
            }
        }
        return nil
    }

    /// Whether any eligible peer has room. With unequal zones or weights, all of them may be full. This check then saves a full search.
    private func hasEligiblePeerWithRoom(_ slot: Int, _ rank: Int) -> Bool {
        var eligibleCount = peersWithRoom
        let start = slot * ranks
        for position in start..<start + rank {
            let replica = Int(assignments[position])
            if rank < zoneCount {
                eligibleCount -= peersWithRoomByZone[peers[replica].zone]
            } else if hasRoom(replica) {
                eligibleCount -= 1
            }
        }
        return eligibleCount > 0
    }

    /// Returns the eligible peer with the fewest slots at this rank, relative to its weight. The first one wins a tie.
    private func leastLoaded(_ slot: Int, _ rank: Int, where allowed: (Int) -> Bool) -> Int? {
        var best: Int?
        for peer in peers.indices where allowed(peer) {
            // Compare the ratios of load to weight by cross-multiplying.
            if let other = best, loads[other] * peers[peer].weight <= loads[peer] * peers[other].weight {
                continue
            }
            if isEligible(peer, slot, rank) {
                best = peer
            }
        }
        return best
    }

    /// Makes room at an eligible peer when all eligible peers are full. They can fill up if weights are very unequal, or if there are
    /// barely more peers than ranks. The search finds an earlier slot whose peer is eligible for `slot`, and moves that earlier slot to a
    /// peer with room. It changes only the current rank, because a lower rank must never depend on a higher one.
    private mutating func makeRoom(_ slot: Int, _ rank: Int) -> Int? {
        // At the last rank, each slot has only one candidate left, so no swap is possible.
        guard peersWithRoom > 0, rank > 0, rank < peers.count - 1 else { return nil }
        // Resume where the last search ended, because the slots that were rejected then are most likely still unusable.
        for _ in 0..<min(slot, swapBudget) {
            swapBudget -= 1
            swapCursor = swapCursor + 1 < slot ? swapCursor + 1 : 0
            let peer = Int(assignments[swapCursor * ranks + rank])
            guard isEligible(peer, slot, rank), let substitute = nearestWithRoom(swapCursor, rank) else { continue }
            assignments[swapCursor * ranks + rank] = UInt16(truncatingIfNeeded: substitute)
            addLoad(substitute)
            removeLoad(fromFull: peer)
            return peer
        }
        swapBudget = 0
        return nil
    }
}
