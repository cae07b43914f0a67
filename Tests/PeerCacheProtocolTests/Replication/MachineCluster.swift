import PeerCacheCore
import PeerCacheProtocol

/// A cluster of replica state machines, connected by a network that the test controls. The machines have no stores, and every slot is
/// treated as if it had entries, unless ``slotsAreEmpty`` is set.
struct MachineCluster {
    struct Call {
        var from: Int
        var to: Int
        var id: ReplicaMachine.CallID
        var question: ReplicaMachine.Request
    }

    struct Batch {
        var from: Int
        var to: Int
        var slots: [Slot]
        var modes: [Slot: BatchMode]
    }

    let ids: [PeerID]
    var machines: [ReplicaMachine]
    var copies: [Int]
    /// Calls that have not been delivered yet.
    var calls: [Call] = []
    /// The transfer batches that have been delivered.
    var pages: [Batch] = []
    /// The store changes that each machine has requested.
    var changes: [(peer: Int, change: ReplicaMachine.StoreChange)] = []
    /// Calls to these peers stay in ``calls``.
    var unresponsive: Set<Int> = []
    var slotsAreEmpty = false
    /// For each peer, the slots in which its writes to each replica may still be in flight.
    var unverifiedWrites: [Int: [PeerID: SlotSet]] = [:]
    /// For each peer, the slots whose copies it may read itself.
    private(set) var syncedSlots: [SlotSet]
    private(set) var placement = Placement.empty
    private var availabilities: [[SlotAvailability]]
    private var now: Int64 = 1_000_000_000

    init(peers: Int, copies: [Int]) {
        ids = (1...peers).map { PeerID(high: UInt64($0), low: UInt64($0)) }
        machines = ids.map { ReplicaMachine(me: $0) }
        availabilities = Array(repeating: Array(repeating: .owner, count: Slot.count), count: peers)
        syncedSlots = Array(repeating: SlotSet(), count: peers)
        self.copies = copies
        for peer in 0..<peers {
            handle(.leaseStatus(.held), at: peer)
        }
    }

    /// Whether no machine has a slot left to take over, to copy or to hand off.
    var isSettled: Bool {
        machines.allSatisfy { $0.unsettledCount == 0 && $0.pendingHandoffCount == 0 }
    }

    func availability(of slot: Slot, at peer: Int) -> SlotAvailability {
        availabilities[peer][slot.index]
    }

    func slots(ownedBy peer: Int) -> [Slot] {
        Slot.all.filter { placement.owner(of: $0) == ids[peer] }
    }

    func servedCount(at peer: Int) -> Int {
        availabilities[peer].count { $0 == .owner }
    }

    mutating func handle(_ input: ReplicaMachine.Input, at peer: Int) {
        var effects: [ReplicaMachine.Effect] = []
        now += 1_000
        machines[peer].handle(
            input,
            now: Instant(monotonic: MonotonicTime(nanoseconds: now), reading: ClockReading(rawValue: UInt64(now))),
            isEmpty: { [slotsAreEmpty] _ in slotsAreEmpty },
            into: &effects
        )
        perform(effects, at: peer)
    }

    private mutating func perform(_ effects: [ReplicaMachine.Effect], at peer: Int) {
        for effect in effects {
            switch effect {
            case .store(_, let change):
                changes.append((peer, change))
            case .publish(let slot, let availability):
                availabilities[peer][slot.index] = availability
            case .call(let id, let request, let receiverID):
                if let receiver = ids.firstIndex(of: receiverID) {
                    calls.append(Call(from: peer, to: receiver, id: id, question: request))
                }
            case .publishSync(let slot, isInSync: true):
                syncedSlots[peer].insert(slot)
            case .publishSync(let slot, isInSync: false):
                syncedSlots[peer].remove(slot)
            case .synchronize, .repeatInvalidations:
                break
            }
        }
    }

    /// Builds a placement of the peers in `placed`, and delivers it to those peers and to the peers in `leaving`. Peers with higher numbers
    /// have later start times.
    mutating func setPlacement(_ placed: [Int], leaving: [Int] = [], voters: Int = 0) throws {
        let members = placed.map { PlacementMember(id: ids[$0], started: ClockReading(rawValue: UInt64($0 + 1))) }
        let present = (placed + leaving).sorted()
        placement = try Placement.build(members: members, digest: placement.digest + 1, ranks: 7)
        for peer in present {
            let others = present.filter { $0 != peer }.map { ids[$0] }
            handle(.placement(placement, present: others, copies: copies, voters: voters), at: peer)
        }
    }

