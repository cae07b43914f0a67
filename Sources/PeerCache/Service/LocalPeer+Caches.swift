internal import Logging
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// The registry of a peer's caches.
extension LocalPeer {
    /// What was wrong with the first cache that could not be made.
    var problem: PeerCacheError? { registered.withLock { $0.problem } }

    /// Those that could be made, in the order of their registration.
    var caches: [UntypedCache] { registered.withLock { $0.all } }

    /// The same by their place in the store: looked up, never iterated.
    var cachesByIndex: [CacheIndex: UntypedCache] { registered.withLock { $0.byIndex } }

    /// Tells the machines of the placement again. In a task, as the caller may hold locks.
    func wantsPlacement() {
        _ = tasks.start { [weak self] in self?.cachesChanged(isStrict: true) }
    }

    /// Does nothing while the peer does not listen: it places all caches when it does.
    private func cachesChanged(isStrict: Bool) { if life.transport != nil { updater.cachesChanged(self, isStrict: isStrict) } }

    /// Whether the slots that the cache needs are held anyway.
    private func isPlaced(_ cache: UntypedCache) -> Bool {
        let others = caches.filter { $0 !== cache && $0.scheme == nil }.map(\.options.copies)
        return others.isEmpty ? cache.options.copies == Self.copiesOfNone : others.contains(cache.options.copies)
    }

    /// A peer without fast caches holds slots as if it had one with so many copies: others may bring theirs at any time.
    static let copiesOfNone = CacheOptions().copies

    func releaseCaches() {
        registered.withLock { registered in
            let before = registered
            registered = Caches()
            registered.released = before.released
            registered.release(before.all)
        }
    }

    /// Also those that the application still has when its `CachePeer` is gone, and those under whose former registration loads may run.
    var cachesInUse: [UntypedCache] { registered.withLock { $0.all + $0.released.compactMap(\.cache) } }

    func cache(named name: UnsafeRawBufferPointer) -> UntypedCache? {
        let hash = publicHash(name)
        guard let cache = registered.withLock({ $0.byHash[hash] }), cache.nameBytes.elementsEqual(name) else { return nil }
        return cache
    }

    /// The cache of this name: made now, or the one that exists if it is of the same types. One without types, or that only others have registered,
    /// takes those of the next registration, with its options and loader.
    func register(_ name: String, options: CacheOptions, types: CacheTypes, loader: ErasedLoader?) -> UntypedCache {
        let secret = hashKey.hashSecret(cache: name)
        var index = CacheIndex(0)
        var problem: PeerCacheError?
        if cache(named: name).map({ types.replaces($0.types) }) ?? true {
            // Outside the lock, as it may evict entries. Two calls at once get the same place.
            do throws(PeerCacheError) { index = try place(name, options, types) } catch { problem = error }
        }
        // Alone a fast cache keeps what a strict one promises.
        let votes = problem == nil && !life.isAlone ? options.scheme.flatMap { voters.votes(of: $0) } : nil
        let (cache, isNew) = registered.withLock { registered in
            let isSame = registered.byName[name]?.nameBytes.elementsEqual(name.utf8) ?? true
            if let existing = registered.byName[name], !isSame || !types.replaces(existing.types) {
                if isSame, existing.types == types || types == .untyped { return (existing, false) }
                let failure = PeerCacheError(
                    .incompatibleCache,
                    isSame
                        ? "cache \"\(name)\" of \(types) was registered before as a cache of \(existing.types); use another name"
                        : "cache \"\(name)\" was registered before under the same name in another Unicode form; write both alike")
                return (
                    UntypedCache(
                        peer: self, name: name, index: existing.index, options: options, types: types, secret: secret, votes: nil,
                        loader: nil, failure: failure), false
                )
            }
            let cache = UntypedCache(
                peer: self, name: name, index: index, options: options, types: types, secret: secret, votes: votes, loader: loader,
                failure: problem)
            if let replaced = registered.byName[name] { cache.adoptOptions(of: replaced) }
            registered.byName[name] = cache
            if let problem {
                // It has no place in the store, and is none of those that others share.
                registered.problem = registered.problem ?? problem
                return (cache, false)
            }
            if let place = registered.all.firstIndex(where: { $0.index == index }) {
                registered.release([registered.all[place]])
                registered.all[place] = cache
            } else {
                registered.all.append(cache)
            }
            registered.byIndex[index] = cache
            registered.byHash[publicHash(name)] = cache
            return (cache, true)
        }
        guard isNew else {
            cache.adopt(options)
            return cache
        }
        if let replaced = options.replaces { cacheLinks.add(name, replaces: replaced) }
        if cache.copiesObjects {
            logger.notice(
                "the values of a cache are objects, so each read decodes one of its own: use structs, or set `sharesObjects` if no object is ever changed",
                metadata: [LogKey.cache.rawValue: "\(name)", LogKey.reason.rawValue: "\(types.value) is or contains a class"])
        }
        if types.isHosted {
            // On an event loop.
            if !isPlaced(cache) { _ = tasks.start { [weak self] in self?.cachesChanged(isStrict: false) } }
        } else {
            cachesChanged(isStrict: cache.scheme != nil)
            introduce(cache)
        }
        return cache
    }

