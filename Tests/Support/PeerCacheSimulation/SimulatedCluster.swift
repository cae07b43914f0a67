package import PeerCacheCore
package import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// Simulates cluster membership on virtual time. Each peer runs the library's `GossipMachine`, and every message passes through the wire
/// codec and a faulty network.
///
/// A run is deterministic: the same scenario and seed give the same ``trace`` on every machine. This class is not thread-safe.
package final class SimulatedCluster {
    package let scenario: Scenario
    let network: SimulatedNetwork
    /// All processes that have ever run, in start order. A process's number is its index here.
    private(set) var peers: [SimulatedPeer] = []
    /// `numbers` maps each peer ID to the first process that used it. `cloned` holds the IDs that a clone has also used. Do not iterate
    /// over either collection, because their order is not deterministic.
    var numbers: [PeerID: Int] = [:]
    var cloned: Set<PeerID> = []
    var seats: [PeerAddress: Int] = [:]  // Never iterated, to keep runs deterministic.
    var random: SeededRandom
    /// The discovery state of each seat. ``staleSeeds`` is also indexed by seat.
    var discovery: [DiscoveryState] = []
    var staleSeeds: [[PeerAddress]] = []
    /// Called for each membership event with the number of the process that observed it.
    package var onEvent: ((Int, MembershipEvent) -> Void)?
    /// Called for each trace record with the number of the process that emitted it.
    package var onTrace: ((Int, GossipTrace) -> Void)?
    /// Called when a handshake completes, with the local and remote process numbers and whether the connection is inbound.
    package var onEstablished: ((Int, Int, Bool) -> Void)?
    /// Whether each change of a member table is checked against the previous table, which costs O(members) per change.
    package var checksEveryChange = true

    package internal(set) var counts = SimulationCounts()
    /// The first 32 invariant violations, with their times.
    package internal(set) var violations: [String] = []
    /// The running processes that were declared dead, recorded once per ID and incarnation.
    package internal(set) var falsePositives: [FalsePositive] = []
    var reportedIncarnations: [PeerID: UInt32] = [:]  // Never iterated, to keep runs deterministic.
    /// A running hash of the machines' inputs and effects, which tests use to check determinism.
    package internal(set) var trace: UInt64 = 0

    var effects: [GossipMachine.Effect] = []
    private var actions: [(SimulatedCluster) -> Void] = []
    let decoder = WireDecoder()
    /// For each seat, the end of the grace period after its latest fault. Until then, declaring its process dead is not a violation.
    var disturbedUntil: [Int64] = []

    static let wallStart: UInt64 = 1_700_000_000_000

    /// Creates the cluster without starting any process. Call ``start()`` to do that.
    package init(_ scenario: Scenario, seed: UInt64) {
        self.scenario = scenario
        network = SimulatedNetwork(seed: seed &* 0x9E37_79B9_7F4A_7C15 &+ 1)
        network.quality = scenario.quality
        random = SeededRandom(seed: seed)
        for seat in 0..<scenario.peers {
            prepare(seat)
        }
    }

    package static func address(_ seat: Int) -> PeerAddress {
        PeerAddress(host: "10.\(seat >> 16).\(seat >> 8 & 255).\(seat & 255)", port: 7600)
    }

    /// Creates all missing seats up to and including `seat`.
    func prepare(_ seat: Int) {
        while network.hosts.count <= seat {
            seats[Self.address(network.hosts.count)] = network.hosts.count
            network.hosts.append(SimulatedNetwork.Host())
            discovery.append(.right)
            staleSeeds.append([])
            disturbedUntil.append(0)
        }
    }

    // MARK: Running

    package var time: Int64 { network.time }

    /// The total size of all packets, including headers, TLS records and acknowledgements.
    package var wireBytes: Int64 { network.wireBytes }

    /// Starts the scenario's peers and schedules its faults.
    package func start() {
        for seat in 0..<scenario.peers {
            let at = scenario.startSpread > 0 ? random.duration(0...scenario.startSpread) : 0
            if at == 0 {
                start(seat: seat)
            } else {
                after(at) { $0.start(seat: seat) }
            }
        }
        for timed in scenario.faults {
            after(timed.at - time) { $0.apply(timed.fault) }
        }
    }

    package func advance(by nanoseconds: Int64) {
        advance(to: time + nanoseconds)
    }

    package func advance(to end: Int64) {
        while let event = network.next(until: end) {
            take(event)
        }
    }

    /// Runs until the condition holds, checking it every `step`. Returns the elapsed time, or nil if `limit` is reached first.
    package func advance(upTo limit: Int64, step: Int64 = 10_000_000, until condition: (SimulatedCluster) -> Bool) -> Int64? {
        let begin = time
        while !condition(self) {
            if time - begin >= limit {
                return nil
            }
            advance(by: step)
        }
        return time - begin
    }

    /// Schedules an action after a delay.
    package func after(_ nanoseconds: Int64, _ action: @escaping (SimulatedCluster) -> Void) {
        actions.append(action)
        network.schedule(.action(actions.count - 1), at: time + nanoseconds)
    }

    func runAction(_ number: Int) {
        actions[number](self)
    }

    // MARK: Processes

    /// Starts a process on an empty seat and makes it join. Returns its number, or nil if the seat is occupied.
    /// - Parameters:
    ///   - original: A process whose identity the new one copies, as on a cloned machine.
    ///   - advertised: The address to advertise. The default is the seat's address.
    @discardableResult package func start(
        seat: Int,
        isForeign: Bool = false,
        name: String? = nil,
        cloneOf original: Int? = nil,
        advertised: PeerAddress? = nil
    ) -> Int? {
        prepare(seat)
        guard network.hosts[seat].process < 0 else { return nil }
        network.hosts[seat].isLost = false
        let number = peers.count
        var id = PeerID(high: random.next(), low: random.next())
        if id == .none {
            id.low = 1
        }
        if let original {
            id = peers[original].id
        }
        var record = MemberRecord(id: id, address: advertised ?? Self.address(seat))
        // Gossip only carries the versions. They are fixed here, so that a new protocol version does not change the golden traces.
        record.versionLow = 1
        record.versionHigh = 3
        record.name = name ?? "peer-\(seat)"
        if scenario.zones > 0 {
            record.zone = "zone-\(seat % scenario.zones)"
        }
        record.hlc = ClockReading(at: wallTime(seat))
        do {
            let machine = try GossipMachine(scenario.configuration, me: record, seed: random.next())
            let peer = SimulatedPeer(
                number: number,
                seat: seat,
                record: record,
                machine: machine,
                isForeign: isForeign
            )
            peers.append(peer)
            if original == nil {
                numbers[id] = number
            } else {
                cloned.insert(id)
            }
            network.hosts[seat].process = number
            counts.starts += 1
            input(.command(.join), to: peer)
        } catch {
            recordViolation("the configuration was refused: \(error)")
            return nil
        }
        return number
    }

    package func process(on seat: Int) -> Int? {
        guard seat < network.hosts.count, network.hosts[seat].process >= 0 else { return nil }
        return network.hosts[seat].process
    }

    package func wallTime(_ seat: Int) -> WallTime {
        let now = Int64(Self.wallStart) + time / 1_000_000 + network.hosts[seat].clockOffset
        return WallTime(milliseconds: UInt64(max(0, now)))
    }

    // MARK: Inspection

    /// The numbers of the running processes, except those that are leaving or belong to another cluster.
    package var present: [Int] { peers.indices.filter { peers[$0].isUp && !peers[$0].hasLeft && !peers[$0].isForeign } }

    package func view(_ number: Int) -> MembershipView {
        peers[number].machine.snapshot()
    }

    package func id(_ number: Int) -> PeerID {
        peers[number].id
    }

    package func seat(_ number: Int) -> Int {
        peers[number].seat
    }

    package func number(of id: PeerID) -> Int? {
        numbers[id]
    }

    package func isPaused(_ number: Int) -> Bool {
        peers[number].isPaused
    }

    /// Whether the cluster has converged. All member tables must have the same digest. Every table must assign slots to all of the
    /// ``present`` processes and to no others.
    package var agrees: Bool {
        let present = present
        guard let first = present.first else { return true }
        let digest = view(first).digest
        guard present.allSatisfy({ view($0).digest == digest }) else { return false }
        let expected = present.map { peers[$0].id }.sorted()
        return present.allSatisfy { view($0).placed.map(\.id) == expected }
    }

    /// Like ``agrees``, but ignores differences in the records of departed members.
    package var placementsAgree: Bool {
        let present = present
        let expected = present.map { peers[$0].id }.sorted()
        return present.allSatisfy { view($0).placed.map(\.id) == expected }
    }

    /// Returns how many processes consider process `number` a present member.
    package func viewCount(of number: Int) -> Int {
        present.count { view($0).member(peers[number].id)?.status.isPresent == true }
    }

    func recordViolation(_ text: @autoclosure () -> String) {
        if violations.count < 32 {
            violations.append("\(time / 1_000) µs: \(text())")
        }
    }
}

/// Counts the events of a run, so that tests can check that it actually exercised the protocol.
package struct SimulationCounts: Hashable, Sendable {
    package var starts = 0
    package var inputs = 0
    package var messages = 0
    /// The size of the encoded gossip, plus 28 bytes of headers per message.
    package var messageBytes: Int64 = 0
    package var joined = 0
    package var suspected = 0
    package var refuted = 0
    package var dead = 0
    package var left = 0
    package var returned = 0
    package var dials = 0
    /// The highest number of concurrent dials by one peer.
    package var dialsMax = 0
    /// Messages that were not sent because there was no connection.
    package var unsent = 0
    package var faultsApplied = 0
    package var faultsSkipped = 0
    /// Processes that restarted with a new identity after detecting a duplicate.
    package var identityChanges = 0
    /// Warnings that a peer's advertised address is unreachable.
    package var unreachable = 0
    package var largestMessage = 0
}

/// A false positive of the failure detector: a running process was declared dead.
package struct FalsePositive: Hashable, Sendable {
    package var at: Int64
    package var observer: Int
    package var subject: Int
    package var cause: DeathCause
    package var incarnation: UInt32
    /// Whether a fault had recently paused or isolated the process.
    package var isExcused: Bool
}
