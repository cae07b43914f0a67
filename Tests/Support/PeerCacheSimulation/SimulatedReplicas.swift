internal import PeerCacheCore
internal import PeerCacheProtocol
package import PeerCacheStore
internal import PeerCacheTestTools

/// Simulates a cluster with primary-backup caches on virtual time. A history is a pure function of its scenario.
///
/// The library's code makes the decisions: `ByteStore`, `ReplicaMachine`, `SlotExchange`, `OwnershipLease`, `SlotAccess`, `OwnerWrite`,
/// `WriteConfirmations`, `CopyProgress`, `CallerOperation`, `CallerJournal`, `RemovalRounds` and `RecentReads`. The simulator takes the
/// place of the sockets, the timers and the failure detector.
package struct SimulatedReplicas {
    package struct Scenario: Sendable {
        package var seed: UInt64
        package var peers = 3
        /// Of each cache. The caches have the keys in turn.
        package var copies = [2]
        package var keys = 24
        /// Operations one after another.
        package var operations = 2_000
        /// Microseconds between them.
        package var operationsEvery: Range<Int64> = 500..<8_000
        /// Whether a deploy waits until everybody is settled.
        package var isGated = true
        package var crashes = false
        /// The cluster falls in two for a while.
        package var splits = false
        /// Peers stand still for a while, one at a time.
        package var pauses = false
        /// Of a thousand messages, so many are lost between living peers; whoever sent them hears of it, as of a broken connection.
        package var losses = 0
        /// Of a thousand copies, so many are lost and nobody notices: only comparing finds them. Members do not change then, as whoever takes
        /// over would not know either.
        package var silentLosses = 0
        /// Of a thousand answers to claims, so many take up to two seconds.
        package var slowAnswers = 0
        /// Milliseconds between changes of the members.
        package var changesEvery = 500..<4_000
        /// Several peers come at once, some of which find each other before the others, and several leave at once.
        package var surges = false
        /// The first operations write each key once, before anybody comes or goes.
        package var isFilled = false
        /// Keys that are incremented beside the others.
        package var counters = 0
        /// Different tags of the keys; one is removed now and then.
        package var tags = 0
        /// Values have a time to live, and are held after it.
        package var expires = false
        /// Of a hundred loads, so many fail.
        package var failingLoads = 0
        /// Callers load keys themselves, half of the time.
        package var callersLoad = false
        /// Holders that have a write before it is confirmed, the owner among them. Above 1, a crash takes nothing that was confirmed: what its owner
        /// had sent may reach some holders and not others, and one of them may stand still meanwhile.
        package var ackedBy = 1
        /// The number of sessions. If there are any, they and the counters are in the last cache, which has no data source and is
        /// acknowledged by two peers, and the faults come one at a time (`SimulatedReplicas+Sessions.swift`).
        package var sessions = 0
        /// The size of the other caches' values.
        package var valueBytes = 0
        /// Whether the stores may treat the other caches' values as reloadable.
        package var hasLoaders = true
        package var policy = PolicyKind.lru
        package var mutant: Mutant?

        package init(seed: UInt64) { self.seed = seed }

        /// A scenario in which the seed decides everything.
        package init(mixed seed: UInt64) {
            self.init(seed: seed)
            copies = [1 + Int(seed % 3)]
            isGated = seed % 2 == 0
            crashes = seed % 5 == 0 && copies != [1]
            splits = seed % 7 == 3
            losses = seed % 11 < 4 ? 10 : 0
            silentLosses = seed % 13 == 5 && copies != [1] ? 20 : 0
            slowAnswers = seed % 17 == 6 ? 100 : 0
        }

        /// Caches of different copies in the same peers, which come and go several at once.
        package init(surge seed: UInt64) {
            self.init(seed: seed)
            (surges, isFilled, keys, operations, operationsEvery) = (true, true, 96, 400, 500..<30_000)
            changesEvery = 50..<400
            peers = 3 + Int(seed % 13 / 3)
            copies = [[1, 2], [2, 3], [1, 3], [1, 2, 3]][Int(seed % 4)]
            isGated = seed % 3 > 0
            crashes = seed % 5 == 0
            losses = seed % 7 == 3 ? 10 : 0
            slowAnswers = seed % 11 == 6 ? 100 : 0
        }

        /// As ``init(mixed:)``, with counters.
        package init(counting seed: UInt64) {
            self.init(mixed: seed)
            counters = 6
        }

        /// As ``init(mixed:)``, with tags, expired values, loaders that fail and those of callers.
        package init(loading seed: UInt64) {
            self.init(mixed: seed)
            (tags, expires, failingLoads, callersLoad) = (seed % 4 == 3 ? 0 : 4, seed % 3 > 0, seed % 3 > 0 ? 30 : 0, seed % 2 == 0)
        }

        /// Peers stand still, and nothing else happens to them.
        package init(pausing seed: UInt64) {
            self.init(seed: seed)
            copies = [[3], [2], [2, 3], [3]][Int(seed % 4)]
            (pauses, operations, operationsEvery, changesEvery) = (true, 400, 2_000..<60_000, 50..<600)
            if copies == [3], seed % 4 == 3 { ackedBy = 2 }
        }

        /// One peer after another crashes, with writes on their way, and is replaced.
        package init(acknowledging seed: UInt64) {
            self.init(seed: seed)
            copies = [seed % 4 == 3 ? 4 : 3]
            (peers, ackedBy, crashes, operations, operationsEvery, changesEvery) = (5, 2, true, 2_400, 500..<8_000, 1_000..<1_500)
        }

        /// Sessions and counters during deploys, crashes, pauses and partitions, and while peers start alone.
        package init(sessions seed: UInt64) {
            self.init(seed: seed)
            (peers, copies, keys, counters, sessions) = (4 + Int(seed % 2), [1 + Int(seed % 3), 3], 120, 4, 16)
            (operations, operationsEvery, changesEvery, expires) = (1_600, 1_000..<20_000, 200..<900, seed % 4 == 1)
        }

        /// The same with another cache that keeps the stores full.
        package init(full seed: UInt64) {
            self.init(sessions: seed)
            (peers, copies, keys, valueBytes, expires) = (5, [2, 3], 3_000, 4_000, false)
            (operations, operationsEvery, changesEvery) = (6_000, 500..<4_000, 1_500..<3_000)
            (hasLoaders, policy) = (seed % 2 == 0, seed % 4 < 2 ? .lru : .tinyLFU)
        }

        /// Whether what was confirmed is looked for. Crashes take with them what only one peer had; other windows lose nothing. Without surges
        /// more messages may be lost, and a copy that is told so while its owner still gathers drops what it has.
        var keepsAll: Bool {
            sessions == 0 && !splits && silentLosses == 0 && tags == 0 && !expires
                && (surges || pauses || !isStale && (isGated || losses == 0))
        }
        /// Whether a read may return what was written before what was confirmed: the windows of the contract (§2).
        var isStale: Bool { ((crashes || pauses) && ackedBy == 1) || splits || sessions > 0 }
        /// Whether a takeover can wait for an unresponsive member for longer than a caller does.
        var mayTimeOut: Bool { splits || pauses || slowAnswers > 0 || ackedBy > 1 || sessions > 0 }
    }

    package struct Figures: Sendable {
        package var hits = 0
        package var loads = 0
        /// Reads that the source of a takeover answered.
        package var warm = 0
        package var lapses = 0
        package var joins = 0
        package var leaves = 0
        package var crashes = 0
        package var splits = 0
        package var pauses = 0
        /// Of the joins and leaves, those that came with others.
        package var surges = 0
        /// Newcomers that found others later than they began.
        package var apart = 0
        package var losses = 0
        package var pages = 0
        package var repairs = 0
        package var failures = 0
        /// Increments that were confirmed, and those that another one overtook.
        package var counted = 0
        package var overtaken = 0
        package var tagRemovals = 0
        /// Loads that failed, and expired values that stood in for them.
        package var failedLoads = 0
        package var expiredHits = 0
        /// Times that all copies were looked at while nothing was under way.
        package var checks = 0
        /// Writes of crashed owners that callers told the next ones of.
        package var replays = 0
        package var sessionReads = 0
        /// Updates and logouts in a group that had not met the cluster.
        package var writesApart = 0
        package var evictions = 0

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
        /// Milliseconds that its wall clock is ahead.
        var offset: UInt64
        /// Its clock when it began.
        var began: UInt64 = 0
        var placement = Placement.empty
        var version = -1
        var availability = [SlotAvailability](repeating: .owner, count: Slot.count)
        var isAlive = true
        var hasCrashed = false
        /// When it crashed, what it had sent to these and had not arrived was lost.
        var cutFrom: Set<Int> = []  // asked for membership, never iterated
        var safety = Safety()
        var leavesAt: Int64?
    }

    enum Event {
        case tick(Int)
        case learn(Int, version: Int)
        case deliver(from: Int, to: Int, Message)
        case noAnswer(Int, ReplicaMachine.CallID)
        case operate
        case change
        case start(Int), meet([Int]), leave(Int)
        case declareDead(Int), rejoin(Int)
        case returned(Int)
        case loaded(Int, OperationID, key: Int, lease: Stamp, row: Int?, digest: UInt64, owner: Int)
        case beginRemovalRound(OperationID), endRemovalRound(OperationID)
        case begin(OperationID), look(OperationID)
        case crash(Int)
        case follow(Int)
        case replay(Int, CallerJournal.Entry, tries: Int)
    }

    typealias OperationID = Int

    enum Message {
        case question(ReplicaMachine.CallID, [UInt8], Question)
        case answer(ReplicaMachine.CallID, Response, Question)
        case reads(RecentReads.Notice)
        case renew(sentAt: Int64), renewed(sentAt: Int64)
        case apply(key: Int, Stamp, row: Int?)
        case get(OperationID, key: Int), write(OperationID, key: Int, row: Int?, seen: Stamp?)
        /// A read of a slot that is being taken over, between the owner and the source of the transfer.
        case fetch(OperationID, key: Int, caller: Int), fetched(OperationID, key: Int, caller: Int, Stamp, row: Int?)
        case got(OperationID, row: Int?, isHit: Bool), notOwner(OperationID), overtaken(OperationID)
        /// `isApart` tells that the owner belonged to a group that had not met the cluster.
        case written(OperationID, Stamp, isApart: Bool)
        case look(OperationID, key: Int), looked(OperationID, row: Int?, Stamp, isApart: Bool)
        case yourTurn(OperationID, key: Int, lease: Stamp, digest: UInt64)
        case fill(OperationID, key: Int, lease: Stamp, row: Int?, digest: UInt64)
        case askClock(OperationID), removeTag(OperationID, tag: Int, Stamp, digest: UInt64), tagRemoved(OperationID, isConfirmed: Bool)
        case copy(OperationID, key: Int, Stamp, row: Int?), copied(OperationID, key: Int, Stamp, WriteConfirmations.Response)
        case askProgress(isRound: Bool), progress(through: UInt64, isRound: Bool)
        case removeOlder(CallerJournal.Entry, tries: Int), removedOlder(CallerJournal.Entry, tries: Int, isDone: Bool)
        /// Brings its sender's clock, as every message does.
        case clock(OperationID)
    }

    typealias Question = ReplicaMachine.Question

    enum Response {
        case bytes([UInt8]), disagrees, notHeld
        /// In the library, the tag removals precede the report on the same connection.
        case report([UInt8], tagRemovals: [CacheIndex: [TagRemovalRecord]])
    }

    struct Table {
        var placed: [Int]
        var present: [Int]
        /// Of newcomers that have not found the others.
        var isApart: Bool
        var placement: Placement
    }

    struct Operation {
        var key: Int
        var caller: Int
        var isRead: Bool
        var row: Int?
        /// The newest version that had been written for sure when it began.
        var floor: Int
        /// For a key without a data source.
        var use: SessionUse?
        /// An update has sent its write.
        var isWriting = false
        var beganAt: Int64 = 0
        var way = CallerOperation(.read(loads: true), timeout: 0, now: 0)
        /// The digest of the placement that the caller asked by, and what it waits for.
        var asked: UInt64 = 0
        var waitsFor: PeerID?
        var waitsUntil: Int64 = 0
    }

    let scenario: Scenario
    let secret: HashSecret
    package internal(set) var figures = Figures()
    /// The first thing that went wrong.
    package internal(set) var problem: String?
    package var trace: ((String) -> Void)?
    /// Of the times of all events: equal for equal scenarios, in every process.
    package private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    var random: SeededRandom
    var queue = EventQueue<Event>()
    var now: Int64 = 0
    var peers: [Peer] = []
    /// Member tables in their order.
    var tables: [Table] = []
    /// Peers that are about to come or to leave.
    var moving = 0
    var lastDelivery: [Int: Int64] = [:]  // looked up, never iterated
    var operations: [OperationID: Operation] = [:]  // looked up, never iterated
    var lastOperation = 0
    var removals: [OperationID: TagRemovalCall] = [:]  // looked up, never iterated
    var started = 0
    /// The data source: version and value of each key; nil: it does not exist.
    var rows: [(version: Int, exists: Bool)]
    /// The newest versions whose write or removal was confirmed and did not go with all holders.
    var confirmed: [Int]
    /// The highest stamp of a confirmed write or removal that did not go with all its holders.
    var newest: [Stamp]
    /// Of ``newest``, what may not be lost.
    var promised: [Stamp]
    /// What all holders had when nothing was under way last, and nobody has crashed since.
    var assured: [Stamp]
    /// Peers of two sides hear nothing of each other.
    var side: [Int] = []
    var isSplit = false
    var splitAt: Int64 = 0
    var pause: Pause?
    var stall: Stall?
    /// Writes that wait for other holders.
    var unconfirmed: [OperationID: Unconfirmed] = [:]  // looked up, never iterated
    /// What all others had when a peer came back that had stood still.
    var heldWithout: [Stamp]
    /// When that was.
    var confirmedAt: [Int64]
    var isBeingWritten: [Bool]
    /// The counters, followed by the sessions.
    var counts: [Count]

    package init(_ scenario: Scenario) throws {
        self.scenario = scenario
        random = SeededRandom(seed: scenario.seed)
        rows = Array(repeating: (0, true), count: scenario.keys)
        confirmed = Array(repeating: 0, count: scenario.keys)
        newest = Array(repeating: .zero, count: scenario.keys)
        promised = newest
        assured = newest
        heldWithout = newest
        confirmedAt = Array(repeating: 0, count: scenario.keys)
        isBeingWritten = Array(repeating: false, count: scenario.keys)
        counts = Array(repeating: Count(), count: scenario.counters + scenario.sessions)
        guard let secret = HashSecret((0..<HashSecret.byteCount).map { UInt8(truncatingIfNeeded: $0 &* 37) }) else {
            throw StoreError.noMemory(bytes: 0)
        }
        self.secret = secret
        for _ in 0..<scenario.peers { try addPeer() }
        publish(placed: Array(peers.indices), present: Array(peers.indices))
        queue.push(.operate, at: 1_000_000_000)
        queue.push(.change, at: 1_000_000_000 + Int64(scenario.changesEvery.lowerBound) * 2_000_000)
    }

    /// Runs to the end: operations, then 20 s of rest, then a read of every key at every peer.
    package mutating func run() throws {
        var restUntil = Int64.max
        while problem == nil, let (time, event) = queue.pop(), time < restUntil {
            now = time
            hash = (hash ^ UInt64(time)) &* 0x100_0000_01B3
            try handle(event)
            if started >= scenario.operations, restUntil == .max, !isSplit, pause == nil, moving == 0,
                peers.allSatisfy({ $0.leavesAt == nil })
            {
                restUntil = now + 20_000_000_000
            }
        }
        figures.evictions = peers.reduce(0) { $0 + $1.store.evictions(of: CacheIndex(0)) }
        if problem == nil { checkEnd() }
    }
}
