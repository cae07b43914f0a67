internal import CoreMetrics
internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

/// One cache without its types: keys and values are bytes, decoded values are objects.
final class UntypedCache: Sendable {
    let peer: LocalPeer
    let name: String
    let nameBytes: [UInt8]
    let index: CacheIndex
    let options: CacheOptions
    let types: CacheTypes
    let typeFingerprint: UInt32
    let secret: HashSecret
    let loader: ErasedLoader?
    /// Why every operation of this handle throws.
    let failure: PeerCacheError?
    /// Near copies are made. Never for a handle that failed: its values are of another type than those under its index.
    let keepsNear: Bool
    /// Values are objects that the application may change, so no two readers get the same one.
    let copiesObjects: Bool
    /// Of a strict cache: on which slots this peer votes. Nil: a fast one.
    let votes: Votes?
    let counters = StripedCounters<CacheCounter>()
    /// Operations that failed, by the code of their error. See ``failed(_:)``.
    let errors = StripedCounters<PeerCacheError.Code.Kind>()
    let metrics: CacheMetrics
    let trail = ReadTrail()
    let sampler: NearSampler
    /// Ticks for which values are held after their time to live.
    let afterlife: UInt32
    /// When reads of fresh values have them loaded again; nil: never.
    let refreshPoint: RefreshPoint?
    let jitter: Jitter
    /// Something may stand in for the loader.
    let recalls: Bool
    /// For what may load on another peer.
    let loadPatience: Patience
    let hasWarnedOfSize = Atomic(false), hasWarnedOfTags = Atomic(false)
    /// The number of reads that returned a miss because no peer that could have the value answered.
    let unansweredReads = Atomic(0)
    /// Whether this peer has stored a value that a loader produced, on this peer or on another one.
    let hasStoredLoadedValue = Atomic(false)
    /// Options that hold if any registration has set them: see ``adopt(_:)``.
    private let hidesKeys = Atomic(false), throwsUnanswered = Atomic(false)
    var keysAreSecret: Bool { hidesKeys.load(ordering: .relaxed) }
    var throwsIfUnreachable: Bool { throwsUnanswered.load(ordering: .relaxed) }
    /// Loads of keys that this peer owns, and those for callers of this process alone.
    let loads: SingleFlight, fallbackLoads: SingleFlight
    /// Of changes of keys that this peer owns.
    let updateQueue = UpdateQueue()
    /// Its part of the tier; nil: it does without.
    let tier: CacheTier?

    init(
        peer: LocalPeer, name: String, index: CacheIndex, options: CacheOptions, types: CacheTypes, secret: HashSecret,
        votes: Votes?, loader: ErasedLoader?, failure: PeerCacheError?
    ) {
        self.peer = peer
        self.name = name
        nameBytes = Array(name.utf8)
        self.index = index
        self.options = options
        self.types = types
        typeFingerprint = types.fingerprint
        self.secret = secret
        self.loader = loader
        self.failure = failure
        self.votes = votes
        keepsNear = failure == nil && options.nearLife > .zero
        copiesObjects = types.hasObjects && !options.sharesObjects
        afterlife = options.afterlife
        refreshPoint = loader == nil ? nil : options.refreshAt.map { RefreshPoint($0) }
        jitter = Jitter(options.ttlJitter)
        recalls =
            loader.map { $0.decides || options.afterlife > 0 || options.refreshAt != nil || options.absentFor > .zero } ?? false
        metrics = peer.metrics.cache(name)
        sampler = NearSampler(clock: peer.clock)
        loadPatience = Patience(max(peer.configuration.requestTimeout, options.loadTimeout + .seconds(1)))
        loads = SingleFlight(cache: name, options, peer, counters)
        fallbackLoads = SingleFlight(cache: name, options, peer, counters)
        tier = failure == nil && votes == nil && options.tier != false ? peer.tier.map { CacheTier($0, peer, name) } : nil
        adopt(options)
    }

    /// Takes over the options that protect sessions. A registration without types leaves all others as they are, also if another peer has told
    /// of them.
    func adopt(_ options: CacheOptions) {
        if options.keysAreSecret {
            hidesKeys.store(true, ordering: .relaxed)
            loads.hideKeys()
            fallbackLoads.hideKeys()
        }
        if options.throwsIfUnreachable { throwsUnanswered.store(true, ordering: .relaxed) }
    }

    /// Keeps the same options from a registration that this one replaces.
    func adoptOptions(of replaced: UntypedCache) {
        adopt(CacheOptions(keysAreSecret: replaced.keysAreSecret, throwsIfUnreachable: replaced.throwsIfUnreachable))
    }