    /// Returns a placement of all peers, in which only `owners` have weight.
    func makePlacement(owners: [Int]) throws -> Placement {
        let members = ids.indices.map { peer in
            PlacementMember(id: ids[peer], weight: owners.contains(peer) ? 1 : 0, started: ClockReading(rawValue: UInt64(peer + 1)))
        }
        return try Placement.build(members: members, digest: placement.digest + 1, ranks: 7)
    }

    /// Delivers the result of ``makePlacement(owners:)`` to the responsive peers. No peer counts those in `dead` as present.
    mutating func setOwners(_ owners: [Int], dead: [Int] = []) throws {
        placement = try makePlacement(owners: owners)
        for peer in ids.indices where !unresponsive.contains(peer) {
            let others = ids.indices.filter { $0 != peer && !dead.contains($0) }.map { ids[$0] }
            handle(.placement(placement, present: others, copies: copies), at: peer)
        }
    }

    /// Makes `late` the unresponsive peers, changes the owners, and runs the cluster.
    mutating func move(to owners: [Int], late: Set<Int> = []) throws {
        unresponsive = late
        try setOwners(owners)
        run()
    }

    /// Advances the time in steps of 100 ms, and delivers the calls that `isDelivered` accepts.
    mutating func run(seconds: Int64 = 1, where isDelivered: (Call) -> Bool = { _ in true }) {
        for _ in 0..<seconds * 10 {
            now += 100_000_000
            for peer in machines.indices where !unresponsive.contains(peer) {
                handle(.tick, at: peer)
            }
            while let index = calls.firstIndex(where: { unresponsive.isDisjoint(with: [$0.from, $0.to]) && isDelivered($0) }) {
                let call = calls.remove(at: index)
                handle(.answered(call.id, answer(call)), at: call.from)
            }
        }
    }

    /// Delivers all calls, and ticks a machine only at its deadline, until no machine has one.
    /// - Parameter fails: Returns whether the next call gets no response.
    mutating func runOnDeadlines(fails: () -> Bool) {
        let stepsMax = 10_000
        for _ in 0..<stepsMax {
            while let call = calls.popLast() {
                handle(.answered(call.id, fails() ? .none : answer(call)), at: call.from)
            }
            let deadlines = machines.map(\.nextDeadline)
            guard let earliest = deadlines.compactMap({ $0 }).min(), let peer = deadlines.firstIndex(of: earliest) else { return }
            now = max(now, earliest.monotonic.nanoseconds)
            handle(.tick, at: peer)
        }
    }

    private mutating func answer(_ call: Call) -> ReplicaMachine.Response {
        switch call.question {
        case .report(let slots, let digest), .missed(let slots, let digest):
            guard machines[call.to].digest == digest else { return .placementMismatch }
            if case .missed = call.question {
                handle(.missed(slots, reportedBy: ids[call.from]), at: call.to)
            }
            var effects: [ReplicaMachine.Effect] = []
            let answer = machines[call.to].answer(
                to: slots,
                of: ids[call.from],
                unverified: unverifiedWrites[call.to] ?? [:],
                isEmpty: { [slotsAreEmpty] _ in slotsAreEmpty },
                into: &effects
            )
            perform(effects, at: call.to)
            return .reported(answer)
        case .pull(let request, _, let digest):
            guard machines[call.to].digest == digest else { return .placementMismatch }
            let modes = machines[call.from].batchModes(of: call.id)
            pages.append(Batch(from: call.to, to: call.from, slots: request.slots, modes: modes))
            return .pulled(finishedSlotCount: request.slots.count, nextBucket: 0, bytes: 100)
        case .compare:
            return .differ([])
        case .repair:
            return .repaired(bytes: 0)
        }
    }
}

extension MachineCluster.Call {
    var isPull: Bool {
        guard case .pull = question else { return false }
        return true
    }

    var isMissedNotice: Bool {
        guard case .missed = question else { return false }
        return true
    }
}
