package import PeerCacheCore
package import PeerCacheStore

/// Performs the store operations behind slot reports, transfer batches, comparisons and repairs.
///
/// The ``ReplicaMachine`` decides what to request, and the driver sends the bytes. This type does everything in between, so that the
/// library and the simulator run the same code. The driver creates an instance for each message, from the peer's current state.
package struct SlotExchange {
    package struct Cache {
        package let index: CacheIndex
        let name: [UInt8]
        let copies: Int
        let ackedBy: Int
        /// The quorum sizes, or `nil` for a primary-backup cache.
        let quorumSizes: QuorumSizes?
        let isReloadable: Bool
        let secret: HashSecret

        package init(
            index: CacheIndex,
            name: [UInt8],
            copies: Int,
            ackedBy: Int = 1,
            quorumSizes: QuorumSizes? = nil,
            isReloadable: Bool,
            secret: HashSecret
        ) {
            self.index = index
            self.name = name
            self.copies = copies
            self.ackedBy = ackedBy
            self.quorumSizes = quorumSizes
            self.isReloadable = isReloadable
            self.secret = secret
        }
    }

    private let store: ByteStore
    private let placement: Placement
    private let ownIndex: Int?
    private let caches: [Cache]
    private let byIndex: [CacheIndex: Cache]
    private let byName: [[UInt8]: CacheIndex]  // Used only for lookups.
    private let now: Tick
    private let accepts: (Stamp) -> Bool

    /// - Parameter accepts: Returns false for a stamp that is too far in the future.
    package init(store: ByteStore, me: PeerID, placement: Placement, caches: [Cache], now: Tick, accepts: @escaping (Stamp) -> Bool) {
        self.store = store
        self.placement = placement
        self.caches = caches
        self.now = now
        self.accepts = accepts
        ownIndex = placement.index(of: me)
        byIndex = Dictionary(caches.map { ($0.index, $0) }) { first, _ in first }
        byName = Dictionary(caches.map { ($0.name, $0.index) }) { first, _ in first }
    }

    private func isReplica(_ member: Int?, _ cache: CacheIndex, _ slot: Slot) -> Bool {
        byIndex[cache].map { placement.rank(of: member, in: slot) < $0.copies } ?? false
    }

    // MARK: Reports

    /// The stamp of each cache's latest `removeAll`. Report and seal responses include them, in case the requester missed a `removeAll`.
    package var clearedCaches: [(cache: [UInt8], stamp: Stamp)] {
        caches.map { (cache: $0.name, stamp: store.clearWatermark($0.index)) }.filter { $0.stamp > .zero }
    }

    package func encode(_ report: SlotReport) -> [UInt8] {
        PayloadEncoder.reportResponse(report, clearWatermarks: clearedCaches)
    }

    /// - Parameter clear: A closure that is called for each cache that the other peer has cleared.
    package func readReport(_ bytes: UnsafeRawBufferPointer, clear: (UnsafeRawBufferPointer, Stamp) -> Void) -> ReplicaMachine.Response {
        guard let report = try? PayloadDecoder.reportResponse(bytes, clearWatermark: clear),
            accepts(Stamp(clock: report.latestClock, origin: 0))
        else { return .none }
        return .reported(report)
    }

    // MARK: Transfer batches

    /// Builds a transfer batch. Returns `nil` if the store does not have the first slot.
    package func transferBatch(_ request: PullRequest, withExpired: Bool, since: UInt64 = 0) -> [UInt8]? {
        store.transferBatch(request, now: now, withExpired: withExpired, since: since) { byIndex[$0]?.name ?? [] }
    }

    /// Applies a batch to the primary-backup caches. Returns `nil` if it is malformed.
    package func apply(_ batch: UnsafeRawBufferPointer, request: PullRequest, modes: [Slot: BatchMode]) -> TransferBatchResult? {
        try? store.apply(batch: batch, request: request, modes: modes, isReloadable: { byIndex[$0]?.isReloadable ?? false }, context(nil))
    }

    /// Applies a batch to the strict caches that have these quorum sizes. Returns `nil` if the batch is malformed.
    package func apply(_ batch: UnsafeRawBufferPointer, request: PullRequest, quorumSizes: QuorumSizes) -> TransferBatchResult? {
        try? store.merge(batch, request: request, isPossiblyStale: true, context(quorumSizes))
    }

    /// - Parameter isRepair: Whether to accept the entries of every cache, whatever its quorum sizes.
    private func context(_ sizes: QuorumSizes?, isRepair: Bool = false) -> BatchContext {
        var context = BatchContext(
            cache: { byName[Array($0)] },
            isReplica: { cache, slot in (isRepair || byIndex[cache]?.quorumSizes == sizes) && isReplica(ownIndex, cache, slot) },
            isSourceAuthoritative: { cache, _ in byIndex[cache].map { $0.quorumSizes == sizes } ?? false },
            hash: { cache, key in byIndex[cache]?.secret.hash(key) ?? 0 },
            accepts: accepts,
            now: now,
            evictsUnknownCaches: sizes != nil
        )
        context.isCovered = { index, coverage in
            guard let cache = byIndex[index] else { return false }
            return coverage.includesCache(copies: cache.copies, ackedBy: cache.ackedBy)
        }
        return context
    }

    // MARK: Anti-entropy

    /// Summarizes the entries of the caches that both peers replicate.
    package func summaries(of buckets: [BucketIndex], for other: PeerID, isComparable: (Slot) -> Bool) -> [BucketSummary] {
        let otherIndex = placement.index(of: other)
        return buckets.compactMap { bucket in
            let slot = Slot(containing: bucket)
            guard isComparable(slot) else { return nil }
            return store.summary(of: bucket, now: now) { isReplica(ownIndex, $0, slot) && isReplica(otherIndex, $0, slot) }
        }
    }

    package func differences(from summaries: [BucketSummary], of other: PeerID, isComparable: (Slot) -> Bool) -> [BucketIndex] {
        let otherIndex = placement.index(of: other)
        return store.differences(from: summaries, now: now, isComplete: isComparable) {
            isReplica(ownIndex, $0, $1) && isReplica(otherIndex, $0, $1)
        }
    }

    /// Merges the newer entries from another peer's batch into one bucket. Returns `nil` if the batch is malformed.
    /// - Parameter send: Called with each entry that the other peer is missing. The store is locked during the call.
    package func repair(
        _ bucket: BucketIndex,
        with batch: UnsafeRawBufferPointer,
        of other: PeerID,
        send: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer) -> Void
    ) -> TransferBatchResult? {
        let otherIndex = placement.index(of: other)
        return try? store.repair(bucket, with: batch, context(nil, isRepair: true)) { id, key, info, value in
            if isReplica(otherIndex, id.cache, id.slot) {
                send(id, key, info, value)
            }
        }
    }
}

extension PullRequest {
    /// Requests a single bucket, for a repair.
    package init(only bucket: BucketIndex) {
        self.init(slots: [Slot(containing: bucket)], bucket: bucket.index % BucketIndex.perSlot, isBucketOnly: true)
    }
}
