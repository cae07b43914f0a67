import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTesting

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheRegions

/// A model of value replication between two regions in virtual time, used by `SimulatedRegionTests`. Both regions write keys, sometimes
/// concurrently. Messages are delayed or lost, and keys change owners.
///
/// Production code (`RegionResponse`, `Outbox`, `RecentReplicatedWrites`) decides whether a value may be replicated. All times are in
/// milliseconds.
struct SimulatedValues {
    private struct CachedEntry {
        /// The cached version, or nil if the key has no value. An entry without a value still has a stamp.
        var version: Int?
        var stamp: UInt64
    }

    private struct Region {
        var clock: UInt64
        var entries: [CachedEntry]
        /// The owner of each key, which is peer 0 or peer 1.
        var owners = [Int](repeating: 0, count: SimulatedValues.keys)
        /// The outboxes, indexed by peer and then by destination region.
        var outboxes: [[Outbox]]
        var recent = [RecentReplicatedWrites(), RecentReplicatedWrites()]
    }

    private enum Request {
        case drop(same: Int?)
        case query(seen: UInt64)
        case sendValue(seen: UInt64, version: Int)
    }

    /// A change in transit. `region` and `peer` identify the sender, and `other` is the destination region.
    private struct Transfer {
        let region: Int
        let peer: Int
        let other: Int
        let change: Outbox.Change
        var key: Int { Int(change.key.bytes[0]) }
    }

    private enum Event {
        /// A request arrives. `answeredAt` is when its response arrives, or nil if the response is lost or too late.
        case arrives(Transfer, Request, after: RegionResponse, asks: Int, answeredAt: Int64?)
        case answered(Transfer, Request, RegionResponse, after: RegionResponse, asks: Int)
        /// The sender replicates the value if the response allows it.
        case follows(Transfer, RegionResponse, asks: Int)
        case loaded(region: Int, key: Int, version: Int, seen: UInt64)
    }

    private static let keys = 3
    private static let timeout: Int64 = 2_000
    private var random: SeededRandom
    private var now: Int64 = 1_000_000
    private var events: [(at: Int64, event: Event)] = []
    private var regions: [Region]
    private var rows = [Int](repeating: 1, count: SimulatedValues.keys)
    private var writtenAt = [Int64](repeating: 0, count: SimulatedValues.keys)
    private let lossRate: Double
    private let maxDelay: Int64
    private let movesKeys: Bool
    private(set) var replicatedCount = 0
    private(set) var conflicts = 0

    init(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        // The regions' clocks are minutes apart.
        regions = (0..<2).map { _ in
            let clock = UInt64.random(in: 1...1_000_000, using: &random)
            return Region(
                clock: clock,
                entries: Array(repeating: CachedEntry(version: nil, stamp: clock), count: Self.keys),
                outboxes: (0..<2).map { _ in (0..<2).map { _ in Outbox(bytesMax: 10_000) } }
            )
        }
        lossRate = Bool.random(using: &random) ? 0 : 0.1
        maxDelay = Bool.random(using: &random) ? 90 : 3_000
        movesKeys = Bool.random(using: &random)
        self.random = random
    }

    /// Runs one random history.
    /// - Returns: A description of the violation, or nil if there is none.
    mutating func run() -> String? {
        for _ in 0..<4 {
            for _ in 0..<Int.random(in: 1...12, using: &random) {
                advance(Int64.random(in: 0...(Bool.random(using: &random) ? 100 : 1_500), using: &random))
                let region = Int.random(in: regions.indices, using: &random)
                let key = Int.random(in: 0..<Self.keys, using: &random)
                if movesKeys, Int.random(in: 0..<10, using: &random) == 0 {
                    move(key, in: region)
                }
                if Int.random(in: 0..<3, using: &random) == 0 {
                    read(key, in: region)
                } else {
                    write(key, in: region)
                }
            }
            // Once writes stop, every cached value must be the latest, and a final uncontended write must reach both regions.
            advance(80_000)
            let uncontendedKey = Int.random(in: 0..<Self.keys, using: &random)
            write(uncontendedKey, in: Int.random(in: regions.indices, using: &random))
            advance(80_000)
            for (number, region) in regions.enumerated() {
                for key in 0..<Self.keys {
                    let version = region.entries[key].version
                    if let version, version < rows[key] {
                        return "region \(number) has version \(version) of key \(key), but the latest is \(rows[key])"
                    }
                    if key == uncontendedKey, version == nil, lossRate == 0, maxDelay < 100 {
                        return "region \(number) never got key \(key)"
                    }
                }
            }
        }
        return nil
    }