    /// Whether the cache's values come from a data source, through its own loader or through `getOrLoad`.
    var isReloadable: Bool { loader != nil || hasStoredLoadedValue.load(ordering: .relaxed) || counters.value(.loads) > 0 }

    /// The numbers of a strict cache; nil: it is a fast one.
    var scheme: QuorumScheme? { votes?.scheme }

    /// Made for each use, without allocating: it holds a reference to this cache.
    var consistency: any Consistency { if let votes { StrictCache(cache: self, votes: votes) } else { FastCache(cache: self) } }

    /// What this peer does with keys that it owns, in fast caches.
    var owner: KeyOwner { KeyOwner(cache: self) }

    /// The same in any cache, as far as both kinds have it.
    var holder: any KeyHolder { if let votes { StrictCache(cache: self, votes: votes) } else { owner } }

    func hash(_ key: [UInt8]) -> UInt64 { key.withUnsafeBytes { secret.hash($0) } }

    func key(_ bytes: [UInt8]) -> HashedKey { HashedKey(bytes: bytes, hash: hash(bytes)) }

    /// How long a value lives that is stored now.
    /// - Parameter named: by the call or the loader; nil: nothing.
    func ttl(_ named: Duration?, _ hash: UInt64) -> Duration? {
        named ?? options.ttl.map { jitter.shorten($0, hash: hash, clock: peer.clock.reading()) }
    }

    func id(_ hash: UInt64) -> KeyID { KeyID(hash: hash, cache: index) }

    /// Finds the value of a key: in the own store, at its owner or voters, at other holders, or by the loader. Nil: the key has no value.
    ///
    /// - Parameter reason: why what was found before will not do.
    /// - Throws: the loader's own error when it ran here; otherwise `PeerCacheError` or `CancellationError`.
    func read(_ key: HashedKey, after reason: MissReason? = nil) async throws -> Found? {
        let found: Found?
        var reason = reason
        switch try await outcome(key, offers: false) {
        case .found(let held): found = held
        // The owner has no loader.
        case .lease(let lease):
            reason = reason ?? lease.miss
            found = try await load(key, under: lease)
        }
        count(key, found?.source ?? .absent, reason)
        return found
    }

    /// The same for a caller that would load the key itself.
    func readOrLease(_ key: HashedKey) async throws -> ReadOutcome {
        let outcome = try await outcome(key, offers: true)
        switch outcome {
        case .found(let found): count(key, found?.source ?? .absent)
        case .lease(let lease): count(key, .loaded, lease.miss)
        }
        return outcome
    }

    /// The same without loading. No near copy is made: owners do not note who asks so, and would not tell of changes.
    func readHeld(_ key: HashedKey) async throws -> Found? {
        let found = try await readHeldUncounted(key)
        count(key, found?.source ?? .absent)
        return found
    }

    func readHeldUncounted(_ key: HashedKey) async throws -> Found? {
        let isPending = peer.pendingRemovals.covers(key, of: self), fence = invalidationFence(for: key)
        var found = isPending ? nil : try await consistency.readHeld(key)
        if let value = found, isInvalidated(value, of: key, by: fence) { found = nil }
        found?.isCacheable = false
        return found
    }

