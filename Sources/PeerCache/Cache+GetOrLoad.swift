internal import PeerCacheEngine

extension Cache {
    /// Returns the value of a key like ``get(_:)``, but calls `load` on a miss instead of the cache's loader.
    ///
    /// Use this if loading needs something that only the caller has. `load` runs in the caller's task, with its actor and task-local
    /// values, and never after this call has returned. Cache reads inside it bypass the near cache. ``CacheOptions/loadTimeout`` does
    /// not cancel it. It counts towards ``CachePeerConfiguration/Limits/loadsMax`` until it returns.
    ///
    /// Only one caller in the cluster runs `load` for a key, and concurrent callers share the result. If that caller is cancelled or dies,
    /// a waiting caller runs its own closure. If `load` takes more than half of ``CacheOptions/loadTimeout``, a second caller may also
    /// start its closure (`docs/reference/loaders.md, "Second loads"`). If the key is written or removed during the load, the loaded value
    /// is not stored. If `load` returns nil in a cancelled task, the other callers do not receive that nil.
    ///
    /// A caller on another instance also runs its own closure if `load` throws, or takes far longer than usual. `load` must
    /// therefore be safe to repeat, unless you turn ``CacheOptions/allowsSecondLoads`` off.
    ///
    /// - Throws: The errors of ``get(_:)``. If this call's `load` throws, its error is rethrown unless an expired value can be served.
    @inlinable
    public func getOrLoad(_ key: Key, load: () async throws -> Value?) async throws -> Value? {
        try await getOrLoad(key) { _ in Loaded(try await load()) }
    }

    /// Returns the value of a key, and calls `load` on a miss. The closure receives the old value, or nil if there is none or if it
    /// was built from inputs with a TTL. It returns a ``Loaded``, which specifies whether the new value is stored, and for how long.
    @inlinable
    public func getOrLoad(_ key: Key, load: (Value?) async throws -> Loaded<Value>) async throws -> Value? {
        if let value = nearValue(key) {
            return value
        }
        return try await findOrLoad(key.keyBytes, load)
    }

    /// Like `getOrLoad`, but `load` also receives an old value whose inputs may have expired. It may use that value only after a failure.
    /// - Parameter needsReplacement: Returns true for a cached value that this caller wants loaded again. Other readers keep receiving that
    ///   value during the load. The call tries only once, so it can still return such a value.
    package func getOrLoadWithFallback(
        _ key: Key,
        replacingIf needsReplacement: (ReplacedValue<Value>) -> Bool = { _ in false },
        load: (ReplacedValue<Value>?) async throws -> Loaded<Value>
    ) async throws -> Value? {
        if let value = nearValue(key), !needsReplacement(ReplacedValue(value: value, ttl: nil)) {
            return value
        }
        return try await findOrLoad(key.keyBytes, oldIsFallback: true, replacingIf: needsReplacement, load: load)
    }

    @usableFromInline
    func findOrLoad(_ bytes: [UInt8], _ load: (Value?) async throws -> Loaded<Value>) async throws -> Value? {
        try await findOrLoad(bytes, oldIsFallback: false, replacingIf: { _ in false }, load: { try await load($0?.value) })
    }

    private func findOrLoad(
        _ bytes: [UInt8],
        oldIsFallback: Bool,
        replacingIf needsReplacement: (ReplacedValue<Value>) -> Bool,
        load: (ReplacedValue<Value>?) async throws -> Loaded<Value>
    ) async throws -> Value? {
        let start = ClusterClock.monotonicNow
        defer { untyped.operationDurations.record(.get, since: start) }
        // Watch the pool before asking for a lease, because the pool may block before this task learns that it holds one.
        let process = untyped.cluster.health.process
        let priority = process.beginWatchingPool(atMost: untyped.descriptor.options.loadTimeout)
        defer { process.endWatchingPool(of: priority) }
        do {
            return try await find(bytes, oldIsFallback: oldIsFallback, replacingIf: needsReplacement, load: load)
        } catch {
            throw PeerCacheError.reporting(error, in: untyped)
        }
    }

