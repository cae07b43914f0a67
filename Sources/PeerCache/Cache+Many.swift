public import PeerCacheEngine
internal import NIOCore

extension Cache {
    /// Returns the values of several keys, omitting keys without a value. Each owner is sent one request per 1,024 distinct keys.
    ///
    /// The missing keys are loaded as in ``get(_:)``, 64 at a time, or 1,024 at a time with a `batch:` loader. As long as these
    /// loads make progress, the call does not time out. In a primary-backup cache without a loader, the call retries failed requests for at
    /// most one `requestTimeout` per 1,024 keys.
    ///
    /// `ByteBuffer` values may share the storage of one response, up to about 200 KiB. Copy any value that you keep for a long time.
    ///
    /// - Throws: The first error, after all reads have finished (see ``get(_:)``). Throws `.ambiguousKeys` if two keys are equal in Swift
    ///   but have different bytes, and either has a value. The cache treats them as two keys, but a dictionary cannot.
    @inlinable
    public func getMany(_ keys: some Sequence<Key>) async throws -> [Key: Value] {
        // This is inlinable because unspecialized generic code costs a few hundred nanoseconds per key.
        var values: [Key: Value] = [:]
        var requested: [Key] = []
        let count = min(keys.underestimatedCount, Self.reservedCapacityMax)
        if near.isEnabled {
            keys.withContiguousStorageIfAvailable { prefetchNearEntries(of: $0) }
            values.reserveCapacity(count)
        } else {
            requested.reserveCapacity(count)
        }
        var list = keyList(count: near.isEnabled ? 0 : count)
        for key in keys {
            if let value = nearValue(key) {
                try put(value, for: key, into: &values)
            } else {
                key.withKeyBytes { _ = list.insert($0) }
                // Keep `requested` parallel to `list`. The line above usually adds one entry to `list`, but none for a duplicate key.
                // It can add two entries, because a custom key type may call the closure twice with different bytes.
                while requested.count < list.count {
                    requested.append(key)
                }
            }
        }
        if requested.isEmpty {
            return values
        }
        let start = Self.monotonicNow
        defer { recordGetManyDuration(since: start) }
        values.reserveCapacity(values.count + requested.count)
        let (results, deadline) = try await findMany(list)
        let (absent, unresolved) = try addValues(from: results, for: requested, to: &values)
        if !unresolved.isEmpty {
            for (key, value) in try await findIndividually(unresolved, until: deadline) {
                try put(value, for: key, into: &values)
            }
        }
        for key in absent + unresolved {
            try checkUnambiguous(of: key, in: values)
        }
        return values
    }

    /// The number of keys whose near-cache entries are prefetched. It covers a typical page, and bounds the cost of hashing keys twice.
    @inlinable
    static var prefetchedKeysMax: Int { 32 }

    /// Prefetches the keys' near-cache entries. In a service, a near hit mostly waits for memory, and this lets those waits overlap.
    @inlinable
    func prefetchNearEntries(of keys: UnsafeBufferPointer<Key>) {
        guard keys.count > 1, !NearReader.isBypassed else { return }
        let near = near
        let count = min(keys.count, Self.prefetchedKeysMax)
        withUnsafeTemporaryAllocation(of: UInt64.self, capacity: Self.prefetchedKeysMax) { hashes in
            for index in 0..<count {
                hashes[index] = keys[index].withKeyBytes { near.hash($0) }
            }
            near.prefetch(UnsafeBufferPointer(rebasing: hashes[..<count]))
        }
        // `near` holds raw pointers to objects that only `self` keeps alive.
        withExtendedLifetime(self) {}
    }

    /// Decodes the results of a bulk read into `values`. Returns the keys that have no value, and those that must be read individually.
    @inlinable
    func addValues(from results: [BatchResult], for keys: [Key], to values: inout [Key: Value]) throws -> (absent: [Key], unresolved: [Key])
    {
        var absent: [Key] = []
        var unresolved: [Key] = []
        for (key, result) in zip(keys, results) {
            switch result {
            case .bytes(let bytes):
                if let value = try? codec.decode(bytes) {
                    try put(value, for: key, into: &values)
                } else {
                    unresolved.append(key)
                }
            case .cacheable(let found):
                if let value = value(of: found) {
                    try put(value, for: key, into: &values)
                } else {
                    unresolved.append(key)
                }
            case .absent:
                absent.append(key)
            case .unresolved:
                unresolved.append(key)
            }
        }
        return (absent, unresolved)
    }

