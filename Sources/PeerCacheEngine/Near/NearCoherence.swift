/// Keeps near caches coherent across peers. When this peer owns a key, it tracks which peers have the key in their near caches and sends
/// them invalidations. When this peer reads a key, it applies the invalidations that it receives.
///
/// An owner numbers the invalidations that it sends to each reader, and includes the latest number in its responses. A reader stops using
/// all entries from an owner if it notices a gap in the numbers, loses the connection, or sees the owner replaced. An entry also expires
/// after `CacheOptions.nearFor`, unless the owner confirms that the reader has missed nothing (``NearRenewer``). Every change to an owned
/// value must therefore be reported to this class. Otherwise, a stale entry would be confirmed again and again.
package final class NearCoherence: Sendable {
    /// The number of shards of the sharer directory, which records the readers of each key. Sharding reduces lock contention.
    private static let shardCount = 16
    /// Renewals extend an entry for at most this long after it was requested, so that the owner can eventually stop tracking the reader.
    static let renewableFor = TimeSpan.seconds(3_600)
    /// If repairs affect more shared keys of a shard than this, the readers drop all entries from this peer instead of those keys.
    private static let repairedKeysPerShardMax = 64

    /// Invalidations are sent under the directory's lock. A write that finds no sharers can then rely on theirs having been numbered.
    private final class Shard: Sendable {
        let directory: Lock<SharerDirectory>

        init(bytesMax: Int) {
            directory = Lock(SharerDirectory(bytesMax: bytesMax))
        }
    }

    package let near: NearStore
    private let connections: ConnectionDirectory
    private let table: RoutingTable
    private let clock: ClusterClock
    private let counters: StripedCounters<PeerCounter>
    private let shards: [Shard]
    let sender: InvalidationSender
    let acknowledgements: ReaderAcknowledgements
    package let offers: NearOffers
    let arrivals: InvalidationArrivals
    /// The slots of this peer that were repaired, and whose readers have not been sent invalidations yet.
    private let repairedSlots = Lock(SlotSet())
    /// The sharer mask of the readers that have ever subscribed as replicas. The directory does not list their keys.
    private let replicaReaders = Atomic<UInt64>(0)
    let bulkInvalidations: Lock<BulkInvalidationLog>
    /// For each owner, the sequence numbers that this peer has received as a reader.
    private let receivedSequences = Lock<[PeerID: InvalidationSequence]>([:])
    private let lastCrashAt = Atomic<MonotonicTime>(.distantPast)

    init(near: NearStore, cluster: Cluster, bytesMax: Int) {
        self.near = near
        connections = cluster.directory
        table = cluster.table
        clock = cluster.clock
        counters = cluster.counters
        sender = InvalidationSender(cluster: cluster)
        acknowledgements = ReaderAcknowledgements(cluster: cluster, sender: sender)
        offers = NearOffers(cluster: cluster, sender: sender)
        arrivals = InvalidationArrivals(clock: cluster.clock)
        bulkInvalidations = Lock(BulkInvalidationLog(position: cluster.clock.reading().rawValue))
        shards = (0..<Self.shardCount).map { _ in Shard(bytesMax: bytesMax / Self.shardCount) }
    }

    // MARK: As owner

    /// Registers a peer that is about to receive a key's value and may near-cache it. After this returns, the caller must read the
    /// value or recheck its stamp. Otherwise, the peer could miss the invalidation for a concurrent write.
    /// - Returns: The invalidation sequence number for the response.
    func registerReader(_ hash: UInt64, _ stamp: Stamp, with peer: PeerID, nearFor: TimeSpan) -> UInt64 {
        let now = ClusterClock.monotonicNow
        let reader = register(peer, at: now)
        let until = now + max(nearFor, Self.renewableFor)
        shard(hash).directory.withLock { sharers in
            guard let displaced = sharers.recordSharers(hash, clock: stamp.clock, with: reader.bit, until: until, now: now) else { return }
            counters.add(.sharersDisplaced)
            // The directory dropped another key to make room. That key's readers would miss future writes, so invalidate their entries now.
            invalidate(displaced)
        }
        return reader.number
    }

    private func register(_ peer: PeerID, at now: MonotonicTime, leaseEnd: MonotonicTime = .distantPast) -> InvalidationSender.Registration
    {
        sender.register(peer, at: now, leaseEnd: leaseEnd, position: bulkInvalidations.withLock { $0.position })
    }

    /// Registers a peer that is about to read its own copies, and returns its bit in the sharer masks.
    func registerReplica(_ peer: PeerID) -> UInt64 {
        let bit = register(peer, at: ClusterClock.monotonicNow).bit
        replicaReaders.bitwiseOr(bit, ordering: .releasing)
        return bit
    }

    /// Protects a key that is being read from being displaced in the sharer directory. Its readers do not register again.
    func keepTracking(_ hash: UInt64) {
        let until = ClusterClock.coarseNow + Self.renewableFor
        shard(hash).directory.withLock { $0.extend(hash, until: until) }
    }

    /// Sends invalidations to a key's readers. Call this when the key's value is replaced, or when a dropped value is loaded again.
    /// - Returns: The sharer mask of those readers.
    @discardableResult
    func changed(_ hash: UInt64, _ stamp: Stamp) -> UInt64 {
        shard(hash).directory.withLock { directory in
            let sharers = directory.sharersToInvalidate(hash, clock: stamp.clock, now: ClusterClock.coarseNow)
            if sharers != 0 {
                sender.send(.key(hash: hash, below: stamp), toSharers: sharers)
            }
            return sharers
        }
    }

    /// Invalidates near-cache entries after a slot was repaired, because its keys may have changed without individual invalidations.
    func repaired(_ slot: Slot) {
        near.markPossiblyStale([slot])
        // Repairs come in bursts after a partition, so the directory is searched only once for all repairs of a tick.
        if table.routing.placement.owner(of: slot) == table.routing.me {
            repairedSlots.withLock { $0.insert(slot) }
        }
    }

    private func invalidateRepairedSlots() {
        let slots = repairedSlots.withLock { exchange(&$0, with: SlotSet()) }
        let now = ClusterClock.coarseNow
        if slots.isEmpty {
            return
        }
        sender.send(.slots(slots), toSharers: replicaReaders.load(ordering: .acquiring))
        for shard in shards {
            shard.directory.withLock { directory in
                let entries = directory.removeEntries(in: slots, now: now)
                if entries.count > Self.repairedKeysPerShardMax {
                    invalidateAll()
                } else {
                    entries.forEach(invalidate)
                }
            }
        }
    }

    private func invalidate(_ entry: SharerDirectory.EvictedEntry) {
        let stamp = Stamp(clock: clock.nextReading(above: .zero), origin: .max)
        sender.send(.key(hash: entry.hash, below: stamp), toSharers: entry.sharers)
    }

    /// Invalidates the entries for slots that this peer has stopped serving, because another peer may now change their values.
    func stoppedServing(_ slots: [Slot]) {
        near.markPossiblyStale(slots)
        bulkInvalidations.withLock { $0.recordLoss(of: slots) }
        sender.send(.slots(SlotSet(slots)), toSharers: InvalidationSender.allSharers)
    }

    /// Invalidates slots at the readers that their previous owner could not reach. This peer's changes then wait for those readers too.
    /// - Parameter slots: The slots on which that owner has reported. This peer may only be their replica.
    func adopt(_ readers: [LaggingReader], of slots: SlotSet) {
        guard !readers.isEmpty else { return }
        let routing = table.routing
        let owned = SlotSet(slots.slots.filter { routing.placement.owner(of: $0) == routing.me })
        guard !owned.isEmpty else { return }
        let now = ClusterClock.monotonicNow
        for reader in readers where reader.id != routing.me {
            _ = register(reader.id, at: now - reader.confirmedAgo)
            sender.send(.slots(owned), to: reader.id)
        }
    }

    /// Invalidates one reader's entry for a key, unless the clock reading in the entry's stamp is later than `clock`.
    func invalidate(_ hash: UInt64, through clock: ClockReading, at peer: PeerID) {
        let stamp = Stamp(clock: clock, origin: .max)
        if peer == table.routing.me {
            near.invalidate(hash: hash, upTo: stamp)
        } else {
            sender.send(.key(hash: hash, below: stamp), to: peer)
        }
    }

    /// Returns the sequence number of the latest invalidation for a reader.
    func latestNumber(for peer: PeerID) -> UInt64 {
        register(peer, at: ClusterClock.monotonicNow).number
    }

    /// Returns what a reader needs in order to verify that it has missed no change.
    /// - Parameters:
    ///   - position: The position in the reader's ``NearRenewal``.
    ///   - leaseEnd: The latest time until which the reader may have a read lease.
    func confirmation(for peer: PeerID, after position: UInt64, leaseEnd: MonotonicTime = .distantPast) -> NearConfirmation {
        invalidateRepairedSlots()
        let now = ClusterClock.monotonicNow
        let readLease = min(max(.zero, leaseEnd - now), NearLease.readLeaseMax).roundedDownToMilliseconds
        let reader = register(peer, at: now, leaseEnd: now + readLease)
        var confirmation = bulkInvalidations.withLock { log in
            // A position beyond the end comes from an earlier process with this peer's ID.
            let validPosition = position > log.position ? 0 : position
            return log.confirmation(after: validPosition, firstPosition: reader.firstPosition, number: reader.number)
        }
        confirmation.readLease = readLease
        return confirmation
    }

    /// Invalidates all near-cache entries that other peers have received from this peer.
    package func invalidateAll() {
        sender.send(.everything, toSharers: InvalidationSender.allSharers)
    }

    private func shard(_ hash: UInt64) -> Shard {
        let upperHalf = Int(truncatingIfNeeded: hash >> 32)
        return shards[upperHalf & (Self.shardCount - 1)]
    }

    // MARK: As reader

    /// Returns whether a response may be near-cached. The owner must allow that, and the owner's earlier invalidations must have arrived.
    func mayCache(_ number: UInt64, from owner: PeerID) -> Bool {
        // The owner sends zero to forbid near-caching.
        guard number != 0 else { return false }
        return record(from: owner) { $0.recordResponse(number) }
    }

    /// Makes sure that no entry is in use that an owner has invalidated under this number or a lower one.
    func catchUp(through number: UInt64, of owner: PeerID) {
        record(from: owner) { $0.recordResponse(number) }
    }

    func received(_ invalidation: WireInvalidation, from owner: PeerID) {
        counters.add(.invalidationsReceived)
        switch invalidation.subject {
        case .everything:
            invalidateEntries(from: owner)
        case .slots(let slots):
            near.markPossiblyStale(slots.slots)
        case .key(let hash, let stamp):
            arrivals.record(hash)
            // Do not use a stamp that is too far in the future. The near cache would reject new entries until the clock reached that stamp.
            if clock.accepts(stamp) {
                let wasRead = near.invalidate(hash: hash, upTo: stamp)
                if wasRead {
                    offers.want(hash)
                }
            } else {
                invalidateEntries(from: owner)
            }
        }
        // Record the number last, because a renewal relies on all recorded invalidations having been applied.
        record(from: owner) { $0.recordInvalidation(invalidation.number) }
    }

    /// Records a number from an owner, and returns whether no invalidation is missing. A gap is handled under the lock, because another
    /// thread could otherwise acknowledge the number while the entries are still in use.
    @discardableResult
    private func record(from owner: PeerID, _ recordNumber: (inout InvalidationSequence) -> Bool) -> Bool {
        receivedSequences.withLock { sequences in
            let isComplete = recordNumber(&sequences[owner, default: InvalidationSequence()])
            if !isComplete {
                counters.add(.invalidationGaps)
                invalidateEntries(from: owner)
            }
            return isComplete
        }
    }

    /// Invalidates all local near-cache entries for the slots of an owner, because they may be stale.
    private func invalidateEntries(from owner: PeerID) {
        near.markPossiblyStale(table.routing.placement.slots(ownedBy: owner))
    }

    // MARK: Connections and members

    /// Records that a member has been declared dead because it refused connections. It may only be behind a firewall.
    func recordCrash() {
        lastCrashAt.store(ClusterClock.monotonicNow, ordering: .releasing)
    }

    /// Waits until a member that seemed to crash can no longer use its entries. No owner keeps track of such a reader.
    func outlastCrashedReaders(nearFor: TimeSpan) async throws {
        let end = lastCrashAt.load(ordering: .acquiring) + min(nearFor, InvalidationSender.departedReaderLifetime)
        let now = ClusterClock.monotonicNow
        if now < end {
            try await ClusterClock.sleep(for: (end - now).duration)
        }
    }

    /// Handles a broken connection, on which invalidations may have been lost in either direction.
    package func closed(to peer: PeerID) {
        sender.closed(to: peer)
        invalidateEntries(from: peer)
    }

    /// Sends the invalidations that are overdue, and forgets departed peers. Called every 100 ms.
    package func tick() {
        invalidateRepairedSlots()
        let view = table.routing.view
        func isGone(_ peer: PeerID) -> Bool {
            view?.member(peer)?.status.isPresent != true && connections.connection(to: peer) == nil
        }
        // If a dead member's packets are dropped, its connection stays open for many seconds.
        sender.tick { peer in isGone(peer) || view?.member(peer)?.status == .dead }
        receivedSequences.withLock { sequences in
            for owner in sequences.keys where isGone(owner) {
                sequences[owner] = nil
            }
        }
    }
}
