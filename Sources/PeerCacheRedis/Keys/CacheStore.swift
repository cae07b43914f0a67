internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheEngine
internal import PeerCacheStore
internal import Synchronization

/// The production ``KeyStore``, which adapts one of the peer's caches for the Redis commands.
final class CacheStore: KeyStore {
    private let cache: ByteCache
    private let expiry: ExpiryPolicy
    /// Whether a load has failed. If the loader is registered only on another peer, a failed load is the only sign that it exists.
    private let hasLoadFailed = Atomic(false)

    init(cache: ByteCache) {
        // Take the default TTL away from the cache, because `PERSIST` must store values without a TTL. `ExpiryPolicy` applies it instead.
        var cache = cache
        expiry = ExpiryPolicy(defaultTTL: cache.defaultTTL.take())
        self.cache = cache
    }

    var hasLoader: Bool { cache.hasLoader || hasLoadFailed.load(ordering: .relaxed) }

    var failedReads: Int { cache.unansweredReads }

    func get(_ key: [UInt8]) async throws -> StoredValue? {
        try await cache.waitToRead([key])
        let entry = try await cache.get(key, freshness: .allWrites)
        guard ReadCharge.current?.admit(entry?.value.readableBytes ?? 0) != false else { return nil }
        return entry.map { expiry.value($0, readAt: cache.now) }
    }

    func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?] {
        try await cache.waitToRead(keys)
        do {
            guard let charge = ReadCharge.current else {
                return try await cache.getMany(keys, freshness: .allWrites)
            }
            return try await cache.getMany(keys, freshness: .allWrites) { charge.admit($0) }
        } catch let error as PeerCacheError {
            if [.loadFailed, .loadTimedOut].contains(error.code) {
                hasLoadFailed.store(true, ordering: .relaxed)
            }
            throw error
        }
    }

    func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) async throws {
        let (ttl, tags) = expiry.stored(ttl)
        try await cache.excludingTransactions(on: [key]) { try await cache.set(key, value, ttl: ttl, tags: tags) }
    }

    func setMany(_ values: [(key: [UInt8], value: ByteBuffer)]) async throws {
        try await cache.excludingTransactions(on: values.map(\.key)) { try await cache.setMany(values, ttl: expiry.stored(nil).ttl) }
    }

    func removeAll() async throws {
        try await cache.removeAll()
    }

    func change<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) throws -> (KeyChange, Result)) async throws -> Result {
        let (change, result) = try await cache.change(key) { entry in
            let (change, result) = try translate(entry, decide)
            return (change, (change, result))
        }
        // The command has seen a state that a replica may not have reached yet, or a key that only the owner has evicted.
        if case .keep = change {
            try await cache.waitForReaders(of: key)
        }
        return result
    }

    private func translate<Result>(
        _ entry: ByteCache.Entry?,
        _ decide: (StoredValue?) throws -> (KeyChange, Result)
    ) rethrows -> (ByteCache.Change, Result) {
        let value = entry.map { expiry.value($0, readAt: cache.now) }
        let (change, result) = try decide(value)
        return (expiry.change(change, of: entry, hasDefaultTTL: value?.hasDefaultTTL ?? false), result)
    }

    var isStrict: Bool { cache.isStrict }
    var isCacheOnly: Bool { cache.isCacheOnly }

    func refuseIfStrict() throws {
        try cache.rejectIfStrict()
    }

    func lock(
        _ keys: [[UInt8]],
        _ mode: LockedKeys.Mode,
        valueBytesMax: Int?,
        until deadline: MonotonicTime
    ) async throws -> (any KeyLocks)? {
        try await cache.lock(keys, mode, valueBytesMax: valueBytesMax, until: deadline).map { CacheLocks(keys: $0, expiry: expiry) }
    }

    func withReadDeadline<Result>(keyCount: Int, _ body: () async -> Result) async -> Result {
        await cache.withReadDeadline(keyCount: keyCount, body)
    }

    var callTimeout: TimeSpan { cache.callTimeout }

    func withDeadline<Result>(_ deadline: MonotonicTime, _ body: () async throws -> Result) async throws -> Result {
        try await cache.withDeadline(deadline, body)
    }

    var now: Stamp { cache.now }

    func areUnchanged(_ keys: [[UInt8]], since stamp: Stamp) async -> Bool {
        await cache.areUnchanged(keys, since: stamp)
    }

    func areUnchangedNow(_ keys: [[UInt8]], since stamp: Stamp) -> Bool {
        cache.areUnchangedNow(keys, since: stamp)
    }

    var cursorEnd: Int { BucketIndex.count }

    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) {
        try await cache.keys(from: cursor)
    }

    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool? {
        cache.getNow(key, body)
    }

    var writesSynchronously: Bool { cache.writesSynchronously }

    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool {
        let (ttl, tags) = expiry.stored(ttl)
        return tags.isEmpty && cache.setNow(key, value, ttl: ttl)
    }

    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) -> (KeyChange, Result)) throws -> Result? {
        try cache.changeNow(key) { translate($0, decide) }
    }
}
