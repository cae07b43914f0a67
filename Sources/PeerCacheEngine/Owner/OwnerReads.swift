/// What a peer does as the owner of a key in a primary-backup cache (`Protocol.md, "At the owner"`).
///
/// Callers in this process, other peers and other regions all come here. It acts only while it serves the key's slot. This file has the
/// read path, up to the ``SingleFlight`` that shares a load among its readers.
package struct KeyOwner: KeyHolder {
    package let cache: UntypedCache

    package var cluster: Cluster { cache.cluster }

    // MARK: Requests of other peers

    func serveGet(_ request: CacheRequest, loadedBy loader: Request.Loader, keepsNear: Bool) {
        let cache = cache, reply = request.reply, routing = cluster.routing
        let offers = loader == .caller || (loader == .callerIfOwnerCannot && cache.loader == nil)
        let answer = read(request.hash, routing, offers: offers) {
            request.answerHeld(keepsNear: keepsNear, refreshes: true, else: .noLoader) ? () : nil
        }
        switch answer {
        case .refused: return reply.send(.notOwner(placement: routing.digest))
        case .takingOver:
            return readFromTakeoverSource(request.key) { [withTags = request.message.wantsTags] found in
                if found != nil { cache.counters.add(.served) }
                reply.send(found.map { .value($0.withTags(if: withTags)) } ?? cache.cluster.notOwner)
            }
        case .found, .absent, .later: cache.counters.add(.served)
        }
        if case .found = answer { return }
        let key = request.key, miss = cache.missReason(key)
        if case .absent = answer { return reply.send(.noLoader(miss: miss)) }
        request.callers.joinLoad(key, of: cache, for: reply, offers: offers) { result in
            switch result {
            // The backing store has no value either, but the caller may have a loader.
            case .absent where cache.backingStore != nil && cache.loader == nil && !offers: reply.send(.noLoader(miss: miss))
            case .value(let loaded) where loaded.isStored && loaded.bytes.readableBytes > WireLimits.chunkBytes:
                cache.answerLarge(
                    key, byteCount: loaded.bytes.readableBytes, reply, keepsNear: keepsNear, withTags: reply.acceptsTags, miss: miss,
                    else: .noLoader)
            default:
                cache.answer(
                    reply, with: result, nearNumber: keepsNear ? cache.share(result, key, with: reply.connection.peer) : 0, miss: miss)
            }
        }
    }

    /// Answers a caller that cannot reach the owner. A replica that may have missed a write reports a miss, and nothing is loaded.
    func serveAsReplica(_ request: CacheRequest, allowsExpired: Bool) {
        let isOwnerReached = cluster.routing.owner(request.hash).map { $0 == cluster.me || cluster.isReached($0) } ?? true
        guard mayUseHeld(request.hash), isOwnerReached else { return request.reply.send(.absent()) }
        cache.counters.add(.served)
        if !request.answerHeld(orExpired: allowsExpired) { request.answerAbsent() }
    }

    // MARK: Reads

    /// What the owner can say at once.
    package enum Answer<Value> {
        case found(Value)
        /// The key has no value, and nobody here could load it.
        case absent
        /// ``UntypedCache/joinLoad(_:known:offers:)`` finds it, or has it loaded.
        case later
        /// This peer does not have the key's slot yet. ``KeyOwner/readFromTakeoverSource(_:completion:)`` may find the value.
        case takingOver
        /// This peer does not serve the key's slot.
        case refused
    }

    /// - Parameters:
    ///   - offers: the caller would load the key itself.
    ///   - lookUp: reads the own store, in the form that the caller needs.
    package func read<Value>(_ hash: UInt64, _ routing: Routing, offers: Bool = false, lookUp: () -> Value?) -> Answer<Value> {
        let admission = cache.replicator.access(to: hash).admit(isOwner: routing.isOwned(hash))
        guard admission == .admitted else { return admission == .takingOver ? .takingOver : .refused }
        if let value = lookUp() {
            recordRead(hash)
            return .found(value)
        }
        if offers || cache.maySupply { return .later }
        // The miss is only authoritative if the slot was not handed off and released meanwhile.
        return cache.replicator.isServing(hash) ? .absent : .refused
    }

    /// Returns the stored value of a key for a caller in this process.
    package func held(_ key: HashedKey) -> Found? {
        guard var found = cache.held(key) else { return nil }
        found.isCacheable = true
        cache.refreshIfDue(key, found)
        return found
    }

    /// Finds a key for all who wait for it, or has it loaded: that there is no value may be remembered; then come the own store,
    /// the tier, and the loader, whose result is stored and copied.
    package func findOrLoad(_ key: HashedKey, lease: Lease) async -> LoadResult {
        if cache.recalls || cache.loads.canLend(lease.stamp), mayUseHeld(key.hash), cache.isKnownAbsent(key) { return .absent }
        // Also what is in the own store: the load before this one may have ended between the reader's look and its joining. And if the key has another
        // owner by now, those who wait get what is found, and `fill` stores nothing.
        if cache.replicator.isServing(key.hash), let found = cache.held(key), found.stamp > lease.replaced {
            return .value(LoadedValue(found))
        }
        guard cache.replicator.isServing(key.hash) || cache.canLoad(lease.stamp) else { return .unsettled }
        let recovery = await readThrough(key, lease)
        if case .found(let recovered) = recovery { return .value(recovered) }
        let result = await cache.askSource(key, lease: lease.stamp) {
            mayUseHeld(key.hash) ? cache.held(key, orExpired: true) : nil
        } fill: { content in
            fill(content, to: key, lease, writesBehind: !(recovery.isNothing && content.isRemoval))
        }
        if let result { return result }
        // Every caller that could load the key has gone. That does not prove that the key is absent, because another peer may have it, or
        // it may have been written since.
        guard cache.replicator.isServing(key.hash) else { return .unsettled }
        return cache.held(key).map { .value(LoadedValue($0)) } ?? .absent
    }

    /// Whether this peer's copy of the key's slot is in sync, as the owner or as a replica.
    package func mayUseHeld(_ hash: UInt64) -> Bool {
        cache.replicator.access(to: hash).isReadable(isHolder: cluster.routing.isHolder(Slot(hash: hash), copies: cache.options.copies))
    }

    package func recall(_ key: HashedKey, known: Stamp) -> Recalled? { mayUseHeld(key.hash) ? cache.recall(key) : nil }

    package func isHeld(_ hash: UInt64) -> Bool { cache.replicator.holds(Slot(hash: hash)) }

    /// Stores what a loader or the tier brought, unless something newer was written meanwhile, and sends the copies.
    package func fill(_ content: Content, to key: HashedKey, _ lease: Lease, writesBehind: Bool) -> Bool {
        let content = cache.hasLaggingSource ? limited(content, of: key, lease.stamp) : content
        guard cache.replicator.access(to: key.hash).mayFill(loadedUnder: lease.placement, current: cluster.routing.digest) else {
            return false
        }
        let result: WriteResult = key.withView { key in
            content.withView { content in
                if case .value(let value, _, _, _) = content {
                    // A value with an outdated version is not sent to the other holders either, so no floor has to rise above its stamp.
                    let version = cache.store.sourceVersion(value, cache.index)
                    guard version == 0 || cache.store.wants(cache.id(key.hash), key.bytes.bytes, stamp: lease.stamp, version: version)
                    else {
                        return .superseded
                    }
                }
                return cache.apply(content, to: key, stamp: lease.stamp)
            }
        }
        // Of a removal the floor is enough.
        guard result == .stored || content.isRemoval && result == .forgotten else {
            cache.counters.add(.fillsForgotten)
            return false
        }
        // Older copies than what was evicted here may still be elsewhere.
        outdateNearCopies(of: key, below: lease.stamp)
        send(content, of: key, stamp: lease.stamp, to: otherHolders(key.hash))
        if writesBehind { cache.backingStore?.writeBehind(HeldKey(key, of: cache), hash: key.hash, lease.stamp) }
        return true
    }

    func readThrough(_ key: HashedKey, _ lease: Lease) async -> ReadThrough {
        // A value that is being refreshed is in the backing store too, and is of no use.
        guard let store = cache.backingStore, lease.replaced == .zero, cache.replicator.isServing(key.hash) else { return .unknown }
        return await store.readThrough(key, for: self, lease)
    }

    /// Tells the replicas that the key is in use, so that they do not evict it (`Protocol.md, "Isolation of caches"`).
    func recordRead(_ hash: UInt64) { if cache.options.copies > 1 { cache.replicator.recentReads.record(cache.id(hash)) } }
}

