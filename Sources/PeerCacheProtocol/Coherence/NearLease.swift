package import PeerCacheCore

/// A reader's right to keep using its near-cache entries from one owner (`protocol.md, "Near cache"`).
///
/// While the entries are in use, the reader regularly sends the owner a ``NearRenewal``. The response shows that the reader knew of every
/// change when it sent the request, so its remaining entries were current at that time. They may then be used until `nearFor` after that
/// time. Counting from the request keeps this true however long the response is delayed.
///
/// Entries that must never be stale need a *read lease* instead. The owner grants it with a confirmation, and promises to acknowledge no
/// change until this reader has dropped the old value or the lease has ended.
///
/// This is a pure state machine.
package struct NearLease: Sendable {
    /// Each reported read pays for this much time of renewals, so that rare reads cannot cause many more messages than they save.
    private static let creditPerRead = TimeSpan.seconds(1)
    /// Renewals stop at most this long after the last read.
    package static let creditMax = TimeSpan.seconds(10)
    /// A renewal is full once its keys take 64 KiB.
    private static let keyBytesMax = 64 << 10
    /// The longest read lease, and so the longest time for which a sick reader delays a change.
    package static let readLeaseMax = TimeSpan.milliseconds(400)
    /// The reader stops this much earlier than the owner expects, in case its clock runs slower.
    private static let clockDriftMax = TimeSpan.milliseconds(10)
    /// A read lease is renewed at every tick, even at one that comes slightly early.
    private static let readLeaseInterval = TimeSpan.milliseconds(50)

    /// The time at which the latest confirmed renewal was sent, or `nil` if none has been confirmed.
    package private(set) var confirmedAt: MonotonicTime?
    /// The time at which the read lease ends.
    package private(set) var readLeaseEnd = MonotonicTime.distantPast
    /// The permits to read this peer's own copies of the owner's values.
    package private(set) var permits = ReplicaPermits()
    /// The time until which renewals ask for a read lease.
    private var readLeaseWantedUntil = MonotonicTime.zero
    /// The position in the owner's ``BulkInvalidationLog`` up to which this reader has applied the events.
    private var position: UInt64 = 0
    /// The time at which renewals stop, unless there are more reads.
    private var activeUntil = MonotonicTime.zero
    /// The time at which the latest renewal was sent.
    private var sentAt: MonotonicTime?
    private var isRenewalInFlight = false
    /// Whether ``sentAt`` can be trusted as the start of a read lease.
    private var acceptsReadLease = false

    // The reads to report in the next renewal.
    private var reads: [NearRenewal.Reads] = []
    private var readCount = 0
    private var keyBytes = 0
    /// The key hashes of the copies among them. Used only for lookups.
    private var copyHashes: Set<UInt64> = []

    package init() {}

    private var isFull: Bool { readCount >= NearRenewal.readsMax || keyBytes >= Self.keyBytesMax }

    /// Returns whether recent reads still call for renewals.
    package func isActive(at now: MonotonicTime) -> Bool {
        now < activeUntil
    }

    /// Records a read for the next renewal. If that renewal is full, the read is not reported. A hot key is read again soon anyway.
    /// - Parameter clock: The clock reading in the stamp of the near-cache entry.
    package mutating func recordRead(of key: UnsafeRawBufferPointer, in cache: [UInt8], clock: ClockReading, now: MonotonicTime) {
        addCredit(now: now)
        guard !isFull else { return }

        let index = reads.firstIndex { $0.cache == cache } ?? reads.count
        if index == reads.count {
            reads.append(NearRenewal.Reads(cache: cache))
        }
        WireKeys.append(key, to: &reads[index].keys)
        reads[index].clocks.append(clock)
        readCount += 1
        keyBytes += key.count
    }

    /// Records a read of this peer's own copy. Each key is reported once per renewal, because a hot one would otherwise fill it.
    package mutating func recordCopyRead(
        of key: UnsafeRawBufferPointer,
        hash: UInt64,
        _ interest: ReplicaInterest,
        clock: ClockReading,
        now: MonotonicTime
    ) {
        if !isFull, copyHashes.insert(hash).inserted {
            recordRead(of: key, in: interest.cache, clock: clock, now: now)
        } else {
            addCredit(now: now)
        }
        wantPermit(for: interest)
    }

    /// Pays for more renewals.
    package mutating func addCredit(now: MonotonicTime) {
        let extended = max(activeUntil, now) + Self.creditPerRead
        activeUntil = min(extended, now + Self.creditMax)
    }

    /// Makes the renewals that the reads so far have paid for ask for a permit.
    package mutating func wantPermit(for interest: ReplicaInterest) {
        permits.want(interest, until: activeUntil)
        if interest.needsReadLease {
            wantReadLease()
        }
    }

    /// Makes the renewals that the reads so far have paid for ask for a read lease.
    package mutating func wantReadLease() {
        readLeaseWantedUntil = activeUntil
    }

    /// Ends the read lease, and ignores the renewal in flight. Call this if the clock has stood still.
    package mutating func endReadLease() {
        readLeaseEnd = .distantPast
        acceptsReadLease = false
        permits.revokeAll()
    }

    /// Returns a request if one is due. The caller must send it, and report the result with ``finish(_:)``.
    /// - Parameters:
    ///   - interval: The time between two renewals.
    ///   - placement: The digest of the reader's placement.
    ///   - checkpoint: Returns a new checkpoint.
    package mutating func beginRenewal(
        now: MonotonicTime,
        interval: TimeSpan,
        placement: UInt64,
        checkpoint: () -> Checkpoint
    ) -> NearRenewal? {
        guard !isRenewalInFlight, isActive(at: now) else { return nil }
        let wantsReadLease = now < readLeaseWantedUntil
        let interval = wantsReadLease ? min(interval, Self.readLeaseInterval) : interval
        let isUrgent = isFull || permits.hasNewInterest
        if !isUrgent, let sentAt, now < sentAt + interval {
            return nil
        }

        var renewal = NearRenewal(position: position, reads: reads)
        renewal.wantsReadLease = wantsReadLease
        if wantsReadLease {
            renewal.sentAt = now.roundedDownToMilliseconds
        }
        permits.request(in: &renewal, now: now, placement: placement, checkpoint: checkpoint)
        isRenewalInFlight = true
        acceptsReadLease = wantsReadLease
        sentAt = now
        reads = []
        readCount = 0
        keyBytes = 0
        copyHashes.removeAll(keepingCapacity: true)
        return renewal
    }

    package enum Outcome: Sendable {
        /// The owner has confirmed the renewal, and the reader has applied the ``NearConfirmation`` with this position.
        case confirmed(position: UInt64, readLease: TimeSpan = .zero, checkpoints: [Checkpoint] = [])
        case failed
    }

    package mutating func finish(_ outcome: Outcome) {
        guard isRenewalInFlight, let sentAt else { return }
        isRenewalInFlight = false
        switch outcome {
        case .confirmed(let position, let readLease, let checkpoints):
            confirmedAt = sentAt
            let grantedEnd = acceptsReadLease ? sentAt + min(readLease, Self.readLeaseMax) - Self.clockDriftMax : .distantPast
            readLeaseEnd = max(readLeaseEnd, grantedEnd)
            permits.confirm(checkpoints, sentAt: sentAt, readLeaseEnd: grantedEnd)
            self.position = position
        case .failed:
            break
        }
    }
}
