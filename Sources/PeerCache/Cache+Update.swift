internal import PeerCacheEngine

extension Cache {
    /// Changes the value of a key at its owner, so that no other write comes between reading and writing it. Loads nothing.
    ///
    /// ```swift
    /// let count = try await counters.update("visits") { value in value = (value ?? 0) + 1; return value }       // a counter
    /// let isFirst = try await seen.update(id) { value in defer { value = true }; return value == nil }          // set if absent
    /// let last = try await jobs.update(id) { value in defer { value = nil }; return value }                     // get and remove
    /// ```
    ///
    /// If another peer owns the key, this takes two requests, and two more each time that another write comes first. It works in fast
    /// caches only. No update is lost while the owner lives or hands its keys over. If the owner crashes, the last updates can be lost;
    /// with 3 copies and ``CacheOptions/ackedBy`` 2, only two crashes can lose them.
    ///
    /// - Parameters:
    ///   - key: whose value to change.
    ///   - ttl: time to live from now on. If it is nil, a changed value expires when the old one would have, and a new value gets the
    ///     cache's ttl. The value keeps its tags in any case.
    ///   - change: gets the fresh value, nil if there is none, and leaves the new one, or nil to remove it. May run several times; the last
    ///     run counts. Must be quick, as others write meanwhile. If it throws, the value stays as it was, and the caller gets the error.
    /// - Returns: what `change` returned.
    /// - Throws: as ``set(_:_:ttl:)``, but an unconfirmed change is not sent again: after `.indeterminate` it may have taken effect, once.
    ///   `.invalidConfiguration` in strict caches, and for a removal in caches with versions of their source; `.overloaded` if other writes
    ///   kept coming first for the whole request timeout; `.incompatibleCache` while the owner runs an earlier version of PeerCache that
    ///   lacks `update`.
    public func update<Result>(
        _ key: Key, ttl: Duration? = nil, _ change: (inout Value?) throws -> Result
    ) async throws -> Result {
        let bytes = key.keyBytes
        return try await self.change(bytes) { found in
            var value = decoded(found)
            let result = try change(&value)
            guard let value else { return (found == nil ? .keep : .write(.tombstone()), result) }
            let encoded: ByteBuffer
            do { encoded = try codec.encode(value) } catch { throw encodingFailed(error) }
            guard let found, ttl == nil else {
                let life = core.ttl(ttl, core.hash(bytes))
                return (.write(.value(encoded, ttl: life, isFill: false), keeps: found == nil ? [] : .tags), result)
            }
            return (encoded == found.bytes ? .keep : .write(.value(encoded, ttl: nil, isFill: false), keeps: [.end, .tags]), result)
        }
    }

    /// Returns the fresh value of a key, and lets it live for `ttl` from now on. Use it in place of `get` to keep sessions alive as long as
    /// they are used. Loads nothing.
    ///
    /// If another peer owns the key, this takes one request. A second request writes the value again, but only if its remaining life is
    /// longer than `ttl`, or at most seven eighths of `ttl`.
    ///
    /// - Parameters:
    ///   - key: whose value to read.
    ///   - ttl: nil: the cache's. Zero: the value has expired from now on.
    /// - Returns: nil if there is no fresh value.
    /// - Throws: as ``update(_:ttl:_:)``.
    @discardableResult
    public func touch(_ key: Key, ttl: Duration? = nil) async throws -> Value? {
        let life = ttl ?? core.options.ttl
        return try await change(key.keyBytes) { found in
            guard let found, let value = decoded(found) else { return (.keep, nil) }
            let left = found.ttlMilliseconds.map(Duration.init(milliseconds:))
            let isLongEnough = if let left, let life { left <= life && left > life / 8 * 7 } else { left == life }
            return (isLongEnough ? .keep : .write(.value(found.bytes, ttl: life, isFill: false), keeps: .tags), value)
        }
    }

    private func change<Result>(_ key: [UInt8], _ decide: (Found?) throws -> (Change, Result)) async throws -> Result {
        try await PeerCacheError.converting { try await core.change(key, decide) }
    }

    private func decoded(_ found: Found?) -> Value? {
        guard let found else { return nil }
        do { return try codec.decode(found.bytes) } catch {
            core.counters.add(.decodeFailures)
            return nil
        }
    }
}