    // MARK: Operations within a region

    private mutating func makeStamp(_ region: Int) -> UInt64 {
        regions[region].clock += 1
        return regions[region].clock
    }

    private mutating func write(_ key: Int, in region: Int) {
        rows[key] += 1
        if now - writtenAt[key] < 200 {
            conflicts += 1
        }
        writtenAt[key] = now
        let stamp = makeStamp(region)
        let peer = regions[region].owners[key]
        regions[region].entries[key] = CachedEntry(version: rows[key], stamp: stamp)
        for other in regions.indices where other != region {
            regions[region].outboxes[peer][other].enqueue(
                OwnedKey(cache: CacheIndex(0), bytes: [UInt8(key)]),
                hash: hash(key),
                Stamp(clock: stamp, origin: 1)
            )
        }
    }

    private func hash(_ key: Int) -> UInt64 {
        publicHash("\(key)")
    }

    private mutating func read(_ key: Int, in region: Int) {
        guard regions[region].entries[key].version == nil else { return }
        let loaded = Event.loaded(region: region, key: key, version: rows[key], seen: regions[region].entries[key].stamp)
        events.append((now + Int64.random(in: 0...300, using: &random), loaded))
    }

    private mutating func move(_ key: Int, in region: Int) {
        let old = regions[region].owners[key]
        regions[region].owners[key] = 1 - old
        for peer in 0..<2 {
            regions[region].recent[peer].moved(Slot(hash: hash(key)), from: PeerID(high: 0, low: UInt64(old + 1)))
        }
    }

    /// Models ``Regions/hasUnsentWrite(of:_:)``.
    private func mayHaveUnsentWrite(_ transfer: Transfer) -> Bool {
        let region = regions[transfer.other]
        let peer = region.owners[transfer.key]
        return region.recent[peer].hasMoved(Slot(hash: transfer.change.hash))
            || region.outboxes[peer].contains { $0.covers(transfer.change.key) }
    }

    // MARK: Time and messages

    private mutating func advance(_ time: Int64) {
        let end = now + time
        while now < end {
            let next = events.map(\.at).min() ?? .max
            let isQuiet = regions.allSatisfy { $0.outboxes.allSatisfy { $0.allSatisfy(\.isEmpty) } }
            now = min(end, max(now + 1, min(next, now + (isQuiet ? 5_000 : 20))))
            let due = events.filter { $0.at <= now }.sorted { $0.at < $1.at }
            events.removeAll { $0.at <= now }
            for (_, event) in due {
                handle(event)
            }
            for region in regions.indices {
                for peer in 0..<2 {
                    sendChanges(region, peer)
                }
            }
        }
    }

    private mutating func sendChanges(_ region: Int, _ peer: Int) {
        regions[region].recent[peer].tick(at: now, keepsRecords: false)
        for other in regions.indices where other != region {
            for change in regions[region].outboxes[peer][other].nextBatch().changes {
                let transfer = Transfer(region: region, peer: peer, other: other, change: change)
                send(transfer, .drop(same: regions[region].entries[transfer.key].version))
            }
        }
    }

    private mutating func delay() -> Int64 {
        Int64.random(in: 60...max(60, maxDelay), using: &random)
    }

    private mutating func isLost() -> Bool {
        Double.random(in: 0..<1, using: &random) < lossRate
    }

