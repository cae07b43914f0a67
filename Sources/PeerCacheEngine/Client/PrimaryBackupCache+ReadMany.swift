/// Batch reads. Keys that this peer stores are read locally, and the rest are requested from their owners. A member that can
/// load leaves the misses unresolved, so that they are all read individually at the same time.
///
/// Large values always stay unresolved, wherever they are stored, so that the caller can limit how many of them it holds.
extension PrimaryBackupCache {
    /// The state of one call of `readMany`.
    private struct BatchRead {
        let keys: KeyList
        let intent: ReadIntent
        /// The keys' near-cache tokens from before the read, or `nil` if the near cache is off.
        let tokens: [NearStore.Token?]?
        /// The result for each key.
        var results: [BatchResult]
        /// The keys to request from each remote owner.
        var requests: [OwnerRequests] = []

        init(keys: KeyList, intent: ReadIntent, tokens: [NearStore.Token?]?) {
            self.keys = keys
            self.intent = intent
            self.tokens = tokens
            results = Array(repeating: .unresolved, count: keys.count)
        }

        mutating func nextBatch(ofRequest requestIndex: Int) -> OwnerRequests.Batch? {
            requests[requestIndex].nextBatch(from: keys)
        }
    }

    /// An owner's response to one batch.
    private struct BatchResponse: Sendable {
        let response: Response
        let batch: OwnerRequests.Batch
        /// The index of the ``OwnerRequests`` that the batch belongs to.
        let requestIndex: Int
    }

    /// Counts the items in an owner's response.
    private struct ResponseTally {
        var hits = 0
        var misses = 0
        /// Whether the owner left a key unloaded that this peer's loader can load.
        var hasUnloadedKey = false
    }

    package func readMany(_ keys: KeyList, intent: ReadIntent) async throws -> [BatchResult] {
        let tokens = cache.usesNear ? keys.hashes.map(nearCache.nearToken) : nil
        var read = BatchRead(keys: keys, intent: intent, tokens: tokens)
        let routing = cluster.routing
        let ownedIndices = groupByOwner(&read, routing)
        readFromStore(ownedIndices, into: &read, routing)

        if read.requests.count == 1 {
            try await readFromOnlyOwner(into: &read)
        } else if !read.requests.isEmpty {
            try await readConcurrently(into: &read)
        }
        statistics.hotKeys.read(keys, read.results, cache.index)
        return read.results
    }

    /// Adds each key that another peer owns to that peer's requests, and returns the indices of the keys to read locally.
    private func groupByOwner(_ read: inout BatchRead, _ routing: Routing) -> [Int] {
        let keys = read.keys
        let placement = routing.placement
        let myIndex = routing.myIndex
        var ownedIndices: [Int] = []
        // Maps an owner's index in the placement to its index in `read.requests`.
        var requestIndices = [Int?](repeating: nil, count: placement.members.count)

        for index in 0..<keys.count {
            guard keys[index].count <= WireLimits.keyBytesMax else { continue }  // The individual read will throw for this key.
            guard let owner = placement.ownerIndex(hash: keys.hashes[index]), owner != myIndex else {
                ownedIndices.append(index)
                continue
            }
            if readFromReplica(index, into: &read, routing) {
                continue
            }
            let requestIndex = requestIndices[owner] ?? read.requests.count
            if requestIndex == read.requests.count {
                // Reserve twice the average share, because keys are not spread evenly.
                let capacity = 2 * keys.count / requestIndices.count
                read.requests.append(OwnerRequests(owner: placement.members[owner].id))
                read.requests[requestIndex].indices.reserveCapacity(capacity)
                requestIndices[owner] = requestIndex
            }
            read.requests[requestIndex].indices.append(index)
        }
        return ownedIndices
    }

    /// Reads this peer's own copy of a key, and returns whether it could.
    private func readFromReplica(_ index: Int, into read: inout BatchRead, _ routing: Routing) -> Bool {
        guard replicator.isInSync(Slot(hash: read.keys.hashes[index])) else { return false }
        let key = read.keys.key(index)
        guard let found = replicaReader.read(key, freshness: read.intent.freshness, sizes: .small, routing) else { return false }
        statistics.counters.add(.ownHits)
        if let tokens = read.tokens {
            read.results[index] = .cacheable(BatchValue(found, key, tokens[index]))
        } else {
            read.results[index] = .bytes(found.bytes)
        }
        return true
    }

    /// Reads keys that this peer owns from the local store.
    private func readFromStore(_ indices: [Int], into read: inout BatchRead, _ routing: Routing) {
        guard !indices.isEmpty else { return }
        let keys = read.keys
        let hashes = indices.map { keys.hashes[$0] }
        var hitCount: UInt64 = 0

        for (offset, index) in indices.enumerated() {
            if offset.isMultiple(of: ByteStore.prefetchBatchSize) {
                store.prefetch(hashes[offset...].prefix(ByteStore.prefetchBatchSize))
            }
            let key = keys.key(index)
            let outcome = keyOwner.read(key.hash, routing) { keyOwner.storedValue(key, sizes: .small) }
            guard case .found(let found) = outcome else { continue }
            hitCount += 1
            if let tokens = read.tokens {
                read.results[index] = .cacheable(BatchValue(found, key, tokens[index]))
            } else {
                read.results[index] = .bytes(found.bytes)
            }
        }
        statistics.counters.add(.ownHits, hitCount)
    }

