import PeerCache

/// Values that the application writes itself, such as sessions. Each key has one writer at a time, so its versions have a known order.
struct WrittenValues: Workload {
    /// The three calls that the workload makes, on a cache or on a session store.
    private struct Store: Sendable {
        let probe: CacheProbe
        let get: @Sendable (_ key: Int) async throws -> Int?
        let set: @Sendable (_ key: Int, _ version: Int) async throws -> Void
        let remove: @Sendable (_ key: Int) async throws -> Void
        /// A session can be stored under two keys, and its removal marker has a third.
        var keyCount = (get: 1, set: 1, remove: 1)
    }

    /// These keys are written once and rarely read, so only replication and eviction decide whether they survive.
    private static let idleKeys = 1_000..<1_024
    /// The value that a separated instance writes to idle keys. The established cluster's values must win the merge.
    private static let foreignVersion = -1

    private let name: String
    private let freshness: Freshness
    private let recorder: Recorder
    private let values: VersionLedger
    private let makeStore: @Sendable (CachePeer) -> Store

    private init(name: String, freshness: Freshness, _ recorder: Recorder, makeStore: @escaping @Sendable (CachePeer) -> Store) {
        self.name = name
        self.freshness = freshness
        self.recorder = recorder
        self.makeStore = makeStore
        values = VersionLedger(recorder)
    }

    private init(name: String, options: CacheOptions, freshness: Freshness, _ recorder: Recorder) {
        self.init(name: name, freshness: freshness, recorder) { peer in
            let cache = peer.cache(name, key: Int.self, value: Int.self, options: options)
            return Store(
                probe: CacheProbe(cache, on: peer),
                get: { try await cache.get($0) },
                set: { try await cache.set($0, $1) },
                remove: { try await cache.remove($0) }
            )
        }
    }

    static func ordinary(_ cache: WrittenCache, _ recorder: Recorder) -> WrittenValues {
        WrittenValues(name: "values", options: cache.options, freshness: cache.freshness, recorder)
    }

    static func acrossRegions(_ recorder: Recorder) -> WrittenValues {
        var options = CacheOptions.cacheOnly()
        options.acrossRegions = .values
        var freshness = Freshness.acrossRegions
        freshness.durability = .none
        return WrittenValues(name: "regional-values", options: options, freshness: freshness, recorder)
    }

    static func strict(_ recorder: Recorder) -> WrittenValues {
        var freshness = Freshness(.strict)
        freshness.durability = .onceAcknowledged
        return WrittenValues(name: "strict-values", options: .strict, freshness: freshness, recorder)
    }

    static func sessions(named name: String, _ recorder: Recorder) -> WrittenValues {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceAcknowledged
        freshness.usesReadLeases = true
        return WrittenValues(name: name, freshness: freshness, recorder) { peer in
            let sessions = SessionStore(peer, name: name, options: .sessions(ttl: .hours(1)))
            return Store(
                probe: CacheProbe(caches: [name], on: peer),
                get: { try await sessions.get("session-\($0)") },
                set: { try await sessions.set("session-\($0)", $1) },
                remove: { try await sessions.remove("session-\($0)") },
                keyCount: (get: 2, set: 2, remove: 3)
            )
        }
    }

    private var keys: KeyWindow { KeyWindow(recorder) }
    private var writeKind: Call.Operation.Kind { freshness.faultTolerance == .strict ? .quorumWrite : .write }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let store = makeStore(peer)
        if freshness.faultTolerance == .primaryBackup {
            values.add(instance, probe: store.probe) { key in await get(key, store, on: instance) }
        }
        var client = Client { await makeCall(store, on: instance) }
        client.makeCallWhileSeparated = { await overwriteIdleKey(store, on: instance) }
        if freshness.faultTolerance == .regional {
            let cache = peer.cache(name, key: Int.self, value: Int.self)
            client.makeCallWhileSeparated = { await touchOldValue(in: cache, on: instance) }
        }
        client.prepare = {
            for key in Self.idleKeys {
                await set(key, store, on: instance)
            }
        }
        client.readAll = {
            for key in keys.usedKeys + Self.idleKeys {
                await get(key, store, on: instance)
            }
        }
        return client
    }

    private func makeCall(_ store: Store, on instance: Instance) async {
        let key = keys.keyToChange()
        switch recorder.number(in: 0..<20) {
        case 0 where !hasWriter(key):
            let operation = Call.Operation("\(name).remove", writeKind, keyCount: store.keyCount.remove)
            await values.change(key, operation, isRemoval: true, on: instance) { _ in
                try await store.remove(key)
            }
        case 1...6 where !hasWriter(key):
            await set(key, store, on: instance)
        case 7:
            await get(recorder.number(in: Self.idleKeys), store, on: instance)
        default:
            await get(keys.keyToRead(), store, on: instance)
        }
    }

    /// Whether an earlier write of the key is still running, or could still take effect.
    private func hasWriter(_ key: Int) -> Bool {
        guard let latest = values.latestChange(of: key), latest.outcome != .succeeded else { return false }
        return recorder.now < recorder.update { $0.latestEffect(of: latest) }
    }

    private func get(_ key: Int, _ store: Store, on instance: Instance) async {
        await values.read(key, .init("\(name).get", .read, keyCount: store.keyCount.get), on: instance) { try await store.get(key) }
    }

    private func set(_ key: Int, _ store: Store, on instance: Instance) async {
        await values.change(key, .init("\(name).set", writeKind, keyCount: store.keyCount.set), on: instance) { version in
            try await store.set(key, version)
        }
    }

    private func overwriteIdleKey(_ store: Store, on instance: Instance) async {
        // If the established cluster has lost a value, the merge rightly adds the separated instance's.
        // Keep no copy of the history, because recording the next call would then copy all earlier calls.
        let start = recorder.history.calls[0].start
        guard !recorder.history.mayLoseData(from: start, to: recorder.now) else { return }
        let key = recorder.number(in: Self.idleKeys)
        let call = recorder.beginCall(.init("\(name).set", writeKind, keyCount: store.keyCount.set), key: key, on: instance)
        await recorder.run(call) { try await store.set(key, Self.foreignVersion) }
    }

    /// Writes a value again that the majority may have changed. If it reached the other region, the reads there would stay stale.
    private func touchOldValue(in cache: Cache<Int, Int>, on instance: Instance) async {
        let key = keys.keyFromLatestEpisodeStart()
        let call = recorder.beginCall(.init("\(name).touch", .write), key: key, on: instance)
        await recorder.run(call) { _ = try await cache.touch(key, ttl: .hours(1)) }
    }

    func violations(in history: History) -> [String] {
        values.violations(of: freshness, in: history)
    }
}
