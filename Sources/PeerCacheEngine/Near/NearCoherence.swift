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
    /// The longest time that a response is expected to take to reach a reader. The owner tracks a reader for this much longer than an entry
    /// can last, because older versions start an entry's lifetime only when the response arrives.
    private static let transitTime = TimeSpan.seconds(10)
    /// If repairs affect more shared keys than this, the readers drop all entries from this peer instead of those keys.
    private static let repairedKeysMax = 1024

    /// The sharer mask that includes every reader.
    private static let allSharers = UInt64.max

    /// The state that an owner keeps for each reading peer.
    private final class ReaderState: Sendable {
        let peer: PeerID
        /// The bit that represents this reader in the sharer directory. If there are more than 64 readers, some readers share a bit and
        /// receive each other's invalidations.
        let bit: UInt64
        /// The sequence number of the latest invalidation for this reader.
        let number: Atomic<UInt64>
        /// The position of the ``BulkInvalidationLog`` before the reader received its first value.
        let firstPosition: UInt64
        /// Whether an invalidation was lost. If so, the reader must be told to drop all entries from this owner.
        let hasMissedInvalidation = Atomic(false)

        init(_ peer: PeerID, bit: UInt64, number: UInt64, firstPosition: UInt64) {
            self.peer = peer
            self.bit = bit
            self.firstPosition = firstPosition
            self.number = Atomic(number)
        }

        func nextNumber() -> UInt64 {
            number.wrappingAdd(1, ordering: .relaxed).newValue
        }

        /// Skips a sequence number, so that the reader detects a gap in the next message.
        func skip() {
            _ = nextNumber()
            hasMissedInvalidation.store(true, ordering: .relaxed)
        }
    }

    private final class Shard: Sendable {
        let directory: Lock<SharerDirectory>

        init(bytesMax: Int) {
            directory = Lock(SharerDirectory(bytesMax: bytesMax))
        }
    }

    private struct Readers {
        var byPeer: [PeerID: ReaderState] = [:]
        /// The number of readers that were ever added. It selects the next reader's bit.
        var addedCount: UInt64 = 0
    }

    package let near: NearStore
    private let connections: ConnectionDirectory
    private let table: RoutingTable
    private let clock: ClusterClock
    private let counters: StripedCounters<PeerCounter>
    private let shards: [Shard]
    private let readers = Lock(Readers())
    /// The slots of this peer that were repaired, and whose readers have not been sent invalidations yet.
    private let repairedSlots = Lock(SlotSet())
    let bulkInvalidations: Lock<BulkInvalidationLog>
    /// For each owner, the sequence numbers that this peer has received as a reader.
    private let receivedSequences = Lock<[PeerID: InvalidationSequence]>([:])

    init(near: NearStore, cluster: Cluster, bytesMax: Int) {
        self.near = near
        connections = cluster.directory
        table = cluster.table
        clock = cluster.clock
        counters = cluster.counters
        bulkInvalidations = Lock(BulkInvalidationLog(position: cluster.clock.reading().rawValue))
        shards = (0..<Self.shardCount).map { _ in Shard(bytesMax: bytesMax / Self.shardCount) }
    }

    // MARK: As owner

    /// Registers a peer that is about to receive a key's value and may near-cache it. After this returns, the caller must read the
    /// value or recheck its stamp. Otherwise, the peer could miss the invalidation for a concurrent write.
    /// - Returns: The invalidation sequence number for the response.
    func registerReader(_ hash: UInt64, _ stamp: Stamp, with peer: PeerID, nearFor: TimeSpan) -> UInt64 {
        let reader = readerState(of: peer)
        let now = ClusterClock.coarseNow
        let until = now + max(nearFor, Self.renewableFor) + Self.transitTime
        let displaced = shard(hash).directory.withLock { sharers in
            sharers.recordSharers(hash, clock: stamp.clock, with: reader.bit, until: until, now: now)
        }
        if let displaced {
            counters.add(.sharersDisplaced)
            // The directory dropped another key to make room. That key's readers would miss future writes, so invalidate their entries now.
            invalidate(displaced)
        }
        return reader.number.load(ordering: .relaxed)
    }

    /// Protects a key that is being read from being displaced in the sharer directory. Its readers do not register again.
    func keepTracking(_ hash: UInt64) {
        let until = ClusterClock.coarseNow + Self.renewableFor + Self.transitTime
        shard(hash).directory.withLock { $0.extend(hash, until: until) }
    }

    /// Sends invalidations to a key's readers. Call this when the key's value is replaced, or when a dropped value is loaded again.
    func changed(_ hash: UInt64, _ stamp: Stamp) {
        let sharers = shard(hash).directory.withLock {
            $0.sharersToInvalidate(hash, clock: stamp.clock, now: ClusterClock.coarseNow)
        }
        if sharers != 0 {
            sendInvalidation(sharers, .key(hash: hash, below: stamp))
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
        let entries = shards.flatMap { shard in
            shard.directory.withLock { $0.removeEntries(in: slots, now: now) }
        }
        if entries.count > Self.repairedKeysMax {
            invalidateAll()
        } else {
            entries.forEach(invalidate)
        }
    }

    private func invalidate(_ entry: SharerDirectory.EvictedEntry) {
        let stamp = Stamp(clock: clock.nextReading(above: .zero), origin: .max)
        sendInvalidation(entry.sharers, .key(hash: entry.hash, below: stamp))
    }

    /// Invalidates the entries for slots that this peer has stopped serving, because another peer may now change their values.
    func stoppedServing(_ slots: [Slot]) {
        near.markPossiblyStale(slots)
        bulkInvalidations.withLock { $0.recordLoss(of: slots) }
    }

    /// Invalidates one reader's entry for a key, unless the clock reading in the entry's stamp is later than `clock`.
    func invalidate(_ hash: UInt64, through clock: ClockReading, at peer: PeerID) {
        let stamp = Stamp(clock: clock, origin: .max)
        if peer == table.routing.me {
            near.invalidate(hash: hash, upTo: stamp)
        } else {
            send(readerState(of: peer), .key(hash: hash, below: stamp))
        }
    }

    /// Returns the sequence number of the latest invalidation for a reader.
    func latestNumber(for peer: PeerID) -> UInt64 {
        readerState(of: peer).number.load(ordering: .relaxed)
    }

    /// Returns what a reader needs in order to verify that it has missed no change.
    /// - Parameter position: The position in the reader's ``NearRenewal``.
    func confirmation(for peer: PeerID, after position: UInt64) -> NearConfirmation {
        invalidateRepairedSlots()
        let reader = readerState(of: peer)
        let number = reader.number.load(ordering: .relaxed)
        return bulkInvalidations.withLock { log in
            // A position beyond the end comes from an earlier process with this peer's ID.
            let validPosition = position > log.position ? 0 : position
            return log.confirmation(after: max(validPosition, reader.firstPosition), number: number)
        }
    }

    /// Invalidates all near-cache entries that other peers have received from this peer.
    package func invalidateAll() {
        for shard in shards {
            shard.directory.withLock { $0.removeAll() }
        }
        sendInvalidation(Self.allSharers, .everything)
    }

    private func sendInvalidation(_ sharers: UInt64, _ subject: WireInvalidation.Subject) {
        let recipients = readers.withLock { readers in
            readers.byPeer.values.filter { ($0.bit & sharers) != 0 }
        }
        for reader in recipients {
            send(reader, subject)
        }
    }

    private func send(_ reader: ReaderState, _ subject: WireInvalidation.Subject) {
        // The number is assigned under the connection's lock, so that invalidations are numbered in the order in which they are sent.
        let isSent = connections.connection(to: reader.peer)?.post { _, frames in
            frames.append(WireInvalidation(subject, number: reader.nextNumber()))
        }
        if isSent == true {
            counters.add(.invalidationsSent)
        } else {
            reader.skip()
        }
    }

    private func readerState(of peer: PeerID) -> ReaderState {
        readers.withLock { readers in
            if let reader = readers.byPeer[peer] {
                return reader
            }
            readers.addedCount &+= 1
            let bitIndex = readers.addedCount % UInt64(UInt64.bitWidth)
            // Start numbering at the current clock reading. The numbers then exceed those of any earlier `ReaderState` for this peer.
            let reader = ReaderState(
                peer,
                bit: 1 << bitIndex,
                number: clock.reading().rawValue,
                firstPosition: bulkInvalidations.withLock { $0.position }
            )
            readers.byPeer[peer] = reader
            return reader
        }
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
        let isComplete = receivedSequences.withLock { $0[owner, default: InvalidationSequence()].recordResponse(number) }
        if !isComplete {
            foundGap(of: owner)
        }
        return isComplete
    }

    func received(_ invalidation: WireInvalidation, from owner: PeerID) {
        counters.add(.invalidationsReceived)
        switch invalidation.subject {
        case .everything:
            invalidateEntries(from: owner)
        case .key(let hash, let stamp):
            // Do not use a stamp that is too far in the future. The near cache would reject new entries until the clock reached that stamp.
            if clock.accepts(stamp) {
                near.invalidate(hash: hash, upTo: stamp)
            } else {
                invalidateEntries(from: owner)
            }
        }
        // Record the number last, because a renewal relies on all recorded invalidations having been applied.
        let isComplete = receivedSequences.withLock { $0[owner, default: InvalidationSequence()].recordInvalidation(invalidation.number) }
        if !isComplete {
            foundGap(of: owner)
        }
    }

    private func foundGap(of owner: PeerID) {
        counters.add(.invalidationGaps)
        invalidateEntries(from: owner)
    }

    /// Invalidates all local near-cache entries for the slots of an owner, because they may be stale.
    private func invalidateEntries(from owner: PeerID) {
        near.markPossiblyStale(table.routing.placement.slots(ownedBy: owner))
    }

    // MARK: Connections and members

    /// Handles a broken connection, on which invalidations may have been lost in either direction.
    package func closed(to peer: PeerID) {
        if let reader = readers.withLock({ $0.byPeer[peer] }) {
            reader.skip()
        }
        invalidateEntries(from: peer)
    }

    /// Tells each connected reader that has missed an invalidation to drop all entries from this peer. Called every 100 ms.
    package func tick() {
        invalidateRepairedSlots()
        let view = table.routing.view
        func isGone(_ peer: PeerID) -> Bool {
            view?.member(peer)?.status.isPresent != true && connections.connection(to: peer) == nil
        }
        let lagging = readers.withLock { readers in
            let lagging = readers.byPeer.values.filter { reader in
                reader.hasMissedInvalidation.load(ordering: .relaxed) && connections.connection(to: reader.peer) != nil
            }
            for peer in readers.byPeer.keys where isGone(peer) {
                readers.byPeer[peer] = nil
            }
            return lagging
        }
        for reader in lagging {
            reader.hasMissedInvalidation.store(false, ordering: .relaxed)
            send(reader, .everything)
        }
        receivedSequences.withLock { sequences in
            for owner in sequences.keys where isGone(owner) {
                sequences[owner] = nil
            }
        }
    }
}