    /// Requests the remaining keys if they all have the same owner. This avoids the cost of a task group.
    private func readFromOnlyOwner(into read: inout BatchRead) async throws {
        let owner = read.requests[0].owner
        while let batch = read.nextBatch(ofRequest: 0) {
            let response = try await send(batch, to: owner, intent: read.intent)
            apply(response, to: batch, ofRequest: 0, in: &read)
        }
    }

    /// Keeps one request to each owner in flight.
    private func readConcurrently(into read: inout BatchRead) async throws {
        try await withThrowingTaskGroup(of: BatchResponse.self) { group in
            for requestIndex in read.requests.indices {
                sendNextBatch(ofRequest: requestIndex, of: &read, in: &group)
            }
            while let answer = try await group.next() {
                apply(answer.response, to: answer.batch, ofRequest: answer.requestIndex, in: &read)
                sendNextBatch(ofRequest: answer.requestIndex, of: &read, in: &group)
            }
        }
    }

    private func sendNextBatch(
        ofRequest requestIndex: Int,
        of read: inout BatchRead,
        in group: inout ThrowingTaskGroup<BatchResponse, any Error>
    ) {
        guard let batch = read.nextBatch(ofRequest: requestIndex) else { return }
        let owner = read.requests[requestIndex].owner
        group.addTask { [intent = read.intent] in
            let response = try await self.send(batch, to: owner, intent: intent)
            return BatchResponse(response: response, batch: batch, requestIndex: requestIndex)
        }
    }

    /// Sends one request. If the response has no values, the batch's keys stay unresolved and are later read one by one.
    /// - Throws: An error that the individual reads would throw too.
    private func send(_ batch: OwnerRequests.Batch, to owner: PeerID, intent: ReadIntent) async throws -> Response {
        let policy = readPolicy(intent, canLoad: cache.hasLoader, cluster.makeDeadline())
        // If the owners loaded before they responded, a member's own keys would wait for two loads in a row.
        let readsMissesIndividually = cache.hasLoader && !cluster.isObserver
        let loader = readsMissesIndividually ? .callersLoader : intent.requestedLoader(in: cache)
        let message = cache.message(.getMany(loadedBy: loader, usesNear: cache.usesNear), body: batch.body)
        let response = await cluster.call(owner, message, timeout: cache.remoteLoadTimeout, waiting: policy)
        switch response {
        case .rejected(.overloaded) where cache.hasLoader, .unanswered(.overloaded) where cache.hasLoader:
            return response
        case .loadFailed where cache.hasLoader && !cache.options.loadsOnOwner:
            return response
        case .loadFailed, .timedOut, .rejected(.overloaded), .unanswered(.cancelled), .unanswered(.overloaded):
            throw cache.error(of: response, from: owner)
        default:
            return response
        }
    }

    /// Records the results in a response, and queues the keys that should be requested again.
    private func apply(_ response: Response, to batch: OwnerRequests.Batch, ofRequest requestIndex: Int, in read: inout BatchRead) {
        guard case .values(let body, let nearNumber) = response else { return }
        let owner = read.requests[requestIndex].owner
        let isCacheable = cache.usesNear && coherence.mayCache(nearNumber, from: owner)

        let tally = decodeItems(body, of: batch, isCacheable: isCacheable, into: &read)
        statistics.counters.add(.peerHits, UInt64(tally.hits))
        statistics.counters.add(.missedUntold, UInt64(tally.misses))

        // The owner ran out of time or space for the remaining keys. If many remain, send another batch. Otherwise, read them one by one.
        let resolvedCount = tally.hits + tally.misses
        let remainingCount = batch.indices.count - resolvedCount
        guard remainingCount > LoadLimiter.maxConcurrency, resolvedCount > 0, !tally.hasUnloadedKey else { return }
        for index in batch.indices where read.results[index].isUnresolved {
            read.requests[requestIndex].indices.append(index)
        }
    }

    private func decodeItems(
        _ body: ByteBuffer,
        of batch: OwnerRequests.Batch,
        isCacheable: Bool,
        into read: inout BatchRead
    ) -> ResponseTally {
        var tally = ResponseTally()
        body.withUnsafeReadableBytes { bytes in
            for item in WireItems(bytes) where item.index < batch.indices.count {
                let index = batch.indices[batch.indices.startIndex + item.index]
                guard let range = item.value else {
                    if item.isUnloaded, cache.hasLoader {
                        tally.hasUnloadedKey = true
                    } else {
                        tally.misses += 1
                        read.results[index] = .absent
                    }
                    continue
                }

                guard let value = body.getSlice(at: body.readerIndex + range.lowerBound, length: range.count) else { continue }
                tally.hits += 1
                guard cache.usesNear, let metadata = item.metadata else {
                    read.results[index] = .bytes(value)
                    continue
                }

                // Copy the value, so that its near-cache entry does not retain the whole response buffer.
                var found = FoundValue(
                    bytes: ByteBuffer(bytes: value.readableBytesView),
                    stamp: metadata.stamp,
                    ttl: metadata.ttl,
                    source: .peer,
                    tags: metadata.tags
                )
                found.isCacheable = isCacheable
                read.results[index] = .cacheable(BatchValue(found, read.keys.key(index), read.tokens?[index]))
            }
        }
        return tally
    }
}
