/// Runs the application's reads and writes of one cache.
///
/// It does what primary-backup and strict caches have in common: it counts the operation, records inputs, and removes derived values. The
/// cache's ``Consistency`` contacts the other peers.
package final class CacheClient: Sendable {
    let cluster: Cluster
    let cache: CacheDescriptor
    let pendingRemovals: PendingRemovals
    let statistics: CacheStatistics
    private let counters: StripedCounters<CacheCounter>
    let preconditions: CallPreconditions
    let inputs: InputTracker
    let fences: InvalidationFences
    let derivedValues: DerivedValueRemover
    let otherVersions: OtherVersions
    let fallbackLoader: FallbackLoader
    let consistency: any Consistency
    let leaseHolder: LeaseHolder
    let fencedReader: FencedReader
    let inputRenewer: InputRenewer
    private let leasedLoader: LeasedLoader

    init(
        services: PeerServices,
        local: LocalLayer,
        loader: LoaderLayer,
        preconditions: CallPreconditions,
        consistency: any Consistency,
        leaseHolder: LeaseHolder,
        fencedReader: FencedReader,
        inputRenewer: InputRenewer
    ) {
        cluster = local.cluster
        cache = local.descriptor
        pendingRemovals = services.pendingRemovals
        statistics = local.statistics
        counters = local.statistics.counters
        self.preconditions = preconditions
        inputs = local.inputs
        fences = local.fences
        derivedValues = local.derivedValues
        otherVersions = local.otherVersions
        fallbackLoader = loader.fallbackLoader
        self.consistency = consistency
        self.leaseHolder = leaseHolder
        self.fencedReader = fencedReader
        self.inputRenewer = inputRenewer
        leasedLoader = LeasedLoader(local: local, loader: loader, leaseHolder: leaseHolder, fencedReader: fencedReader)
    }

    /// Reads a key. The value may come from the local store, from another peer or from the loader. Returns `nil` if the key has no value.
    ///
    /// - Parameter undecodable: The stamp of a value that the caller could not decode. If the key still has it, a load replaces it.
    /// - Throws: The loader's error if the loader ran in this process, and otherwise ``EngineError`` or `CancellationError`.
    package func read(_ key: HashedKey, replacing undecodable: Stamp? = nil) async throws -> FoundValue? {
        try await read(key, intent: ReadIntent(loadedBy: .cache, undecodable: undecodable))
    }

    /// Reads a key like ``read(_:replacing:)``.
    /// - Parameter othersMayLoad: Whether another peer may have a loader for the key, or may call `getOrLoad` for it.
    package func read(_ key: HashedKey, othersMayLoad: Bool, freshness: ReadIntent.Freshness) async throws -> FoundValue? {
        let mayBeLoaded = othersMayLoad || cache.hasDataSource
        return try await read(key, intent: ReadIntent(loadedBy: mayBeLoaded ? .cache : .nobody, freshness: freshness))
    }

    package func read(_ key: HashedKey, intent: ReadIntent) async throws -> FoundValue? {
        let undecodable = intent.undecodable
        let found: FoundValue?
        var reason: WireMiss? = undecodable == nil ? nil : .undecodable
        let recorder = inputs.beginRecordedRead()
        switch try await outcome(key, intent: intent) {
        case .found(let stored):
            if let recorder, let stored {
                found = await inputRenewer.renewedInput(stored, of: key, for: recorder)
            } else {
                found = stored
            }
        case .lease(let lease):
            reason = reason ?? lease.miss
            found = try await leasedLoader.load(key, under: lease, rejecting: undecodable)
        }
        statistics.recordRead(key, found?.source ?? .absent, reason)
        if let recorder, found == nil, !cache.hasLoader {
            await recorder.limitToCachedAbsence(of: key, in: inputs)
        }
        recorder?.endRead(of: key.hash, in: inputs, found)
        return found
    }

    /// Reads a key for a caller that has its own way to load it. On a miss, the caller may receive the lease and must then load the key.
    /// - Parameters:
    ///   - unusable: The stamp of a value that the caller cannot use. If the key still has it, a load replaces it.
    ///   - reason: The miss reason to count for that load.
    package func readOrLease(_ key: HashedKey, replacing unusable: Stamp?, reason: WireMiss) async throws -> ReadOutcome {
        let outcome = try await outcome(key, intent: ReadIntent(loadedBy: .caller, undecodable: unusable))
        switch outcome {
        case .found(let found):
            statistics.recordRead(key, found?.source ?? .absent)
        case .lease(let lease):
            statistics.recordRead(key, .loaded, unusable == nil ? lease.miss : reason)
        }
        return outcome
    }

    /// Ends the lease of a `getOrLoad` closure that has thrown or was refused. Returns a cached value to serve instead, if there is one.
    package func end(_ lease: LoadLease, of key: HashedKey, after error: any Error) async -> FoundValue? {
        let stale = await leaseHolder.end(lease, of: key, LoadLease.Outcome(error))
        // A refused closure passes its lease on, so the owner has offered no value.
        guard error.coded?.underlying is TooManyLoads, cache.staleWindow > .zero else { return stale }
        guard let stored = await fencedReader.readEvenIfExpired(key) else { return nil }
        statistics.recordStaleRead(stored)
        return stored
    }

    /// Reads a key without loading it. The result is not near-cached, because the owner sends no invalidations for this kind of read.
    package func readStored(_ key: HashedKey) async throws -> FoundValue? {
        let recorder = inputs.beginRecordedRead()
        let found = try await fencedReader.readCachedUncounted(key)
        statistics.recordRead(key, found?.source ?? .absent)
        if let recorder, found == nil {
            await recorder.limitToCachedAbsence(of: key, in: inputs)
        }
        recorder?.endRead(of: key.hash, in: inputs, found)
        return found
    }

    @inline(__always)
    private func outcome(_ key: HashedKey, intent: ReadIntent) async throws -> ReadOutcome {
        if let nested = nestedBatchRead() {
            return try await nested.read(key, intent: intent)
        }
        return try await fencedReader.sharedOutcome(key, intent: intent)
    }

    /// Writes a value. If the value is too large, this throws. See ``CacheDescriptor/removesValueOnOversizedWrite``.
    package func set(
        _ value: ByteBuffer,
        ttl: Duration?,
        tags: ValueTags = .empty,
        under key: HashedKey,
        waiting policy: WaitPolicy = .untilTimeout
    ) async throws -> WriteReceipt {
        let deadline = ClusterClock.monotonicNow + cluster.callTimeout
        do {
            try preconditions.checkSize(value)
            counters.add(.sets)
            let sequenceNumber = pendingRemovals.sequenceNumber
            return try await changing(key, waiting: policy) {
                let written = try await consistency.write(.value(value, ttl: ttl, isFill: false, tags: tags), to: key, waiting: policy)
                pendingRemovals.discard(key, of: cache, upTo: sequenceNumber)
                return written
            }
        } catch let error as any CodedError where error.kind == .valueTooLarge && cache.removesValueOnOversizedWrite {
            _ = try await Deadline.limit(to: deadline) {
                try await removeInstead(of: value, key, waiting: policy)
            }
            throw error
        } catch let error as any CodedError where error.kind == .incompatibleCache && cache.hasLoader {
            // The owner runs a release with other types. Its readers load the value instead.
            let removal = try await Deadline.limit(to: deadline) {
                try await removeInstead(of: value, key, waiting: policy)
            }
            return WriteReceipt(stamp: removal.stamp, isCacheable: false)
        }
    }

    private func removeInstead(of value: ByteBuffer, _ key: HashedKey, waiting policy: WaitPolicy) async throws -> WriteReceipt {
        try await changing(key, waiting: policy) {
            try await consistency.write(cache.removal(by: value), to: key, waiting: policy)
        }
    }

    /// Runs a write, and then removes the values that were derived from the key, and the key's other versions.
    @inline(__always)
    private func changing(
        _ key: HashedKey,
        waiting policy: WaitPolicy,
        _ write: () async throws -> WriteReceipt
    ) async throws -> WriteReceipt {
        if cache.isStrict, !policy.hasFallback {
            return try await otherVersions.removing(key) { try await derivedValues.changing(.keys([key.hash]), write) }
        }
        return try await otherVersions.invalidating([key.bytes], afterWriteWaiting: policy) {
            try await derivedValues.changing(.keys([key.hash]), write)
        }
    }

    package func remove(_ key: HashedKey, version: UInt64? = nil, waiting policy: WaitPolicy = .untilTimeout) async throws -> WriteReceipt {
        counters.add(.removes)
        let sequenceNumber = pendingRemovals.sequenceNumber
        return try await changing(key, waiting: policy) {
            let written = try await consistency.write(.tombstone(version: version), to: key, waiting: policy)
            pendingRemovals.discard(key, of: cache, upTo: sequenceNumber)
            return written
        }
    }

    /// Records that a read returns `nil` for a key whose value it could not decode.
    package func recordUndecodableMiss(_ key: HashedKey) {
        statistics.recordMiss(key, .absent, .undecodable)
        // The key does have a value, so other instances must not receive a value that was derived from this miss.
        inputs.activeRecorder?.distrust()
    }

    /// Returns `nil` unless the cache has a batch loader and the current task belongs to a loader.
    func nestedBatchRead() -> NestedBatchRead? {
        guard let context = LoadContext.current else { return nil }
        return NestedBatchRead(in: context, client: self)
    }
}
