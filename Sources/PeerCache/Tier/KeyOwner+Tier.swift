internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheStore
internal import PeerCacheTransport

/// A cache's part of the tier.
struct CacheTier: Sendable {
    let tier: Tier
    let names: TierNames
    /// When this peer got the cache. It hears of all that is cleared after that, and writes nothing before.
    let since: Stamp

    init(_ tier: Tier, _ peer: LocalPeer, _ cache: String) {
        self.tier = tier
        since = peer.mint(above: .zero)
        names = TierNames(cluster: peer.configuration.cluster, cache: cache)
    }
}

// MARK: Writes

extension UntypedCache {
    /// Something may have a value of a key that no peer holds: the loader, or the tier.
    var maySupply: Bool { loader != nil || tier != nil }

    /// What a load brought is stored: the tier is told behind it.
    func tellTier(of key: HashedKey, _ stamp: Stamp) {
        guard let tier = tier?.tier else { return }
        tier.note(HeldKey(key, of: self), hash: key.hash, stamp)
        tier.tell(peer)
    }

    /// Goes on when the tier knows of what was written to a key, or cannot be reached: then this peer remembers what to tell it. At once, on the same
    /// thread, in caches without a tier.
    func whenTierKnows(_ key: HashedKey, _ next: @escaping @Sendable () -> Void) {
        guard let tier = tier?.tier else { return next() }
        let waits = tier.state.withLock { !$0.link.isUnavailable && $0.ledger.wait(for: HeldKey(key, of: self), next) }
        guard waits else { return next() }
        tier.tell(peer)
    }

    func waitForTier(_ key: HashedKey) async {
        if tier != nil { await withCheckedContinuation { continuation in whenTierKnows(key) { continuation.resume() } } }
    }

    /// What the tier has of the cache does not count any more, up to a stamp. Goes on as ``whenTierKnows(_:_:)``.
    func clearTier(upTo stamp: Stamp, _ next: @escaping @Sendable () -> Void) {
        guard let tier = tier?.tier else { return next() }
        let waits = tier.state.withLock { state in
            state.ledger.clear(index, upTo: stamp)
            return !state.link.isUnavailable && state.ledger.wait(for: index, next)
        }
        guard waits else { return next() }
        tier.tell(peer)
    }

    func clearTier(upTo stamp: Stamp) async {
        if tier != nil { await withCheckedContinuation { continuation in clearTier(upTo: stamp) { continuation.resume() } } }
    }
}

// MARK: Reads

extension Tier {
    /// What the store has of a key, unless that may be outdated. Nil: it could not be asked.
    fileprivate func read(_ key: HashedKey, of cache: UntypedCache, _ names: TierNames) async -> TierAnswer? {
        // A peer from `CachePeer.alone()` accepts calls at once, so it can get here while the tier is still starting.
        await waitUntilStarted()
        let held = HeldKey(key, of: cache)
        let asked = state.withLock { state -> (name: String, floor: TierFloor?)? in
            state.link.isUp && !state.ledger.covers(held) ? (name: state.name, floor: state.floors[cache.index]) : nil
        }
        guard let asked else { return nil }
        let keys = [names.entry(key.bytes), names.floor]
        guard let values = await call({ try await $0.read(keys) }) else { return nil }
        guard values.count == keys.count else {
            refuse("read(_:) of the store gave \(values.count) answers for \(keys.count) keys")
            return nil
        }
        let there = TierFloor(values[1], in: asked.name)
        // It was evicted, or other peers have found that the data are older than they were. The next tick sees to it.
        if there == nil || there != asked.floor { state.withLock { $0.looksAt = .min } }
        guard let floor = there ?? (values[1] == nil ? asked.floor : nil) else { return nil }
        guard let record = values[0].flatMap(TierRecord.init), record.stamp > floor.stamp else { return .nothing }
        if case .value(_, _, _, let state) = record.content, state != TierRecord.fingerprint(floor.state) { return .nothing }
        return .record(record)
    }
}

private enum TierAnswer: Sendable {
    case record(TierRecord)
    case nothing
}

extension KeyOwner {
    enum Recovery: Sendable {
        case found(LoadedValue)
        /// The tier has no value of the key.
        case nothing
        /// It was not asked, did not answer, or has something outdated.
        case unknown

        var isNothing: Bool { if case .nothing = self { true } else { false } }
    }

    /// Looks into the tier for a key that this peer owns and nobody holds, and stores what is there as a load's result: under the lease, so that a
    /// write or removal that comes meanwhile wins. Its old stamp may be below floors that evicted values have left.
    func recover(_ key: HashedKey, _ lease: Lease) async -> Recovery {
        // What is to be loaded anew is in the tier, too.
        guard let tier = cache.tier, lease.replaced == .zero, peer.isServing(key.hash) else { return .unknown }
        guard let answer = await tier.tier.read(key, of: cache, tier.names) else { return .unknown }
        guard case .record(let record) = answer, case .value(let value, let end, let types, _) = record.content else {
            cache.counters.add(.tierMisses)
            return .nothing
        }
        // The former owner removed it, and died before it could tell the tier.
        if let info = key.withView(cache.heldInfo), info.isTombstone, info.stamp >= record.stamp {
            cache.tellTier(of: key, info.stamp)
            return .unknown
        }
        let now = peer.clock.reading() >> 16
        // The clock of a former cluster may have been ahead.
        let ahead = record.stamp.milliseconds > now ? record.stamp.milliseconds - now : 0
        let left = end.map { $0 > now + ahead ? $0 - now - ahead : 0 }
        let isGood = cache.takes(types: types) && (types != 0 || !cache.types.isVersioned) && value.count <= peer.valueBytesMax
        guard left != 0, isGood else {
            cache.counters.add(.tierMisses)
            return isGood ? .nothing : .unknown
        }
        cache.counters.add(.tierHits)
        let age = now > lease.stamp.milliseconds ? now - lease.stamp.milliseconds : 0
        let ttl = left.map { Duration(milliseconds: $0 + age) }
        var loaded = LoadedValue(bytes: ByteBuffer(bytes: value), object: nil, stamp: lease.stamp, ttlMilliseconds: left, isStored: false)
        loaded.isStored = fill(.value(loaded.bytes, ttl: ttl, isFill: true), to: key, lease, tellsTier: false)
        return .found(loaded)
    }

    /// The same for a change of a key, which loads nothing. What comes between is noticed, as the guard is that of the lease then no more.
    func recoverForChange(_ key: HashedKey, above guardStamp: Stamp) async -> Look? {
        guard cache.tier != nil else { return nil }
        let lease = Lease(stamp: peer.mint(above: guardStamp), placement: peer.table.routing.digest)
        guard case .found(let loaded) = await recover(key, lease) else { return nil }
        let found = Found(
            bytes: loaded.bytes, object: nil, stamp: loaded.stamp, ttlMilliseconds: loaded.ttlMilliseconds, source: .own)
        return Look(found: found, guardStamp: lease.stamp)
    }
}
