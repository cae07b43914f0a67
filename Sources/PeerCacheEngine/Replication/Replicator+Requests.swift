/// Sends the requests of the ``ReplicaMachine`` to other peers, and applies their responses.
extension Replicator {
    package static let requestTimeout = RequestTimeout(.seconds(2))
    /// The timeout for slot reports, transfer batches and seals. It is long, because takeovers and voters cannot proceed without these
    /// requests. With a short timeout, an overloaded member would spend all its time on requests that have already timed out.
    package static let transferTimeout = RequestTimeout(.seconds(10))
    /// The maximum number of attempts to fetch a value that is too large for a transfer batch.
    private static let fetchesMax = 5
    private static let fetchRetryDelay = Duration.milliseconds(50)

    package func send(_ request: ReplicaMachine.Request, of other: PeerID, call: ReplicaMachine.CallID) async -> ReplicaMachine.Response {
        switch request {
        case .report(let slots, let placement):
            await requestReport(PayloadEncoder.reportRequest(slots), placement, other)
        case .missed(let slots, let placement):
            await requestReport(PayloadEncoder.reportRequest(slots, isMissed: true), placement, other)
        case .pull(let request, let since, let placement):
            await pull(request, since: since, placement: placement, other, call: call)
        case .compare(let buckets):
            await compare(buckets, other)
        case .repair(let bucket):
            await repair(bucket, other)
        }
    }

    private func requestReport(_ encodedRequest: [UInt8], _ placement: UInt64, _ other: PeerID) async -> ReplicaMachine.Response {
        let message = Message(.slotReport(placement: placement), body: encodedRequest)
        let response = await cluster.call(other, message, timeout: Self.transferTimeout)
        switch response {
        case .body(let report):
            return report.withUnsafeReadableBytes { slotExchange.readReport($0, clear: clear) }
        case .notOwner:
            return .placementMismatch
        default:
            return .none
        }
    }

    /// Applies a `removeAll` that another peer has reported, in case this peer missed it.
    package func clear(_ cacheName: UnsafeRawBufferPointer, upTo watermark: Stamp) {
        if cluster.clock.accepts(watermark), let cache = caches[cacheName] {
            cache.bulkRemover.clearLocally(upTo: watermark)
        }
    }

    package var slotExchange: SlotExchange {
        let exchangedCaches = caches.all.map { cache in
            SlotExchange.Cache(
                index: cache.index,
                name: cache.descriptor.nameBytes,
                copies: cache.descriptor.options.copies,
                ackedBy: caches.lowestAckedBy(of: cache),
                quorumSizes: cache.descriptor.quorumSizes,
                isReloadable: cache.sourceLoader.isReloadable,
                secret: cache.descriptor.secret
            )
        }
        let routing = cluster.routing
        let now = cluster.clock.tick()
        return SlotExchange(store: store, me: routing.me, placement: routing.placement, caches: exchangedCaches, now: now) { stamp in
            self.cluster.clock.accepts(stamp)
        }
    }

    private func pull(
        _ pull: PullRequest,
        since: ClockReading,
        placement: UInt64,
        _ other: PeerID,
        call: ReplicaMachine.CallID
    ) async -> ReplicaMachine.Response {
        let request = Request.pull(isTakeover: true, allowsExpired: true, since: since, placement: placement)
        let response = await cluster.call(other, Message(request, body: PayloadEncoder.pull(pull)), timeout: Self.transferTimeout)
        if case .rejected(.notReplica) = response {
            return .noCopy
        }
        if case .notOwner = response {
            return .placementMismatch
        }
        guard case .body(let batch) = response else { return .none }

        // The batch is applied under the machine's lock, so that it cannot replace a slot whose transfer has just been cancelled.
        var modes: [Slot: BatchMode] = [:]
        let applied = state.withLock { state -> TransferBatchResult? in
            // The routing table receives a new placement slightly later than the machine does. Check that the table has caught up, because
            // it determines which caches this peer replicates.
            guard cluster.routing.digest == placement else { return nil }
            modes = state.machine.batchModes(of: call)
            return batch.withUnsafeReadableBytes { slotExchange.apply($0, request: pull, modes: modes) }
        }
        guard let applied else { return .placementMismatch }

        // Invalidate near-cache entries for merged slots. Nothing else would, because a merge changes values but not their owner.
        let merged = pull.slots.filter { modes[$0]?.isDiverged == true }
        merged.forEach(coherence.repaired)
        let (result, isComplete) = await finish(applied, from: other)
        merged.forEach(coherence.repaired)  // Large values have only arrived now.
        if !merged.isEmpty {
            for cache in caches.all {
                cache.derivedValues.startRemovingDerivedValues(of: .all)
            }
        }
        return isComplete
            ? .pulled(finishedSlotCount: result.finishedSlotCount, nextBucket: result.nextBucket, bytes: result.receivedBytes) : .none
    }

