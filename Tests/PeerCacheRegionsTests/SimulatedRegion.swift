import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheTesting

@testable import PeerCache
@testable import PeerCacheRegions
@testable import PeerCacheEngine

/// A model of cross-region invalidation in virtual time, used by `SimulatedRegionTests`. In the model, the link between the regions can
/// fail, and the remote region's database can lag. Peers join, leave and crash.
///
/// The model uses the production types to track pending invalidations, but it has its own minimal version of the sending logic. All times
/// are in milliseconds.
struct SimulatedRegion {
    private struct Peer {
        let id: UInt64
        var outbox = Outbox(bytesMax: 3_000)
        var dirtyBuckets = DirtyBuckets()
        var recent = RecentReplicatedWrites()
        var transfer: Transfer?

        var isIdle: Bool { outbox.isEmpty && dirtyBuckets.all.isEmpty && transfer == nil }
    }

    private struct Transfer {
        var batch: Outbox.Batch?
        var buckets: BucketSet?
        /// The arrival time of the request, the arrival time of the response, and the sender's deadline.
        var arrivesAt: Int64
        var responseArrivesAt: Int64
        var timesOutAt: Int64
        var hasArrived = false
    }

    /// A cached entry in the remote region.
    private struct CachedEntry {
        var version = 0
        /// The time at which the entry expires and must be reloaded.
        var ends = Int64.max
    }

    private struct Load {
        let key: Int
        let version: Int
        let began: Int64
        let ends: Int64
    }

    private static let delay: Int64 = 80
    private static let timeout: Int64 = 2_000
    private static let keys = 16
    private var random: SeededRandom
    private var now: Int64 = 1_000_000
    /// The current membership view. A crashed peer stays in it until it is declared dead.
    private var peers: [Peer] = []
    private var nextID: UInt64 = 1
    private var dead: (id: UInt64, until: Int64)?
    private var partitionStart: Int64?
    private var longestPartition: Int64 = 0
    private var lastPartition: (length: Int64, ended: Int64) = (0, 0)
    /// The time at which the remote database has replicated all writes from the last partition.
    private var caughtUpAt: Int64 = 0
    private let hashes: [UInt64]
    /// The versions of each key. `since` is the time at which the version reaches the remote database.
    private var rows = [[(version: Int, since: Int64)]](repeating: [(0, 0)], count: SimulatedRegion.keys)
    private var remoteEntries = [CachedEntry?](repeating: nil, count: SimulatedRegion.keys)
    private var removedAt = [Int64](repeating: 0, count: SimulatedRegion.keys)
    private var loads: [Load] = []
    /// The maximum replication lag of the remote database. Zero means that both regions share one database.
    private let lag: Int64
    private(set) var writes = 0
    private(set) var staleReads = 0

    init(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        hashes = (0..<Self.keys).map { _ in UInt64.random(in: .min ... .max, using: &random) }
        lag = Bool.random(using: &random) ? 5_000 : 0
        self.random = random
        for _ in 0..<Int.random(in: 3...5, using: &random) {
            join()
        }
    }

    /// Runs one random history.
    /// - Returns: A description of the violation, or nil if there is none.
    mutating func run() -> String? {
        for _ in 0..<Int.random(in: 20...120, using: &random) {
            advance(random.chance(0.05) ? .random(in: 1_000...40_000, using: &random) : .random(in: 0...200, using: &random))
            injectFault()
            for _ in 0..<Int.random(in: 0...3, using: &random) {
                write(.random(in: 0..<Self.keys, using: &random))
            }
            read(.random(in: 0..<Self.keys, using: &random))
        }
        // Stop injecting faults. First check that the invalidations arrive. Then check that the remote region replaces any stale values
        // that it loaded from the lagging database.
        heal()
        advance(12_000)
        let hasOlder = (0..<Self.keys).filter { key in
            remoteEntries[key].map { $0.version < rows[key].last!.version && $0.ends > now } ?? false
        }
        if lag == 0, longestPartition == 0, !hasOlder.isEmpty {
            return "stale after 12 s: keys \(hasOlder)"
        }
        advance(2 * max(lag, min(longestPartition, 600_000)) + 20_000)
        for key in 0..<Self.keys {
            read(key)
            advance(400)
            if let copy = remoteEntries[key], copy.version < rows[key].last!.version, copy.ends > now {
                return "key \(key) stays at version \(copy.version)"
            }
        }
        return nil
    }

