internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Requests about keys of fast caches: each becomes a call of the ``KeyOwner``, and its result an answer. On the connection's event loop: what waits
/// does so in a task or a callback.
extension RequestServer {
    func answer(_ request: CacheRequest) {
        switch request.wire.kind {
        case .get where request.wire.flags.contains(.fallback): getHeld(request)
        case .get: get(request)
        case .getMany: getMany(request)
        case .setMany: setMany(request)
        case .set, .remove:
            peer.writeFence.raise(to: request.wire.guardStamp, peer.clock)
            write(KeyOwner.Write(content: Content(request.wire), begun: request.wire.stamp), request)
        case .look: look(request)
        case .change: change(request)
        case .removeOlder:
            guard peer.clock.accepts(request.wire.stamp) else { return request.reply.refuse(.clockSkew) }
            write(KeyOwner.Write(content: .tombstone(), written: request.wire.stamp), request)
        case .lock, .unlock, .validate: break
        case .apply, .fill, .inspect, .keys, .readClock, .clearCache, .claim, .pull, .compare, .seal, .read, .store,
            .introduce, .status, .outdate, .outdateBuckets, .owe, .renewLease, .noteReads, .everywhere, .removeTags:
            break
        }
    }

    // MARK: Reads

    private func get(_ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, keepsNear = request.keepsNear, routing = peer.table.routing
        let offers = request.wire.flags.contains(.loads) || (cache.loader == nil && request.wire.flags.contains(.mayLoad))
        let answer = cache.owner.read(request.hash, routing, offers: offers) {
            answerHeld(request, keepsNear: keepsNear, refreshes: true, else: .noLoader) ? () : nil
        }
        if case .refused = answer { return reply.refuse(.notOwner, digest: routing.digest) }
        if case .takingOver = answer { return getFromTakeoverSource(request) }
        cache.counters.add(.served)
        switch answer {
        case .found, .takingOver, .refused: return
        case .absent: return reply.refuse(.noLoader, miss: cache.missReason(request.key))
        case .later: break
        }
        let key = request.key, miss = cache.missReason(key)
        joinLoad(key, of: cache, for: reply, offers: offers) { outcome in
            // The tier has nothing either. The caller may have a loader.
            if case .absent = outcome, cache.tier != nil, cache.loader == nil, !offers { return reply.refuse(.noLoader, miss: miss) }
            if case .value(let loaded) = outcome, loaded.isStored, loaded.bytes.readableBytes > WireLimits.chunkBytes {
                return self.answerLarge(
                    key, of: cache, byteCount: loaded.bytes.readableBytes, reply, keepsNear: keepsNear,
                    withTags: !reply.connection.record.hasLegacyTags, miss: miss, else: .noLoader)
            }
            reply.send(outcome, of: cache, near: keepsNear ? cache.share(outcome, key, with: reply.connection.peer) : 0, miss: miss)
        }
    }