    /// Fetches the values that were too large for a transfer batch, and then raises the watermarks of their buckets.
    package func finish(_ batch: TransferBatchResult, from other: PeerID) async -> (TransferBatchResult, isComplete: Bool) {
        var result = batch
        var isComplete = true
        cluster.counters.add(.bytesPulled, UInt64(result.receivedBytes))
        for deferred in result.deferred {
            if let bytes = await fetch(deferred, from: other) {
                result.receivedBytes += bytes
            } else {
                isComplete = false
            }
        }
        for watermark in result.watermarks {
            store.raiseWatermark(watermark)
        }
        return (result, isComplete)
    }

    /// Fetches a value that was too large for a transfer batch. If the other peer lacks it, this drops any older local value.
    /// - Returns: The number of bytes fetched, or `nil` if the other peer did not respond.
    private func fetch(_ deferred: TransferBatchResult.Deferred, from other: PeerID) async -> Int? {
        guard let cache = caches.byIndex[deferred.key.cache] else { return 0 }
        let key = cache.descriptor.key(deferred.key.bytes)
        let id = cache.descriptor.id(key.hash)
        let fetched = await fetchWithRetries(key, of: cache.descriptor, from: other)

        if case .unknown = fetched {
            // The other peer may have crashed before it acknowledged this value, so a primary-backup cache keeps the older one. A strict
            // cache keeps its watermark just below the value's stamp, so that the value itself can still be stored later.
            if cache.descriptor.isStrict {
                dropEntry(olderThan: deferred, id: id, watermark: deferred.stamp.predecessor)
            }
            return nil
        }

        // Accept the value if it is at least as new as the one that the batch listed. The source version counts before the stamp.
        if case .found(let found) = fetched, (cache.descriptor.version(of: found), found.stamp) >= (deferred.version, deferred.stamp) {
            let ttl: Duration?
            if found.stamp == deferred.stamp {
                ttl = deferred.ttl?.duration
            } else {
                ttl = cache.entries.ttl(of: found)
            }
            cache.entries.applyReplicated(found, as: key, ttl: ttl)
            return found.bytes.readableBytes
        }

        dropEntry(olderThan: deferred, id: id, watermark: deferred.stamp)
        store.recordFailedTransfer(of: id, now: cluster.clock.tick())
        return 0
    }

    /// Fetches a value, and retries because a request can time out behind many other large values.
    private func fetchWithRetries(_ key: HashedKey, of cache: CacheDescriptor, from other: PeerID) async -> FetchResult {
        for _ in 0..<Self.fetchesMax where cluster.directory.connection(to: other) != nil {
            let fetched = await cluster.fetch(key, of: cache, from: other, timeout: Self.requestTimeout, orExpired: true)
            guard case .unknown = fetched else { return fetched }
            guard (try? await ClusterClock.sleep(for: Self.fetchRetryDelay)) != nil else { break }
        }
        return .unknown
    }

    /// Drops the local entry that an unfetched value would have replaced, and raises the watermark to reject older writes that arrive late.
    private func dropEntry(olderThan deferred: TransferBatchResult.Deferred, id: KeyID, watermark: Stamp) {
        store.raiseWatermark(for: id, to: watermark)
        deferred.key.bytes.withUnsafeBytes { key in
            guard store.wouldAccept(id, key.bytes, stamp: deferred.stamp, version: deferred.version) else { return }
            // A source version outranks the stamp, so an entry with a lower version is dropped whatever its stamp.
            _ = store.drop(id, key.bytes, below: deferred.version > 0 ? nil : deferred.stamp)
        }
    }

