internal import PeerCacheCore
internal import PeerCacheProtocol
package import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates a cluster with primary-backup caches on virtual time. A history is a pure function of its scenario.
///
/// The library's code makes the decisions: `ByteStore`, `ReplicaMachine`, `SlotExchange`, `OwnershipLease`, `SlotAccess`, `OwnerWrite`,
/// `WriteConfirmations`, `ReplicationProgress`, `CallerOperation`, `CallerJournal`, `RemovalRounds` and `RecentReads`. The simulator takes the
/// place of the sockets, the timers and the failure detector.
package struct SimulatedReplicas {
    package struct Scenario: Sendable {
        package var seed: UInt64
        package var peers = 3
        /// The number of replicas for each cache. Keys are assigned to the caches round-robin.
        package var copies = [2]
        package var keys = 24
        /// The total number of operations to start.
        package var operations = 2_000
        /// The interval between operations, in microseconds.
        package var operationInterval: Range<Int64> = 500..<8_000
        /// Whether each membership change waits until the cluster has settled.
        package var waitsUntilSettled = true
        package var crashes = false
        /// Whether the cluster is temporarily partitioned.
        package var splits = false
        /// Whether peers are paused, one at a time.
        package var pauses = false
        /// The number of messages per 1,000 that are lost between live peers. The sender notices the loss, as with a broken connection.
        package var losses = 0
        /// The number of replicated writes per 1,000 that are lost without the sender noticing. Only anti-entropy can find such a loss.
        ///
        /// These scenarios have no membership changes, because a new owner would not notice that it lacks a write.
        package var silentLosses = 0
        /// How many of every 1,000 responses to takeover requests are delayed. The delay is at most two seconds.
        package var slowResponses = 0
        /// The interval between membership changes, in milliseconds.
        package var changeInterval = 500..<4_000
        /// Whether several peers join or leave at once. Some joining peers find each other before they find the cluster.
        package var surges = false
        /// Whether the first operations write each key once, before any membership change.
        package var prefillsKeys = false
        /// The number of additional keys that are used as counters.
        package var counters = 0
        /// The number of distinct tags, which are shared among the keys. The simulator occasionally removes all entries with a random tag.
        package var tags = 0
        /// The number of levels of keys. Each level after the first is derived from the level before it. It must divide `keys`.
        package var levels = 1
        /// Whether values have a TTL and a stale window.
        package var expires = false
        /// The percentage of loads that fail.
        package var failingLoads = 0
        /// Whether half of the loads run at the caller instead of the owner.
        package var callersLoad = false
        /// The number of replicas, including the owner, that store a write before it is acknowledged.
        ///
        /// If this number is above 1, acknowledged writes must survive a crash of the owner. They must survive even if the owner's last
        /// messages reach only some replicas, and even if one replica stalls around the time of the crash.
        package var ackedBy = 1
        /// The number of sessions. If it is not zero, faults are injected one at a time (`SimulatedReplicas+Sessions.swift`).
        ///
        /// The sessions and the counters are then stored in the last cache, which has no data source and uses `ackedBy: 2`.
        package var sessions = 0
        /// The size of the values in all caches except the session cache.
        package var valueBytes = 0
        /// Whether all caches except the session cache have loaders, so that the stores may treat their values as reloadable.
        package var hasLoaders = true
        /// The `nearFor` of the peers' near caches in milliseconds, or 0 if they have none (`SimulatedReplicas+Near.swift`).
        package var nearFor: UInt64 = 0
        package var policy = PolicyKind.lru
        package var mutant: Mutant?

        package init(seed: UInt64) {
            self.seed = seed
        }

        /// Creates a scenario with a mix of faults that depends on the seed.
        package init(mixed seed: UInt64) {
            self.init(seed: seed)
            copies = [1 + Int(seed % 3)]
            waitsUntilSettled = seed % 2 == 0
            crashes = seed % 5 == 0 && copies != [1]
            splits = seed % 7 == 3
            losses = seed % 11 < 4 ? 10 : 0
            silentLosses = seed % 13 == 5 && copies != [1] ? 20 : 0
            slowResponses = seed % 17 == 6 ? 100 : 0
        }

        /// Creates a scenario in which caches have different replica counts and several peers join or leave at once.
        package init(surge seed: UInt64) {
            self.init(seed: seed)
            surges = true
            prefillsKeys = true
            keys = 96
            operations = 400
            operationInterval = 500..<30_000
            changeInterval = 50..<400
            peers = 3 + Int(seed % 13 / 3)
            copies = [[1, 2], [2, 3], [1, 3], [1, 2, 3]][Int(seed % 4)]
            waitsUntilSettled = seed % 3 > 0
            crashes = seed % 5 == 0
            losses = seed % 7 == 3 ? 10 : 0
            slowResponses = seed % 11 == 6 ? 100 : 0
        }

        /// Like ``init(mixed:)``, with counters.
        package init(counting seed: UInt64) {
            self.init(mixed: seed)
            counters = 6
        }

        /// Like ``init(mixed:)``, with tags, expiring values, failing loaders and loads at callers.
        package init(loading seed: UInt64) {
            self.init(mixed: seed)
            tags = seed % 4 == 3 ? 0 : 4
            expires = seed % 3 > 0
            failingLoads = seed % 3 > 0 ? 30 : 0
            callersLoad = seed % 2 == 0
        }

        /// Creates a scenario with two levels of derived values. It has only the faults under which a read may never be stale.
        package init(deriving seed: UInt64) {
            self.init(mixed: seed)
            levels = 3
            splits = false
            silentLosses = 0
            callersLoad = seed % 3 == 0
            if crashes {
                peers = 5
                copies = [3]
                ackedBy = 2
                changeInterval = 1_000..<1_500
            }
        }

        /// Creates a scenario in which pauses are the only fault.
        package init(pausing seed: UInt64) {
            self.init(seed: seed)
            copies = [[3], [2], [2, 3], [3]][Int(seed % 4)]
            pauses = true
            operations = 400
            operationInterval = 2_000..<60_000
            changeInterval = 50..<600
            if copies == [3], seed % 4 == 3 {
                ackedBy = 2
            }
        }

        /// Creates a scenario with near caches. Writes are rare, so that entries outlive `nearFor`.
        package init(near seed: UInt64) {
            self = seed % 3 == 0 ? .init(pausing: seed / 3) : seed % 3 == 1 ? .init(mixed: seed / 3) : .init(loading: seed / 3)
            nearFor = 150
            expires = false
            operations = 300
            operationInterval = 2_000..<80_000
        }

        /// Creates a scenario in which peers crash one at a time while writes are in flight. Each crashed peer is replaced.
        package init(acknowledging seed: UInt64) {
            self.init(seed: seed)
            copies = [seed % 4 == 3 ? 4 : 3]
            peers = 5
            ackedBy = 2
            crashes = true
            operations = 2_400
            operationInterval = 500..<8_000
            changeInterval = 1_000..<1_500
        }

        /// Creates a scenario with sessions and counters during deploys, crashes, pauses, partitions and isolated starts.
        package init(sessions seed: UInt64) {
            self.init(seed: seed)
            peers = 4 + Int(seed % 2)
            copies = [1 + Int(seed % 3), 3]
            keys = 120
            counters = 4
            sessions = 16
            operations = 1_600
            operationInterval = 1_000..<20_000
            changeInterval = 200..<900
            expires = seed % 4 == 1
        }

        /// Like ``init(sessions:)``, with another cache that keeps the stores full.
        package init(full seed: UInt64) {
            self.init(sessions: seed)
            peers = 5
            copies = [2, 3]
            keys = 3_000
            valueBytes = 4_000
            expires = false
            operations = 6_000
            operationInterval = 500..<4_000
            changeInterval = 1_500..<3_000
            hasLoaders = seed % 2 == 0
            policy = seed % 4 < 2 ? .lru : .tinyLFU
        }

        /// Whether the checks require acknowledged writes to survive. A write may still be lost if only a crashed peer had it.
        ///
        /// A lost message can also cause data loss. If a replica learns that it missed a message while the owner is still taking over the
        /// slot, the replica drops its entries. For this reason, scenarios that lose messages and do not wait for the cluster to settle are
        /// exempt, unless they have surges or pauses.
        var requiresDurability: Bool {
            sessions == 0 && !splits && silentLosses == 0 && tags == 0 && levels == 1 && !expires
                && (surges || pauses || !allowsStaleReads && (waitsUntilSettled || losses == 0))
        }

        /// Whether the consistency guarantees allow a read to return a value older than the last acknowledged write.
        var allowsStaleReads: Bool { ((crashes || pauses) && ackedBy == 1) || splits || sessions > 0 }
        /// Whether the checks accept a caller's timeout. A takeover that waits for an unresponsive member can outlast the caller's
        /// deadline.
        var mayTimeOut: Bool { splits || pauses || slowResponses > 0 || ackedBy > 1 || sessions > 0 }
    }

    package struct Statistics: Sendable {
        package var hits = 0
        package var loads = 0
        /// Reads that a slot's previous owner served during a takeover.
        package var forwardedReads = 0
        package var leaseExpiries = 0
        package var joins = 0
        package var leaves = 0
        package var crashes = 0
        package var splits = 0
        package var pauses = 0
        /// Joins and departures that were part of a surge.
        package var surges = 0
        /// New peers that ran separately before they found the cluster.
        package var isolatedJoins = 0
        package var losses = 0
        package var transferBatches = 0
        package var repairs = 0
        package var failures = 0
        /// Acknowledged increments.
        package var increments = 0
        /// Increments that conflicted with another write.
        package var conflicts = 0
        package var tagRemovals = 0
        /// Loads that read another key.
        package var derivedLoads = 0
        /// Failed loads.
        package var failedLoads = 0
        /// Failed loads for which a stale value was served.
        package var expiredHits = 0
        /// How often all replicas were checked in a settled cluster.
        package var checks = 0
        /// Writes that callers replayed from their journals to a new owner after the previous owner crashed.
        package var replays = 0
        package var sessionReads = 0
        /// Updates and logouts at new peers that had not found the cluster yet.
        package var isolatedWrites = 0
        package var evictions = 0
        package var nearHits = 0
        /// How often a near-cache entry was used beyond its expiry because of a renewal.
        package var nearExtensions = 0

        package init() {}
    }

    struct Peer {
        var id: PeerID
        var machine: ReplicaMachine
        var store: ByteStore
        var lease: OwnershipLease
        let recentReads = RecentReads()
        /// The peer has not finished looking for its cluster.
        var isSearching = false
        var nextRenewal: Int64 = 0
        /// The members that this peer has ever had in its table.
        var known: Set<Int> = []
        var clock = HybridLogicalClock()
        /// How far the peer's wall clock is ahead, in milliseconds.
        var offset: UInt64
        /// The peer's clock reading when it started.
        var startClock: UInt64 = 0
        var placement = Placement.empty
        var version = -1
        var availability = [SlotAvailability](repeating: .owner, count: Slot.count)
        var isAlive = true
        var hasCrashed = false
        /// The peers that never receive the messages that this peer had in flight when it crashed.
        var cutFrom: Set<Int> = []  // Never iterated, to keep runs deterministic.
        var replication = ReplicationTracking()
        var leavesAt: Int64?
        var near = NearState()
    }

    enum Event {
        case tick(Int)
        case learn(Int, version: Int)
        case deliver(from: Int, to: Int, Message)
        case noResponse(Int, ReplicaMachine.CallID)
        case operate
        case change
        case start(Int)
        case mergeGroup([Int])
        case leave(Int)
        case declareDead(Int)
        case rejoin(Int)
        case returned(Int)
        case loaded(Int, OperationID, key: Int, lease: Stamp, row: Int?, digest: UInt64, owner: Int)
        case beginRemovalRound(OperationID)
        case endRemovalRound(OperationID)
        case begin(OperationID)
        case pollCaller(OperationID)
        case crash(Int)
        case trackReplication(Int)
        case readNearCaches
        case replay(Int, CallerJournal.Entry, tries: Int)
    }

    typealias OperationID = Int

    enum Message {
        case request(ReplicaMachine.CallID, [UInt8], Request)
        case response(ReplicaMachine.CallID, Response, Request)
        case recentReads(RecentReads.Notice)
        case near(NearMessage)
        case renew(sentAt: Int64)
        case renewed(sentAt: Int64)
        case apply(key: Int, Stamp, row: Int?)
        case get(OperationID, key: Int)
        case write(OperationID, key: Int, row: Int?, seen: Stamp?)
        /// During a takeover, the new owner sends `fetch` to forward a read to the slot's previous owner, which responds with `fetched`.
        case fetch(OperationID, key: Int, caller: Int)
        case fetched(OperationID, key: Int, caller: Int, Stamp, row: Int?)
        case getResponse(OperationID, row: Int?, isHit: Bool)
        case notOwner(OperationID)
        case conflict(OperationID)
        /// Acknowledges a write. `isIsolated` is true if the owner was a new peer that had not found the cluster yet.
        case written(OperationID, Stamp, isIsolated: Bool)
        case readVersioned(OperationID, key: Int)
        case versionedValue(OperationID, row: Int?, Stamp, isIsolated: Bool)
        case loadAtCaller(OperationID, key: Int, lease: Stamp, digest: UInt64)
        case fill(OperationID, key: Int, lease: Stamp, row: Int?, digest: UInt64)
        case requestClock(OperationID)
        case removeTag(OperationID, tag: Int, Stamp, digest: UInt64)
        case tagRemoved(OperationID, isConfirmed: Bool)
        case replicate(OperationID, key: Int, Stamp, row: Int?)
        case replicated(OperationID, key: Int, Stamp, WriteConfirmations.Response)
        case requestProgress(isRound: Bool)
        case progress(through: UInt64, isRound: Bool)
        case removeOlder(CallerJournal.Entry, tries: Int)
        case removedOlder(CallerJournal.Entry, tries: Int, isDone: Bool)
        /// An empty response. Its only purpose is to deliver the sender's clock, which every message carries.
        case clock(OperationID)
    }

    typealias Request = ReplicaMachine.Request

    enum Response {
        case bytes([UInt8])
        case placementMismatch
        case notStored
        /// A response to a takeover request. It includes the sender's tag removals, because the library sends those removals ahead of the
        /// response on the same connection.
        case report([UInt8], tagRemovals: [CacheIndex: [TagRemovalRecord]])
    }

    struct Table {
        var placed: [Int]
        var present: [Int]
        /// Whether the table belongs to a group of new peers that have not found the cluster yet.
        var isIsolated: Bool
        var placement: Placement
    }

    struct Operation {
        var key: Int
        var caller: Int
        var isRead: Bool
        var row: Int?
        /// For a read, this is the newest version that had been acknowledged when the read started. For a write, it is the version to
        /// write.
        var minimumVersion: Int
        /// The kind of operation on a counter or session, or nil if the key has a data source.
        var use: SessionUse?
        /// Whether an update has sent its write.
        var isWriting = false
        var startedAt: Int64 = 0
        var callerState = CallerOperation(.read(loads: true), timeout: 0, now: 0)
        /// The digest of the placement under which the caller sent its last request.
        var requestPlacementDigest: UInt64 = 0
        var waitsFor: PeerID?
        var waitsUntil: Int64 = 0
        /// The load for which this read fetches an input.
        var derivedLoad: DerivedLoad?
    }

    let scenario: Scenario
    let secret: HashSecret
    package internal(set) var statistics = Statistics()
    /// The first failed check, or nil if there is none.
    package internal(set) var problem: String?
    package var trace: ((String) -> Void)?
    /// A hash of all event times. Equal scenarios give equal hashes in every process.
    package private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    var random: SeededRandom
    var queue = EventQueue<Event>()
    var now: Int64 = 0
    var peers: [Peer] = []
    /// All member tables, oldest first.
    var tables: [Table] = []
    /// The number of peers that are about to join or leave.
    var pendingMembershipChanges = 0
    var lastDelivery: [Int: Int64] = [:]  // Never iterated, to keep runs deterministic.
    var operations: [OperationID: Operation] = [:]  // Never iterated, to keep runs deterministic.
    var lastOperation = 0
    var removals: [OperationID: TagRemovalCall] = [:]  // Never iterated, to keep runs deterministic.
    var started = 0
    /// The data source, which has a version for each key and records whether its row exists.
    var rows: [(version: Int, exists: Bool)]
    /// For each key, the newest version whose write or removal was acknowledged. It is reset if all replicas of that write are lost.
    var acknowledgedVersions: [Int]
    /// For each key, the highest stamp of an acknowledged write or removal. It is lowered if all replicas of that write are lost.
    var acknowledgedStamps: [Stamp]
    /// The stamps from ``acknowledgedStamps`` that must not be lost.
    var durableStamps: [Stamp]
    /// The stamps that all replicas had when the cluster was last settled. A crash resets them.
    var replicatedStamps: [Stamp]
    /// Each peer's side of a partition. Peers on different sides cannot reach each other.
    var side: [Int] = []
    var isSplit = false
    var splitAt: Int64 = 0
    var pause: Pause?
    var stall: Stall?
    /// The writes that are waiting for acknowledgements from replicas.
    var unconfirmed: [OperationID: PendingWrite] = [:]  // Never iterated, to keep runs deterministic.
    /// Records which writes were fully replicated when a paused peer resumed. If all running replicas had a key's durable write, the key's
    /// element is the stamp of that write. Otherwise, the element is zero. The checks use these stamps to detect writes that are lost when
    /// the peer rejoins.
    var stampsAtResume: [Stamp]
    /// The time of each key's last acknowledged write.
    var acknowledgedAt: [Int64]
    var isBeingWritten: [Bool]
    /// For each key and stamp, the last time at which a serving owner had that value.
    var lastServed: [Int: [Stamp: Int64]] = [:]  // Never iterated, to keep runs deterministic.
    /// The counters, followed by the sessions.
    var counts: [Count]

    package init(_ scenario: Scenario) throws {
        self.scenario = scenario
        random = SeededRandom(seed: scenario.seed)
        rows = Array(repeating: (0, true), count: scenario.keys)
        acknowledgedVersions = Array(repeating: 0, count: scenario.keys)
        acknowledgedStamps = Array(repeating: .zero, count: scenario.keys)
        durableStamps = acknowledgedStamps
        replicatedStamps = acknowledgedStamps
        stampsAtResume = acknowledgedStamps
        acknowledgedAt = Array(repeating: 0, count: scenario.keys)
        isBeingWritten = Array(repeating: false, count: scenario.keys)
        counts = Array(repeating: Count(), count: scenario.counters + scenario.sessions)
        guard let secret = HashSecret((0..<HashSecret.byteCount).map { UInt8(truncatingIfNeeded: $0 &* 37) }) else {
            throw StoreError.noMemory(bytes: 0)
        }
        self.secret = secret
        for _ in 0..<scenario.peers {
            try addPeer()
        }
        publish(placed: Array(peers.indices), present: Array(peers.indices))
        queue.push(.operate, at: 1_000_000_000)
        if scenario.nearFor > 0 {
            queue.push(.readNearCaches, at: 1_000_000_000)
        }
        queue.push(.change, at: 1_000_000_000 + Int64(scenario.changeInterval.lowerBound) * 2_000_000)
    }

    /// Runs all operations, lets the cluster settle for 20 s, and then checks every key on its replicas.
    package mutating func run() throws {
        var endTime = Int64.max
        while problem == nil, let (time, event) = queue.pop(), time < endTime {
            now = time
            hash = (hash ^ UInt64(time)) &* 0x100_0000_01B3
            try handle(event)
            if started >= scenario.operations, endTime == .max, !isSplit, pause == nil, pendingMembershipChanges == 0,
                peers.allSatisfy({ $0.leavesAt == nil })
            {
                endTime = now + 20_000_000_000
            }
        }
        statistics.evictions = peers.reduce(0) { $0 + $1.store.evictions(of: CacheIndex(0)) }
        if problem == nil {
            checkEnd()
        }
    }
}
