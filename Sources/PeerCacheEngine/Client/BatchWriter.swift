/// Writes many keys at once. Pairs are grouped by owner and sent in batches. Pairs that a batch fails to write are retried individually.
package final class BatchWriter: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let replicator: Replicator
    private let writes: WriteTracking
    private let pendingRemovals: PendingRemovals
    private let statistics: CacheStatistics
    private let nearCache: NearEntries
    private let derivedValues: DerivedValueRemover
    private let keyOwner: KeyOwner
    private let primaryBackup: PrimaryBackupCache
    private let client: CacheClient

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        replicator: Replicator,
        writes: WriteTracking,
        pendingRemovals: PendingRemovals,
        statistics: CacheStatistics,
        nearCache: NearEntries,
        derivedValues: DerivedValueRemover,
        keyOwner: KeyOwner,
        primaryBackup: PrimaryBackupCache,
        client: CacheClient
    ) {
        self.cluster = cluster
        self.cache = cache
        self.replicator = replicator
        self.writes = writes
        self.pendingRemovals = pendingRemovals
        self.statistics = statistics
        self.nearCache = nearCache
        self.derivedValues = derivedValues
        self.keyOwner = keyOwner
        self.primaryBackup = primaryBackup
        self.client = client
    }

    package struct Pair: Sendable {
        package let key: HashedKey
        /// The encoded value, or `nil` to remove the key.
        package let value: ByteBuffer?

        package init(key: HashedKey, value: ByteBuffer?) {
            self.key = key
            self.value = value
        }

        package var byteCount: Int { key.bytes.count + (value?.readableBytes ?? 0) }
    }

    /// - Parameters:
    ///   - pairs: The pairs to write, which must be either all values or all removals.
    ///   - jitter: The jitter by which each value's TTL is shortened.
    ///   - start: The monotonic time at which the call began.
    /// - Throws: The first error. Other pairs may have been written.
    package func writeMany(_ pairs: [Pair], ttl: Duration?, jitter: Jitter = .none, since start: Int64) async throws {
        let deadline = deadline(of: pairs, since: start)
        let unwritten = await sendMany(pairs, ttl: ttl, jitter, until: deadline)
        do {
            _ = try await ConcurrentLoads(of: cache).run(count: unwritten.count) {
                try await self.writeIndividually(pairs[unwritten[$0].index], ttl: ttl, jitter, until: deadline)
            }
        } catch {
            throw unwritten.contains(where: \.mayBeWritten) ? KeyRouter.indeterminate(error) : error
        }
    }

    /// Like `writeMany`, but a failure affects only its own pair.
    /// - Returns: The error for each pair, or `nil` where the write succeeded.
    package func writeEach(_ pairs: [Pair], ttl: Duration?, since start: Int64) async -> [(any Error)?] {
        let deadline = deadline(of: pairs, since: start)
        let unwritten = await sendMany(pairs, ttl: ttl, .none, until: deadline)
        return await withTaskGroup(of: (Int, (any Error)?).self) { group in
            for entry in unwritten {
                group.addTask {
                    do {
                        try await self.writeIndividually(pairs[entry.index], ttl: ttl, .none, until: deadline)
                    } catch {
                        return (entry.index, self.statistics.recordFailure(entry.mayBeWritten ? KeyRouter.indeterminate(error) : error))
                    }
                    return (entry.index, nil)
                }
            }
            var errors = [(any Error)?](repeating: nil, count: pairs.count)
            for await (index, error) in group {
                errors[index] = error
            }
            return errors
        }
    }

    /// A pair that must be written individually.
    private struct UnwrittenPair: Sendable {
        let index: Int
        /// Whether the pair was in a request that got no response, and so may already have been written.
        var mayBeWritten = false

        init(_ index: Int) {
            self.index = index
        }
    }

    private func deadline(of pairs: [Pair], since start: Int64) -> Int64 {
        cluster.batchDeadline(keyCount: pairs.count, byteCount: pairs.reduce(0) { $0 + $1.byteCount }, since: start)
    }

    private func writeIndividually(_ pair: Pair, ttl: Duration?, _ jitter: Jitter, until deadline: Int64) async throws {
        let pairTTL = ttl.map { jitter.shorten($0, hash: pair.key.hash, clock: cluster.clock.reading()) }
        try await Deadline.limit(to: deadline) {
            if let value = pair.value {
                _ = try await client.set(value, ttl: pairTTL, under: pair.key)
            } else {
                _ = try await client.remove(pair.key)
            }
        }
    }

    private func sendMany(_ pairs: [Pair], ttl: Duration?, _ jitter: Jitter, until deadline: Int64) async -> [UnwrittenPair] {
        let canBatch =
            !cache.isStrict && cache.options.ackedBy == 1 && !cache.hasBackingStore && !cache.types.isVersioned && pairs.count > 1
        guard canBatch else {
            return pairs.indices.map(UnwrittenPair.init)
        }
        return await derivedValues.changing(.keys(pairs.map(\.key.hash)), until: deadline) {
            await sendBatches(pairs, ttl: ttl, jitter, until: deadline)
        }
    }

    private func sendBatches(_ pairs: [Pair], ttl: Duration?, _ jitter: Jitter, until deadline: Int64) async -> [UnwrittenPair] {
        let routing = cluster.routing
        var indicesByOwner: [(owner: PeerID, indices: [Int])] = []
        var retries: [UnwrittenPair] = []
        var own: [Int] = []
        for (index, pair) in pairs.enumerated() {
            guard let owner = routing.owner(pair.key.hash), pair.byteCount < min(WireLimits.chunkBytes / 4, cluster.valueBytesMax) else {
                retries.append(UnwrittenPair(index))
                continue
            }
            if owner == routing.me {
                own.append(index)
            } else if let position = indicesByOwner.firstIndex(where: { $0.owner == owner }) {
                indicesByOwner[position].indices.append(index)
            } else {
                indicesByOwner.append((owner, [index]))
            }
        }
        let callTimeout = RequestTimeout(cluster.makeDeadline(at: deadline))
        return await withTaskGroup(of: [UnwrittenPair].self) { group in
            for (owner, indices) in indicesByOwner {
                group.addTask { await self.send(indices, of: pairs, to: owner, ttl: ttl, jitter, callTimeout) }
            }
            retries += await storeMany(own, of: pairs, ttl: ttl, jitter)
            for await ownerRetries in group {
                retries += ownerRetries
            }
            return retries
        }
    }

    /// The maximum bytes of keys and values in flight to replicas. A connection drops replicated writes if its queue grows too long.
    private static let maxUnacknowledgedBytes = 512 * 1024

    /// Writes keys that this peer owns. It sends many writes, and then waits for one response per replica instead of one per write.
    private func storeMany(_ indices: [Int], of pairs: [Pair], ttl: Duration?, _ jitter: Jitter) async -> [UnwrittenPair] {
        var replicaIDs: [PeerID] = []
        var byteCount = 0
        var unwritten: [UnwrittenPair] = []
        for (position, index) in indices.enumerated() {
            if byteCount > Self.maxUnacknowledgedBytes {
                // If a replica is slow, fall back on individual writes, which also wait for their replicas.
                guard await waitForReplicas(replicaIDs), !Task.isCancelled else {
                    return unwritten + indices[position...].map(UnwrittenPair.init)
                }
                replicaIDs = []
                byteCount = 0
            }
            let key = pairs[index].key
            let sequenceNumber = pendingRemovals.sequenceNumber
            byteCount += pairs[index].byteCount
            let pairTTL = ttl.map { jitter.shorten($0, hash: key.hash, clock: cluster.clock.reading()) }
            let content = pairs[index].value.map { Content.value($0, ttl: pairTTL, isFill: false) } ?? .tombstone()
            let stored = keyOwner.writeNow(KeyOwner.Write(content: content), to: key)
            guard stored.status == .ok || stored.status == .superseded else {
                unwritten.append(UnwrittenPair(index))
                continue
            }
            // Journal the write in case a replica has missed it. A network partition could keep this peer from repairing that replica.
            if !stored.others.isEmpty {
                writes.journal.record(key, of: cache, stored.stamp, at: cluster.me)
            }
            for replica in stored.others where !replicaIDs.contains(replica) {
                replicaIDs.append(replica)
            }
            pendingRemovals.discard(key, of: cache, upTo: sequenceNumber)
            statistics.counters.add(content.isRemoval ? .removes : .sets)
        }
        _ = await waitForReplicas(replicaIDs)
        return unwritten
    }

    /// Waits until the replicas have received all earlier writes. Returns `false` if a replica is slow, but does not cancel the writes.
    private func waitForReplicas(_ replicaIDs: [PeerID]) async -> Bool {
        await withTaskGroup(of: Bool.self) { [cluster] group in
            for replica in replicaIDs {
                group.addTask {
                    await cluster.call(replica, Message(.readClock), timeout: RequestTimeout(.milliseconds(250))).status != nil
                }
            }
            return await group.reduce(true) { $0 && $1 }
        }
    }

    /// Writes keys that another peer owns. The requests are sent one at a time, so that they do not fill the connection's queue.
    private func send(
        _ indices: [Int],
        of pairs: [Pair],
        to owner: PeerID,
        ttl: Duration?,
        _ jitter: Jitter,
        _ callTimeout: RequestTimeout
    ) async -> [UnwrittenPair] {
        let isRemoval = pairs[0].value == nil
        var rest = indices[...]
        var retries: [UnwrittenPair] = []
        while !rest.isEmpty {
            if replicator.lease.isCutOff(from: owner) {
                return retries + rest.map(UnwrittenPair.init)
            }
            var bytes: [UInt8] = []
            var count = 0
            for index in rest.prefix(WireLimits.keysMax) {
                let pair = pairs[index]
                guard bytes.count + pair.byteCount < WireLimits.chunkBytes / 2 else { break }
                pair.key.withView { key in
                    (pair.value ?? ByteBuffer()).withUnsafeReadableBytes { WirePairs.append(key.bytes, $0, to: &bytes) }
                }
                nearCache.dropNear(pair.key, below: nil)
                count += 1
            }
            let sequenceNumber = pendingRemovals.sequenceNumber
            let response = await writes.fence.attempt(at: cluster.clock) { start, fence in
                let request = Request.writeMany(start: start, fence: fence, ttl: ttl, jitter: jitter, isRemoval: isRemoval)
                return await cluster.call(owner, cache.message(request, body: bytes), timeout: callTimeout)
            }
            guard case .writtenMany(let skipped, let firstStamp) = response, skipped.readableBytes == count else {
                var unwritten = rest.map(UnwrittenPair.init)
                if case .unanswered(let failure) = response, [.closed, .timedOut].contains(failure) {
                    for position in 0..<count {
                        unwritten[position].mayBeWritten = true
                    }
                }
                return retries + unwritten
            }
            for (index, isSkipped) in zip(rest, skipped.readableBytesView) {
                guard isSkipped == 0 else {
                    retries.append(UnwrittenPair(index))
                    continue
                }
                let key = pairs[index].key
                // The response contains only the stamp of the batch's first write. That stamp works for this key too, because it is newer
                // than the key's old entry and no newer than the key's new entry.
                primaryBackup.acknowledged(key, firstStamp, by: owner)
                nearCache.dropNear(key, below: nil)
                pendingRemovals.discard(key, of: cache, upTo: sequenceNumber)
                statistics.counters.add(isRemoval ? .removes : .sets)
            }
            rest = rest.dropFirst(count)
        }
        return retries
    }
}
