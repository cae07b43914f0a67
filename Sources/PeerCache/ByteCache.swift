package import PeerCacheEngine

/// A cache whose keys and values are bytes, for what stands beside the typed API: a protocol of another kind, or a tool.
///
/// It has the entries of the typed caches of its name, here and on other peers, as their key types and codecs write them: text as UTF-8, JSON as
/// JSON. Whoever registers it with types later gives it their options and their loader. Caches with versions of their source
/// (`ValueCodec.versioned(by:)`) are refused with `.incompatibleCache`, as their values begin with the version.
///
/// Errors are those of ``Cache``.
package struct ByteCache: Sendable {
    /// A value as it is held.
    package struct Held: Sendable, Hashable {
        package var value: ByteBuffer
        /// What is left of its life; nil: it does not expire.
        package var ttl: Duration?
        /// Every write of the key gives it another one.
        package var stamp: Stamp
        /// Only ``ByteCache/change(_:_:)`` and locks are sure to report the tags.
        package var tags = ValueTags.empty

        package init(value: ByteBuffer, ttl: Duration?, stamp: Stamp = .zero) { (self.value, self.ttl, self.stamp) = (value, ttl, stamp) }
    }

    /// What becomes of a key.
    package enum Change: Sendable {
        case keep, remove
        /// - Parameter ttl: nil: that of the handle's options.
        case store(ByteBuffer, ttl: Duration?, tags: ValueTags = .empty)
        /// Another value that ends when the held one would have. Where nothing is held: it does not expire.
        case replace(ByteBuffer)

        /// The write that carries out this change.
        /// - Parameter defaultTTL: the time to live of a value that is stored without one.
        func resolved(exists: Bool, defaultTTL: Duration? = nil) -> PeerCacheRPC.Change {
            switch self {
            case .keep: .keep
            case .remove: .write(.tombstone())
            case .store(let value, let ttl, let tags): .write(.value(value, ttl: ttl ?? defaultTTL, isFill: false, tags: tags))
            case .replace(let value): .write(.value(value, ttl: nil, isFill: false), keeps: exists ? [.end, .tags] : [])
            }
        }
    }

    private let caches: CacheRegistry
    private let first: UntypedCache
    /// The time to live of values that are stored without one.
    package var defaultTTL: Duration?
    /// Another one when the name has been registered with types since.
    var core: UntypedCache { caches[first.name] ?? first }

    /// - Parameter options: `ttl` is that of values that are stored without one; the others are without effect when the cache is registered already.
    ///   No near copies are kept.
    package init(_ peer: CachePeer, _ name: String, options: CacheOptions = .init()) {
        var options = options
        options.nearFor = .zero
        caches = peer.engine.caches
        defaultTTL = options.ttl
        first = peer.register(name, options: options, types: .untyped, loader: nil)
    }

    // MARK: Reading

    /// Whether the cache was registered with a loader in this process.
    package var loads: Bool { core.loader != nil }

    /// The number of reads in this process that returned a miss because the key's owner did not answer.
    package var unansweredReads: Int { core.unansweredReads.load(ordering: .relaxed) }

    /// The value of a key. Loads it if its owner has a loader.
    package func get(_ key: [UInt8]) async throws -> Held? {
        try await measured(.get) { core in
            let deadline = try await core.prepare(key)
            if core.updateQueue.hasLocks { await core.updateQueue.waitToRead(key) }
            return try await Deadline.limit(to: loads ? .max : deadline) { try await core.read(core.key(key)) }.map(Held.init)
        }
    }

    /// The values of many keys, in their order; nil: it has none. One request for each owner and 1,024 keys.
    package func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?] {
        try await measured(.getMany) { core in
            let deadline = core.readDeadline(keyCount: keys.count)
            for key in keys { try await core.prepare(key) }
            if core.updateQueue.hasLocks { for key in keys { await core.updateQueue.waitToRead(key) } }
            var list = KeyList(count: keys.count, core.secret)
            let places = keys.map { key in key.withUnsafeBytes { list.insert($0) } }
            var values = [ByteBuffer?](repeating: nil, count: list.count), open: [Int] = []
            let answers = try await Deadline.limit(to: deadline) { try await core.readMany(list) }
            for (place, answer) in answers.enumerated() {
                switch answer {
                case .bytes(let bytes): values[place] = bytes
                case .other(let found): values[place] = found.found.bytes
                case .absent: break
                case .open: open.append(place)
                }
            }
            if !open.isEmpty {
                let asked = open.map { core.key(Array(list.bytes[list[$0]])) }
                let results = try await Deadline.limit(to: deadline) {
                    try await core.loadMany(count: asked.count) { try await core.read(asked[$0]) }
                }
                for (index, found) in results { values[open[index]] = found?.bytes }
            }
            return places.map { values[$0] }
        }
    }

    /// Some keys, and where to go on; nil: at the end. As ``Cache/keys(from:)``.
    package func keys(from cursor: Int = 0) async throws -> (keys: [[UInt8]], next: Int?) {
        let core = core
        do {
            return try await Deadline.limit(to: core.prepare()) { try await core.keys(from: cursor) }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    /// Whether a member of the cluster runs a version that knows secret keys only as they are, not under hashes. Waits until this peer takes part.
    package func meetsPlainKeys() async throws -> Bool {
        _ = try await PeerCacheError.converting { try await core.prepare() }
        let members = first.cluster.routing.view?.members ?? []
        return members.contains { $0.status.isPresent && $0.record.versionHigh < MemberRecord.hashesSecretKeys }
    }

    // MARK: Writing

    /// For a value that is stored with this one, or without any.
    func life(_ ttl: Duration?) -> Duration? { ttl ?? defaultTTL }

    /// Stores a value.
    /// - Parameter ttl: nil: that of this handle's options.
    package func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?, tags: ValueTags = .empty) async throws {
        try await measured(.set) { core in
            let deadline = try await core.prepare(key)
            _ = try await Deadline.limit(to: deadline) { try await core.set(value, ttl: life(ttl), tags: tags, under: core.key(key)) }
        }
    }

    /// Stores values under their keys: one request for each owner. Of several values for one key the last one counts.
    package func setMany(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async throws {
        try await measured(.set) { core in
            let start = ClusterClock.monotonicNanoseconds
            var seen: Set<[UInt8]> = [], pairs: [UntypedCache.Pair] = []
            for (key, value) in values.reversed() where seen.insert(key).inserted {
                try await core.prepare(key)
                pairs.append(UntypedCache.Pair(key: core.key(key), value: value))
            }
            try await core.writeMany(pairs, ttl: life(ttl), since: start)
        }
    }

    /// As ``setMany(_:ttl:)``, and a value that cannot be stored leaves the others. The keys differ.
    /// - Returns: why a value is not stored, in their order.
    package func setEach(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [(any Error)?] {
        do {
            return try await measured(.set) { core in
                let start = ClusterClock.monotonicNanoseconds
                for (key, _) in values { try await core.prepare(key) }
                let pairs = values.map { UntypedCache.Pair(key: core.key($0.key), value: $0.value) }
                return await core.writeEach(pairs, ttl: life(ttl), since: start).map { $0.map(PeerCacheError.converting) }
            }
        } catch { return values.map { _ in error } }
    }

    /// Changes a key at its owner, without loading, and so that no other write comes between. Fast caches only.
    /// - Parameter decide: gets what is held, and says what becomes of it and what to return. Runs again if another write came first.
    package func change<R: Sendable>(_ key: [UInt8], _ decide: (Held?) throws -> (Change, R)) async throws -> R {
        let core = core
        try refuseVersions(of: core)
        return try await PeerCacheError.converting {
            try await core.change(key) { found in
                let (change, result) = try decide(found.map(Held.init))
                return (change.resolved(exists: found != nil, defaultTTL: defaultTTL), result)
            }
        }
    }

    package func remove(_ key: [UInt8]) async throws {
        try await measured(.remove) { core in
            _ = try await Deadline.limit(to: core.prepare(key)) { try await core.remove(core.key(key)) }
        }
    }

    /// Empties the cache on all peers.
    package func removeAll() async throws {
        let core = core
        do {
            let limit = try await core.prepare()
            try await core.removeAll(until: min(limit, core.cluster.removalDeadline))
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    private func measured<R>(_ operation: CacheMetrics.Operation, _ body: (UntypedCache) async throws -> R) async throws -> R {
        let core = core, began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(operation, since: began) }
        do {
            try refuseVersions(of: core)
            return try await body(core)
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    func refuseVersions(of core: UntypedCache) throws {
        guard core.types.isVersioned else { return }
        throw PeerCacheError(.incompatibleCache, "cache \"\(core.name)\" has versions of its data source, which plain bytes do not have")
    }
}

extension ByteCache.Held {
    init(_ found: Found) {
        self.init(value: found.bytes, ttl: found.ttlMilliseconds.map(Duration.init(milliseconds:)), stamp: found.stamp)
        tags = found.tags
    }
}
