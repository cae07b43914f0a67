internal import CoreMetrics
internal import Logging
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

/// What a peer holds that may stand in for the loader.
enum Recalled: Sendable {
    /// Of an expired value nothing is left of its time to live.
    case value(Found)
    /// The loader found no value a short time ago.
    case absence
}

/// The loader brought something older than what is held, by the version of the data source. Counts as a failure.
struct OutdatedSource: Error, CustomStringConvertible {
    var description: String { "the loader brought a lower source version than the one that is held" }
}

/// Loads at the key's owner: one for all who wait, what may stand in for it, and what becomes of its result.
extension UntypedCache {
    /// Loads that run on this peer for this cache.
    var loadsRunning: Int { loads.count + fallbackLoads.count }

    /// Waits for the load of a key that this peer owns.
    /// - Parameters:
    ///   - known: the highest stamp that the caller knows of.
    ///   - offers: the caller would load the key itself: it may get the lease.
    func joinLoad(_ key: HashedKey, known: Stamp = .zero, offers: Bool) async -> LoadResult {
        await loads.wait { joinLoad(key, known: known, offers: offers, waiter: $0) }
    }

    /// The same for another peer's request. The waiter gets what stands in for the loader, if that fails, takes too long, or need not be asked.
    /// - Returns: to give up with.
    func joinLoad(_ key: HashedKey, known: Stamp, offers: Bool, waiter: @escaping SingleFlight.Waiter) -> WaiterID {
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
    private func miss(_ key: HashedKey, known: Stamp, replacing replaced: Stamp = .zero) -> SingleFlight.Miss {
        let guardStamp = max(known, guardStamp(key)), loadKey = loadKey(key), depth = LoadContext.currentDepth
        return SingleFlight.Miss(key: loadKey, lease: peer.mint(above: guardStamp), guardStamp: guardStamp) {
            let lease = Lease(stamp: $0, placement: loadKey.placement, replaced: replaced)
            return await LoadContext(depth: depth + 1).run { await self.holder.findOrLoad(key, lease: lease) }
        }
    }

    private func loadKey(_ key: HashedKey) -> LoadKey {
        LoadKey(cache: index.value, bytes: key.bytes, placement: peer.table.routing.digest, hash: key.hash)
    }

    // MARK: The data source

    /// Whether a load can ask the data source: by a loader, or by a caller that waits for it.
    func canLoad(_ lease: Stamp) -> Bool { loader != nil || loads.canLend(lease) }

    /// Has the data source asked: by callers that would do that themselves, or else by the cache's loader.
    /// - Parameters:
    ///   - stamp: of what is stored; nil: the lease.
    ///   - old: the value that is to be replaced; looked for if somebody wants to know it.
    ///   - fill: stores what was brought, or that there is no value; false: it is for those who wait only.
    /// - Returns: nil if the cache has no loader and no caller has loaded the key.
    func askSource(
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
            try await traced(loader, key.bytes, loader.comparesOld ? old() : nil)
        }
    }