// MARK: Loads

extension UntypedCache {
    /// Waits for the load of a key that this peer owns.
    /// - Parameters:
    ///   - known: the highest stamp that the caller knows of.
    ///   - offers: the caller would load the key itself: it may get the lease.
    package func joinLoad(_ key: HashedKey, known: Stamp = .zero, offers: Bool) async -> LoadResult {
        await loads.wait { joinLoad(key, known: known, offers: offers, waiter: $0) }
    }

    /// The same for another peer's request. The waiter gets what stands in for the loader, if that fails, takes too long, or need not be asked.
    /// - Returns: to give up with.
    package func joinLoad(_ key: HashedKey, known: Stamp, offers: Bool, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
        var miss = missCheckingTags { self.miss(key, known: max(known, $0)) }
        miss.canLoad = offers
        guard recalls || offers else { return loads.join(miss, waiter: waiter) }
        var patience: Duration?
        if let recalled = recall(key, known: known) {
            guard case .value(let value) = recalled, !value.isStored else {
                waiter(recalled)
                return 0
            }
            let progress = loads.progress(of: miss.key, guard: miss.guardStamp)
            // A caller that would load the key itself, and is the first, does so at once.
            let isFirst = offers && progress == .none
            // The load goes on when its readers have taken the expired value.
            miss.isKept = true
            switch ExpiredRead(progress, softTimeout: isFirst ? nil : options.softTimeout) {
            case .answer:
                if progress == .none { loads.refresh(miss) }
                counters.add(.expiredHits)
                waiter(recalled)
                return 0
            case .wait(let time): patience = time
            }
        }
        // Asked for when it is needed: what was removed meanwhile does not stand in.
        let standIn: @Sendable () -> LoadResult? = {
            let recalled = self.recall(key, known: known)
            if case .value(let value) = recalled, !value.isStored { self.counters.add(.expiredHits) }
            return recalled
        }
        let id = loads.join(miss) { waiter($0.hasFailed ? standIn() ?? $0 : $0) }
        if let patience { loads.limit(id, to: patience, else: standIn) }
        return id
    }