    private func getFromTakeoverSource(_ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, withTags = request.wantsTags
        cache.owner.readFromTakeoverSource(request.key) { [peer] found in
            guard let found else { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
            cache.counters.add(.served)
            reply.send(found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, tags: withTags ? found.tags : .empty)
        }
    }

    /// The caller cannot reach the owner, or gathers the slot: this peer says what it holds and loads nothing.
    private func getHeld(_ request: CacheRequest) {
        // Who gathers compares what all holders have. To a reader a copy that has missed something is no answer.
        if !request.wire.flags.contains(.gathering) {
            let owner = peer.table.routing.owner(request.hash)
            guard request.cache.owner.mayUseHeld(request.hash), owner.map({ $0 == peer.me || peer.isReached($0) }) ?? true else {
                return request.reply.refuse(.absent)
            }
        }
        request.cache.counters.add(.served)
        if !answerHeld(request, isSmall: request.wire.flags.contains(.small)) { answerAbsent(request) }
    }

    private func getMany(_ request: CacheRequest) {
        guard let keys = WireKeys(request.wire.value) else { return request.reply.refuse(.malformed) }
        let cache = request.cache, routing = peer.table.routing, now = peer.clock.tick(), keepsNear = request.keepsNear
        let owner = cache.owner, reader = keepsNear ? request.connection.peer : nil, hashes = keys.map { cache.secret.hash($0) }
        cache.counters.add(.served, UInt64(keys.count))
        let withTags = keepsNear && !request.connection.record.hasLegacyTags
        var items = BatchItems(count: keys.count, withTags: withTags), missing: [(index: Int, key: HashedKey)] = []
        for (index, bytes) in keys.enumerated() {
            if index % ByteStore.prefetched == 0 { peer.store.prefetch(hashes[index...].prefix(ByteStore.prefetched)) }
            let key = KeyView(bytes: bytes, hash: hashes[index])
            var due: Stamp?
            let answer = owner.read(key.hash, routing) {
                let isHeld = cache.visitHeld(key, upTo: BatchItems.bytesMax, for: reader, now: now, withTags: true) { info, content, near in
                    guard content.byteCount == info.tagBytes + info.valueBytes else { return }
                    if keepsNear { items.note(near: near) }
                    if cache.isDue(key.hash, info) { due = info.stamp }
                    var life = keepsNear ? WireItem.Life(stamp: info.stamp, ttlMilliseconds: cache.millisecondsLeft(info)) : nil
                    content.withUnsafeBytes { content in
                        let (tags, value) = info.split(content)
                        if withTags, !tags.isEmpty { life?.tags = ValueTags(tags) ?? .tooMany }
                        items.append(index, value, life)
                    }
                }
                return isHeld ? () : nil
            }
            switch answer {
            case .found: if let due { cache.refresh(HashedKey(bytes: Array(bytes), hash: key.hash), above: due) }
            case .takingOver, .refused: break  // the caller asks for it alone
            case .later: missing.append((index, HashedKey(bytes: Array(bytes), hash: key.hash)))
            case .absent: items.append(unloaded: index)
            }
        }
        if missing.isEmpty { return items.send(request.reply) }
        load(missing, items, request)
    }

    /// Loads the keys that a `getMany` misses, and answers when all are there, or when a further load might end after the caller's deadline: it asks
    /// again for what the answer does not name.
    private func load(_ missing: [(index: Int, key: HashedKey)], _ held: BatchItems, _ request: CacheRequest) {
        let cache = request.cache, reply = request.reply, keepsNear = request.keepsNear, patience = request.wire.deadlineMilliseconds
        // A tenth for the way of question and answer.
        let deadline = patience == 0 ? Int64.max : ClusterClock.monotonicNanoseconds &+ Int64(patience) * 900_000
        let items = Lock(held)
        guard let ticket = enter(cache, for: reply) else { return reply.send(.refused, of: cache) }
        let isStarted = start(reply, in: peer.batchAnswers) { [peer] in
            defer { self.leave(ticket, for: reply) }
            do {
                _ = try await cache.loadMany(count: missing.count, until: deadline) { place in
                    let (index, key) = missing[place]
                    guard self.isAwaited(ticket, for: reply) else { throw CancellationError() }
                    // It may have another owner by now, which the caller has to ask.
                    guard peer.table.routing.isOwned(key.hash) else { return }
                    let result = await withCheckedContinuation { continuation in
                        self.joinLoad(key, of: cache, for: reply, isLate: true) { continuation.resume(returning: $0) }
                    }
                    if case .refused = result { throw PeerCacheError(.overloaded, "\(TooManyLoads())", underlying: TooManyLoads()) }
                    // The caller must not ask for the key again by itself: the loader would run once more.
                    if case .failed(let error) = result, [.loadFailed, .timedOut].contains(ResponseStatus(error)) { throw error }
                    let near = keepsNear ? cache.share(result, key, with: reply.connection.peer) : nil
                    items.withLock { $0.append(result, index, near: near, hasLoader: cache.loader != nil) }
                }
            } catch {
                let isRefused = (error as? PeerCacheError)?.code == .overloaded
                guard isRefused, !items.withLock(\.isEmpty) else { return reply.send(isRefused ? .refused : .failed(error), of: cache) }
            }
            items.withLock(\.self).send(reply)
        }
        if !isStarted { leave(ticket, for: reply) }
    }

    // MARK: Writes

    private func write(_ write: KeyOwner.Write, _ request: CacheRequest) {
        let cache = request.cache, key = request.key, reply = request.reply, keepsNear = request.keepsNear
        var write = write
        write.limit = request.wire.limitMilliseconds
        guard let turn = write.look?.turn, cache.owner.isWaitingForRenewal(key, lockedBy: turn) else {
            return self.write(write, to: key, of: cache, keepsNear: keepsNear, reply)
        }
        start(reply) { [write] in
            await cache.owner.waitForRenewal(key, lockedBy: turn)
            self.write(write, to: key, of: cache, keepsNear: keepsNear, reply)
        }
    }

    private func write(_ write: KeyOwner.Write, to key: HashedKey, of cache: UntypedCache, keepsNear: Bool, _ reply: Reply) {
        let isRemovalOfOlder = write.written != nil
        let answer = { @Sendable [peer] (stored: KeyOwner.Stored) -> Void in
            if stored.status == .notOwner { return reply.refuse(.notOwner, digest: peer.table.routing.digest) }
            // Whoever tells of a crashed owner's write is content with something newer, too.
            if isRemovalOfOlder { return reply.send(.ok) }
            let near = keepsNear && stored.status == .ok ? cache.share(key, stored.stamp, with: reply.connection.peer) : 0
            reply.send(stored.status, stamp: stored.stamp, near: near)
        }
        if cache.owner.awaitsCopies(of: write) {
            start(reply) {
                do { answer(try await cache.owner.write(write, to: key)) } catch { reply.send(.timedOut) }
            }
            return
        }
        let stored = cache.owner.writeNow(write, to: key)
        guard cache.tier != nil else { return answer(stored) }
        cache.whenTierKnows(key) { answer(stored) }
    }

    /// Writes that need no answers of others.
    private func setMany(_ request: CacheRequest) {
        let cache = request.cache, ttl = request.wire.ttlMilliseconds.map(Duration.init(milliseconds:))
        guard cache.options.ackedBy == 1, cache.tier == nil else { return request.reply.refuse(.unsupported) }
        peer.writeFence.raise(to: request.wire.guardStamp, peer.clock)
        // Its caller notes all under the first stamp: no round of copies ends between the first and the last.
        let side = peer.copies.began()
        defer { peer.copies.ended(side) }
        var first = Stamp.zero, left: [UInt8] = []
        for (key, value) in WirePairs(request.wire.value) {
            guard value.count <= peer.valueBytesMax else {
                left.append(1)  // refused when it comes alone
                continue
            }
            let isRemoval = request.wire.flags.contains(.tombstone), key = HashedKey(bytes: Array(key), hash: cache.secret.hash(key))
            let life = ttl.map { request.wire.jitter.shorten($0, hash: key.hash, clock: request.wire.stamp.clock) }
            let content = isRemoval ? Content.tombstone() : .value(ByteBuffer(bytes: value), ttl: life, isFill: false)
            let write = KeyOwner.Write(content: content, limit: request.wire.limitMilliseconds, begun: request.wire.stamp)
            let stored = cache.owner.writeNow(write, to: key)
            if first == .zero { first = stored.stamp }
            left.append(stored.status == .ok || stored.status == .superseded ? 0 : 1)
        }
        cache.counters.add(.served, UInt64(left.count))
        request.reply.send(ByteBuffer(bytes: left), stamp: first)
    }

    /// A change of a key begins: its caller gets what it decides on.
    private func look(_ request: CacheRequest) {
        let cache = request.cache, key = request.key, reply = request.reply, wantsTurn = request.wire.flags.contains(.turn)
        let queues = !request.wire.flags.contains(.readOnly) && (wantsTurn || !cache.updateQueue.isIdle)
        let refuse = { @Sendable [peer] in reply.refuse(.notOwner, digest: peer.table.routing.digest) }
        let answer = cache.owner.read(request.hash, peer.table.routing) {
            !queues && answerHeld(request, else: .overtaken) ? () : nil
        }
        if case .takingOver = answer {
            peer.replicator.demand(key.slot, peer)
            return refuse()
        }
        if case .refused = answer { return refuse() }
        cache.counters.add(.served)
        if case .found = answer { return }
        let patience = Int64(request.wire.deadlineMilliseconds) * 1_000_000, end = ClusterClock.monotonicNanoseconds &+ patience
        start(reply) {
            let turn = queues ? await cache.updateQueue.take(key.bytes, isWanted: wantsTurn) : 0
            guard let look = await cache.owner.look(at: key, turn: turn) else { return refuse() }
            // Its caller has given up while others had their turns.
            if ClusterClock.monotonicNanoseconds > end { cache.updateQueue.end(key.bytes, look.turn) }
            guard let found = look.found else { return reply.send(.absent, stamp: look.guardStamp, turn: look.turn) }
            reply.send(
                found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, turn: look.turn,
                tags: reply.tagsToReport(found.tags))
        }
    }

    private func change(_ request: CacheRequest) {
        let cache = request.cache, look = Look(found: nil, guardStamp: request.wire.guardStamp, turn: request.wire.turn)
        let kept = Change.Kept(request.wire.flags)
        guard !request.wire.flags.contains(.turn) else { return cache.updateQueue.end(Array(request.wire.key), look.turn) }
        guard let content = cache.owner.complete(Content(request.wire), keeping: kept, of: request.view, seen: look.guardStamp) else {
            cache.updateQueue.end(Array(request.wire.key), look.turn)
            return request.reply.refuse(.overtaken)
        }
        write(KeyOwner.Write(content: content, look: look), request)
    }

    /// A write that the key's owner has stamped, or a repair.
    func apply(_ request: CacheRequest) {
        let cache = request.cache, stamp = request.wire.stamp
        guard peer.clock.accepts(stamp) else {
            peer.counters.add(.clockSkew)
            return request.reply.refuse(.clockSkew)
        }
        let result = cache.apply(ContentView(request.wire), to: request.view, stamp: stamp)
        if let regions = peer.regions, !request.wire.flags.contains(.fill) { regions.copied(request.hash) }
        let outdated = cache.nearLimit(request.hash, stamp)
        cache.dropNear(request.view, below: outdated)
        // An owner may be brought something newer: by a repair, or by a former owner.
        if result == .stored, cache.keepsNear { peer.coherence.changed(request.hash, outdated) }
        request.reply.send(ResponseStatus(result))
    }

    // MARK: What is held

    /// Answers with what is held. False: nothing is, or `isGood` said no at that moment, and nothing was answered.
    /// - Parameters:
    ///   - keepsNear: the caller keeps a near copy, if it will be told of changes.
    ///   - isSmall: a large value is not answered with.
    ///   - refreshes: if the value is due for it, it is loaded again.
    ///   - vanished: the answer when a large value has gone, or is not good any more, before it was copied.
    func answerHeld(
        _ request: CacheRequest, keepsNear: Bool = false, isSmall: Bool = false, refreshes: Bool = false,
        else vanished: ResponseStatus = .absent, if isGood: @escaping @Sendable () -> Bool = { true }
    ) -> Bool {
        var isAnswered = false, largeBytes = 0, due: Stamp?
        let orExpired = request.wire.flags.contains(.expired), withTags = request.wantsTags
        let cache = request.cache, connection = request.connection, reader = keepsNear ? connection.peer : nil
        _ = cache.visitHeld(
            request.view, upTo: WireLimits.chunkBytes, for: reader, now: peer.clock.tick(), orExpired: orExpired, withTags: withTags
        ) { info, content, near in
            guard isGood() else { return }
            isAnswered = true
            if refreshes, cache.isDue(request.hash, info) { due = info.stamp }
            guard content.byteCount == info.valueBytes + (withTags ? info.tagBytes : 0) else { return largeBytes = info.valueBytes }
            var response = WireResponse(id: request.wire.id, status: .ok)
            response.stamp = info.stamp
            response.ttlMilliseconds = cache.millisecondsLeft(info)
            response.near = near
            content.withUnsafeBytes { bytes in
                if withTags { (response.tags, response.value) = info.split(bytes) } else { response.value = bytes }
                connection.respond(response)
            }
        }
        if let due { cache.refresh(request.key, above: due) }
        guard largeBytes > 0 else { return isAnswered }
        if isSmall { return false }
        answerLarge(
            request.key, of: cache, byteCount: largeBytes, request.reply, keepsNear: keepsNear, orExpired: orExpired, withTags: withTags,
            else: vanished, if: isGood)
        return true
    }

    /// Answers with a large value that is held. It is copied when its turn to be sent has come, and beside the event loop, which has other
    /// callers, and the user's own requests.
    /// - Parameter miss: why it was not held when it was asked for.
    private func answerLarge(
        _ key: HashedKey, of cache: UntypedCache, byteCount: Int, _ reply: Reply, keepsNear: Bool, orExpired: Bool = false,
        withTags: Bool = false, miss: MissReason? = nil, else vanished: ResponseStatus, if isGood: @escaping @Sendable () -> Bool = { true }
    ) {
        reply.connection.whenRoom(for: byteCount, answering: reply.id, isKept: false) { [peer] in
            let answer: @Sendable () -> Void = {
                defer { reply.connection.giveBack(room: byteCount) }
                guard let found = cache.heldLarge(key, byteCount: byteCount, orExpired: orExpired), isGood() else {
                    // `noLoader` is an owner's authoritative miss, but the slot may have been handed off and released meanwhile.
                    if vanished == .noLoader, !peer.isServing(key.hash) {
                        return reply.refuse(.notOwner, digest: peer.table.routing.digest)
                    }
                    return reply.send(vanished, stamp: cache.guardStamp(key))
                }
                let near = keepsNear ? cache.share(key, found.stamp, with: reply.connection.peer) : 0
                reply.send(
                    found.bytes, stamp: found.stamp, ttlMilliseconds: found.ttlMilliseconds, near: near,
                    tags: withTags ? found.tags : .empty, miss: miss,
                    hasRoom: found.bytes.readableBytes <= byteCount)
            }
            if peer.tasks.start(answer) == nil { answer() }
        }
    }

    /// Answers that nothing is held, with the highest stamp that was dropped or removed. A peer that has let the slot go does not know it, and
    /// refuses.
    func answerAbsent(_ request: CacheRequest) {
        guard request.cache.holder.isHeld(request.hash) else { return request.reply.refuse(.notHolder) }
        request.reply.send(.absent, stamp: request.cache.guardStamp(request.view))
    }

    func inspect(_ request: CacheRequest) {
        let info = request.cache.heldInfo(request.view).flatMap { peer.isOver($0.expiry) ? nil : $0 }, isHeld = info?.isTombstone == false
        var response = WireResponse(id: request.wire.id, status: isHeld ? .ok : .absent)
        response.stamp = info?.stamp ?? .zero
        if isHeld {
            response.ttlMilliseconds = info.flatMap(request.cache.millisecondsLeft)
        } else {
            response.tell(request.cache.lastLoss(request.key))
        }
        request.connection.respond(response)
    }
}

/// The items of a `getMany` answer. It says nothing of keys that the caller has to ask for alone.
private struct BatchItems: Sendable {
    /// Bytes of items in one answer, so that it stays below what travels in chunks.
    static let bytesMax = 224 * 1024