    private func find(
        _ bytes: [UInt8],
        oldIsFallback: Bool,
        replacingIf needsReplacement: (ReplacedValue<Value>) -> Bool,
        load: (ReplacedValue<Value>?) async throws -> Loaded<Value>
    ) async throws -> Value? {
        try await untyped.preconditions.prepare(bytes)
        let key = untyped.descriptor.key(bytes)
        let token = untyped.nearCache.nearToken(key.hash)
        // The recorder of an enclosing load, for which this key is an input.
        let reader = untyped.inputs.beginRecordedRead()
        var lease = LoadLease(grantor: .ungranted)
        var unusable: Stamp?
        var reason = WireMiss.undecodable
        // The second attempt asks the owner to replace a value that cannot be decoded, or that the caller has rejected.
        search: for attempt in 0..<2 {
            switch try await untyped.client.readOrLease(key, replacing: unusable, reason: reason) {
            case .lease(let granted):
                lease = granted
                break search
            case .found(nil):
                reader?.endRead(of: key.hash, in: untyped.inputs, nil)
                return nil
            case .found(let stored?):
                var found = stored
                if let renewal = reader?.renewal {
                    found = await untyped.inputRenewer.renewedInput(stored, of: key, renewal: renewal) { old in
                        let built = try await runClosure(load, for: key, replacing: old, oldIsFallback: oldIsFallback, renewal: renewal)
                        return built.outcome
                    }
                }
                unusable = found.stamp
                if let value = value(of: found, key, token: token) {
                    if attempt == 0, needsReplacement(ReplacedValue(value: value, ttl: found.ttl?.duration)) {
                        reason = .expired
                        continue search
                    }
                    reader?.endRead(of: key.hash, in: untyped.inputs, found)
                    return value
                }
                try checkMayIgnore(undecodable: found)
                guard attempt == 0, found.isReplaceable else {
                    // The closure runs without a lease, so its result is not ordered with the key's writes.
                    reader?.distrust()
                    break search
                }
            }
        }

        return try await runLoad(load, for: key, under: lease, oldIsFallback: oldIsFallback, reader: reader)
    }

    /// Runs a `getOrLoad` closure after a miss, and ends the lease with its outcome. If it throws, returns a stale value if there is one.
    private func runLoad(
        _ load: (ReplacedValue<Value>?) async throws -> Loaded<Value>,
        for key: HashedKey,
        under lease: LoadLease,
        oldIsFallback: Bool,
        reader: InputRecorder?
    ) async throws -> Value? {
        let built: ClosureResult<Value>
        do {
            // Other readers of a missing key have no value to fall back on, so its load does not wait for renewals.
            let renewal = lease.old == nil ? nil : reader?.renewal
            built = try await runClosure(load, for: key, replacing: lease.old, oldIsFallback: oldIsFallback, renewal: renewal)
        } catch {
            let stale = await untyped.client.end(lease, of: key, after: error)
            if let stale, let value = value(of: stale, key, token: nil) {
                reader?.endRead(of: key.hash, in: untyped.inputs, stale)
                return value
            }
            throw error
        }
        _ = await untyped.leaseHolder.end(lease, of: key, built.outcome)
        let result = built.encoded
        reader?.record(key.hash, in: untyped.inputs, loaded: result)
        reader?.endRead()
        guard let encoded = result.value?.bytes else { return nil }
        // The original is returned only if the codec cannot decode its own output.
        return decode(encoded.compacted()) ?? built.original
    }

    /// Runs a `getOrLoad` closure, and records its inputs.
    private func runClosure(
        _ load: (ReplacedValue<Value>?) async throws -> Loaded<Value>,
        for key: HashedKey,
        replacing stored: FoundValue?,
        oldIsFallback: Bool,
        renewal: InputRenewal?
    ) async throws -> ClosureResult<Value> {
        let inputs = untyped.inputs.makeInputRecorder(expectsReads: !oldIsFallback, renewal: renewal)
        let mayPassOldValue = oldIsFallback || stored?.isReusable == true
        let old = mayPassOldValue ? stored : nil
        let previous = old.flatMap { PreviousValue($0, codec) }
        let replaced = previous.map { ReplacedValue(value: $0.value, ttl: $0.found.ttl?.duration) }
        let context = LoadContext(batcher: LoadContext.current?.batcher, inputs: inputs, tracker: untyped.inputs)
        let startedAt = try untyped.sourceLoader.beginClosure()
        defer { untyped.sourceLoader.endClosure(since: startedAt) }
        let loaded: Loaded<Value> = try await context.run { try await load(replaced) }
        var result = try ErasedLoader.Result(loaded, codec, untyped.descriptor.tagNames, replacing: previous)
        // The original belongs to this caller.
        result.value?.object = nil
        if loaded.isAmendment {
            result = await amend(old, of: key, with: result)
        } else {
            inputs.apply(to: &result, of: key, in: untyped.inputs, old: old)
        }
        untyped.sourceLoader.complete(&result, of: key)
        return ClosureResult(original: loaded.value, encoded: result)
    }
}

/// The cached value that a load replaces.
package struct ReplacedValue<Value: Sendable>: Sendable {
    package let value: Value
    /// The remaining time to live when the load began. It is zero if the value has expired.
    package let ttl: Duration?
}

/// The result of a `getOrLoad` closure.
private struct ClosureResult<Value: Sendable>: Sendable {
    let original: Value?
    let encoded: ErasedLoader.Result

    /// A closure that uses `try?` returns nil when its task is cancelled, even if the key exists. That nil is not shared with others.
    var outcome: LoadLease.Outcome {
        if original == nil, Task.isCancelled {
            return .abandoned
        }
        return .loaded(encoded)
    }
}
