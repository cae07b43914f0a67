/// Numbers and sends an owner's invalidations, and keeps a ``ReaderLedger`` for each peer that has received its values.
///
/// ``NearCoherence`` decides who needs an invalidation, and ``ReaderAcknowledgements`` waits for those that are not acknowledged yet.
final class InvalidationSender: Sendable {
    /// The sharer mask that includes every reader.
    static let allSharers = UInt64.max
    /// How long after its last confirmation a departed reader is taken into account. This outlasts a read lease and the default `nearFor`.
    /// A longer `nearFor` would hold up confirmed invalidations for too long after every crash.
    static let departedReaderLifetime = TimeSpan.seconds(1)

    /// What a response to a reader needs.
    struct Registration {
        /// The bit that represents the reader in the sharer directory. If there are more than 64 readers, some readers share a bit and
        /// receive each other's invalidations.
        let bit: UInt64
        /// The sequence number of the latest invalidation for the reader.
        let number: UInt64
        /// The position of the ``BulkInvalidationLog`` before the reader received its first value.
        let firstPosition: UInt64
    }

    /// An invalidation that a reader has not acknowledged.
    struct Unacknowledged: Sendable {
        let reader: PeerID
        let notice: ReaderLedger.Notice
    }

    private struct Reader {
        let bit: UInt64
        let firstPosition: UInt64
        var ledger: ReaderLedger
        /// Whether an invalidation was lost. If so, the reader must be told to drop all entries from this owner.
        var hasMissedInvalidation = false
        /// When the reader last failed to acknowledge in time.
        var wasLateAt = MonotonicTime.distantPast
        var renewalDelay = RenewalDelay()
    }

    private struct State {
        var readers = SortedMap<PeerID, Reader>()
        /// The number of readers that were ever added. It selects the next reader's bit.
        var addedCount: UInt64 = 0

        var hasUnacknowledged: Bool {
            readers.values.contains { $0.ledger.unacknowledged(.all) != nil }
        }
    }

    private let cluster: Cluster
    /// Never take a connection's lock while holding this one.
    private let state = Lock(State())
    /// A copy of ``State/hasUnacknowledged``, so that writes take no lock while there are no readers. It changes only under the lock.
    private let hasUnacknowledged = Atomic(false)

    init(cluster: Cluster) {
        self.cluster = cluster
    }

    // MARK: Readers

    /// Records that a peer is about to receive a value or a confirmation.
    /// - Parameters:
    ///   - leaseEnd: The end of the read lease that the response grants.
    ///   - position: The current position of the ``BulkInvalidationLog``. It is evaluated only for a new reader.
    func register(
        _ peer: PeerID,
        at now: MonotonicTime,
        leaseEnd: MonotonicTime = .distantPast,
        position: @autoclosure () -> UInt64
    ) -> Registration {
        state.withLock { state in
            var reader = state.readers[peer] ?? makeReader(&state, position: position())
            reader.ledger.confirm(at: now, leaseEnd: leaseEnd)
            state.readers[peer] = reader
            return Registration(bit: reader.bit, number: reader.ledger.number, firstPosition: reader.firstPosition)
        }
    }

    private func makeReader(_ state: inout State, position: UInt64) -> Reader {
        state.addedCount &+= 1
        let bitIndex = state.addedCount % UInt64(UInt64.bitWidth)
        return Reader(bit: 1 << bitIndex, firstPosition: position, ledger: ReaderLedger(number: cluster.clock.reading().rawValue))
    }

    /// Returns how much later than usual a reader's request for a read lease has arrived.
    func measureDelay(of renewal: NearRenewal, from peer: PeerID, at now: MonotonicTime) -> TimeSpan {
        let delay = state.withLock { state in
            state.readers.change(peer) { $0.renewalDelay.measure(sentAt: renewal.sentAt, now: now) }
        }
        return delay ?? .zero
    }

    /// Returns whether a peer is a reader. A reader that has been forgotten detects a gap if it returns.
    func isReader(_ peer: PeerID) -> Bool {
        state.withLock { $0.readers.contains(peer) }
    }

    /// Returns the readers that have received a value or a confirmation since the given time.
    func readers(confirmedAfter time: MonotonicTime) -> [PeerID] {
        state.withLock { state in
            state.readers.compactMap { peer, reader in reader.ledger.exposure.confirmedAt > time ? peer : nil }
        }
    }

    /// Returns the readers that a sharer mask stands for.
    func readers(among sharers: UInt64) -> [PeerID] {
        state.withLock { state in
            state.readers.compactMap { peer, reader in (reader.bit & sharers) != 0 ? peer : nil }
        }
    }

    // MARK: Sending

    func send(_ subject: WireInvalidation.Subject, toSharers sharers: UInt64) {
        for peer in readers(among: sharers) {
            send(subject, to: peer)
        }
    }