    private var bytes: [UInt8] = []
    /// What the caller is told about near copies: the lowest of its items', as one that may not be kept speaks for all.
    private var near: UInt64?

    var isEmpty: Bool { bytes.isEmpty }

    /// Whether the items carry the tags of their values.
    private let withTags: Bool

    init(count: Int, withTags: Bool) {
        self.withTags = withTags
        bytes.reserveCapacity(count * 128)
    }

    mutating func append(unloaded index: Int) { WireItems.append(unloaded: index, to: &bytes) }

    /// Appends a value if there is room.
    mutating func append(_ index: Int, _ value: UnsafeRawBufferPointer, _ life: WireItem.Life?) {
        if bytes.count + value.count + (life?.tags.bytes.count ?? 0) <= Self.bytesMax { WireItems.append(index, value, life, to: &bytes) }
    }

    /// What a load brought.
    /// - Parameters:
    ///   - near: nil: the caller keeps no near copies.
    ///   - hasLoader: false: if there is no value, the caller may have a loader.
    mutating func append(_ result: LoadResult, _ index: Int, near: UInt64?, hasLoader: Bool) {
        if let near { note(near: near) }
        switch result {
        case .value(let loaded):
            let tags = withTags ? loaded.tags : .empty
            let life = near == nil ? nil : WireItem.Life(stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, tags: tags)
            loaded.bytes.withUnsafeReadableBytes { append(index, $0, life) }
        case .absent: if hasLoader { WireItems.append(absent: index, to: &bytes) } else { append(unloaded: index) }
        case .lease, .tooLong, .unsettled, .refused, .failed: break
        }
    }

    mutating func note(near number: UInt64) { near = min(near ?? .max, number) }

    func send(_ reply: Reply) {
        bytes.withUnsafeBytes { bytes in
            var response = WireResponse(id: reply.id, status: .ok)
            response.near = near ?? 0
            response.value = bytes
            reply.connection.respond(response)
        }
    }
}
