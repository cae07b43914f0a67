internal import PeerCacheEngine

extension Cache {
    /// As ``get(_:)`` with this loader in place of the cache's: use it where the loader needs what only the caller has.
    ///
    /// `load` runs in this process, on the caller's actor, and never after this call has returned. Only one loader runs for a key in the
    /// whole cluster; other callers get its result. If the caller whose closure runs is cancelled or dies, the closure of another caller
    /// runs. If a closure takes longer than half of ``CacheOptions/loadTimeout``, a second one begins beside it. A write or removal that
    /// comes meanwhile wins.
    ///
    /// Unlike a cache's loader, `load` runs in the caller's task and sees its task-local values. Cache reads inside it bypass the near
    /// cache. If it returns nil after its task was cancelled, other callers do not get that result.
    ///
    /// - Throws: the error of `load`, if it ran for this call and no expired value can be returned instead; otherwise as ``get(_:)``.
    @inlinable
    public func getOrLoad(_ key: Key, load: () async throws -> Value?) async throws -> Value? {
        try await getOrLoad(key) { _ in Loaded(try await load()) }
    }

    /// As the other `getOrLoad`. `load` gets the old value, or nil if there is none. It returns a ``Loaded``, which also says how long and
    /// whether to store the new value.
    @inlinable
    public func getOrLoad(_ key: Key, load: (Value?) async throws -> Loaded<Value>) async throws -> Value? {
        if let value = nearValue(key) { return value }
        return try await findOrLoad(key.keyBytes, load)
    }

    @usableFromInline
    func findOrLoad(_ bytes: [UInt8], _ load: (Value?) async throws -> Loaded<Value>) async throws -> Value? {
        let began = ClusterClock.monotonicNanoseconds
        defer { core.metrics.operations.record(.get, since: began) }
        do { return try await find(bytes, load) } catch { throw PeerCacheError.reporting(error, in: core) }
    }

    private func find(_ bytes: [UInt8], _ load: (Value?) async throws -> Loaded<Value>) async throws -> Value? {
        try await core.prepare(bytes)
        let key = core.key(bytes), token = core.nearToken(key.hash)
        var lease = LoadLease(lender: .nobody)
        search: for attempt in 0..<2 {
            switch try await core.readOrLease(key) {
            case .lease(let own):
                lease = own
                break search
            case .found(nil): return nil
            case .found(let found?):
                if let value = value(of: found, key, token: token) { return value }
                // Stored bytes that cannot be decoded are a miss: drop them, load again.
                if attempt == 0 { _ = try await core.consistency.write(.tombstone(), to: key) }
            }
        }

        let loaded: Loaded<Value>, result: ErasedLoader.Result
        do {
            let replaced = lease.old.flatMap { Replaced($0, codec) }
            loaded = try await LoadContext(batcher: LoadContext.current?.batcher).run { try await load(replaced?.value) }
            result = try ErasedLoader.Result(loaded, codec, core.tagNames, replacing: replaced)
        } catch {
            if let standIn = await core.end(lease, of: key, LoadLease.End(error)), let value = value(of: standIn, key, token: nil) {
                return value
            }
            throw error
        }
        // A closure that uses `try?` turns its cancellation into nil, which does not mean that the key is absent.
        _ = await core.end(lease, of: key, loaded.value == nil && Task.isCancelled ? .gone : .loaded(result))
        return loaded.value
    }
}
