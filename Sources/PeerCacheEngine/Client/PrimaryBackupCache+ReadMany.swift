/// Batch reads. Keys that this peer owns are read from the local store, and the rest are requested from their owners.
extension PrimaryBackupCache {
    /// The maximum total size of the keys in one request. The request must fit in a frame.
    private static let batchBytesMax = 128 * 1024

    /// The keys to request from one owner. The requests are sent one after another, because a single request can already make the owner
    /// load ``LoadLimiter/maxConcurrency`` keys at once.
    private struct OwnerRequests: Sendable {
        let owner: PeerID
        /// The indices of the keys in the caller's list.
        var indices: [Int] = []
        private var sentCount = 0

        init(owner: PeerID) {
            self.owner = owner
        }

        mutating func next(_ keys: KeyList) -> Batch? {
            guard sentCount < indices.count else { return nil }
            var batch = Batch()
            var end = sentCount
            let last = min(indices.count, sentCount + WireLimits.keysMax)
            batch.keys.reserveCapacity(min(keys.bytes.count * (last - end) / keys.count, PrimaryBackupCache.batchBytesMax))
            keys.bytes.withUnsafeBytes { bytes in
                while end < last, batch.keys.count + keys.wireRange(indices[end]).count <= PrimaryBackupCache.batchBytesMax {
                    batch.keys.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[keys.wireRange(indices[end])]))
                    end += 1
                }
            }
            batch.indices = indices[sentCount..<end]
            sentCount = end
            return batch
        }
    }

    /// The keys of one request.
    private struct Batch: Sendable {
        var indices: ArraySlice<Int> = []
        var keys: [UInt8] = []
    }

    /// A key that this peer owns but could not read from its store.
    private struct Missing: Sendable {
        let index: Int
        let key: HashedKey
    }

    private enum PartialResult: Sendable {
        /// - Parameter requestIndex: The index of the ``OwnerRequests`` that the batch belongs to.
        case response(Response, Batch, requestIndex: Int)
        case own([(Int, FoundValue?)])
    }

    package func readMany(_ keys: KeyList, reader: any KeyReader) async throws -> [BatchResult] {
        var results = [BatchResult](repeating: .unresolved, count: keys.count)
        let tokens = cache.usesNear ? keys.hashes.map(nearCache.nearToken) : nil
        var requests: [OwnerRequests] = []
        let missing = partitionByOwner(keys, tokens, &requests, &results)
        if requests.count == 1, missing.isEmpty {
            while let batch = requests[0].next(keys) {
                applyResponse(try await send(batch, of: requests[0].owner), batch, &requests[0], keys, tokens, &results)
            }
        } else if !requests.isEmpty || !missing.isEmpty {
            try await withThrowingTaskGroup(of: PartialResult.self) { group in
                func sendNext(_ requestIndex: Int, _ group: inout ThrowingTaskGroup<PartialResult, any Error>) {
                    guard let batch = requests[requestIndex].next(keys) else { return }
                    let owner = requests[requestIndex].owner
                    group.addTask { .response(try await self.send(batch, of: owner), batch, requestIndex: requestIndex) }
                }
                for requestIndex in requests.indices {
                    sendNext(requestIndex, &group)
                }
                if !missing.isEmpty {
                    group.addTask { [cache] in
                        .own(
                            try await ConcurrentLoads(of: cache).run(count: missing.count) {
                                try await reader.read(missing[$0].key, replacing: nil)
                            }
                        )
                    }
                }
                while let part = try await group.next() {
                    switch part {
                    case .response(let response, let batch, let requestIndex):
                        applyResponse(response, batch, &requests[requestIndex], keys, tokens, &results)
                        sendNext(requestIndex, &group)
                    case .own(let found):
                        for (position, found) in found {
                            let own = missing[position]
                            results[own.index] = found.map { .cacheable(BatchValue($0, own.key, tokens?[own.index])) } ?? .absent
                        }
                    }
                }
            }
        }
        statistics.hotKeys.read(keys, results, cache.index)
        return results
    }

    /// Groups the keys by owner, and reads those that this peer owns from the local store.
    /// - Parameters:
    ///   - tokens: The keys' near-cache tokens from before the read, or `nil` if the near cache is off.
    ///   - requests: Receives the keys to request from each remote owner.
    /// - Returns: The locally owned keys that missed.
    private func partitionByOwner(
        _ keys: KeyList,
        _ tokens: [NearStore.Token?]?,
        _ requests: inout [OwnerRequests],
        _ results: inout [BatchResult]
    ) -> [Missing] {
        var own: [Int] = []
        let routing = cluster.routing
        let placement = routing.placement
        let me = routing.myIndex
        // Maps an owner's index in the placement to its index in `requests`.
        var positions = [Int?](repeating: nil, count: placement.members.count)
        for index in 0..<keys.count {
            guard keys[index].count <= WireLimits.keyBytesMax else { continue }  // The individual read will throw for this key.
            guard let owner = placement.ownerIndex(hash: keys.hashes[index]), owner != me else {
                own.append(index)
                continue
            }
            let position = positions[owner] ?? requests.count
            if position == requests.count {
                requests.append(OwnerRequests(owner: placement.members[owner].id))
                requests[position].indices.reserveCapacity(2 * keys.count / positions.count)
                positions[owner] = position
            }
            requests[position].indices.append(index)
        }
        return own.isEmpty ? [] : readOwnedKeys(own, keys, tokens, routing, &results)
    }

    private func readOwnedKeys(
        _ own: [Int],
        _ keys: KeyList,
        _ tokens: [NearStore.Token?]?,
        _ routing: Routing,
        _ results: inout [BatchResult]
    ) -> [Missing] {
        var missing: [Missing] = []
        let hashes = own.map { keys.hashes[$0] }
        for (offset, index) in own.enumerated() {
            if offset % ByteStore.prefetchBatchSize == 0 {
                store.prefetch(hashes[offset...].prefix(ByteStore.prefetchBatchSize))
            }
            let key = keys.key(index)
            if case .found(let found) = keyOwner.read(key.hash, routing, lookUp: { keyOwner.storedValue(key) }) {
                results[index] = tokens.map { .cacheable(BatchValue(found, key, $0[index])) } ?? .bytes(found.bytes)
            } else {
                missing.append(Missing(index: index, key: key))
            }
        }
        statistics.counters.add(.ownHits, UInt64(own.count - missing.count))
        return missing
    }

    /// Sends one request. If the response has no values, the batch's keys stay unresolved and are later read one by one.
    /// - Throws: An error if the owner's loader failed, either peer is overloaded, or the task was cancelled.
    private func send(_ batch: Batch, of owner: PeerID) async throws -> Response {
        var callTimeout = cache.remoteLoadTimeout
        if cache.loader == nil {
            callTimeout.silenceDeadline = cluster.makeDeadline().nanoseconds
        }
        let message = cache.message(.getMany(usesNear: cache.usesNear), body: batch.keys)
        let response = await cluster.call(owner, message, timeout: callTimeout, failsIfUnresponsive: true)
        switch response {
        case .loadFailed, .timedOut, .rejected(.overloaded), .unanswered(.cancelled), .unanswered(.overloaded):
            throw cache.error(of: response, from: owner)
        default:
            return response
        }
    }

    private func applyResponse(
        _ response: Response,
        _ batch: Batch,
        _ requests: inout OwnerRequests,
        _ keys: KeyList,
        _ tokens: [NearStore.Token?]?,
        _ results: inout [BatchResult]
    ) {
        guard case .values(let body, let nearNumber) = response else { return }
        let isCacheable = cache.usesNear && coherence.mayCache(nearNumber, from: requests.owner)

        var hits = 0
        var misses = 0
        var isUnloaded = false
        body.withUnsafeReadableBytes { bytes in
            for item in WireItems(bytes) where item.index < batch.indices.count {
                let index = batch.indices[batch.indices.startIndex + item.index]
                guard let range = item.value else {
                    if item.isUnloaded, cache.loader != nil {
                        isUnloaded = true
                        continue
                    }
                    misses += 1
                    results[index] = .absent
                    continue
                }
                guard let value = body.getSlice(at: body.readerIndex + range.lowerBound, length: range.count) else { continue }
                hits += 1
                guard isCacheable, let metadata = item.metadata else {
                    results[index] = .bytes(value)
                    continue
                }
                // Copy the value, so that its near-cache entry does not retain the whole response buffer.
                let ownedBytes = ByteBuffer(bytes: value.readableBytesView)
                let found = FoundValue(
                    bytes: ownedBytes,
                    stamp: metadata.stamp,
                    ttlMilliseconds: metadata.ttlMilliseconds,
                    source: .peer,
                    tags: metadata.tags
                )
                results[index] = .cacheable(BatchValue(found, keys.key(index), tokens?[index]))
            }
        }
        statistics.counters.add(.peerHits, UInt64(hits))
        statistics.counters.add(.missedUntold, UInt64(misses))
        // The owner ran out of time or space for the remaining keys. If many remain, send another batch. Otherwise, read them one by one.
        let remaining = batch.indices.count - hits - misses
        guard remaining > LoadLimiter.maxConcurrency, hits + misses > 0, !isUnloaded else { return }
        requests.indices += batch.indices.filter {
            if case .unresolved = results[$0] {
                true
            } else {
                false
            }
        }
    }
}