    /// - Parameters:
    ///   - known: the highest stamp that is known of the key.
    ///   - replaced: what is held up to this stamp is loaded again; zero: what is held is good.
    package func miss(_ key: HashedKey, known: Stamp, replacing replaced: Stamp = .zero) -> SingleFlight.Miss {
        let guardStamp = max(known, guardStamp(key)), loadKey = loadKey(key), depth = LoadContext.currentDepth
        return SingleFlight.Miss(key: loadKey, lease: cluster.mint(above: guardStamp), guardStamp: guardStamp) {
            let lease = Lease(stamp: $0, placement: loadKey.placement, replaced: replaced)
            return await LoadContext(depth: depth + 1).run { await self.holder.findOrLoad(key, lease: lease) }
        }
    }

    func loadKey(_ key: HashedKey) -> LoadKey {
        LoadKey(cache: index.value, bytes: key.bytes, placement: cluster.routing.digest, hash: key.hash)
    }

    /// Whether a load can ask the data source: by a loader, or by a caller that waits for it.
    func canLoad(_ lease: Stamp) -> Bool { loader != nil || loads.canLend(lease) }

    /// Has the data source asked: by callers that would do that themselves, or else by the cache's loader.
    /// - Parameters:
    ///   - stamp: of what is stored; nil: the lease.
    ///   - old: the value that is to be replaced; looked for if somebody wants to know it.
    ///   - fill: stores what was brought, or that there is no value; false: it is for those who wait only.
    /// - Returns: nil if the cache has no loader and no caller has loaded the key.
    package func askSource(
        _ key: HashedKey, lease: Stamp, storedAs stamp: Stamp? = nil, replacing old: () -> Found? = { nil }, fill: (Content) async -> Bool
    ) async -> LoadResult? {
        let began = ClusterClock.monotonicNanoseconds
        if loader == nil || loads.canLend(lease), let end = await loads.lend(lease, replacing: old(), hasLoader: loader != nil) {
            switch end {
            case .loaded(let loaded): return await take(key, stamp ?? lease, recalls: true, since: began, fill: fill) { loaded }
            case .failed(let error): return await take(key, stamp ?? lease, recalls: true, since: began, fill: fill) { throw error }
            case .tooLong:
                await replace(key, by: .tombstone(), fill)
                return .tooLong
            case .gone: break
            }
        }
        // The time is over, nobody waits any more, or the peer stops: nobody has said that there is no value, and there is no reason to load.
        if Task.isCancelled { return .failed(CancellationError()) }
        guard let loader else { return nil }
        return await take(key, stamp ?? lease, recalls: recalls, since: began, fill: fill) {
            try await cluster.traceLoad(cache: name) { try await loader.load(key.bytes, loader.comparesOld ? old() : nil) }
        }
    }

    /// Stores what a loader brings, as far as it may be stored.
    /// - Parameters:
    ///   - recalls: that there is no value may be remembered.
    ///   - load: nil: too many loaders run.
    package func take(
        _ key: HashedKey, _ stamp: Stamp, recalls: Bool, since began: Int64, fill: (Content) async -> Bool,
        _ load: () async throws -> ErasedLoader.Result?
    ) async -> LoadResult {
        counters.add(.loads)
        defer { metrics.loadDuration.recordNanoseconds(ClusterClock.monotonicNanoseconds - began) }
        do {
            guard let result = try await load() else { return .refused }
            guard let (bytes, object) = result.value else {
                if recalls, result.isStored, let absence = absence(of: key, ttl: result.ttl) { _ = await fill(absence) }
                return .absent
            }
            let ttl = ttl(result.ttl, key.hash), left = cluster.millisecondsLeft(of: ttl, since: stamp)
            var loaded = LoadedValue(bytes: bytes, object: object, stamp: stamp, ttlMilliseconds: left, isStored: false, tags: result.tags)
            if bytes.readableBytes > cluster.valueBytesMax {
                warnOfSize(bytes.readableBytes)
                if result.isStored { await replace(key, by: removal(by: bytes), fill) }
            } else if result.tags == .tooMany {
                warnOfTooManyTags()
                if result.isStored { await replace(key, by: removal(by: bytes), fill) }
            } else if result.isStored {
                loaded.isStored = await fill(.value(bytes, ttl: ttl, isFill: true, tags: result.tags))
            }
            if recalls, result.isStored, isOutdated(loaded, key) { throw OutdatedSource() }
            return .value(loaded)
        } catch {
            counters.add(.loadErrors)
            metrics.loadError.withLock { $0 = error }
            return .failed(error)
        }
    }

}
