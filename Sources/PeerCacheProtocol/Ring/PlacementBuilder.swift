internal import PeerCacheCore

/// Seats peers on slots: each rank in turn, each slot in turn, the nearest peer that fits.
///
/// A peer fits when it does not hold the slot yet, is in a zone that does not (while there are such zones), and has room: it may hold
/// ⌈1.05 × its fair share⌉ slots at each rank (Mirrokni et al., "Consistent Hashing with Bounded Loads", 2016). Where this cannot be met, as
/// with zones or weights that are too unequal, the bound gives way and then the zones; every seat is always filled.
///
/// Ours differs from the paper's ring (figures: worst of 20 to 200 member sets, 2 ranks). With 150 points per peer the shares vary by 8 %, the
/// bound turns away 1.5 % of the slots, and which ones changes with each member: one leave of 16 peers moved up to 1.25/N of the owned slots
/// (of 100: 1.58/N), and only 90 % of a killed peer's slots went to the holder of their first copy (mean 97 %). With ``SlotPreferences`` the
/// bound is all but idle up to 8 peers and turns away 0.01 % of the slots at 16: 1.05/N and 99.6 % (of 100: 1.24/N and 93 %, mean 98.4 %).
/// Plain rendezvous order moved up to 1.39/N of 100; seating the nearest pairs first, instead of slot by slot, moved as much and promoted
/// fewer copies (mean 96.7 % of 100).
///
/// With zones the next in line may be of the killed peer's zone and hold no copy: (m - 1)/(N - 1) of the slots with m of N peers in each zone.
/// The copy's holder then keeps its copy, and the new owner has to ask it.
///
/// Works on plain memory: in a debug build an access to an array takes fifty times as long, and there are millions.
struct PlacementBuilder: ~Copyable {
    /// Peers kept per slot: as asked for, or as many as have weight.
    let ranks: Int
    /// Member index at slot × `ranks` + rank.
    private(set) var table: ContiguousArray<UInt16> = []

    /// What is known of a member that has weight. All arrays below go by position among these.
    private struct Peer {
        var member: UInt16
        var weight: Int
        var zone: Int
        /// Most slots at one rank.
        var slotsMax: Int
    }
    private let peers: UnsafeMutableBufferPointer<Peer>
    private let zoneCount: Int
    private let preferences: SlotPreferences
    /// Position in `peers` at slot × `ranks` + rank.
    private let seats: UnsafeMutableBufferPointer<UInt16>
    /// Slots taken at the current rank, by peer.
    private let loads: UnsafeMutableBufferPointer<Int>
    /// Peers that have room at the current rank, by zone, and in all.
    private let openInZone: UnsafeMutableBufferPointer<Int>
    private var open = 0
    /// Where the search of ``makeRoom(_:_:)`` stands, and how many more slots it may look at for the current rank.
    private var repairCursor = 0
    private var repairLooksLeft = 0

    /// Slots of a peer per slot of its fair share, in percent.
    static let loadPercentMax = 105
    /// Bounds the repairs of one rank to a few rounds over all slots.
    private static let repairLooksMax = 4 * Slot.count

    /// - Parameter members: sorted by id, without duplicates, at most 65,535.
    init(members: [PlacementMember], ranks: Int) {
        let weights = members.map { min(max($0.weight, 0), 1000) }
        let total = weights.reduce(0, +)
        var peers: [Peer] = []
        for (index, weight) in weights.enumerated() where weight > 0 {
            let share = Slot.count * Self.loadPercentMax * weight  // at most 1.8 × 10⁹
            let slotsMax = (share + 100 * total - 1) / (100 * total)
            peers.append(Peer(member: UInt16(truncatingIfNeeded: index), weight: weight, zone: 0, slotsMax: slotsMax))
        }
        func zone(_ peer: Int) -> String { members[Int(peers[peer].member)].zone }
        var previous: Int?
        var zoneCount = 0
        for peer in peers.indices.sorted(by: { zone($0) < zone($1) }) {
            if previous.map({ zone($0) != zone(peer) }) ?? true { zoneCount += 1 }
            peers[peer].zone = zoneCount - 1
            previous = peer
        }
        self.peers = .allocate(copying: peers)
        self.ranks = min(ranks, peers.count)
        self.zoneCount = zoneCount
        preferences = SlotPreferences(peers: peers.map { (members[Int($0.member)].id, $0.weight) })
        seats = .allocate(repeating: 0, count: Slot.count * self.ranks)
        loads = .allocate(repeating: 0, count: peers.count)
        openInZone = .allocate(repeating: 0, count: zoneCount)
    }

    deinit {
        peers.deallocate()
        seats.deallocate()
        loads.deallocate()
        openInZone.deallocate()
    }