    /// Runs an anti-entropy comparison. `body` must skip the slots for which `isComparable` returns `false`.
    /// - Returns: `nil` if `body` skipped a slot for which this peer is a voter. The comparison must then be repeated. Other skipped slots
    ///   are repaired by transfers, but transfers do not include strict caches.
    func comparing<Result>(_ body: (_ isComparable: (Slot) -> Bool) -> Result) -> Result? {
        let strictSupports = caches.all.compactMap(\.strictSupport)
        let digest = cluster.routing.digest
        var hasSkippedVote = false
        let result = body { slot in
            let isVoting = strictSupports.contains { $0.isVoting(on: slot, placement: digest) }
            let isComparable = self.state.withLock { $0.machine.isComparable(slot, isVoting: isVoting) }
            if isVoting, !isComparable {
                hasSkippedVote = true
            }
            return isComparable
        }
        return hasSkippedVote ? nil : result
    }

    private func compare(_ buckets: [BucketIndex], _ other: PeerID) async -> ReplicaMachine.Response {
        let summaries = comparing { isComparable in slotExchange.summaries(of: buckets, for: other, isComparable: isComparable) }
        guard let summaries else { return .none }
        if summaries.isEmpty {
            return .differ([])
        }
        // Skip a stalled connection. Comparison requests would fill its queue and leave no room for the application's requests.
        guard let connection = cluster.directory.connection(to: other), !connection.isStalled else { return .none }
        let message = Message(.compare, body: PayloadEncoder.compare(summaries))
        let response = await cluster.call(other, message, timeout: Self.requestTimeout)
        guard case .body(let body) = response else { return .none }
        guard let differing = body.withUnsafeReadableBytes({ try? PayloadDecoder.differences($0) }) else { return .none }
        return .differ(differing)
    }

    private func repair(_ bucket: BucketIndex, _ other: PeerID) async -> ReplicaMachine.Response {
        guard let slot = Slot(index: bucket.slot) else { return .none }
        let message = Message(.pull(), body: PayloadEncoder.pull(PullRequest(only: bucket)))
        let response = await cluster.call(other, message, timeout: Self.requestTimeout)
        guard case .body(let batch) = response, let connection = cluster.directory.connection(to: other) else { return .none }

        let caches = caches.byIndex
        var allSent = true
        let result = batch.withUnsafeReadableBytes { bytes in
            slotExchange.repair(bucket, with: bytes, of: other) { id, key, info, value in
                guard let cache = caches[id.cache] else { return }
                let entry = cache.descriptor.message(.replicate(info.stamp), key: Array(key), content: Content(info, value))
                let isSent = connection.post(entry)
                cluster.counters.add(isSent ? .entriesShipped : .copiesDropped)
                allSent = allSent && isSent
            }
        }
        coherence.repaired(slot)
        guard let result else { return .none }
        cluster.counters.add(.bytesPulled, UInt64(result.receivedBytes))
        guard allSent else { return .none }
        cluster.counters.add(.bucketsRepaired)

        var bytes = result.receivedBytes
        var isComplete = true
        for deferred in result.deferred {
            if let fetchedBytes = await fetch(deferred, from: other) {
                bytes += fetchedBytes
            } else {
                isComplete = false
            }
            coherence.repaired(slot)
        }
        return isComplete ? .repaired(bytes: bytes) : .none
    }
}

extension Content {
    /// Copies a stored entry. `bytes` contains its tags followed by its value.
    fileprivate init(_ info: EntryInfo, _ bytes: UnsafeRawBufferPointer) {
        let ttl = info.ttl?.duration
        if info.isAbsence {
            self = .absence(ttl: ttl ?? .zero)
            return
        }
        let (tags, value) = info.split(bytes)
        if info.isTombstone {
            self.init(ContentView.tombstone(version: SourceVersion.read(value)))
        } else {
            self.init(ContentView.value(value, ttl: ttl, .explicit, tags: tags))
        }
    }
}
