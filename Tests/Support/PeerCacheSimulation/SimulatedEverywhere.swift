internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// Simulates instances that share an `Everywhere` value, on virtual time. New instances join, and some instances are killed during a
/// reload. The network is also partitioned and healed.
///
/// The library's ``EverywhereMachine`` makes all decisions about the value. Membership is simplified: the instances just exchange their
/// member tables. The seed determines the whole run.
package struct SimulatedEverywhere {
    /// Deliberate implementation bugs that the checks must detect.
    package enum Mutant: Sendable {
        /// An instance sends its value to any requester, even one that is not a known member.
        case answersNonMembers
        /// An instance confirms that it has a value even if the requester's member list differs from its own.
        case confirmsToAll
    }

    private struct Peer {
        var id: PeerID
        var machine: EverywhereMachine
        /// Identifies the value that readers currently see, by the version of the data source that it was loaded from.
        var version = 0
        /// The value that this instance sends to others.
        var sharedValue = Value(version: 0, schema: 0)
        /// A number that represents the set of fields in the value's type. In one run out of four, instances have different schemas, as
        /// they may during a deploy.
        var schema = 0
        /// The member table, which maps each member to a counter. The counter increases whenever the member's state changes. It is even
        /// while the member is present, and odd while the member is gone.
        var table: [PeerID: Int] = [:] { didSet { members = nil } }
        /// The member list, derived lazily from `table`.
        var members: EverywhereMachine.Members?
        /// The time at which each member was first found unreachable.
        var unreachableSince: [PeerID: Int64] = [:]
        var isAlive = true
        var isCut = false
        /// Whether the instance runs an older library version that does not support `Everywhere` values.
        var isOld = false
        /// Whether the instance is still recovering from a partition. The flag is cleared when all member tables have converged.
        var wasPartitioned = false
        var clock = HybridLogicalClock()
        var clockError: Int64
    }

    private struct Value {
        var version: Int
        var schema: Int
    }

    private struct Call {
        var from: Int
        var to: Int
        var stamp: Stamp
        var digest: UInt64
        /// The ID of an incoming call that is waiting for this call, if any. An incoming call can reveal that the caller has a newer value.
        /// The instance then fetches that value from the caller before it answers.
        var answers: UInt64?
        var isRetry = false
    }

    private struct Reload {
        var peer: Int
        var number: UInt64
        var version: Int
    }

    private enum Reply {
        case value(Stamp, Value)
        case same(agrees: Bool)
        case unknownMember
        case unaware
        case none
    }

    private enum Event {
        case step(Int)
        case gossip(Int)
        case table(to: Int, [PeerID: Int])
        case request(UInt64)
        case reply(UInt64, Reply)
        case timeout(UInt64)
        case loaded(Int, UInt64, Stamp, Int?)
        case fault
        case heal
    }

    private var random: SeededRandom
    private let seed: UInt64
    private let mutant: Mutant?
    private var queue = EventQueue<Event>()
    private var now: Int64 = 0
    private var peers: [Peer] = []
    private var indexByID: [PeerID: Int] = [:]  // Never iterated, to keep runs deterministic.
    private var calls: [UInt64: Call] = [:]
    private var lastCall: UInt64 = 0
    private var reloads: [Reload] = []
    /// The number of changes to the data source.
    private var version = 0
    /// The start time of each load.
    private var loadStartTimes = [Stamp.zero: 0 as Int64]  // Never iterated, to keep runs deterministic.
    /// Identifies the most recently finished load by its peer and its load number.
    private var lastLoad = (peer: -1, number: 0 as UInt64)
    private var isQuiet = false
    /// Suppresses other faults while the simulator waits for the instances to converge after a kill.
    private var isAwaitingConvergence = false
    private let quality: LinkQuality
    /// The first failed check, or nil if there is none.
    package private(set) var problem: String?
    package private(set) var loads = 0
    package private(set) var confirmed = 0
    package private(set) var kills = 0
    package private(set) var cuts = 0
    /// How often an instance was killed while its reloaded value had reached only some of the other instances.
    package private(set) var partialReloads = 0

    package init(seed: UInt64, mutant: Mutant? = nil) {
        self.seed = seed
        self.mutant = mutant
        random = SeededRandom(seed: seed)
        quality = LinkQuality(lossPercent: seed % 3 == 0 ? 2 : 0)
    }

    private static let millisecond: Int64 = 1_000_000

    /// Runs for two minutes with faults, and then for half a minute without faults. Every load fails during the second phase.
    package mutating func run() {
        for _ in 0..<(2 + random.below(8)) {
            join()
        }
        for index in 1...100 {
            queue.push(.fault, at: Int64(index) * 1200 * Self.millisecond)
        }
        run(until: 121_000 * Self.millisecond)
        isQuiet = true
        heal()
        run(until: 155_000 * Self.millisecond)
        let alive = peers.filter { $0.isAlive && !$0.isOld }
        if Set(alive.map(\.machine.latestStamp)).count > 1 {
            fail("instances have different values: \(alive.map(\.machine.latestStamp.clock))")
        }
        if alive.contains(where: { $0.machine.latestStamp == .zero }) {
            fail("an instance has no value")
        }
    }

    private mutating func run(until end: Int64) {
        while problem == nil, let time = queue.nextTime, time <= end, let (_, event) = queue.pop() {
            now = time
            handle(event)
        }
        now = end
    }

    private mutating func fail(_ text: String) {
        problem = problem ?? "\(text) at \(now / Self.millisecond) ms, seed \(seed)"
    }

    // MARK: Members

    private mutating func join() {
        let id = PeerID(high: random.next() | 1, low: random.next())
        let index = peers.count
        var peer = Peer(
            id: id,
            machine: EverywhereMachine(name: "value", refreshMilliseconds: 4_000 + random.below(20_000 as UInt64)),
            clockError: random.duration(-200...200)
        )
        peer.table[id] = 0
        peer.isOld = index > 0 && random.below(8) == 0
        if seed % 4 == 3 {
            peer.schema = index % 2
        }
        // The new instance contacts a reachable member, and each learns about the other.
        let known = peers.indices.filter { peers[$0].isAlive && !peers[$0].isCut }
        if !known.isEmpty {
            let first = known[random.below(known.count)]
            peers[first].table[id] = 0
            peer.table = peers[first].table
            peer.wasPartitioned = peers[first].wasPartitioned
        }
        peers.append(peer)
        indexByID[id] = index
        queue.push(.step(index), at: now)
        queue.push(.gossip(index), at: now + random.duration(0...100) * Self.millisecond)
    }

    private func reaches(_ one: Int, _ other: Int) -> Bool {
        one == other || peers[one].isAlive && peers[other].isAlive && !peers[one].isCut && !peers[other].isCut
    }

    private func index(of id: PeerID) -> Int? {
        indexByID[id]
    }

    /// Runs one round of gossip. The peer marks a member as gone if that member has been unreachable for too long. If the peer itself was
    /// reported as gone, it marks itself as present again. Finally, it sends its table to a random member.
    private mutating func gossip(_ index: Int) {
        let table = peers[index].table
        let ids = table.keys.sorted()
        for id in ids where table[id]! % 2 == 0 && id != peers[index].id {
            guard let other = self.index(of: id), !reaches(index, other) else {
                peers[index].unreachableSince[id] = nil
                continue
            }
            let since = peers[index].unreachableSince[id] ?? now
            peers[index].unreachableSince[id] = since
            // A killed process refuses connections, so it is detected sooner than an unresponsive one.
            if now - since > (peers[other].isAlive ? 6_000 : 600) * Self.millisecond {
                peers[index].table[id]! += 1
            }
        }
        if peers[index].table[peers[index].id]! % 2 == 1 {
            peers[index].table[peers[index].id]! += 1
        }
        let others = ids.compactMap { self.index(of: $0) }.filter { $0 != index && peers[$0].isAlive }
        if !others.isEmpty {
            let to = others[random.below(others.count)]
            send(.table(to: to, peers[index].table), index, to)
        }
        let alive = peers.filter(\.isAlive)
        if !alive.contains(where: \.isCut), alive.allSatisfy({ $0.table == alive[0].table }) {
            for index in peers.indices {
                peers[index].wasPartitioned = false
            }
        }
        queue.push(.gossip(index), at: now + random.duration(40...120) * Self.millisecond)
    }

    /// Merges a received member table. A peer that was cut off considers all other members dead, so its table can contain false reports. As
    /// in the library, the receiver ignores a report of a death if it can still reach the member in question.
    private mutating func merge(_ table: [PeerID: Int], _ to: Int) {
        let accepted = table.filter { id, state in state % 2 == 0 || id == peers[to].id || !(index(of: id).map { reaches(to, $0) } ?? false)
        }
        peers[to].table.merge(accepted) { max($0, $1) }
    }

    private mutating func updateMembers(_ index: Int) {
        let peer = peers[index]
        let members =
            peer.members
            ?? {
                let ids = peer.table.keys.sorted()
                let present = ids.filter { peer.table[$0]! % 2 == 0 }
                let digest = ids.reduce(0 as UInt64) { sum, id in
                    withUnsafeBytes(of: (id.high, id.low, UInt64(peer.table[id]!))) { publicHash($0, seed: sum) }
                }
                return .init(me: peer.id, others: present.filter { $0 != peer.id }, electable: present, digest: digest)
            }()
        peers[index].members = members
        peers[index].machine.updateMembers(digest: members.digest) { members }
    }

    // MARK: Faults

    private mutating func fault() {
        let alive = peers.indices.filter { peers[$0].isAlive && !peers[$0].isOld }
        guard !isAwaitingConvergence else { return }
        let one = alive[random.below(alive.count)]
        version += 1
        switch random.below(10) {
        case 0, 1:
            if alive.count < 12 {
                join()
            }
        case 2, 3:
            guard alive.count > 2 else { return }
            kill(one)
        case 4 where !alive.contains { peers[$0].isCut }:
            peers[one].isCut = true
            peers[one].wasPartitioned = true
            cuts += 1
            queue.push(.heal, at: now + random.duration(500...15_000) * Self.millisecond)
        case 5:
            if alive.count < 12 {
                for _ in 0..<2 {
                    join()
                }
            }
            reload(one)
        default:
            reload(one)
        }
    }

    /// Kills an instance while its reloaded value is spreading. The others must soon converge without another load.
    private mutating func kill(_ one: Int) {
        isAwaitingConvergence = true
        defer { isAwaitingConvergence = false }
        reload(one)
        let number = reloads.last?.number ?? 0
        let end = now + 700 * Self.millisecond
        while now < end, lastLoad != (one, number) {
            run(until: now + Self.millisecond)
        }
        run(until: now + random.duration(0...4) * Self.millisecond)
        let updatedCount = peers.filter { $0.isAlive && !$0.isOld && $0.machine.latestStamp == peers[one].machine.latestStamp }.count
        let others = peers.filter { $0.isAlive && !$0.isOld }.count
        if updatedCount > 1, updatedCount < others {
            partialReloads += 1
        }
        peers[one].isAlive = false
        reloads.removeAll { $0.peer == one }
        kills += 1
        func areEqual() -> Bool {
            Set(
                peers.filter { $0.isAlive && !$0.isOld && !$0.isCut && !$0.wasPartitioned && $0.machine.latestStamp > .zero }.map(
                    \.machine.latestStamp
                )
            ).count
                < 2
        }
        let deadline = now + 8_000 * Self.millisecond
        while problem == nil, !areEqual() {
            guard now < deadline else {
                return fail("instances did not converge after a kill")
            }
            run(until: now + 10 * Self.millisecond)
        }
    }

    private mutating func heal() {
        for index in peers.indices {
            peers[index].isCut = false
        }
    }

    private mutating func reload(_ index: Int) {
        reloads.append(Reload(peer: index, number: peers[index].machine.reload(), version: version))
        step(index)
    }

    /// Checks that no instance still has an older value after a reload has completed. Instances that were partitioned are exempt.
    private mutating func checkReloads() {
        for reload in reloads {
            let machine = peers[reload.peer].machine
            let isEverywhere = machine.isEverywhere(reload.number)
            guard isEverywhere || machine.hasSucceeded(reload.number) == false else { continue }
            peers[reload.peer].machine.endReload()
            reloads.removeAll { $0.peer == reload.peer && $0.number == reload.number && $0.version == reload.version }
            guard isEverywhere else { continue }
            // If another load superseded this reload, reload again. The library does the same, but limits the number of attempts.
            if machine.isSuperseded {
                reloads.append(Reload(peer: reload.peer, number: peers[reload.peer].machine.reload(), version: reload.version))
                continue
            }
            confirmed += 1
            for peer in peers
            where peer.isAlive && !peer.isOld && !peer.wasPartitioned && !peers[reload.peer].wasPartitioned
                && peer.machine.visibleStamp > .zero
            {
                if peer.version < reload.version {
                    fail("\(peer.version) is read after a reload of \(reload.version)")
                }
            }
        }
    }

    // MARK: The library's I/O layer

    private func instant(_ index: Int) -> Instant {
        Instant(nanoseconds: now, hlc: peers[index].clock.reading(wallMilliseconds: wall(index)))
    }

    private func wall(_ index: Int) -> UInt64 {
        UInt64(1_000_000 + now / Self.millisecond + peers[index].clockError)
    }

    private mutating func step(_ index: Int) {
        guard peers[index].isAlive, !peers[index].isOld else { return }
        updateMembers(index)
        for effect in peers[index].machine.step(now: instant(index)) {
            switch effect {
            case .compare(let other):
                self.index(of: other).map { call(index, $0) }
            case .timeOut:
                fail("a load was abandoned although it would have finished")
            case .load(let number):
                loads += 1
                let stamp = Stamp(clock: peers[index].clock.tick(wallMilliseconds: wall(index)), origin: peers[index].id.originTag)
                loadStartTimes[stamp] = now
                let fails = isQuiet || random.below(10) == 0
                queue.push(.loaded(index, number, stamp, fails ? nil : version), at: now + random.duration(1...300) * Self.millisecond)
            }
        }
        checkReloads()
    }

    private mutating func call(_ from: Int, _ to: Int, answers: UInt64? = nil) {
        lastCall += 1
        calls[lastCall] = Call(
            from: from,
            to: to,
            stamp: peers[from].machine.latestStamp,
            digest: peers[from].machine.digest,
            answers: answers
        )
        send(.request(lastCall), from, to)
        queue.push(.timeout(lastCall), at: now + 2_000 * Self.millisecond)
    }

    private mutating func send(_ event: Event, _ from: Int, _ to: Int) {
        guard reaches(from, to), random.below(100) >= Int(quality.lossPerMillion / 10_000) else { return }
        let delay = quality.delay(&random)
        _ = peers[to].clock.merge(
            peers[from].clock.reading(wallMilliseconds: wall(from)),
            wallMilliseconds: wall(to),
            offsetMillisecondsMax: 10_000
        )
        queue.push(event, at: now + delay)
    }

    private mutating func handleRequest(_ id: UInt64) {
        guard let call = calls[id], peers[call.to].isAlive else { return }
        guard !peers[call.to].isOld else {
            return send(.reply(id, .unaware), call.to, call.from)
        }
        updateMembers(call.to)
        let stamp = peers[call.to].machine.latestStamp
        let value = Reply.value(stamp, peers[call.to].sharedValue)
        switch peers[call.to].machine.handleComparison(by: peers[call.from].id, call.stamp, digest: call.digest) {
        case .newer:
            send(.reply(id, value), call.to, call.from)
        case .behind where call.isRetry:
            send(.reply(id, .none), call.to, call.from)
        case .behind:
            calls[id]?.isRetry = true
            self.call(call.to, call.from, answers: id)
        case .same(let agrees):
            send(.reply(id, .same(agrees: agrees || mutant == .confirmsToAll)), call.to, call.from)
        case .unknownMember:
            send(.reply(id, mutant == .answersNonMembers && stamp > call.stamp ? value : .unknownMember), call.to, call.from)
        }
    }

    private mutating func handleReply(_ id: UInt64, _ reply: Reply) {
        guard let call = calls.removeValue(forKey: id), peers[call.from].isAlive else { return }
        let answer: EverywhereMachine.Response
        switch reply {
        case .value(let stamp, let value):
            accept(call.from, stamp, value)
            answer = .noNewerValue
        case .same(let agrees):
            answer = agrees ? .has(call.stamp) : .membersDiffer
        case .unknownMember:
            answer = .unknownMember
        case .unaware:
            answer = .notRegistered
        case .none:
            answer = .none
        }
        if let next = call.answers {
            return handleRequest(next)
        }
        peers[call.from].machine.answered(by: peers[call.to].id, answer, now: instant(call.from))
        step(call.from)
    }

    private mutating func accept(_ index: Int, _ stamp: Stamp, _ value: Value) {
        let before = peers[index].machine.visibleStamp
        guard peers[index].machine.accept(stamp, isComplete: value.schema == peers[index].schema) else { return }
        peers[index].sharedValue = value
        guard peers[index].machine.visibleStamp == stamp else { return }
        if value.schema != peers[index].schema {
            fail("readers see a value with a different schema")
        }
        recordVisible(index, stamp, value.version, previous: before)
    }

    private mutating func recordVisible(_ index: Int, _ stamp: Stamp, _ version: Int, previous before: Stamp) {
        // An older version may replace a newer version, because clock skew can give the higher stamp to the load that started first. This
        // is acceptable only if the time between the two loads is within the maximum skew.
        if version < peers[index].version, loadStartTimes[before]! - loadStartTimes[stamp]! > 400 * Self.millisecond {
            fail("an instance reverted to an older value")
        }
        peers[index].version = version
    }

    private mutating func handle(_ event: Event) {
        switch event {
        case .step(let index):
            step(index)
            if peers[index].isAlive {
                queue.push(.step(index), at: now + 100 * Self.millisecond)
            }
        case .gossip(let index):
            if peers[index].isAlive {
                gossip(index)
            }
        case .table(let to, let table):
            if table != peers[to].table {
                merge(table, to)
            }
        case .request(let id):
            handleRequest(id)
        case .reply(let id, let reply):
            handleReply(id, reply)
        case .timeout(let id):
            handleReply(id, .none)
        case .loaded(let index, let number, let stamp, let version):
            guard peers[index].isAlive else { return }
            let before = peers[index].machine.visibleStamp
            switch (peers[index].machine.loaded(number, under: version == nil ? nil : stamp, now: instant(index)), version) {
            case (.obsolete, _):
                return
            case (.shared, let version?):
                accept(index, stamp, Value(version: version, schema: peers[index].schema))
            case (.local, let version?):
                recordVisible(index, stamp, version, previous: before)
            default:
                guard peers[index].machine.fallBackToIncomplete() else { break }
                recordVisible(index, peers[index].machine.latestStamp, peers[index].sharedValue.version, previous: before)
            }
            lastLoad = (index, number)
            step(index)
        case .fault:
            fault()
        case .heal:
            heal()
        }
    }
}
