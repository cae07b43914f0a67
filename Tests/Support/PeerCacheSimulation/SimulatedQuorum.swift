internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates a short history of a strict cache on virtual time, with message loss, duplicates, crashes, partitions and evictions.
///
/// The peers use the library's stores, voter machines, quorum reads and writes, and wire codec. At the end, all reads must be linearizable,
/// and no peer may abstain from voting without a reason. The scenario determines the whole run.
package struct SimulatedQuorum {
    struct Peer {
        var id: PeerID
        var machine: VoterMachine
        var store: ByteStore
        var cache: CacheIndex
        var clock = HybridLogicalClock()
        /// How far the peer's wall clock is ahead, in milliseconds.
        var offset: UInt64
        var version = -1
        var isAlive = true
        var hasVoted = false
        /// Whether the next write fails for lack of room.
        var rejectsNextWrite = false
        /// The placement under which the `placementCheckOnly` mutant last merged the other voters' entries.
        var mergedPlacement: UInt64?
        /// The only peer from which the `syncFromOne` mutant accepts transfer batches.
        var source: Int?
        /// For each key, the highest stamp that the peer has known while holding the slot. The checks verify that it never decreases.
        var latestKnownStamps: [Stamp?]
    }

    /// One version of the member table.
    struct Table {
        var digest: UInt64
        var members: [Int]
    }

    enum Event {
        case tick(Int)
        case learn(Int, version: Int)
        case deliver(from: Int, to: Int, Message)
        case noResponse(Int, VoterMachine.CallID)
        case begin(OperationID)
        case timeOut(OperationID, attempt: Int, isLast: Bool)
        case retry(OperationID, attempt: Int)
        case loaded(OperationID, value: Int)
        case evict(Int, key: Int)
        case change
        case heal
        case finish(last: Bool)
    }

    enum Message {
        case seal(VoterMachine.CallID, [UInt8])
        case sealed(VoterMachine.CallID, [UInt8]?)
        case pull(VoterMachine.CallID, PullRequest)
        case transferBatch(VoterMachine.CallID, PullRequest, [UInt8]?)
        case query(Attempt, wantsValue: Bool)
        case queryResponse(Attempt, QuorumRead.Response?, value: Int?)
        case apply(Attempt, Stamp, Content)
        case applied(Attempt, Stamp, WriteResult?)
        case compare(PullRequest)
        case compared(PullRequest, [UInt8]?)
        case repairEntry(key: Int, Stamp, Content)
    }

    typealias OperationID = Int

    /// Identifies one attempt of an operation, so that responses to other attempts can be ignored.
    struct Attempt: Hashable {
        var operation: OperationID
        var caller: Int
        var key: Int
        var number: Int
        /// The voter's position in the voter list.
        var voter: Int
        var placement: UInt64
    }

    /// The payload of a write.
    struct Content: Hashable {
        /// The value, or nil for a tombstone.
        var value: Int?
        var ttlMilliseconds: Int?
    }

    /// A message that stays in flight until a scripted test delivers or drops it.
    struct InFlightMessage {
        var from: Int
        var to: Int
        var message: Message
    }

    package let scenario: QuorumScenario
    let secret: HashSecret
    /// The ID and the bytes of each key.
    let keys: [(id: KeyID, bytes: [UInt8])]
    var random: SeededRandom
    var queue = EventQueue<Event>()
    var now: Int64 = 0
    var peers: [Peer] = []
    var tables: [Table] = []
    /// Each peer's side of a partition. Peers on different sides cannot reach each other.
    var side: [Int] = []
    var isHealed = false
    var operations: [Operation] = []
    var contents: [Stamp: Content] = [:]  // Never iterated, to keep runs deterministic.
    var rows: [Int]
    /// For each key, the highest row version whose write or removal was acknowledged.
    var confirmed: [Int]
    var isBeingWritten: [Bool]
    var crashed = 0
    /// Whether a test delivers the messages itself, in which case no timers run.
    let isScripted: Bool
    var inFlight: [InFlightMessage] = []
    package internal(set) var statistics = QuorumStatistics()
    /// The first failed check, or nil if there is none.
    package internal(set) var problem: String?
    package var trace: ((String) -> Void)?
    /// A hash of the whole run. Equal scenarios give equal hashes in every process.
    package private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    let placements: PlacementCache

    package init(_ scenario: QuorumScenario, placements: PlacementCache) throws {
        try self.init(scenario, placements, isScripted: false)
    }

    init(_ scenario: QuorumScenario, _ placements: PlacementCache, isScripted: Bool) throws {
        self.scenario = scenario
        self.placements = placements
        self.isScripted = isScripted
        secret = placements.secret
        random = SeededRandom(seed: scenario.seed)
        var keys: [(id: KeyID, bytes: [UInt8])] = []
        // Use one of the first slots to keep each peer's per-slot tables small.
        let slot = UInt8.random(in: 0..<64, using: &random)
        let bucket = UInt8.random(in: 0..<8, using: &random)
        for number in 0..<scenario.keys {
            // All keys are in one slot. In half of the scenarios they also share a bucket, and thus an eviction watermark.
            let bytes = [slot, scenario.sharesBucket ? bucket : bucket ^ UInt8(number & 7), UInt8(number)]
            keys.append((KeyID(hash: bytes.withUnsafeBytes { Self.hash($0, secret: placements.secret) }, cache: CacheIndex(0)), bytes))
        }
        self.keys = keys
        rows = Array(repeating: 0, count: keys.count)
        confirmed = Array(repeating: 0, count: keys.count)
        isBeingWritten = Array(repeating: false, count: keys.count)
        for _ in 0..<scenario.peers {
            try addPeer()
        }
        if !isScripted {
            plan()
        }
    }

    /// Hashes a key so that its first two bytes select its slot and its bucket.
    static func hash(_ key: UnsafeRawBufferPointer, secret: HashSecret) -> UInt64 {
        let (slot, bucket) = key.count > 1 ? (UInt64(key[0]), UInt64(key[1])) : (0, 0)
        return slot << 50 | (bucket & 7) << 47 | secret.hash(key) >> 17
    }

    private mutating func plan() {
        publish(Array(peers.indices), spread: 5)
        var starts: [Int64] = []
        for _ in 0..<scenario.operations {
            starts.append(60_000_000 + Int64.random(in: 0..<Int64(scenario.span) * 1_000_000, using: &random))
            schedule(.begin(draw()), at: starts[starts.count - 1])
        }
        for _ in 0..<scenario.membershipChanges {
            let start = starts.randomElement(using: &random) ?? 0
            schedule(.change, at: start + Int64.random(in: 0..<15_000_000, using: &random))
        }
        schedule(.heal, at: Int64(scenario.span + 100) * 1_000_000)
        schedule(.finish(last: false), at: Int64(scenario.span + 200) * 1_000_000)
        schedule(.finish(last: true), at: Int64(scenario.span + 1_100) * 1_000_000)
    }

    mutating func schedule(_ event: Event, at time: Int64) {
        if !isScripted {
            queue.push(event, at: time)
        }
    }

    /// Runs the scenario to the end and checks the results.
    package mutating func run() throws {
        while problem == nil, let (time, event) = queue.pop() {
            now = time
            if case .finish(let isLast) = event {
                if isLast || isQuiet {
                    break
                }
                schedule(.finish(last: false), at: now + 50_000_000)
            }
            try handle(event)
        }
        if problem == nil {
            checkEnd()
        }
    }

    private mutating func handle(_ event: Event) throws {
        mix(UInt64(now))
        switch event {
        case .tick(let index):
            guard peers[index].isAlive else { return }
            statistics.expired += peers[index].store.expire(now: tick(index), entriesMax: 8)
            step(index, .tick)
            schedule(.tick(index), at: now + (peers[index].machine.isBusy ? 10_000_000 : 40_000_000))
        case .learn(let index, let version):
            learn(index, version)
        case .deliver(let from, let to, let message):
            mix(UInt64(from << 8 | to))
            deliver(message, from: from, to: to)
        case .noResponse(let index, let id):
            noResponse(index, id)
        case .begin(let id):
            begin(id)
        case .timeOut(let id, let attempt, let isLast):
            timedOut(id, attempt, isLast: isLast)
        case .retry(let id, let attempt):
            if operations[id].attempt == attempt {
                startAttempt(id)
            }
        case .loaded(let id, let value):
            loaded(id, value)
        case .evict(let index, let key):
            if peers[index].isAlive {
                evict(index, key)
            }
        case .change:
            try change()
        case .heal:
            heal()
        case .finish:
            break
        }
    }

    /// Mixes a word into ``hash`` with FNV-1a.
    mutating func mix(_ word: UInt64) {
        hash = (hash ^ word) &* 0x100_0000_01B3
    }

    /// Adds a peer and returns its index.
    @discardableResult mutating func addPeer() throws -> Int {
        let index = peers.count
        let id = placements.id(index)
        let store = try ByteStore(limit: 1 << 20, shards: 1)
        var configuration = VoterConfiguration(minimumPeers: scenario.minimumPeers ?? scenario.peers / 2 + 1)
        configuration.retryAfter = .milliseconds(10)
        configuration.sealInterval = .milliseconds(40)
        configuration.queryInterval = .milliseconds(50)
        configuration.voterWaitTime = scenario.seed % 2 == 0 ? .zero : .milliseconds(30)
        configuration.slotRange = (keys.first?.id.slot.index).map { $0..<$0 + 1 } ?? 0..<1
        let cache = try store.register("c")
        peers.append(
            Peer(
                id: id,
                machine: VoterMachine(configuration, quorumSizes: voterQuorumSizes, me: id),
                store: store,
                cache: cache,
                offset: scenario.skew == 0 ? 0 : UInt64.random(in: 0..<UInt64(scenario.skew), using: &random),
                latestKnownStamps: Array(repeating: nil, count: keys.count)
            )
        )
        side.append(0)
        schedule(.tick(index), at: now + 1)
        return index
    }

    // MARK: Time

    func wall(_ index: Int) -> UInt64 {
        1_700_000_000_000 + UInt64(now / 1_000_000) + peers[index].offset
    }

    func reading(_ index: Int) -> UInt64 {
        peers[index].clock.reading(wallMilliseconds: wall(index))
    }

    func tick(_ index: Int) -> Tick {
        Tick(milliseconds: HybridLogicalClock.milliseconds(of: reading(index)))
    }

    mutating func makeStamp(_ index: Int, above stamp: Stamp) -> Stamp {
        Stamp(
            clock: peers[index].clock.nextReading(above: stamp.clock, wallMilliseconds: wall(index)),
            origin: peers[index].id.originTag
        )
    }
}