    /// The cap on the capacity that is reserved for keys. Without it, one key repeated a billion times would cause a huge allocation.
    @usableFromInline
    static var reservedCapacityMax: Int { 4096 }

    @usableFromInline
    func keyList(count: Int) -> KeyList {
        KeyList(count: count, untyped.descriptor.secret)
    }

    @usableFromInline
    static var monotonicNow: MonotonicTime { ClusterClock.monotonicNow }

    /// Records the duration of a `getMany` that the near cache could not serve completely.
    @usableFromInline
    func recordGetManyDuration(since start: MonotonicTime) {
        untyped.operationDurations.record(.getMany, since: start)
    }

    /// Reads the keys in bulk. Returns the call's deadline and one result per key.
    @usableFromInline
    func findMany(_ keys: KeyList) async throws -> (results: [BatchResult], deadline: MonotonicTime) {
        do {
            let deadline = untyped.client.readDeadline(keyCount: keys.count)
            try await untyped.preconditions.prepare()
            let results = try await Deadline.limit(to: deadline) { try await untyped.client.readMany(keys) }
            return (results, deadline)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    @usableFromInline
    func value(of found: BatchValue) -> Value? {
        value(of: found.found, found.key, token: found.token)
    }

    @usableFromInline
    func findIndividually(_ keys: [Key], until deadline: MonotonicTime) async throws -> [(Key, Value)] {
        do {
            // A key path into a generic type would be built on every call.
            let keyBytes = keys.map { $0.keyBytes }
            let values = try await Deadline.limit(to: deadline) {
                try await ConcurrentLoads(of: untyped.descriptor).read(keyBytes) { try await findWithoutMetrics($0) }
            }
            return values.compactMap { index, value in value.map { (keys[index], $0) } }
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// Adds a value to `values`. If an equal key is already there, keeps that key's value and checks that both keys have the same bytes.
    @inlinable
    func put(_ value: Value, for key: Key, into values: inout [Key: Value]) throws {
        guard let first = values.updateValue(value, forKey: key) else { return }
        values[key] = first
        try checkUnambiguous(of: key, in: values)
    }

    /// Throws if `values` contains a key that is equal to `key` but has different bytes.
    @inlinable
    func checkUnambiguous(of key: Key, in values: [Key: Value]) throws {
        guard let index = values.index(forKey: key), values[index].key.keyBytes != key.keyBytes else { return }
        throw ambiguousKeyError(key)
    }

    @usableFromInline
    func ambiguousKeyError(_ key: Key) -> any Error {
        untyped.statistics.recordFailure(
            PeerCacheError(
                .ambiguousKeys,
                "Cache \"\(name)\": \(KeyText(key.keyBytes, isSecret: untyped.descriptor.keysAreSecret)) was requested in two Unicode forms. "
                    + "They are different keys, although Swift treats them as equal. Normalise keys from external input."
            )
        )
    }

    /// Stores several values. Each owner is normally sent one request per 1,024 keys. If the cache is strict, uses a tier or source
    /// versions, or is cache-only, the values are instead written like ``set(_:_:ttl:)``, 64 at a time.
    ///
    /// - Throws: The first error (see ``set(_:_:ttl:)``). The other values may have been stored.
    public func setMany(_ values: [Key: Value], ttl: Duration? = nil) async throws {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.set, since: start) }
        do {
            var pairs: [BatchWriter.Pair] = []
            for (key, value) in values {
                let bytes = try await prepare(key)
                let encoded = try encode(value)
                pairs.append(BatchWriter.Pair(key: untyped.descriptor.key(bytes), value: encoded))
            }
            try await untyped.batchWriter.writeMany(
                pairs,
                ttl: ttl ?? untyped.descriptor.options.ttl,
                jitter: ttl == nil ? untyped.descriptor.jitter : .none,
                since: start
            )
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    /// Removes several keys like ``remove(_:)``. It batches requests and reports errors like ``setMany(_:ttl:)``.
    public func removeMany(_ keys: some Sequence<Key>) async throws {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.remove, since: start) }
        do {
            try checkVersion(nil)
            var pairs: [BatchWriter.Pair] = []
            for key in keys {
                pairs.append(BatchWriter.Pair(key: untyped.descriptor.key(try await prepare(key)), value: nil))
            }
            try await untyped.batchWriter.writeMany(pairs, ttl: nil, since: start)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }
}