    mutating func run() {
        for rank in 0..<ranks {
            for peer in loads.indices { loads[peer] = 0 }
            for zone in openInZone.indices { openInZone[zone] = 0 }
            for peer in peers { openInZone[peer.zone] += 1 }
            open = peers.count
            repairCursor = 0
            repairLooksLeft = Self.repairLooksMax
            for slot in 0..<Slot.count {
                let peer = choose(slot, rank)
                seats[slot * ranks + rank] = UInt16(truncatingIfNeeded: peer)
                take(peer)
            }
        }
        table = ContiguousArray(unsafeUninitializedCapacity: seats.count) { table, count in
            for seat in 0..<seats.count { table.initializeElement(at: seat, to: peers[Int(seats[seat])].member) }
            count = seats.count
        }
    }

    private func hasRoom(_ peer: Int) -> Bool { loads[peer] < peers[peer].slotsMax }

    private mutating func take(_ peer: Int) {
        loads[peer] += 1
        guard loads[peer] == peers[peer].slotsMax else { return }
        open -= 1
        openInZone[peers[peer].zone] -= 1
    }

    /// Whether a peer may take the seat as far as the lower ranks of the slot are concerned.
    private func fits(_ peer: Int, _ slot: Int, _ rank: Int) -> Bool {
        // While there are more zones than ranks below, those ranks are in different zones: a new one is left.
        let needsNewZone = rank < zoneCount
        let start = slot * ranks
        for seat in start..<start + rank {
            let holder = Int(seats[seat])
            if holder == peer || (needsNewZone && peers[holder].zone == peers[peer].zone) { return false }
        }
        return true
    }

    private mutating func choose(_ slot: Int, _ rank: Int) -> Int {
        if openFits(slot, rank) {
            if let peer = nearestWithRoom(slot, rank) { return peer }
            // The list ended early. Rare, and nobody's preference is known here: the least loaded evens out best.
            if let peer = leastLoaded(slot, rank, where: { hasRoom($0) }) { return peer }
        }
        if let peer = makeRoom(slot, rank) { return peer }
        for position in preferences.range(of: slot) {
            let peer = preferences.peer(at: position)
            if fits(peer, slot, rank) { return peer }
        }
        // Some peer fits: a new zone or, with all zones in use, one of the `peers.count - rank` others.
        return leastLoaded(slot, rank, where: { _ in true }) ?? 0
    }

    private func nearestWithRoom(_ slot: Int, _ rank: Int) -> Int? {
        for position in preferences.range(of: slot) {
            let peer = preferences.peer(at: position)
            if hasRoom(peer), fits(peer, slot, rank) { return peer }
        }
        return nil
    }

    /// Whether any peer that has room fits; saves searching all peers where unequal zones or weights fill those that fit.
    private func openFits(_ slot: Int, _ rank: Int) -> Bool {
        var left = open
        let start = slot * ranks
        for seat in start..<start + rank {
            let holder = Int(seats[seat])
            left -= rank < zoneCount ? openInZone[peers[holder].zone] : (hasRoom(holder) ? 1 : 0)
        }
        return left > 0
    }

    /// The fitting peer with the fewest slots at this rank for its weight; of equals the first.
    private func leastLoaded(_ slot: Int, _ rank: Int, where allowed: (Int) -> Bool) -> Int? {
        var best: Int?
        for peer in peers.indices where allowed(peer) {
            if let other = best, loads[other] * peers[peer].weight <= loads[peer] * peers[other].weight { continue }
            if fits(peer, slot, rank) { best = peer }
        }
        return best
    }

    /// All peers that fit are full, and those with room hold the slot already, as happens when there are hardly more peers than ranks, or when
    /// weights differ a lot. Finds an earlier slot whose peer fits here and can be replaced there by one with room. Lower ranks stay, so that
    /// no rank depends on a higher one.
    private mutating func makeRoom(_ slot: Int, _ rank: Int) -> Int? {
        // At the last rank each slot has one peer left, and nothing can be exchanged.
        guard open > 0, rank > 0, rank < peers.count - 1 else { return nil }
        // Goes on where the last repair ended: what could not be used then mostly cannot be used now.
        for _ in 0..<min(slot, repairLooksLeft) {
            repairLooksLeft -= 1
            repairCursor = repairCursor + 1 < slot ? repairCursor + 1 : 0
            let peer = Int(seats[repairCursor * ranks + rank])
            guard fits(peer, slot, rank), let substitute = nearestWithRoom(repairCursor, rank) else { continue }
            seats[repairCursor * ranks + rank] = UInt16(truncatingIfNeeded: substitute)
            take(substitute)
            loads[peer] -= 1
            open += 1
            openInZone[peers[peer].zone] += 1
            return peer
        }
        repairLooksLeft = 0
        return nil
    }
}

extension UnsafeMutableBufferPointer where Element: BitwiseCopyable {
    static func allocate(repeating element: Element, count: Int) -> Self {
        let buffer = allocate(capacity: count)
        buffer.initialize(repeating: element)
        return buffer
    }

    static func allocate(copying elements: [Element]) -> Self {
        let buffer = allocate(capacity: elements.count)
        _ = buffer.initialize(from: elements)
        return buffer
    }
}