    /// The hash of a key of a cache that is not registered here.
    func hash(_ key: UnsafeRawBufferPointer, cache name: UnsafeRawBufferPointer) -> UInt64 {
        hashKey.hashSecret(cache: String(decoding: name, as: UTF8.self)).hash(key)
    }

    func cache(named name: String) -> UntypedCache? { registered.withLock { $0.byName[name] } }

    /// A place for the cache in the store.
    private func place(_ name: String, _ options: CacheOptions, _ types: CacheTypes) throws(PeerCacheError) -> CacheIndex {
        try options.validate(cache: name)
        if let scheme = options.scheme, !life.isAlone { try check(scheme, cache: name) }
        guard options.tier != true || configuration.tier != nil else {
            throw PeerCacheError(
                .invalidConfiguration, "cache \"\(name)\": tier is true, and the peer has none; set `tier` of its configuration")
        }
        guard options.acrossRegions != .values || configuration.otherRegions.count <= 1 else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\": acrossRegions is .values, and there are \(configuration.otherRegions.count) other regions; values follow to one "
                    + "only, so use .removals")
        }
        do throws(StoreError) {
            let index = try store.register(name)
            store.setWatermarkIsolated(options.scheme == nil, index)
            if types.isVersioned { store.setVersioned(index) }
            if options.afterlife > 0 { store.setAfterlife(index, ticks: options.afterlife) }
            if let memoryMax = options.memoryMax { try store.setQuota(index, memoryMax.bytes) }
            return index
        } catch { throw PeerCacheError(.invalidConfiguration, "cache \"\(name)\": \(Self.advice(error))") }
    }

    private func check(_ scheme: QuorumScheme, cache name: String) throws(PeerCacheError) {
        guard configuration.minimumPeers != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\" is strict (readFrom + ackedBy > copies), and minimumPeers is nil; set it to more than half of the "
                    + "peers that you start, so that a part of them never takes itself for a new cluster")
        }
        guard scheme.sealQuorum(of: scheme.copies) < scheme.copies || configuration.strictResetAfter != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\" with copies \(scheme.copies), readFrom \(scheme.readFrom) and ackedBy \(scheme.ackedBy) cannot lose a "
                    + "peer, and strictResetAfter is nil; set it, or use 3, 2 and 2")
        }
        guard voters.votes(of: scheme) != nil else {
            throw PeerCacheError(
                .invalidConfiguration,
                "cache \"\(name)\": strict caches have \(VoterDriver.schemesMax) combinations of copies, readFrom and ackedBy already, which is "
                    + "the limit; use one of those")
        }
    }

    private static func advice(_ error: StoreError) -> String {
        switch error {
        case .tooManyCaches(let max):
            "there are \(max) caches already, which is the limit; register one cache for all tenants, and put the tenant into the key"
        case .tooManyQuotas(let max): "\(max) caches have a memoryMax already, which is the limit; leave it nil here"
        case .noRoom: "\(error); raise `memory`"
        case .limitTooSmall, .invalidShards, .cacheNameTooLong, .noMemory: "\(error)"
        }
    }
}

/// What two registrations of a cache must have in common.
struct CacheTypes: Hashable, Sendable, CustomStringConvertible {
    var key: String
    var value: String
    var codec: String
    /// Values carry a version of their data source.
    var isVersioned: Bool
    /// The types themselves; only for registrations in this process.
    var local: [ObjectIdentifier]
    /// Values are objects, or collections of them: see ``ValueType``.
    var hasObjects = false

    var description: String { "\(key) to \(value) by \(codec)" }

    /// Nil: the cache is registered here. Otherwise what the peers compare that have registered it.
    private var hostedFingerprint: UInt32?

    init(key: String, value: String, codec: String, isVersioned: Bool, local: [ObjectIdentifier]) {
        (self.key, self.value, self.codec, self.isVersioned, self.local) = (key, value, codec, isVersioned, local)
    }

    /// Of a cache that takes keys and values as bytes, whatever they mean to others.
    static let untyped = CacheTypes(key: "bytes", value: "bytes", codec: "none", isVersioned: false, local: [])

    /// Of a cache that only other peers have registered.
    static func hosted(fingerprint: UInt32, isVersioned: Bool) -> CacheTypes {
        var types = CacheTypes(key: "bytes", value: "bytes", codec: "of other peers", isVersioned: isVersioned, local: [])
        types.hostedFingerprint = fingerprint
        return types
    }

    var isHosted: Bool { hostedFingerprint != nil }

    /// Whether a cache of these types takes the place of one of `others`.
    func replaces(_ others: CacheTypes) -> Bool {
        if isHosted { return others.isHosted && self != others }
        return self != .untyped && (others == .untyped || others.isHosted)
    }

    /// What peers compare. 0 of those without types, which means "not checked".
    var fingerprint: UInt32 {
        if let hostedFingerprint { return hostedFingerprint }
        return self == .untyped ? 0 : max(1, UInt32(truncatingIfNeeded: publicHash("\(key)\u{0}\(value)\u{0}\(codec)")))
    }
}
