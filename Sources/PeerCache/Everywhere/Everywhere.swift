public import PeerCacheEngine

/// A value that every instance has: settings, prices, permissions. Made by ``CachePeer/everywhere(_:initially:refreshEvery:codec:loader:)``.
public struct Everywhere<Value: Sendable>: Sendable {
    let core: EverywhereValue
    let usage: UsageToken
    @usableFromInline let reader: EverywhereReader

    /// The latest value that this instance has heard of; the initial one until there is any. Never suspends, decodes, locks or allocates. O(1).
    ///
    /// `settings.value.showsPrices` copies that field alone, and retains only the references within that field.
    @inlinable
    public var value: Value {
        // A coroutine lends the value in place. Whoever wants more than a field gets a copy before anything else runs: Swift ends the access to a copyable value
        // before it calls what uses it, so neither user code nor a suspension keeps the object.
        _read {
            let hit = reader.enter()
            defer {
                reader.leave(hit)
                withExtendedLifetime(self) {}
            }
            // Only boxes of this type are put there: `EverywhereValues.value(named:of:make:)` compares the types.
            yield Unmanaged<NearBox<Value>>.fromOpaque(hit.object).takeUnretainedValue().value
        }
    }

    /// Time since the start of the load that brought ``value``; nil: the value is still the initial one. Takes one lock.
    public var age: Duration? { core.ageMilliseconds.map { Duration(milliseconds: $0) } }

    /// Waits until ``value`` is a loaded value instead of the initial one. Call it before the application starts serving requests.
    ///
    /// If the peer has not found its cluster within ``CachePeerConfiguration/requestTimeout``, this instance loads the value itself. A
    /// loader that fails is retried until the timeout.
    ///
    /// - Parameter timeout: how long to wait.
    /// - Throws: `.loadTimedOut`, with the loader's last error as the underlying one; `.notRunning`, `.shuttingDown`,
    ///   `.invalidConfiguration`, `.incompatibleCache`; `CancellationError`.
    public func waitUntilLoaded(timeout: Duration = .seconds(60)) async throws {
        try await PeerCacheError.converting { try await core.waitUntilLoaded(timeout: timeout) }
    }

    /// Loads the value here and now, and returns when every instance has it, or a later one. Call it after a change of the data that the
    /// loader reads.
    ///
    /// Call it on one instance. It does not wait for a running refresh. Calls that arrive while another call's load is running share the
    /// next load, which starts after one second at the latest.
    /// - Throws: what the loader throws, and `.loadTimedOut` after 60 s: the last value stays. `.indeterminate`: an instance has not
    ///   confirmed the value within 15 s, and gets it as soon as it can be reached; or its value has another type or codec, so it loads for
    ///   itself. `.valueTooLarge`, `.encodingFailed`, `.overloaded`; `.notRunning`, `.shuttingDown`; `.invalidConfiguration`, also if this
    ///   peer is an observer, which cannot pass a value on; `CancellationError`, after which the load goes on.
    public func reload() async throws { try await PeerCacheError.converting(core.reload) }
}

extension CachePeer {
    /// A value that every instance holds decoded, and reads like a variable. One instance loads it for all. See <doc:Everywhere>.
    ///
    /// The peer is not ready (``readiness``) before it has the value. If the loader fails, the last value stays, also for instances that
    /// start then. The value is held both encoded and decoded, and does not count towards ``CachePeerConfiguration/memory``. If it contains
    /// objects of a class, all readers share them.
    ///
    /// The same name and type give the same value, with the first loader. If a parameter is invalid, ``run()`` and ``Everywhere/reload()``
    /// throw `.invalidConfiguration`. If the name is registered with another type, they throw `.incompatibleCache`. In both cases the
    /// initial value stays.
    /// - Parameters:
    ///   - name: 1...128 bytes of UTF-8; a cache may have the same name. A peer has at most 1,024 such values.
    ///   - initially: what is read until the value has been loaded for the first time.
    ///   - refreshEvery: the age at which the value is loaded again, 100 ms...365 days.
    ///   - codec: how the value travels. At most `limits.valueBytesMax` bytes.
    ///   - loader: runs on any instance that has registered the name. It does not see the task-local values of a caller.
    public func everywhere<Value: Codable & Sendable>(
        _ name: String, initially: Value, refreshEvery: Duration, codec: ValueCodec<Value> = .json,
        loader: @escaping @Sendable () async throws -> Value
    ) -> Everywhere<Value> {
        let valueBytesMax = valueBytesMax, limit = valueLimit
        // Without modules: with them the name of a private type has an address in it, which differs between processes.
        let value = everywhereValues.value(named: name, of: ObjectIdentifier(Value.self)) { failure in
            EverywhereValue(
                name: name, type: "\(Value.self)\u{0}\(codec.name)", refreshEvery: refreshEvery,
                initially: NearBox(initially),
                cluster: cluster, near: engine.coherence.near, loaders: engine.loaders, failure: failure,
                load: {
                    let value = try await loader(), bytes: ByteBuffer
                    do { bytes = try codec.encode(value) } catch {
                        throw PeerCacheError(.encodingFailed, "the value \"\(name)\" cannot be encoded", underlying: error)
                    }
                    guard bytes.readableBytes <= valueBytesMax else {
                        throw PeerCacheError(.valueTooLarge, "the value \"\(name)\" has \(bytes.readableBytes) bytes; \(limit)")
                    }
                    // Receivers see the decoded value, which may differ from the loaded one in properties that are not encoded.
                    let schema = (try? codec.decode(bytes)).map { ValueSchema.fingerprint(of: $0) } ?? 0
                    return EverywhereValue.Content(bytes: bytes, object: NearBox(value), schema: schema)
                },
                decode: { bytes in
                    let value = try codec.decode(bytes)
                    return EverywhereValue.Content(bytes: bytes, object: NearBox(value), schema: ValueSchema.fingerprint(of: value))
                })
        }
        if let problem = value.problem { engine.caches.noteProblem(problem) } else { value.step() }
        return Everywhere(core: value, usage: usage, reader: EverywhereReader(value))
    }
}