    // MARK: Local region

    private func replicas(_ hash: UInt64) -> [Int] {
        let slot = Slot(hash: hash)
        return peers.indices.sorted { rank(peers[$0].id, slot) > rank(peers[$1].id, slot) }
    }

    private func rank(_ id: UInt64, _ slot: Slot) -> UInt64 {
        publicHash("\(id) \(slot.index)")
    }

    private mutating func join() {
        change {
            $0.peers.append(Peer(id: $0.nextID))
            $0.nextID += 1
        }
    }

    /// Applies a membership change and notifies every peer of the slots whose owner changed.
    private mutating func change(_ body: (inout SimulatedRegion) -> Void) {
        let before = hashes.map { hash in peers.isEmpty ? nil : peers[replicas(hash)[0]].id }
        body(&self)
        for (hash, old) in zip(hashes, before) {
            guard let old, peers[replicas(hash)[0]].id != old else { continue }
            for index in peers.indices {
                peers[index].recent.moved(Slot(hash: hash), from: PeerID(high: 0, low: old))
            }
        }
    }

    private mutating func write(_ key: Int) {
        let replicaIndices = replicas(hashes[key])
        // A write cannot be acknowledged while the key's owner is dead.
        guard peers[replicaIndices[0]].id != dead?.id else { return }
        writes += 1
        // Database replication uses the same link, so a partition delays it too.
        let wait = lag == 0 ? 0 : Int64.random(in: 0...lag, using: &random)
        rows[key].append((rows[key].last!.version + 1, lag == 0 ? now : partitionStart == nil ? max(now + wait, caughtUpAt) : .max))
        let name = OwnedKey(cache: CacheIndex(0), bytes: [UInt8(key)])
        peers[replicaIndices[0]].outbox.enqueue(
            name,
            hash: hashes[key],
            Stamp(clock: UInt64(now) << 16 | UInt64(writes & 0xFFFF), origin: 1)
        )
        peers[replicaIndices[1]].recent.insert(BucketIndex(hash: hashes[key]))
    }

    private mutating func injectFault() {
        switch Int.random(in: 0..<40, using: &random) {
        case 0 where partitionStart == nil:
            partitionStart = now
        case 1...3:
            heal()
        case 4 where peers.count < 6:
            join()
        case 5 where peers.count > 3 && dead == nil:
            leave(Int.random(in: peers.indices, using: &random))
        // Crash only one peer at a time, because pending invalidations are lost if an owner and its replica both crash.
        case 6 where peers.count > 3 && dead == nil && partitionStart == nil && peers.allSatisfy(\.isIdle):
            let victim = Int.random(in: peers.indices, using: &random)
            for key in 0..<Self.keys where replicas(hashes[key])[0] == victim {
                write(key)
            }
            dead = (peers[victim].id, now + .random(in: 500...9_000, using: &random))
        default:
            break
        }
    }

    private mutating func heal() {
        guard let since = partitionStart else { return }
        longestPartition = max(longestPartition, now - since)
        if now - since > 3_000 {
            lastPartition = (now - since, now)
        }
        partitionStart = nil
        // The database now replicates the backlog, which may take as long as the partition lasted.
        caughtUpAt = max(caughtUpAt, now + .random(in: 0...min(now - since, 600_000), using: &random))
        for key in rows.indices {
            for row in rows[key].indices where rows[key][row].since == .max {
                rows[key][row].since = caughtUpAt
            }
        }
    }

    /// Models ``Regions/drain()``.
    private mutating func leave(_ index: Int) {
        let leaving = peers[index]
        change { $0.peers.remove(at: index) }
        var unsent = leaving.outbox.buckets
        unsent.formUnion(leaving.dirtyBuckets.all)
        if isLagging(leaving) {
            unsent.formUnion(leaving.recent.buckets)
        }
        for other in peers.indices {
            peers[other].dirtyBuckets.markDirty(unsent, at: now)
        }
    }

    private func isLagging(_ peer: Peer) -> Bool {
        if let partitionStart, now - partitionStart > 5_000 {
            return true
        }
        let oldest = [peer.outbox.oldest.map { Int64($0.milliseconds) }, peer.dirtyBuckets.oldest].compactMap(\.self).min()
        return oldest.map { now - $0 > 2_000 } ?? false
    }

