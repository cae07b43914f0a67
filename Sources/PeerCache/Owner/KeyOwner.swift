internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// All that a peer does as the owner of a key, in fast caches (`Protocol.md, "At the owner"`).
///
/// Whoever wants something of an owner comes here: callers of this process (`FastCache.swift`, `ReadMany.swift`), other peers and regions
/// (`RequestServer+Keys.swift`, `RequestServer+Regions.swift`), and the Redis port (`ByteCache+Now.swift`). It acts only while it serves the key's
/// slot (``LocalPeer/isServing(_:)``). `KeyOwner+Holders.swift` replicates its writes.
struct KeyOwner: KeyHolder {
    let cache: UntypedCache
    var peer: LocalPeer { cache.peer }
    var options: CacheOptions { cache.options }

    // MARK: Reads

    /// What the owner can say at once.
    enum Answer<Value> {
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
    func read<Value>(_ hash: UInt64, _ routing: Routing, offers: Bool = false, lookUp: () -> Value?) -> Answer<Value> {
        let admission = peer.access(to: hash).admit(isOwner: routing.isOwned(hash))
        guard admission == .admitted else { return admission == .takingOver ? .takingOver : .refused }
        if let value = lookUp() {
            recordRead(hash)
            return .found(value)
        }
        if offers || cache.maySupply { return .later }
        // The miss is only authoritative if the slot was not handed off and released meanwhile.
        return peer.isServing(hash) ? .absent : .refused
    }

    /// Returns the stored value of a key for a caller in this process.
    func held(_ key: HashedKey) -> Found? {
        guard var found = cache.held(key) else { return nil }
        found.isCacheable = true
        cache.refreshIfDue(key, found)
        return found
    }

    /// Finds a key for all who wait for it, or has it loaded: that there is no value may be remembered; then come the own store,
    /// the tier, and the loader, whose result is stored and copied.
    func findOrLoad(_ key: HashedKey, lease: Lease) async -> LoadResult {
        if cache.recalls || cache.loads.canLend(lease.stamp), mayUseHeld(key.hash), cache.isKnownAbsent(key) { return .absent }
        // Also what is in the own store: the load before this one may have ended between the reader's look and its joining. And if the key has another
        // owner by now, those who wait get what is found, and `fill` stores nothing.
        if peer.isServing(key.hash), let found = cache.held(key), found.stamp > lease.replaced { return .value(LoadedValue(found)) }
        guard peer.isServing(key.hash) || cache.canLoad(lease.stamp) else { return .unsettled }
        let recovery = await recover(key, lease)
        if case .found(let recovered) = recovery { return .value(recovered) }
        let result = await cache.askSource(key, lease: lease.stamp) {
            mayUseHeld(key.hash) ? cache.held(key, orExpired: true) : nil
        } fill: { content in
            fill(content, to: key, lease, tellsTier: !(recovery.isNothing && content.isRemoval))
        }
        if let result { return result }
        // Every caller that could load the key has gone. That does not prove that the key is absent, because another peer may have it, or
        // it may have been written since.
        guard peer.isServing(key.hash) else { return .unsettled }
        return cache.held(key).map { .value(LoadedValue($0)) } ?? .absent
    }

    /// Whether this peer's copy of the key's slot is in sync, as the owner or as a replica.
    func mayUseHeld(_ hash: UInt64) -> Bool {
        peer.access(to: hash).isReadable(isHolder: peer.table.routing.isHolder(Slot(hash: hash), copies: options.copies))
    }

    func recall(_ key: HashedKey, known: Stamp) -> Recalled? { mayUseHeld(key.hash) ? cache.recall(key) : nil }

    func isHeld(_ hash: UInt64) -> Bool { peer.replicator.holds(Slot(hash: hash)) }

