package import PeerCacheCore
package import PeerCacheStore

/// Performs the store operations behind slot reports, transfer batches, comparisons and repairs.
///
/// The ``ReplicaMachine`` decides what to request, and the driver sends the bytes. This type does everything in between. The driver
/// creates an instance for each message, from the peer's current state. It is a class, because several closures capture it.
package final class SlotExchange {
    /// The identity and replication options of one cache.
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
    private let otherStrictCaches: [CacheIndex]
    private var byIndex: [Cache?] = []
    private lazy var byName = Dictionary(caches.map { ($0.name, $0.index) }) { first, _ in first }  // Used only for lookups.
    private let now: Tick
    private let accepts: (Stamp) -> Bool

    /// - Parameters:
    ///   - otherStrictCaches: The store's strict caches that are not exchanged, and whose watermarks must stay unchanged.
    ///   - accepts: Returns false for a stamp that is too far in the future.
    package init(
        store: ByteStore,
        me: PeerID,
        placement: Placement,
        caches: [Cache],
        otherStrictCaches: [CacheIndex] = [],
        now: Tick,
        accepts: @escaping (Stamp) -> Bool
    ) {
        self.store = store
        self.placement = placement
        self.caches = caches
        self.otherStrictCaches = otherStrictCaches
        self.now = now
        self.accepts = accepts
        ownIndex = placement.index(of: me)
        for cache in caches.reversed() {
            while byIndex.count <= cache.index.value {
                byIndex.append(nil)
            }
            byIndex[Int(cache.index.value)] = cache
        }
    }

    private subscript(cache: CacheIndex) -> Cache? {
        cache.value < byIndex.count ? byIndex[Int(cache.value)] : nil
    }

    private func isReplica(_ member: Int?, _ cache: CacheIndex, _ slot: Slot) -> Bool {
        guard let copies = self[cache]?.copies else { return false }
        return placement.rank(of: member, in: slot) < copies
    }

    private func isStrict(_ cache: CacheIndex) -> Bool {
        self[cache]?.quorumSizes != nil || otherStrictCaches.contains(cache)
    }

    // MARK: Reports

    /// The stamp of each cache's latest `removeAll`. Report and seal responses include them, in case the requester missed a `removeAll`.
    package var clearedCaches: [(cache: [UInt8], stamp: Stamp)] {
        let watermarks = caches.map { (cache: $0.name, stamp: store.clearWatermark($0.index)) }
        return watermarks.filter { $0.stamp > .zero }
    }

    package func encode(_ report: SlotReport) -> [UInt8] {
        PayloadEncoder.reportResponse(report, clearWatermarks: clearedCaches)
    }

    /// - Parameter clear: A closure that is called for each cache that the other peer has cleared.
    package func readReport(_ bytes: UnsafeRawBufferPointer, clear: (UnsafeRawBufferPointer, Stamp) -> Void) -> ReplicaMachine.Response {
        guard let report = try? PayloadDecoder.reportResponse(bytes, clearWatermark: clear) else { return .none }
        guard accepts(Stamp(clock: report.latestClock, origin: 0)) else { return .none }
        return .reported(report)
    }

    // MARK: Transfer batches

    /// Builds a transfer batch. Returns `nil` if the store does not have the first slot.
    package func transferBatch(_ request: PullRequest, withExpired: Bool, since: ClockReading = .zero) -> [UInt8]? {
        let skipped = SkippedCaches(of: request) { byName[$0] }
        return store.transferBatch(request, now: now, withExpired: withExpired, since: since, skipped: skipped, isStrict: isStrict) {
            self[$0]?.name ?? []
        }
    }

    package func heldEntries(for request: PullRequest, modes: [Slot: BatchMode]) -> HeldEntries {
        let skipped = SkippedCaches(of: request) { byName[$0] }
        return HeldEntries(in: store, for: request, modes: modes, now: now, skipped: skipped, isStrict: isStrict)
    }

    /// Returns the caches whose entries this peer would discard from a primary-backup batch of these slots.
    package func skippedCaches(in slots: [Slot]) -> [PullRequest.SkippedCache] {
        let ranks = slots.map { placement.rank(of: ownIndex, in: $0) }
        var skipped: [PullRequest.SkippedCache] = []
        for cache in caches where skipped.count < PullRequest.skippedMax {
            let positions = Self.skippedPositions(of: cache, ranks: ranks)
            if positions != 0 {
                skipped.append(PullRequest.SkippedCache(name: cache.name, positions: positions))
            }
        }
        return skipped
    }

    private static func skippedPositions(of cache: Cache, ranks: [UInt8]) -> UInt64 {
        guard cache.quorumSizes == nil else { return .max }
        var positions: UInt64 = 0
        for (position, rank) in ranks.enumerated() where !Rank.isStored(copies: cache.copies, at: rank) {
            positions |= 1 << position
        }
        return positions
    }

    /// Whether this peer now needs entries that its request has skipped, because the placement or a cache's options have changed since.
    private func needsSkippedEntries(of request: PullRequest) -> Bool {
        let ranks = request.slots.map { placement.rank(of: ownIndex, in: $0) }
        return request.skipped.contains { skipped in
            guard let index = byName[skipped.name], let cache = self[index] else { return true }
            let neededPositions = ~Self.skippedPositions(of: cache, ranks: ranks)
            return skipped.positions & neededPositions != 0
        }
    }

    /// Applies a batch to the primary-backup caches. Returns `nil` if it is malformed or must be requested again.
    package func apply(
        _ batch: UnsafeRawBufferPointer,
        request: PullRequest,
        modes: [Slot: BatchMode],
        held: HeldEntries = HeldEntries(),
        unseenRemovals: [Slot: ClockReading] = [:]
    ) -> TransferBatchResult? {
        guard !needsSkippedEntries(of: request) else { return nil }
        var batchContext = context(for: .takeoverOrCopy)
        batchContext.unseenRemovals = unseenRemovals
        return try? store.apply(
            batch: batch,
            request: request,
            modes: modes,
            held: held,
            isReloadable: { self[$0]?.isReloadable ?? false },
            batchContext
        )
    }

    /// Applies a batch to the strict caches that have these quorum sizes. Returns `nil` if it is malformed.
    package func apply(_ batch: UnsafeRawBufferPointer, request: PullRequest, quorumSizes: QuorumSizes) -> TransferBatchResult? {
        try? store.merge(batch, request: request, isPossiblyStale: true, context(for: .voterMerge(quorumSizes)))
    }

    /// The reason why a batch is applied, which determines the caches that it affects.
    private enum Purpose: Equatable {
        /// The batch applies to the primary-backup caches.
        case takeoverOrCopy
        /// The batch applies to the strict caches with these quorum sizes.
        case voterMerge(QuorumSizes)
        /// The batch applies to every cache.
        case repair

        var quorumSizes: QuorumSizes? {
            guard case .voterMerge(let sizes) = self else { return nil }
            return sizes
        }
    }

    private func context(for purpose: Purpose) -> BatchContext {
        let sizes = purpose.quorumSizes
        var context = BatchContext(
            cache: { name in self.byName[Array(name)] },
            isReplica: { index, slot in
                let isAffected = purpose == .repair || self[index]?.quorumSizes == sizes
                return isAffected && self.isReplica(self.ownIndex, index, slot)
            },
            isSourceAuthoritative: { index, _ in
                guard let cache = self[index] else { return false }
                return cache.quorumSizes == sizes
            },
            hash: { index, key in self[index]?.secret.hash(key) ?? 0 },
            accepts: accepts,
            now: now,
            evictsUnknownCaches: sizes != nil
        )
        context.isCovered = { index, coverage in
            guard let cache = self[index] else { return false }
            return coverage.includesCache(copies: cache.copies, ackedBy: cache.ackedBy)
        }
        context.isStrict = isStrict
        return context
    }

    // MARK: Anti-entropy

    /// Summarizes the entries of the caches that both peers replicate.
    package func summaries(of buckets: [BucketIndex], for other: PeerID, isComparable: (Slot) -> Bool) -> [BucketSummary] {
        let otherIndex = placement.index(of: other)
        return buckets.compactMap { bucket in
            let slot = Slot(containing: bucket)
            guard isComparable(slot) else { return nil }
            return store.summary(of: bucket, now: now) { cache in
                isReplica(ownIndex, cache, slot) && isReplica(otherIndex, cache, slot)
            }
        }
    }

    /// Returns the buckets in which the other peer's summaries differ from this peer's.
    package func differences(from summaries: [BucketSummary], of other: PeerID, isComparable: (Slot) -> Bool) -> [BucketIndex] {
        let otherIndex = placement.index(of: other)
        return store.differences(from: summaries, now: now, isComplete: isComparable) { cache, slot in
            isReplica(ownIndex, cache, slot) && isReplica(otherIndex, cache, slot)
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
        return try? store.repair(bucket, with: batch, context(for: .repair)) { id, key, info, value in
            if isReplica(otherIndex, id.cache, id.slot) {
                send(id, key, info, value)
            }
        }
    }
}