    /// Models ``Regions/ownersChanged(_:_:_:)``.
    private mutating func declareDead(_ id: UInt64) {
        change { $0.peers.removeAll { $0.id == id } }
        for index in peers.indices {
            peers[index].dirtyBuckets.markDirty(peers[index].recent.takeBucketsOfDepartedOwners { $0.low == id }, at: now)
        }
        dead = nil
    }

    // MARK: Time and network

    private mutating func advance(_ time: Int64) {
        let end = now + time
        while now < end {
            now = min(end, now + (time > 5_000 ? 100 : 20))
            if let dead, now >= dead.until {
                declareDead(dead.id)
            }
            for index in peers.indices where peers[index].id != dead?.id {
                tick(index)
            }
            for load in loads where load.ends <= now {
                store(load)
            }
            loads.removeAll { $0.ends <= now }
        }
    }

    private mutating func tick(_ index: Int) {
        peers[index].recent.tick(at: now, keepsRecords: isLagging(peers[index]))
        if var transfer = peers[index].transfer {
            if !transfer.hasArrived, now >= transfer.arrivesAt, partitionStart == nil {
                transfer.hasArrived = true
                arrive(transfer)
            }
            peers[index].transfer = transfer
            if transfer.hasArrived, now >= transfer.responseArrivesAt, partitionStart == nil {
                let length = min(lastPartition.length, DirtyBuckets.maxRepeatDelay)
                let backlog = now < lastPartition.ended + length ? length : 0
                if let batch = transfer.batch {
                    _ = peers[index].outbox.acknowledge(batch)
                    let late = max(backlog, batch.oldest.map { now - Int64($0.milliseconds) } ?? 0)
                    if late > 2_000 {
                        peers[index].dirtyBuckets.scheduleRepeat(batch.buckets, delay: late, lag: lag, at: now)
                    }
                } else {
                    peers[index].dirtyBuckets.acknowledge(at: now, lag: max(lag, backlog))
                }
                peers[index].transfer = nil
            } else if now >= transfer.timesOutAt {
                if let batch = transfer.batch {
                    peers[index].outbox.requeue(batch)
                } else {
                    peers[index].dirtyBuckets.requeue(at: now)
                }
                peers[index].transfer = nil
            } else {
                return
            }
        }
        var next = Transfer(arrivesAt: now + Self.delay, responseArrivesAt: now + 2 * Self.delay, timesOutAt: now + Self.timeout)
        if let buckets = peers[index].dirtyBuckets.take(at: now) {
            next.buckets = buckets
        } else {
            let batch = peers[index].outbox.nextBatch()
            if batch.isEmpty {
                return
            }
            next.batch = batch
        }
        peers[index].transfer = next
    }

    // MARK: Remote region

    private mutating func arrive(_ transfer: Transfer) {
        if let batch = transfer.batch {
            for key in 0..<Self.keys where !batch.clears.isEmpty || batch.changes.contains(where: { $0.key.bytes == [UInt8(key)] }) {
                remoteEntries[key] = nil
                removedAt[key] = now
            }
        } else if let buckets = transfer.buckets {
            let dropped = Set(buckets.buckets)  // The set is never iterated, so its order cannot affect determinism.
            for key in 0..<Self.keys where dropped.contains(BucketIndex(hash: hashes[key])) {
                remoteEntries[key] = nil
            }
        }
    }

    private mutating func read(_ key: Int) {
        if let copy = remoteEntries[key], copy.ends > now {
            if copy.version < rows[key].last!.version {
                staleReads += 1
            }
            return
        }
        guard !loads.contains(where: { $0.key == key }), let row = rows[key].last(where: { $0.since <= now }) else { return }
        loads.append(Load(key: key, version: row.version, began: now, ends: now + .random(in: 0...300, using: &random)))
    }

    /// Models ``KeyOwner/fill(_:to:_:writesBehind:)`` and ``KeyOwner/limitedBySourceLag(_:of:_:)``.
    private mutating func store(_ load: Load) {
        guard removedAt[load.key] <= load.began else { return }
        let limit = removedAt[load.key] + lag
        remoteEntries[load.key] = CachedEntry(version: load.version, ends: removedAt[load.key] > 0 && limit > load.began ? limit : .max)
    }
}

extension SeededRandom {
    fileprivate mutating func chance(_ share: Double) -> Bool {
        Double.random(in: 0..<1, using: &self) < share
    }
}
