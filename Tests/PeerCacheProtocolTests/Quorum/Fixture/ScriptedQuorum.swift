import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore

/// Lets a test script the exact schedule of `VoterMachine`, `QuorumRead` and `QuorumWrite` for one key. Messages are delivered and time
/// advances only when the test says so.
struct ScriptedQuorum {
    struct Peer {
        var id: PeerID
        var machine: VoterMachine
        var store: ByteStore
        var clock = HybridLogicalClock()
        /// How far the peer's wall clock is ahead, in milliseconds.
        var offset: UInt64
        /// The version of the newest member table that the peer has learned.
        var version = -1
        var isAlive = true
        /// Whether the next write fails for lack of room.
        var rejectsNextWrite = false
        /// The placement under which the `placementCheckOnly` mutant last merged the other voters' entries.
        var mergedPlacement: UInt64?
        /// The only peer from which the `syncFromOne` mutant accepts transfer batches.
        var source: Int?
        /// The key's latest known stamp at the last check, or nil if the peer has discarded the slot since then.
        var checkedStamp: Stamp?
    }

    /// The payload of a write.
    struct Content: Hashable {
        /// The value, or nil for a tombstone.
        var value: Int?
        var ttl: Int?
    }

    let key: ScriptedKey
    let quorumSizes: QuorumSizes
    let mutant: QuorumMutant?
    private let minimumPeers: Int
    /// The current time, in nanoseconds.
    var now: Int64 = 0
    var peers: [Peer] = []
    /// The members of each version of the member table.
    private var tables: [[Int]] = []
    var inFlight: [Envelope] = []
    var operations: [Operation] = []
    /// The content that was written with each stamp.
    var contents: [Stamp: Content] = [:]
    /// Describes a failed check, or is nil if there is none.
    var problem: String?

    /// - Parameters:
    ///   - offsets: How far each peer's wall clock is ahead, in milliseconds. One peer is created per element.
    ///   - quorumSizes: The number of voters, and the read and write quorums.
    ///   - minimumPeers: The voters' `minimumPeers` setting. Nil means a majority of the peers.
    ///   - mutant: The rule to break, if any.
    init(offsets: [UInt64], quorumSizes: QuorumSizes = .majorityOfThree, minimumPeers: Int? = nil, mutant: QuorumMutant? = nil) throws {
        key = try ScriptedKey()
        self.quorumSizes = quorumSizes
        self.mutant = mutant
        self.minimumPeers = minimumPeers ?? offsets.count / 2 + 1
        for offset in offsets {
            let peer = try addPeer()
            setOffset(offset, of: peer)
        }
    }

    /// Creates `count` peers with synchronized clocks.
    init(peers count: Int, mutant: QuorumMutant? = nil) throws {
        try self.init(offsets: Array(repeating: 0, count: count), mutant: mutant)
    }

    // MARK: Members

    /// Adds a process with a new ID and an empty store, and returns its index.
    mutating func addPeer() throws -> Int {
        var configuration = VoterConfiguration(minimumPeers: minimumPeers)
        configuration.retryAfter = .milliseconds(10)
        configuration.sealInterval = .milliseconds(40)
        configuration.queryInterval = .milliseconds(50)
        configuration.voterWaitTime = .milliseconds(30)
        configuration.slotRange = key.slot.index..<key.slot.index + 1

        let index = peers.count
        let id = ScriptedPlacements.ids[index]
        let machine = VoterMachine(configuration, quorumSizes: voterQuorumSizes, me: id)
        let store = try ByteStore(limit: 1 << 20, shards: 1)
        _ = try store.register("c")
        peers.append(Peer(id: id, machine: machine, store: store, offset: 0))
        return index
    }

    mutating func crash(_ peer: Int) {
        peers[peer].isAlive = false
    }

    func index(of id: PeerID) -> Int? {
        peers.firstIndex { $0.id == id }
    }

    /// Creates a new member table and delivers it immediately to `peers`. If `peers` is nil, every member of the table receives it.
    /// - Returns: The table's version. Pass it to `learn` to deliver the table to another peer later.
    @discardableResult mutating func table(_ members: [Int], knownTo peers: [Int]? = nil) -> Int {
        let version = tables.count
        tables.append(members.sorted())
        for peer in peers ?? members {
            learn(version, peer)
        }
        return version
    }

    mutating func learn(_ version: Int, _ peer: Int) {
        guard peers[peer].isAlive, version > peers[peer].version else { return }
        peers[peer].version = version
        peers[peer].source = nil

        let members = tables[version]
        var digest = UInt64(version) + 1
        if mutant == .idWithoutHistory {
            digest = members.reduce(0) { bits, member in bits | (1 << UInt64(member)) }
        }
        let placement = ScriptedPlacements.placement(of: members, digest: digest)
        let present = members.filter { $0 != peer }.map { peers[$0].id }.sorted()
        recordFalseVote(peer)
        step(peer, .placement(placement, present: present))
    }

    /// Delivers messages and advances time, so that `peers` can finish taking over as voters.
    /// - Parameter droppingSealsFrom: The seals that these peers send are not delivered. A seal is a request to take over as a voter. These
    ///   peers still respond to the seals that they receive.
    mutating func settle(_ peers: [Int], droppingSealsFrom: [Int] = []) {
        for _ in 0..<20 {
            run { envelope in
                let isDropped = envelope.kind == .seal && droppingSealsFrom.contains(envelope.from)
                return envelope.operation == nil && envelope.isAmong(peers) && !isDropped
            }
            advance(50, peers)
        }
    }

    /// Returns the peers ranked by the placement for the test's slot, with the preferred peer first. For any member list, the slot's voters
    /// are the highest-ranked members.
    static func order(of count: Int) throws -> [Int] {
        let slot = try ScriptedKey().slot
        var order: [Int] = []
        // A placement ranks only a limited number of peers, so repeat with the peers that are still unranked.
        while order.count < count {
            let unranked = (0..<count).filter { !order.contains($0) }
            let next = ScriptedPlacements.placement(of: unranked, digest: 1).peers(of: slot, copies: count)
            if next.isEmpty {
                break
            }
            order += next.compactMap { ScriptedPlacements.ids.firstIndex(of: $0) }
        }
        return order
    }

    func votes(_ peer: Int) -> Bool {
        peers[peer].machine.voting.contains(key.slot)
    }

    // MARK: Time

    /// Advances the clock. Each of `tickingPeers` then expires its entries and runs its periodic timer work.
    mutating func advance(_ milliseconds: Int64, _ tickingPeers: [Int] = []) {
        now += milliseconds * 1_000_000
        for peer in tickingPeers where peers[peer].isAlive {
            _ = peers[peer].store.expire(now: tick(peer), entriesMax: 100)
            step(peer, .tick)
        }
    }

    mutating func setOffset(_ milliseconds: UInt64, of peer: Int) {
        peers[peer].offset = milliseconds
    }

    func wallMilliseconds(_ peer: Int) -> UInt64 {
        1_700_000_000_000 + UInt64(now / 1_000_000) + peers[peer].offset
    }

    func reading(_ peer: Int) -> ClockReading {
        peers[peer].clock.reading(at: WallTime(milliseconds: wallMilliseconds(peer)))
    }

    func tick(_ peer: Int) -> Tick {
        Tick(at: reading(peer).time)
    }

    mutating func makeStamp(_ peer: Int, above stamp: Stamp) -> Stamp {
        let wall = wallMilliseconds(peer)
        let clock = peers[peer].clock.nextReading(above: stamp.clock, at: WallTime(milliseconds: wall))
        return Stamp(clock: clock, origin: peers[peer].id.originTag)
    }
}