    /// Stores what a loader or the tier brought, unless something newer was written meanwhile, and sends the copies.
    func fill(_ content: Content, to key: HashedKey, _ lease: Lease, tellsTier: Bool) -> Bool {
        let content = peer.regions == nil ? content : limited(content, of: key, lease.stamp)
        guard peer.access(to: key.hash).mayFill(loadedUnder: lease.placement, current: peer.table.routing.digest) else { return false }
        let result: WriteResult = key.withView { key in
            content.withView { content in
                if case .value(let value, _, _, _) = content {
                    // A value with an outdated version is not sent to the other holders either, so no floor has to rise above its stamp.
                    let version = peer.store.sourceVersion(value, cache.index)
                    guard version == 0 || peer.store.wants(cache.id(key.hash), key.bytes.bytes, stamp: lease.stamp, version: version) else {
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
        if tellsTier { cache.tellTier(of: key, lease.stamp) }
        return true
    }

    private func outdateNearCopies(of key: HashedKey, below stamp: Stamp) {
        guard cache.keepsNear else { return }
        cache.dropNear(key, below: stamp)
        peer.coherence.changed(key.hash, stamp)
    }

    // MARK: Writes

    /// What a write asks for.
    struct Write {
        var content: Content
        /// Milliseconds since 1970, until which the caller waits; nil: it is of this process. A later stamp would stand above what others have written
        /// since: a peer that stood still finds such requests in its sockets when it goes on, and its successor has confirmed newer writes.
        var limit: UInt64?
        /// When a remote caller began this attempt, if the ``WriteFence`` applies to it.
        var begun = Stamp.zero
        /// What a change was decided on.
        var look: Look?
        /// Only what is older than this is replaced, by the removal of that.
        var written: Stamp?
        /// Another region has written the key, and tells the other regions itself.
        var isFromRegion = false
    }

    struct Stored {
        /// What is left to do.
        var step: OwnerWrite.Step
        var stamp = Stamp.zero
        var others: [PeerID] = []

        /// The answer to the caller.
        var status: ResponseStatus {
            switch step {
            case .copy: .ok
            case .superseded: .superseded
            case .tooLate: .tooLate
            case .overtaken: .overtaken
            case .refuse: .notOwner
            }
        }
    }

    /// Carries out a write, and waits for the copies as far as that is needed.
    /// - Parameter deadline: The deadline of a caller in this process.
    /// - Throws: `.indeterminate` if fewer than `ackedBy` peers have acknowledged it, or if the lease lapsed meanwhile.
    func write(_ write: Write, to key: HashedKey, deadline: Deadline? = nil) async throws -> Stored {
        let generation = peer.lease.generation
        // A tracked write holds up the tracking of all others, so it is not tracked while it waits for a key lock or for the tier.
        var side: Int?
        defer { if let side { peer.copies.ended(side) } }
        let stored = await cache.updateQueue.write(key.bytes, turn: write.look?.turn, until: deadline?.nanoseconds ?? .max) {
            if options.ackedBy < options.copies { side = peer.copies.began() }
            return store(write, to: key)
        }
        guard case .copy(let count, let isRequired) = stored.step else { return stored }
        if count == 0 {
            send(write.content, of: key, stamp: stored.stamp, to: stored.others)
        } else {
            let timeout = isRequired ? deadline?.remaining ?? peer.configuration.requestTimeout : .milliseconds(250)
            let isConfirmed = await confirm(write.content, of: key, stamp: stored.stamp, by: count, of: stored.others, within: timeout)
            guard isConfirmed || !isRequired else { throw unconfirmed }
            // This peer may have been cut off without knowing it yet, together with the replicas that have confirmed the write.
            if !isConfirmed || count < stored.others.count {
                if let side { peer.copies.sends(side, key.hash, to: stored.others) }
                if write.limit == nil { peer.journal.note(key, of: cache, stored.stamp, at: peer.me) }
            }
            guard OwnerWrite.mayAcknowledge(storedIn: generation, current: peer.lease.generation, holdsLease: peer.lease.isHeld) else {
                throw PeerCacheError(.indeterminate, "The key's owner did not confirm the write, because it lost contact with the cluster.")
            }
        }
        if let side = side.take() { peer.copies.ended(side) }
        await cache.waitForTier(key)
        return stored
    }

    /// Whether others have to confirm a write before its caller, another peer, is answered.
    func awaitsCopies(of write: Write) -> Bool { options.ackedBy > 1 && write.written == nil }

    /// Carries out a write of which the copies are only sent: ``CopyTracker`` knows when they have arrived. For event loops.
    func writeNow(_ write: Write, to key: HashedKey) -> Stored {
        if options.copies == 1 { return store(write, to: key) }
        // Before the stamp is minted.
        let side = peer.copies.began(), stored = store(write, to: key)
        if case .copy = stored.step, !stored.others.isEmpty {
            sendCopies(write.content, of: key, stored, side)
        } else {
            peer.copies.ended(side)
        }
        return stored
    }

    /// Applies a write to the own store. What is left to do is in the result.
    func store(_ write: Write, to key: HashedKey) -> Stored {
        defer { if let look = write.look { cache.updateQueue.end(key.bytes, look.turn) } }
        // A locked key needs no compare-and-set, which would fail whenever an eviction raises the watermark.
        let turn = write.look?.turn, isLocked = cache.updateQueue.isLocked(key.bytes, by: turn)
        let seen = isLocked ? nil : write.look?.guardStamp
        var isBlocked = false
        var decision =
            write.written.map { OwnerWrite(removingOlderThan: $0) }
            ?? OwnerWrite(ackedBy: options.ackedBy, isCallerHere: write.limit == nil, seen: seen)
        guard peer.admitRequest(for: key.hash, peer.table.routing) else { return Stored(step: .refuse) }
        let followers = followers(of: write)
        let (result, stamp) = key.withView { view in
            write.content.withView { content in
                cache.write(content, to: view) {
                    // This runs under the store's lock, so either it sees a transaction's lock, or the transaction reads this write.
                    // The write's own lock is checked again, because it may have expired meanwhile.
                    let queue = cache.updateQueue
                    let isLockedOut = isLocked ? !queue.isLocked(key.bytes, by: turn) : queue.blocksWrite(of: key.bytes, turn: turn)
                    isBlocked = isLockedOut || peer.writeFence.rejects(begun: write.begun)
                    if isBlocked { return nil }
                    let stamp = decision.stamp(
                        above: $0, mint: { peer.mint(above: $0, until: write.limit) }, isServing: { peer.acceptsWrites(key.hash) })
                    if let stamp { for follower in followers { follower.began(HeldKey(key, of: cache), hash: key.hash, stamp) } }
                    return stamp
                }
            }
        }
        if isBlocked { return Stored(step: .refuse) }
        if stamp > .zero { for follower in followers { follower.stored(HeldKey(key, of: cache), peer) } }
        let others = otherHolders(key.hash)
        let step = decision.next(after: result, others: others.count)
        if case .copy = step { outdateNearCopies(of: key, below: stamp) }
        return Stored(step: step, stamp: stamp, others: others)
    }

    /// The tier, and other regions. These hear of no change that was made of the held value, as a counter is: each region has that for itself, unless
    /// values follow.
    private func followers(of write: Write) -> [any WriteFollower] {
        var followers: [any WriteFollower] = []
        if let tier = cache.tier { followers.append(tier.tier) }
        if let regions = peer.regions, cache.crossesRegions, !write.isFromRegion,
            write.look?.isOverwrite ?? true || write.content.isRemoval || cache.spreadsValues
        {
            followers += regions.links
        }
        return followers
    }

    var unconfirmed: PeerCacheError {
        PeerCacheError(.indeterminate, "fewer than \(options.ackedBy) holders confirmed the write in time")
    }

    // MARK: Changes

    /// What a change of a key begins with. Loads nothing. Nil: this peer does not serve the key's slot.
    /// - Parameter turn: the caller's, from the ``UpdateQueue``; 0: it has none. If the result is nil, the turn is ended.
    func look(at key: HashedKey, turn: UInt64 = 0) async -> Look? {
        // Before anything is looked for: if it is still the same when the change is written, nothing was missed.
        let guardStamp = cache.guardStamp(key)
        if peer.admitRequest(for: key.hash, peer.table.routing) {
            if let found = cache.held(key) {
                recordRead(key.hash)
                return Look(found: found, guardStamp: found.stamp, turn: turn)
            }
            var look = await recoverForChange(key, above: guardStamp) ?? Look(found: nil, guardStamp: guardStamp)
            look.turn = turn
            // A false miss would reset the value, so the slot must not have been released meanwhile.
            if peer.isServing(key.hash) { return look }
        }
        cache.updateQueue.end(key.bytes, turn)
        return nil
    }

    /// The same value with what it keeps of the held one; nil: that is held no more.
    func complete(_ content: Content, keeping kept: Change.Kept, of key: KeyView, seen: Stamp) -> Content? {
        guard !kept.isEmpty, case .value(let bytes, var ttl, let isFill, var tags) = content else { return content }
        guard let info = cache.heldInfo(key), info.stamp == seen else { return nil }
        if kept.contains(.end) { ttl = cache.millisecondsLeft(info).map(Duration.init(milliseconds:)) }
        if kept.contains(.tags), info.tagCount > 0 { tags = peer.store.tags(cache.id(key.hash), key.bytes.bytes) }
        return .value(bytes, ttl: ttl, isFill: isFill, tags: tags)
    }
}

/// A key as its owner saw it when a change of it began. Whatever is written after that raises the guard.
struct Look: Sendable {
    /// The fresh value.
    var found: Found?
    var guardStamp: Stamp
    /// Of the owner's ``UpdateQueue``; 0: none.
    var turn: UInt64 = 0
}

/// Hears of the writes of keys that this peer owns: the tier, and each other region.
protocol WriteFollower: Sendable {
    /// A key gets a stamp for a write that nobody can see yet. May be called under the store's lock.
    func began(_ key: HeldKey, hash: UInt64, _ stamp: Stamp)
    /// Such a write can be seen, or was given up.
    func stored(_ key: HeldKey, _ peer: LocalPeer)
}

extension HeldKey {
    init(_ key: HashedKey, of cache: UntypedCache) { self.init(cache: cache.index, bytes: key.bytes) }
}