    private func outcome(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome {
        if let nested = NestedBatchRead(self) { return try await nested.read(key, callerCanLoad: offers) }
        return try await sharedOutcome(key, offers: offers)
    }

    /// Reads a key, and shares its load with all other readers.
    func sharedOutcome(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome {
        if !peer.pendingRemovals.covers(key, of: self) {
            let fence = invalidationFence(for: key), outcome = try await consistency.read(key, offers: offers)
            guard let value = outcome.value, isInvalidated(value, of: key, by: fence) else { return outcome }
            if case .lease(let lease) = outcome { _ = await end(lease, of: key, .gone) }
        }
        trail.note(key.hash, .absent)
        return try await loadHere(key, offers: offers)
    }

    /// What is known of many keys; those that are left open are to be read alone.
    func readMany(_ keys: KeyList) async throws -> [ManyAnswer] {
        let fenced = indicesNeedingFence(in: keys)
        var answers =
            if let nested = NestedBatchRead(self) { try await nested.readMany(keys) } else { try await consistency.readMany(keys) }
        for index in fenced { answers[index] = .open }
        return answers
    }

    func count(_ key: HashedKey, _ source: ReadSource, _ reason: MissReason? = nil) {
        peer.metrics.hotKeys.read(key.bytes, index)
        switch source {
        case .own: counters.add(.ownHits)
        case .peer, .fallback: counters.add(.peerHits)
        case .loaded, .absent, .near: return missed(key, source, reason)
        }
        trail.note(key.hash, source)
    }

    /// What was found cannot be decoded: it goes, and the key is loaded again.
    func replace(undecodable found: Found, _ key: HashedKey) async throws -> Found? {
        // Removing writes a tombstone above the entry, on all holders; the load that follows is newer still.
        _ = try await consistency.write(.tombstone(), to: key)
        return try await read(key, after: .undecodable)
    }

    /// Called every 100 ms.
    func tick() {
        loads.tick()
        fallbackLoads.tick()
        updateQueue.tick()
        compareSamples()
        // If the store has no room for this now, the next tick tries again.
        if failure == nil, isReloadable { try? peer.store.setReloadable(index) }
    }

    /// Fails everybody who waits for a load: nobody calls ``tick()`` any more. Near copies are misses from now on and none is made, as nobody
    /// tells any more which are outdated.
    func stop() {
        peer.near.raiseCacheFloor(index.value, to: Stamp(clock: .max, origin: 0))
        loads.stop()
        fallbackLoads.stop()
        updateQueue.stop()
    }
}

/// What an operation of the application needs before it begins.
extension UntypedCache {
    /// Waits until the peer has started. The wait spends the call's timeout.
    ///
    /// - Returns: The deadline for the rest of the call (``Deadline/limit(to:_:)``), or `.max` if there was no need to wait. A caller that
    ///   has already computed its deadline ignores it.
    @discardableResult
    func prepare() async throws -> Int64 {
        if let failure { throw failure }
        if peer.life.isRunning { return .max }
        let deadline = peer.makeDeadline().nanoseconds
        try await peer.life.started()
        // A peer that has only just started needs a few round trips to take over the key's slot.
        return max(deadline, ClusterClock.monotonicNanoseconds + 100_000_000)
    }

    @discardableResult
    func prepare(_ key: [UInt8]) async throws -> Int64 {
        let deadline = try await prepare()
        guard key.count <= WireLimits.keyBytesMax else {
            throw PeerCacheError(
                .keyTooLong, "cache \"\(name)\": the key has \(key.count) bytes; the limit is \(WireLimits.keyBytesMax)")
        }
        return deadline
    }

    func checkSize(_ value: ByteBuffer) throws {
        guard value.readableBytes <= peer.valueBytesMax else {
            throw PeerCacheError(
                .valueTooLarge, "cache \"\(name)\": the value has \(value.readableBytes) bytes encoded; \(peer.valueLimit)")
        }
    }

    /// Writes a value. One that is too long is refused, and an older one goes: it would be read as if it were current.
    func set(_ value: ByteBuffer, ttl: Duration?, tags: ValueTags = .empty, under key: HashedKey) async throws -> Written {
        let deadline = ClusterClock.monotonicNanoseconds + peer.callTimeout
        do {
            try checkSize(value)
            counters.add(.sets)
            let mark = peer.pendingRemovals.mark
            let written = try await consistency.write(.value(value, ttl: ttl, isFill: false, tags: tags), to: key)
            peer.pendingRemovals.forget(key, of: self, upTo: mark)
            return written
        } catch let error as PeerCacheError where error.code == .valueTooLarge {
            _ = try await Deadline.limit(to: deadline) { try await consistency.write(removal(by: value), to: key) }
            throw error
        }
    }

    /// What takes the place of what is held when a newer value cannot be stored.
    func removal(by value: ByteBuffer) -> Content {
        .tombstone(version: types.isVersioned ? value.withUnsafeReadableBytes { SourceVersion.read($0) } : nil)
    }

    /// Changes what is held of a key, without loading. `decide` runs again if another write came first; what it throws is passed on.
    func change<Result>(_ key: [UInt8], _ decide: (Found?) throws -> (Change, Result)) async throws -> Result {
        let began = ClusterClock.monotonicNanoseconds
        defer { metrics.operations.record(.set, since: began) }
        // By the application's own code: it is passed on as it is, and no failure of the cache.
        var thrown: (any Error)?
        do {
            var deadline = try await prepare(key)
            let key = self.key(key)
            if peer.pendingRemovals.covers(key, of: self) {
                deadline = min(deadline, peer.makeDeadline().nanoseconds)
                _ = try await Deadline.limit(to: deadline) { try await remove(key) }
            }
            let fence = invalidationFence(for: key)
            func decideChecked(_ found: Found?) throws -> (Change, Result) {
                let found = found.flatMap { isInvalidated($0, of: key, by: fence) ? nil : $0 }
                let (change, result): (Change, Result)
                do { (change, result) = try Deadline.withoutLimit { try decide(found) } } catch {
                    thrown = error
                    throw error
                }
                switch change {
                case .keep, .write(.absence, _): break
                case .write(.value(let bytes, _, _, _), _):
                    try checkSize(bytes)
                    counters.add(.sets)
                case .write(.tombstone(let version), _):
                    guard types.isVersioned == (version != nil) else {
                        throw PeerCacheError(
                            .invalidConfiguration,
                            "cache \"\(name)\" has versions of its data source: what is removed needs one; call remove(_:sourceVersion:)")
                    }
                    counters.add(.removes)
                }
                return (change, result)
            }
            return try await Deadline.limit(to: deadline) { try await consistency.change(key, decideChecked) }
        } catch { throw thrown ?? failed(error) }
    }

    /// Whether a request may be about this cache.
    /// - Parameter fingerprint: of the sender's types; 0: it has none.
    func takes(types fingerprint: UInt32) -> Bool {
        fingerprint == 0 || typeFingerprint == 0 || fingerprint == typeFingerprint
    }
}

/// Why a load was refused. Whoever gives up counts it.
struct TooManyLoads: Error, CustomStringConvertible {
    var description: String { "too many loaders run (`limits.loadsMax`), or too many callers wait for the same one" }
}

/// Every operation of the application that throws does so through here.
extension UntypedCache {
    /// Counts a failed operation by the code of its error. A loader's own error counts as `.loadFailed`, as it does for callers on other peers;
    /// a caller that was cancelled has not failed.
    /// - Returns: what to throw.
    func failed(_ error: any Error) -> any Error {
        if (error as? PeerCacheError)?.underlying is TooManyLoads { counters.add(.loadsRefused) }
        if !(error is CancellationError && Task.isCancelled) { errors.add((error as? PeerCacheError)?.code.kind ?? .loadFailed) }
        return error
    }
}

/// How callers of this process read and write keys: by the key's owner (``FastCache``), or by a quorum of its voters (``StrictCache``). An option that
/// changes how keys are read or written has its place behind these functions.
protocol Consistency: Sendable {
    /// - Parameter offers: the caller would load the key itself.
    func read(_ key: HashedKey, offers: Bool) async throws -> ReadOutcome
    /// The fresh value that is held of a key, wherever that is. Neither loads nor waits for a load.
    func readHeld(_ key: HashedKey) async throws -> Found?
    /// An expired value that any holder has, for a loader that failed while the owner did not answer.
    func expired(_ key: HashedKey) async -> Found?
    /// What is known of each of the keys; those that are left open are to be read alone.
    func readMany(_ keys: KeyList) async throws -> [ManyAnswer]
    func write(_ content: Content, to key: HashedKey) async throws -> Written
    /// Changes what is held of a key, without loading. `decide` runs again if another write came first.
    func change<Result>(_ key: HashedKey, _ decide: (Found?) throws -> (Change, Result)) async throws -> Result
}

/// What this peer does with keys that it owns or holds, for all who ask: ``KeyOwner`` in fast caches, ``StrictCache`` in strict ones.
protocol KeyHolder: Sendable {
    /// Whether what the own store holds of a key may be used without asking anybody.
    func mayUseHeld(_ hash: UInt64) -> Bool
    /// What this peer, the key's owner, holds that may stand in for its loader.
    /// - Parameter known: the highest stamp that the reader knows of.
    func recall(_ key: HashedKey, known: Stamp) -> Recalled?
    /// Loads a key that this peer owns, for all who wait.
    func findOrLoad(_ key: HashedKey, lease: Lease) async -> LoadResult
    /// Whether this peer knows what was stored and dropped in the key's slot.
    func isHeld(_ hash: UInt64) -> Bool
}

/// What a read ends in.
enum ReadOutcome: Sendable {
    /// Nil: the key has no value.
    case found(Found?)
    /// The caller is to load the key, and to end the lease.
    case lease(LoadLease)

    /// The value that was found, or the one that the lease is to replace.
    var value: Found? {
        switch self {
        case .found(let found): found
        case .lease(let lease): lease.old
        }
    }
}

/// What a load began with: what it brings is stored under this stamp, and only while the same peers hold the key.
struct Lease: Sendable {
    var stamp: Stamp
    /// Digest of the placement.
    var placement: UInt64
    /// What is held with this stamp, or an earlier one, is not good enough; zero: whatever is held is.
    var replaced = Stamp.zero
}