    /// - Returns: Whether the connection has accepted the invalidation.
    @discardableResult
    func send(_ subject: WireInvalidation.Subject, to peer: PeerID) -> Bool {
        // The number is assigned under the connection's lock, so that invalidations are numbered in the order in which they are sent.
        let isSent = cluster.directory.connection(to: peer)?.post { _, frames in
            if let number = record(subject, for: peer) {
                frames.append(WireInvalidation(subject, number: number))
            }
        }
        if isSent == true {
            cluster.counters.add(.invalidationsSent)
            return true
        }
        // The reader detects the gap in the next message.
        _ = record(subject, for: peer)
        setHasMissedInvalidation(true, of: peer)
        return false
    }

    /// Returns the invalidation's number, or `nil` if the peer is not a reader.
    private func record(_ subject: WireInvalidation.Subject, for peer: PeerID) -> UInt64? {
        state.withLock { state in
            state.readers.change(peer) { reader in
                hasUnacknowledged.store(true, ordering: .releasing)
                return reader.ledger.record(subject)
            }
        }
    }

    private func setHasMissedInvalidation(_ hasMissed: Bool, of peer: PeerID) {
        state.withLock { state -> Void in
            state.readers.change(peer) { $0.hasMissedInvalidation = hasMissed }
        }
    }

    /// Handles a broken connection, on which invalidations may have been lost.
    func closed(to peer: PeerID) {
        state.withLock { state -> Void in
            state.readers.change(peer) { reader in
                reader.ledger.skip()
                reader.hasMissedInvalidation = true
            }
        }
    }

    // MARK: Acknowledgements

    var mayHaveUnacknowledged: Bool { hasUnacknowledged.load(ordering: .acquiring) }

    /// Returns each reader's latest invalidation within a scope, unless the reader has acknowledged it.
    func unacknowledged(_ scope: ReaderLedger.Scope) -> [Unacknowledged] {
        guard mayHaveUnacknowledged else { return [] }
        return state.withLock { state in
            state.readers.compactMap { peer, reader in
                reader.ledger.unacknowledged(scope).map { Unacknowledged(reader: peer, notice: $0) }
            }
        }
    }

    /// Returns whether a reader has neither acknowledged a key's invalidation nor lost the read lease that preceded it.
    func mayUseOldValue(of hash: UInt64, underLeaseOf reader: PeerID) -> Bool {
        guard let notice = state.withLock({ $0.readers[reader]?.ledger.unacknowledged(.key(hash)) }) else { return false }
        return ClusterClock.monotonicNow < notice.exposure.leaseEnd
    }

    func isAcknowledged(_ invalidation: Unacknowledged) -> Bool {
        state.withLock { $0.readers[invalidation.reader]?.ledger.isAcknowledged(invalidation.notice) ?? false }
    }

    func recordAcknowledgement(through number: UInt64, by peer: PeerID) {
        state.withLock { state in
            state.readers.change(peer) { $0.ledger.acknowledge(through: number) }
            hasUnacknowledged.store(state.hasUnacknowledged, ordering: .releasing)
        }
    }

    func recordLateAcknowledgement(by peer: PeerID) {
        let now = ClusterClock.monotonicNow
        state.withLock { state -> Void in
            state.readers.change(peer) { $0.wasLateAt = now }
        }
    }

    /// Returns whether a reader has been late so recently that it must get no read lease. On a link with varying delays, its health
    /// recovers with each quick response, so it would delay changes again and again.
    func isOnProbation(_ peer: PeerID) -> Bool {
        let wasLateAt = state.withLock { $0.readers[peer]?.wasLateAt } ?? .distantPast
        return ClusterClock.monotonicNow < wasLateAt + Sickness.recoveryTime
    }

    // MARK: Periodic work

    /// Forgets departed readers, and tells each connected one that has missed an invalidation to drop all entries from this peer.
    func tick(isGone: (PeerID) -> Bool) {
        for peer in state.withLock({ $0.readers.keys }) where isGone(peer) {
            forgetIfUnconfirmed(peer)
        }
        let lagging = state.withLock { state in
            state.readers.compactMap { peer, reader in reader.hasMissedInvalidation ? peer : nil }
        }
        for peer in lagging where cluster.directory.connection(to: peer) != nil {
            setHasMissedInvalidation(false, of: peer)
            send(.everything, to: peer)
        }
    }

    /// Forgets a departed reader, unless it was confirmed so recently that it may still be using its entries.
    private func forgetIfUnconfirmed(_ peer: PeerID) {
        let now = ClusterClock.monotonicNow
        func isUnconfirmed(_ state: State) -> Bool {
            guard let reader = state.readers[peer] else { return false }
            return now - reader.ledger.exposure.confirmedAt > Self.departedReaderLifetime
        }
        guard state.withLock({ isUnconfirmed($0) }) else { return }

        // A reader that was wrongly declared dead may return on the same connection, and would not notice that it was forgotten.
        if cluster.directory.connection(to: peer) != nil {
            let isSent = send(.everything, to: peer)
            guard isSent else { return }
        }
        state.withLock { state in
            guard isUnconfirmed(state) else { return }
            state.readers[peer] = nil
            hasUnacknowledged.store(state.hasUnacknowledged, ordering: .releasing)
        }
    }
}