    private mutating func send(_ transfer: Transfer, _ request: Request, after before: RegionResponse = .none, asks: Int = 0) {
        let arrivalTime = now + delay()
        let responseTime = arrivalTime + delay()
        let isDelivered = !isLost()
        let isAnswered = isDelivered && !isLost() && responseTime - now < Self.timeout
        if isDelivered {
            events.append(
                (arrivalTime, .arrives(transfer, request, after: before, asks: asks, answeredAt: isAnswered ? responseTime : nil))
            )
        }
        if !isAnswered {
            events.append((now + Self.timeout, .answered(transfer, request, .none, after: before, asks: asks)))
        }
    }

    private mutating func handle(_ event: Event) {
        switch event {
        case .arrives(let transfer, let request, let before, let asks, let answeredAt):
            let answer = handleRequest(transfer, request)
            if let answeredAt {
                events.append((answeredAt, .answered(transfer, request, answer, after: before, asks: asks)))
            }
        case .answered(let transfer, let request, let answer, let before, let asks):
            handleResponse(transfer, request, answer, after: before, asks)
        case .follows(let transfer, let answer, let asks):
            replicate(transfer, after: answer, asks)
        case .loaded(let region, let key, let version, let seen):
            guard regions[region].entries[key].stamp == seen else { return }
            regions[region].entries[key] = CachedEntry(version: version, stamp: makeStamp(region))
        }
    }

    /// Models ``RegionServer``.
    private mutating func handleRequest(_ transfer: Transfer, _ request: Request) -> RegionResponse {
        let copy = regions[transfer.other].entries[transfer.key]
        let wasWritten = mayHaveUnsentWrite(transfer)
        var content: Int?
        switch request {
        case .drop(let same):
            if let same, copy.version == same {
                return answer(copy.stamp, wasWritten)
            }
        case .query(let seen):
            return copy.stamp == seen ? answer(seen, wasWritten) : .stampChanged
        case .sendValue(let seen, let version):
            if copy.stamp != seen {
                return .stampChanged
            }
            if wasWritten {
                return answer(seen, true)
            }
            content = version
            replicatedCount += 1
        }
        let stamp = makeStamp(transfer.other)
        regions[transfer.other].entries[transfer.key] = CachedEntry(version: content, stamp: stamp)
        return answer(stamp, wasWritten)
    }

    private func answer(_ stamp: UInt64, _ wasWritten: Bool) -> RegionResponse {
        let stamp = Stamp(clock: stamp, origin: 1)
        return wasWritten ? .possibleConflict(stamp) : .done(stamp)
    }

    /// Models the response handling in ``RegionLink``.
    private mutating func handleResponse(
        _ transfer: Transfer,
        _ request: Request,
        _ answer: RegionResponse,
        after before: RegionResponse,
        _ asks: Int
    ) {
        if case .drop = request {
            let batch = Outbox.Batch(changes: [transfer.change])
            if answer == .none {
                return regions[transfer.region].outboxes[transfer.peer][transfer.other].requeue(batch)
            }
            _ = regions[transfer.region].outboxes[transfer.peer][transfer.other].acknowledge(batch)
        }
        if case .sendValue = request, case .done = answer {
            return
        }
        events.append((now + (answer.needsDelay ? 1_000 : 0), .follows(transfer, answer == .none ? before : answer, asks: asks + 1)))
    }

    private mutating func replicate(_ transfer: Transfer, after answer: RegionResponse, _ asks: Int) {
        let region = regions[transfer.region]
        let copy = region.entries[transfer.key]
        let isStored = region.owners[transfer.key] == transfer.peer && copy.version != nil && copy.stamp == transfer.change.stamp.clock
        guard asks < 40 else { return }
        switch answer.next(hasValue: isStored) {
        case .sendValue(let seen):
            send(transfer, .sendValue(seen: seen.clock, version: copy.version ?? 0), after: answer, asks: asks)
        case .retry(let seen):
            send(transfer, .query(seen: seen.clock), after: answer, asks: asks)
        case .stop:
            break
        }
    }
}
