internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Many keys at once: own ones from the own store, others in requests to their owners.
extension FastCache {
    /// Bytes of keys in one request, which has to fit a frame.
    private static let batchBytesMax = 128 * 1024

    /// What one owner is to be asked for: in one request after another, as it loads up to ``LoadPace/widthMax`` keys at a time for each.
    private struct Questions: Sendable {
        let owner: PeerID
        /// Of the keys, as the caller counts them.
        var indices: [Int] = []
        private var asked = 0

        init(owner: PeerID) { self.owner = owner }

        /// The next request.
        mutating func next(_ keys: KeyList) -> Batch? {
            guard asked < indices.count else { return nil }
            var batch = Batch(), end = asked
            let last = min(indices.count, asked + WireLimits.keysMax)
            keys.bytes.withUnsafeBytes { bytes in
                while end < last, batch.keys.count + keys.wireRange(indices[end]).count <= FastCache.batchBytesMax {
                    batch.keys.append(contentsOf: bytes[keys.wireRange(indices[end])])
                    end += 1
                }
            }
            batch.indices = indices[asked..<end]
            asked = end
            return batch
        }
    }

    /// One request.
    private struct Batch: Sendable {
        var indices: ArraySlice<Int> = []
        /// As the request has them.
        var keys: [UInt8] = []
    }

    /// A key that this peer owns and does not hold.
    private struct Missing: Sendable {
        let index: Int
        let key: HashedKey
    }

    private enum Part: Sendable {
        /// - Parameter asked: which of the ``Questions``.
        case answer(PeerResponse?, Batch, asked: Int)
        case own([(Int, Found?)])
    }

    func readMany(_ keys: KeyList) async throws -> [ManyAnswer] {
        var answers = [ManyAnswer](repeating: .open, count: keys.count)
        let tokens = cache.keepsNear ? keys.hashes.map(cache.nearToken) : nil
        var questions: [Questions] = []
        let missing = findOwn(keys, tokens, &questions, &answers)
        if questions.count == 1, missing.isEmpty {
            while let batch = questions[0].next(keys) {
                take(try await ask(batch, of: questions[0].owner), batch, &questions[0], keys, tokens, &answers)
            }
        } else if !questions.isEmpty || !missing.isEmpty {
            try await withThrowingTaskGroup(of: Part.self) { group in
                func askNext(_ asked: Int, _ group: inout ThrowingTaskGroup<Part, any Error>) {
                    guard let batch = questions[asked].next(keys) else { return }
                    let owner = questions[asked].owner
                    group.addTask { .answer(try await ask(batch, of: owner), batch, asked: asked) }
                }
                for asked in questions.indices { askNext(asked, &group) }
                if !missing.isEmpty {
                    group.addTask {
                        .own(try await cache.loadMany(count: missing.count) { try await cache.read(missing[$0].key) })
                    }
                }
                while let part = try await group.next() {
                    switch part {
                    case .answer(let response, let batch, let asked):
                        take(response, batch, &questions[asked], keys, tokens, &answers)
                        askNext(asked, &group)
                    case .own(let found):
                        for (place, found) in found {
                            let own = missing[place]
                            answers[own.index] = found.map { .other(ManyFound($0, own.key, tokens?[own.index])) } ?? .absent
                        }
                    }
                }
            }
        }
        peer.metrics.hotKeys.read(keys, answers, cache.index)
        return answers
    }

    /// Takes what the own store holds of the keys that this peer owns.
    /// - Parameters:
    ///   - tokens: of the near store, from before the search; nil: no near copies are kept.
    ///   - questions: gets what other owners are to be asked for.
    /// - Returns: own keys that are not held.
    private func findOwn(
        _ keys: KeyList, _ tokens: [NearStore.Token?]?, _ questions: inout [Questions], _ answers: inout [ManyAnswer]
    ) -> [Missing] {
        var own: [Int] = []
        // Place of each owner's questions, by its index among the placement's members: looked up, never iterated.
        var places: [Int: Int] = [:]
        var (lastOwner, lastPlace) = (-1, 0)
        let routing = peer.table.routing, placement = routing.placement, me = routing.myIndex
        for index in 0..<keys.count {
            guard keys[index].count <= WireLimits.keyBytesMax else { continue }  // it throws when it is asked for alone
            guard let owner = placement.ownerIndex(hash: keys.hashes[index]), owner != me else {
                own.append(index)
                continue
            }
            if owner != lastOwner { (lastOwner, lastPlace) = (owner, places[owner] ?? questions.count) }
            if lastPlace == questions.count {
                questions.append(Questions(owner: placement.members[owner].id))
                places[owner] = lastPlace
            }
            questions[lastPlace].indices.append(index)
        }
        return own.isEmpty ? [] : readOwn(own, keys, tokens, routing, &answers)
    }

