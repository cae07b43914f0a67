import PeerCacheCore
import PeerCacheProtocol

/// A cluster of replica state machines, connected by a network that the test controls. The machines have no stores, and every slot is
/// treated as if it had entries.
struct MachineCluster {
    struct Call {
        var from: Int
        var to: Int
        var id: ReplicaMachine.CallID
        var question: ReplicaMachine.Request
    }

    let ids: [PeerID]
    var machines: [ReplicaMachine]
    var copies: [Int]
    /// Calls that have not been delivered yet.
    var calls: [Call] = []
    /// The transfer batches that have been delivered.
    var pages: [(from: Int, to: Int, slots: [Slot], modes: [Slot: BatchMode])] = []
    /// The store changes that each machine has requested.
    var changes: [(peer: Int, change: ReplicaMachine.StoreChange)] = []
    /// Calls to these peers stay in ``calls``.
    var unresponsive: Set<Int> = []
    private(set) var placement = Placement.empty
    private var availabilities: [[SlotAvailability]]
    private var now: Int64 = 1_000_000_000

    init(peers: Int, copies: [Int]) {
        ids = (1...peers).map { PeerID(high: UInt64($0), low: UInt64($0)) }
        machines = ids.map { ReplicaMachine(me: $0) }
        availabilities = Array(repeating: Array(repeating: .owner, count: Slot.count), count: peers)
        self.copies = copies
        for peer in 0..<peers {
            handle(.leaseStatus(.held), at: peer)
        }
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
        machines[peer].handle(input, now: Instant(nanoseconds: now, hlc: UInt64(now)), isEmpty: { _ in false }, into: &effects)
        perform(effects, at: peer)
    }

    private mutating func perform(_ effects: [ReplicaMachine.Effect], at peer: Int) {
        for effect in effects {
            if case .store(_, let change) = effect {
                changes.append((peer, change))
            }
            if case .publish(let slot, let availability) = effect {
                availabilities[peer][slot.index] = availability
            }
            if case .call(let id, let question, let to) = effect, let to = ids.firstIndex(of: to) {
                calls.append(Call(from: peer, to: to, id: id, question: question))
            }
        }
    }

    /// Builds a placement of the peers in `placed`, and delivers it to those peers and to the peers in `leaving`. Peers with higher numbers
    /// have later start times.
    mutating func setPlacement(_ placed: [Int], leaving: [Int] = [], voters: Int = 0) throws {
        let members = placed.map { PlacementMember(id: ids[$0], started: UInt64($0 + 1)) }
        let present = (placed + leaving).sorted()
        placement = try Placement.build(members: members, digest: placement.digest + 1, ranks: 7)
        for peer in present {
            handle(.placement(placement, present: present.filter { $0 != peer }.map { ids[$0] }, copies: copies, voters: voters), at: peer)
        }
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

    private mutating func answer(_ call: Call) -> ReplicaMachine.Response {
        switch call.question {
        case .report(let slots, let digest), .missed(let slots, let digest):
            guard machines[call.to].digest == digest else { return .placementMismatch }
            if case .missed = call.question {
                handle(.missed(slots, reportedBy: ids[call.from]), at: call.to)
            }
            var effects: [ReplicaMachine.Effect] = []
            let answer = machines[call.to].answer(to: slots, of: ids[call.from], isEmpty: { _ in false }, into: &effects)
            perform(effects, at: call.to)
            return .reported(answer)
        case .pull(let request, _, let digest):
            guard machines[call.to].digest == digest else { return .placementMismatch }
            pages.append((call.to, call.from, request.slots, machines[call.from].batchModes(of: call.id)))
            return .pulled(slots: request.slots.count, next: 0, bytes: 100)
        case .compare:
            return .differ([])
        case .repair:
            return .repaired(bytes: 0)
        }
    }
}

extension MachineCluster.Call {
    var isPull: Bool {
        if case .pull = question {
            true
        } else {
            false
        }
    }
}
