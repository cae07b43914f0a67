public import PeerCacheEngine
internal import NIOCore

extension Cache {
    /// The values of those keys that have one. Equal keys are asked for once. One request per owner and 1,024 keys.
    ///
    /// Each owner, this peer included, loads its missing keys 64 at a time, or 1,024 with a `batch:` loader. The call goes on as long as
    /// loads keep finishing. In a primary-backup cache without a loader, retries end after one `requestTimeout` for every 1,024 keys.
    ///
    /// Values of type `ByteBuffer` may share the memory of one answer, some 200 KiB at most: copy one that is to be kept for long.
    ///
    /// - Throws: as ``get(_:)``; the first error, after all reads have ended. `.ambiguousKeys` if two strings are equal in Swift but differ
    ///   in their bytes, and one of them has a value: the dictionary would return it for both.
    @inlinable
    public func getMany(_ keys: some Sequence<Key>) async throws -> [Key: Value] {
        // Inlinable, as what is generic here costs some hundred nanoseconds for each key unless it is specialised in the caller's module.
        var values: [Key: Value] = [:]
        var asked: [Key] = []
        let count = min(keys.underestimatedCount, Self.reservedMax)
        if near.isOn { values.reserveCapacity(count) } else { asked.reserveCapacity(count) }
        var list = keyList(count: near.isOn ? 0 : count)
        for key in keys {
            if let value = nearValue(key) {
                try put(value, for: key, into: &values)
            } else {
                key.withKeyBytes { _ = list.insert($0) }
                // None if there was an equal one; more than one if a key type of the user hands out its bytes twice, and differently.
                while asked.count < list.count { asked.append(key) }
            }
        }
        if asked.isEmpty { return values }
        let began = Self.clock
        defer { hasReadMany(since: began) }
        values.reserveCapacity(values.count + asked.count)
        let (answers, deadline) = try await findMany(list)
        var open: [Key] = [], absent: [Key] = []
        for (key, answer) in zip(asked, answers) {
            switch answer {
            case .bytes(let bytes):
                if let value = try? codec.decode(bytes) { try put(value, for: key, into: &values) } else { open.append(key) }
            case .other(let found): if let value = value(of: found) { try put(value, for: key, into: &values) } else { open.append(key) }
            case .absent: absent.append(key)
            case .open: open.append(key)
            }
        }
        for (key, value) in try await findSingly(open, until: deadline) { try put(value, for: key, into: &values) }
        for key in absent + open { try checkHolder(of: key, in: values) }
        return values
    }

    /// Keys for which memory is reserved before they are seen: a sequence can repeat one a billion times.
    @usableFromInline
    static var reservedMax: Int { 4096 }

    @usableFromInline
    func keyList(count: Int) -> KeyList { KeyList(count: count, core.secret) }

    /// Monotonic, in nanoseconds.
    @usableFromInline
    static var clock: Int64 { ClusterClock.monotonicNanoseconds }

    /// For metrics: without reads that near copies answered alone.
    @usableFromInline
    func hasReadMany(since began: Int64) { core.metrics.operations.record(.getMany, since: began) }

    /// - Returns: The answers, and the deadline of the call.
    @usableFromInline
    func findMany(_ keys: KeyList) async throws -> (answers: [ManyAnswer], deadline: Int64) {
        do {
            let deadline = core.readDeadline(keyCount: keys.count)
            try await core.prepare()
            return (try await Deadline.limit(to: deadline) { try await core.readMany(keys) }, deadline)
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    /// Decodes what was found and keeps a near copy.
    @usableFromInline
    func value(of found: ManyFound) -> Value? { value(of: found.found, found.key, token: found.token) }

    @usableFromInline
    func findSingly(_ keys: [Key], until deadline: Int64) async throws -> [(Key, Value)] {
        if keys.isEmpty { return [] }
        do {
            let values = try await Deadline.limit(to: deadline) {
                try await core.loadMany(count: keys.count) { index in try await findUncounted(keys[index].keyBytes) }
            }
            return values.compactMap { index, value in value.map { (keys[index], $0) } }
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }
}

extension Cache {
    /// Looks once where no equal key has a value.
    @inlinable
    func put(_ value: Value, for key: Key, into values: inout [Key: Value]) throws {
        guard let first = values.updateValue(value, forKey: key) else { return }
        values[key] = first
        try checkHolder(of: key, in: values)
    }

    /// What a dictionary has under a key must be of that key.
    @inlinable
    func checkHolder(of key: Key, in values: [Key: Value]) throws {
        guard let index = values.index(forKey: key), values[index].key.keyBytes != key.keyBytes else { return }
        throw ambiguous(key)
    }

    @usableFromInline
    func ambiguous(_ key: Key) -> any Error {
        core.failed(
            PeerCacheError(
                .ambiguousKeys,
                "cache \"\(name)\": \(KeyText(key.keyBytes, isSecret: core.keysAreSecret)) was asked for in two Unicode forms, which are different keys that Swift holds for equal; "
                    + "normalise keys that come from outside"))
    }
}

extension Cache {
    /// Stores many values. If nothing but the owner has to confirm a write, this takes one request for each owner and 1,024 keys. Otherwise
    /// each value is written as by ``set(_:_:ttl:)``, 64 at a time.
    ///
    /// - Throws: as ``set(_:_:ttl:)``: the first error. The others may have been stored.
    public func setMany(_ values: [Key: Value], ttl: Duration? = nil) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.set, since: began) }
        do {
            var pairs: [UntypedCache.Pair] = []
            for (key, value) in values {
                let bytes = try await prepare(key), encoded: ByteBuffer
                do { encoded = try codec.encode(value) } catch { throw encodingFailed(error) }
                pairs.append(UntypedCache.Pair(key: core.key(bytes), value: encoded))
            }
            try await core.writeMany(pairs, ttl: ttl ?? core.options.ttl, jitter: ttl == nil ? core.jitter : .none, since: began)
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    /// Removes many keys, as ``remove(_:)``; requests and errors are those of ``setMany(_:ttl:)``.
    public func removeMany(_ keys: some Sequence<Key>) async throws {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.remove, since: began) }
        do {
            try checkVersion(nil)
            var pairs: [UntypedCache.Pair] = []
            for key in keys { pairs.append(UntypedCache.Pair(key: core.key(try await prepare(key)), value: nil)) }
            try await core.writeMany(pairs, ttl: nil, since: began)
        } catch { throw PeerCacheError.reporting(error, in: core) }
    }
}