    /// - Returns: keys that are not held.
    private func readOwn(
        _ own: [Int], _ keys: KeyList, _ tokens: [NearStore.Token?]?, _ routing: Routing, _ answers: inout [ManyAnswer]
    ) -> [Missing] {
        var missing: [Missing] = []
        let owner = cache.owner, hashes = own.map { keys.hashes[$0] }
        for (place, index) in own.enumerated() {
            if place % ByteStore.prefetched == 0 { peer.store.prefetch(hashes[place...].prefix(ByteStore.prefetched)) }
            let key = keys.key(index)
            if case .found(let found) = owner.read(key.hash, routing, lookUp: { owner.held(key) }) {
                answers[index] = tokens.map { .other(ManyFound(found, key, $0[index])) } ?? .bytes(found.bytes)
            } else {
                missing.append(Missing(index: index, key: key))
            }
        }
        cache.counters.add(.ownHits, UInt64(own.count - missing.count))
        return missing
    }

    /// One request. Nil: its keys are to be asked for alone.
    /// - Throws: when the loader did, there, or when there is too much to do.
    private func ask(_ batch: Batch, of owner: PeerID) async throws -> PeerResponse? {
        var patience = cache.loadPatience
        if cache.loader == nil { patience.silenceDeadline = peer.makeDeadline().nanoseconds }
        let answer = await cache.call(owner, .getMany, value: batch.keys, patience: patience, leavesSilent: true) {
            if cache.keepsNear { $0.flags = .near }
        }
        switch answer {
        case .success(let response):
            switch response.status {
            case .ok: return response
            case .loadFailed, .timedOut, .overloaded: throw cache.error(of: response, from: owner)
            default: return nil
            }
        case .failure(.cancelled): throw CancellationError()
        case .failure(.overloaded): throw cache.tooMuch(for: owner)
        case .failure: return nil
        }
    }

    private func take(
        _ response: PeerResponse?, _ batch: Batch, _ questions: inout Questions, _ keys: KeyList, _ tokens: [NearStore.Token?]?,
        _ answers: inout [ManyAnswer]
    ) {
        guard let response else { return }
        let isCacheable = cache.keepsNear && peer.coherence.mayKeep(response.near, from: questions.owner)
        let block = response.value
        var hits = 0, misses = 0, isUnloaded = false
        block.withUnsafeReadableBytes { bytes in
            for item in WireItems(bytes) where item.index < batch.indices.count {
                let index = batch.indices[batch.indices.startIndex + item.index]
                guard let range = item.value else {
                    if item.isUnloaded, cache.loader != nil {
                        isUnloaded = true
                        continue
                    }
                    misses += 1
                    answers[index] = .absent
                    continue
                }
                guard let value = block.getSlice(at: block.readerIndex + range.lowerBound, length: range.count) else { continue }
                hits += 1
                guard isCacheable, let life = item.life else {
                    answers[index] = .bytes(value)
                    continue
                }
                // In memory of its own: a near copy must not keep the other values.
                let copy = ByteBuffer(bytes: value.readableBytesView)
                let found = Found(
                    bytes: copy, object: nil, stamp: life.stamp, ttlMilliseconds: life.ttlMilliseconds, source: .peer, tags: life.tags)
                answers[index] = .other(ManyFound(found, keys.key(index), tokens?[index]))
            }
        }
        cache.counters.add(.peerHits, UInt64(hits))
        cache.counters.add(.missedUntold, UInt64(misses))
        // The owner had no time to load the rest, or the answer no room for it. Few keys are asked for alone.
        let left = batch.indices.count - hits - misses
        guard left > LoadPace.widthMax, hits + misses > 0, !isUnloaded else { return }
        questions.indices += batch.indices.filter { if case .open = answers[$0] { true } else { false } }
    }
}
