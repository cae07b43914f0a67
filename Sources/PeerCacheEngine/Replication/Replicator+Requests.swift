/// Sends the requests of the ``ReplicaMachine`` to other peers, and applies their responses.
extension Replicator {
    package static let requestTimeout = RequestTimeout(.seconds(2))
    /// The timeout for slot reports, transfer batches and seals. It is long, because takeovers and voters cannot proceed without these
    /// requests. With a short timeout, an overloaded member would spend all its time on requests that have already timed out.
    package static let transferTimeout = RequestTimeout(.seconds(10))

    package func send(_ request: ReplicaMachine.Request, of other: PeerID, call: ReplicaMachine.CallID) async -> ReplicaMachine.Response {
        switch request {
        case .report(let slots, let placement):
            await requestReport(on: slots, isMissed: false, placement, other)
        case .missed(let slots, let placement):
            await requestReport(on: slots, isMissed: true, placement, other)
        case .pull(let request, let since, let placement):
            await pull(request, since: since, placement: placement, other, call: call)
        case .compare(let buckets):
            await compare(buckets, other)
        case .repair(let bucket):
            await repair(bucket, other)
        }
    }

    private func requestReport(on slots: SlotSet, isMissed: Bool, _ placement: UInt64, _ other: PeerID) async -> ReplicaMachine.Response {
        let message = Message(.slotReport(placement: placement), body: PayloadEncoder.reportRequest(slots, isMissed: isMissed))
        let response = await cluster.call(other, message, timeout: Self.transferTimeout)
        switch response {
        case .body(let report):
            let result = report.withUnsafeReadableBytes { slotExchange.readReport($0, clear: clear) }
            if case .reported(let slotReport) = result {
                applyMissedRemovals(after: slotReport, by: other)
                coherence.adopt(slotReport.laggingReaders, of: slots)
            }
            return result
        case .notOwner:
            return .placementMismatch
        default:
            return .none
        }
    }

    /// Applies a `removeAll` that another peer has reported, in case this peer missed it.
    package func clear(_ cacheName: UnsafeRawBufferPointer, upTo watermark: Stamp) {
        if cluster.clock.accepts(watermark), let cache = caches[cacheName] {
            cache.bulkRemover.catchUp(withClearUpTo: watermark)
        }
    }

    package var slotExchange: SlotExchange { makeSlotExchange(under: nil) }

    /// - Parameters:
    ///   - future: The placement that decides which caches this peer stores, or `nil` for the current one.
    ///   - postponed: The names of the caches that a batch must leave unchanged.
    func makeSlotExchange(under future: Placement?, without postponed: [[UInt8]] = []) -> SlotExchange {
        let includedCaches = caches.all.filter { !postponed.contains($0.descriptor.nameBytes) }
        return makeSlotExchange(of: includedCaches, otherStrictCaches: caches.carried, under: future)
    }

    /// Returns an exchange that knows only the strict caches with these quorum sizes. A local cache that has the same name but other
    /// options says nothing about their writes.
    package func voterExchange(for sizes: QuorumSizes) -> SlotExchange {
        let strictCaches = caches.strict
        let included = strictCaches.filter { $0.descriptor.quorumSizes == sizes }
        let others = strictCaches.filter { $0.descriptor.quorumSizes != sizes }
        return makeSlotExchange(of: included, otherStrictCaches: others, under: nil)
    }

    private func makeSlotExchange(
        of includedCaches: [UntypedCache],
        otherStrictCaches: [UntypedCache],
        under future: Placement?
    ) -> SlotExchange {
        let exchangedCaches = includedCaches.map { cache in
            SlotExchange.Cache(
                index: cache.index,
                name: cache.descriptor.nameBytes,
                copies: cache.descriptor.options.copies,
                ackedBy: caches.lowestAckedBy(of: cache),
                quorumSizes: cache.descriptor.quorumSizes,
                isReloadable: cache.descriptor.isReloadable,
                secret: cache.descriptor.secret
            )
        }
        let routing = cluster.routing
        let now = cluster.clock.tick()
        let placement = future ?? routing.placement
        return SlotExchange(
            store: store,
            me: routing.me,
            placement: placement,
            caches: exchangedCaches,
            otherStrictCaches: otherStrictCaches.map(\.index),
            now: now
        ) { stamp in
            self.cluster.clock.accepts(stamp)
        }
    }

    /// Returns the primary-backup caches whose values another peer stores in other types, unless those values cannot be loaded again.
    func cachesWithOtherTypes(at other: PeerID) -> [UntypedCache] {
        let reloadable = caches.all.filter { $0.descriptor.kind == .reloadable }
        return reloadable.filter { caches.announcements.hasOtherTypes(other, than: $0.descriptor) }
    }

    private func pull(
        _ pull: PullRequest,
        since: ClockReading,
        placement: UInt64,
        _ other: PeerID,
        call: ReplicaMachine.CallID
    ) async -> ReplicaMachine.Response {
        var modes = state.withLock { $0.machine.batchModes(of: call) }
        let exchange = makeSlotExchange(under: state.withLock { $0.machine.futurePlacement(of: call) })
        var pull = pull
        let isRescue = state.withLock { $0.machine.isRescue(call) }
        let postponed: [[UInt8]] = isRescue ? reloadableCaches.map(\.descriptor.nameBytes) : []
        pull.skipped = exchange.skippedCaches(in: pull.slots).filter { !postponed.contains($0.name) }
        var sent = pull.skipping(postponed)
        let held = exchange.heldEntries(for: sent, modes: modes)
        sent.checksums = held.checksums
        sent.isMerge = state.withLock { !$0.machine.unseenRemovals(of: call).isEmpty }

        let request = Request.pull(isTakeover: true, allowsExpired: true, since: since, placement: placement)
        let response = await cluster.call(other, Message(request, body: PayloadEncoder.pull(sent)), timeout: Self.transferTimeout)
        if case .rejected(.notReplica) = response {
            return .noCopy
        }
        if case .notOwner = response {
            return .placementMismatch
        }
        guard case .body(let batch) = response else { return .none }

        let foreignScopes = cachesWithOtherTypes(at: other).map { ($0.index, ByteStore.DropScope.allValues) }
        // The batch is applied under the machine's lock, so that it cannot replace a slot whose transfer has just been cancelled.
        let applied = state.withLock { state -> TransferBatchResult? in
            // The routing table receives a new placement slightly later than the machine does. Check that the table has caught up, because
            // it determines which caches this peer replicates.
            guard cluster.routing.digest == placement else { return nil }
            modes = state.machine.batchModes(of: call)
            let exchange = makeSlotExchange(under: state.machine.futurePlacement(of: call), without: postponed)
            let unseen = state.machine.unseenRemovals(of: call)
            let result = batch.withUnsafeReadableBytes {
                exchange.apply($0, request: pull, modes: modes, held: held, unseenRemovals: unseen)
            }
            // The batch's removals count, but this peer's codec could misread its values.
            for slot in pull.slots where !foreignScopes.isEmpty {
                store.dropValues(of: Dictionary(uniqueKeysWithValues: foreignScopes), in: slot, raisesWatermarks: true)
            }
            return result
        }
        guard let applied else { return .placementMismatch }
        invalidationLog.pendingRemovals.propagateRemoval(of: applied.overruled)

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
        guard isComplete else { return .none }
        return .pulled(finishedSlotCount: result.finishedSlotCount, nextBucket: result.nextBucket, bytes: result.receivedBytes)
    }
}