    /// Stores what a loader brings, as far as it may be stored.
    /// - Parameters:
    ///   - recalls: that there is no value may be remembered.
    ///   - load: nil: too many loaders run.
    func take(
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
            let ttl = ttl(result.ttl, key.hash), left = peer.millisecondsLeft(of: ttl, since: stamp)
            var loaded = LoadedValue(bytes: bytes, object: object, stamp: stamp, ttlMilliseconds: left, isStored: false, tags: result.tags)
            if bytes.readableBytes > peer.valueBytesMax {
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

    /// The data source has a value that cannot be stored: what is held would be read on as if it were current.
    private func replace(_ key: HashedKey, by removal: Content, _ fill: (Content) async -> Bool) async {
        if key.withView(heldInfo)?.isTombstone == false { _ = await fill(removal) }
    }

    /// Such a value reaches those who wait for it, and a caller on another peer only by a load of its own.
    private func warnOfSize(_ byteCount: Int) {
        counters.add(.valuesTooLarge)
        guard !hasWarnedOfSize.exchange(true, ordering: .relaxed) else { return }
        peer.logger.warning(
            "a loaded value is too large to be stored, so it is loaded for each read",
            metadata: [
                LogKey.cache.rawValue: "\(name)", LogKey.reason.rawValue: "\(byteCount) bytes encoded; \(peer.valueLimit)",
            ])
    }

    /// What to store when the loader finds no value; nil: nothing.
    /// - Parameter ttl: so long it is remembered; nil: as long as the cache's options say.
    private func absence(of key: HashedKey, ttl: Duration?) -> Content? {
        let ttl = ttl ?? options.absentFor
        if ttl > .zero { return .absence(ttl: ttl) }
        // A removal for each unknown key would displace those that are needed.
        return key.withView(heldInfo)?.isTombstone == false ? .tombstone() : nil
    }

    /// The source gave what is held a higher version than what the loader brought.
    private func isOutdated(_ loaded: LoadedValue, _ key: HashedKey) -> Bool {
        guard types.isVersioned, let held = held(key, orExpired: true) else { return false }
        return version(of: held) > loaded.bytes.withUnsafeReadableBytes { SourceVersion.read($0) ?? 0 }
    }

    // MARK: What stands in

    /// For those who wait. An expired value is no stored one: near copies of it must not be made.
    private func recall(_ key: HashedKey, known: Stamp) -> LoadResult? {
        switch holder.recall(key, known: known) {
        case .value(let found):
            var value = LoadedValue(found)
            value.isStored = found.ttlMilliseconds != 0
            return .value(value)
        case .absence: return .absent
        case nil: return nil
        }
    }

    /// What the own store has.
    func recall(_ key: HashedKey) -> Recalled? {
        if isKnownAbsent(key) { return .absence }
        return held(key, orExpired: true).map { .value($0) }
    }

    /// The loader found no value, and that is remembered.
    func isKnownAbsent(_ key: HashedKey) -> Bool {
        guard let info = key.withView(heldInfo) else { return false }
        return info.isAbsence && !peer.isOver(info.expiry)
    }

    // MARK: Loading again

    func isDue(_ hash: UInt64, _ info: EntryInfo) -> Bool { isDue(hash, info.stamp) { millisecondsLeft(info) } }

    func isDue(_ hash: UInt64, _ found: Found) -> Bool { isDue(hash, found.stamp) { found.ttlMilliseconds } }

    private func isDue(_ hash: UInt64, _ stamp: Stamp, left: () -> UInt64?) -> Bool {
        guard let refreshPoint else { return false }
        let left = left(), now = peer.clock.reading() >> 16
        return !isProvisional(stamp, left: left)
            && refreshPoint.isReached(hash: hash, stamp: stamp, leftMilliseconds: left, nowMilliseconds: now)
    }

    /// The value may be one of a database that had not heard of a write in another region (``KeyOwner/limited(_:of:_:)``): it has to end, not to be
    /// loaded anew from there.
    private func isProvisional(_ stamp: Stamp, left: UInt64?) -> Bool {
        guard peer.regions != nil, crossesRegions, let left else { return false }
        return peer.clock.reading() >> 16 + left <= stamp.milliseconds + UInt64(options.sourceLag.millisecondsRoundedUp)
    }

    func refreshIfDue(_ key: HashedKey, _ found: Found) { if isDue(key.hash, found) { refresh(key, above: found.stamp) } }

    /// Loads a key that this peer owns again, unless something newer than the stamp is held. Nobody waits for it.
    func refresh(_ key: HashedKey, above stamp: Stamp) {
        guard case .none = loads.progress(of: loadKey(key), guard: stamp) else { return }
        loads.refresh(miss(key, known: stamp, replacing: stamp))
    }
}

// MARK: Many

extension UntypedCache {
    /// Looks for many keys that may have to be loaded, as ``LoadPace`` says.
    /// - Parameters:
    ///   - deadline: in monotonic nanoseconds. No search begins that might end later, as long as the slowest one so far.
    ///   - find: gets the place of a key.
    /// - Returns: what was found, by place, in any order.
    func loadMany<Output: Sendable>(
        count: Int, until deadline: Int64 = .max, _ find: @escaping @Sendable (Int) async throws -> Output
    ) async throws -> [(Int, Output)] {
        try await withThrowingTaskGroup(of: (Int, Result<Output, any Error>, took: Int64).self) { group in
            var pace = LoadPace(count: count, batch: loader?.batch ?? 1), results: [(Int, Output)] = [], slowest: Int64 = 0
            results.reserveCapacity(count)
            var refusal: (any Error)?
            while true {
                while slowest == 0 || ClusterClock.monotonicNanoseconds &+ 2 * slowest < deadline, let place = pace.start() {
                    group.addTask {
                        let began = ClusterClock.monotonicNanoseconds, result: Result<Output, any Error>
                        do { result = .success(try await find(place)) } catch { result = .failure(error) }
                        return (place, result, ClusterClock.monotonicNanoseconds - began)
                    }
                }
                guard let (place, result, took) = try await group.next() else { break }
                slowest = max(slowest, took)
                switch result {
                case .success(let found):
                    results.append((place, found))
                    pace.ended()
                case .failure(let error as PeerCacheError) where error.code == .overloaded:
                    refusal = error
                    pace.ended(refused: place)
                case .failure(let error): throw error
                }
            }
            if pace.left > 0, let refusal { throw refusal }
            return results
        }
    }
}

/// The application's loader without its types: key bytes in, value out in both forms.
struct ErasedLoader: Sendable {
    struct Result: Sendable {
        /// Nil: there is none. The object is the value, boxed; nil: it was loaded in another process.
        var value: (bytes: ByteBuffer, object: (any AnyObject & Sendable)?)?
        /// Instead of the cache's, or of its `absentFor`.
        var ttl: Duration?
        var isStored = true
        var tags = ValueTags.empty
    }

    /// It is told the value that it replaces.
    var comparesOld = false
    /// It returns ``Loaded``, and may say for itself how long there is no value.
    var decides = false
    /// Keys that one call of the application's loader takes.
    var batch = 1
    /// Set if the application's loader takes many keys.
    var batcher: (any KeyBatcher)?
    /// Nil: too many loaders run.
    let load: @Sendable (_ key: [UInt8], _ old: Found?) async throws -> Result?
}

extension ErasedLoader {
    /// - Parameter load: gets the value that is held, if `comparesOld`.
    init<Key: CacheKey, Value: Sendable>(
        _ names: TagNames, _ codec: ValueCodec<Value>, comparesOld: Bool, decides: Bool,
        _ load: @escaping @Sendable (Key, Value?) async throws -> Loaded<Value>?
    ) {
        self.init(comparesOld: comparesOld, decides: decides) { bytes, old in
            guard let key = bytes.withUnsafeBytes({ Key(keyBytes: $0) }) else { return Result() }  // no such key, so no value
            let replaced = old.flatMap { Replaced($0, codec) }
            return try await load(key, replaced?.value).map { try Result($0, codec, names, replacing: replaced) }
        }
    }
}

/// The value that a loader is to replace, as it is told.
struct Replaced<Value: Sendable> {
    let value: Value
    let found: Found

    /// Nil: it cannot be decoded, and is of no use to a loader either.
    init?(_ found: Found, _ codec: ValueCodec<Value>) {
        guard let value = try? codec.decode(found.bytes) else { return nil }
        (self.value, self.found) = (value, found)
    }

    /// The tags of the same value. Encoded once more, as a codec may write the elements of a set in another order each time it decodes one.
    func tags(of bytes: ByteBuffer, _ codec: ValueCodec<Value>) -> ValueTags {
        !found.tags.isEmpty && (bytes == found.bytes || (try? codec.encode(value)) == bytes) ? found.tags : .empty
    }
}

extension ErasedLoader.Result {
    init<Value: Sendable>(
        _ loaded: Loaded<Value>, _ codec: ValueCodec<Value>, _ names: TagNames, replacing old: Replaced<Value>? = nil
    ) throws {
        let value = try loaded.value.map { (bytes: try codec.encodeLoaded($0, cache: names.cache), object: NearBox($0)) }
        let tags = if let tags = loaded.tags { names.tags(tags) } else { value.flatMap { old?.tags(of: $0.bytes, codec) } ?? .empty }
        self.init(value: value, ttl: loaded.ttl, isStored: loaded.isStored, tags: tags)
    }
}

extension ValueCodec {
    func encodeLoaded(_ value: Value, cache name: String) throws -> ByteBuffer {
        do { return try encode(value) } catch {
            throw PeerCacheError(
                .encodingFailed, "cache \"\(name)\": the codec \"\(self.name)\" cannot encode what the loader brought", underlying: error)
        }
    }
}
