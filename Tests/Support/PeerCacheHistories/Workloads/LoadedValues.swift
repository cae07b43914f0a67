import PeerCache

/// A cache in front of a database. The application changes rows, invalidates them, and reads them in every way that can load.
struct LoadedValues: Workload {
    /// The default of `nearFor`.
    static let nearFor = Duration.seconds(1)

    private let name: String
    private let options: CacheOptions
    private let hasLoader: Bool
    private let freshness: Freshness
    private let recorder: Recorder
    private let rows: VersionLedger

    private init(name: String, options: CacheOptions, hasLoader: Bool = true, freshness: Freshness, _ recorder: Recorder) {
        self.name = name
        self.options = options
        self.hasLoader = hasLoader
        self.freshness = freshness
        self.recorder = recorder
        rows = VersionLedger(recorder)
    }

    static func withLoader(copies: Int, _ recorder: Recorder) -> LoadedValues {
        reloadable(named: "rows", copies: copies, hasLoader: true, recorder)
    }

    /// Only `getOrLoad` fills this cache, so its owners cannot load, and only the preset tells that its values are reloadable.
    static func withoutLoader(copies: Int, _ recorder: Recorder) -> LoadedValues {
        reloadable(named: "rows-without-loader", copies: copies, hasLoader: false, recorder)
    }

    /// Uses the plain preset, or adds early expiry and refreshes, or turns the near cache off.
    private static func reloadable(named name: String, copies: Int, hasLoader: Bool, _ recorder: Recorder) -> LoadedValues {
        var options = CacheOptions.reloadable(copies: recorder.oneIn(4) ? 1 : copies)
        var freshness = Freshness(.primaryBackup)
        freshness.writerSeesChange = true
        freshness.copies = options.copies
        if recorder.oneIn(4) {
            options.nearFor = .zero
        } else {
            freshness.nearFor = nearFor
        }
        if recorder.oneIn(3) {
            options.ttl = .seconds(3)
            options.refreshAt = hasLoader ? 0.5 : nil
            options.staleFor = .seconds(20)
            options.softTimeout = .milliseconds(100)
        }
        return LoadedValues(name: name, options: options, hasLoader: hasLoader, freshness: freshness, recorder)
    }

    static func strict(_ recorder: Recorder) -> LoadedValues {
        LoadedValues(name: "strict-rows", options: .strict, freshness: Freshness(.strict), recorder)
    }

    static func acrossRegions(_ recorder: Recorder) -> LoadedValues {
        LoadedValues(name: "regional-rows", options: .reloadable(), freshness: .acrossRegions, recorder)
    }

    private var keys: KeyWindow { KeyWindow(recorder) }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let loader: @Sendable (Int) async throws -> Int? = { key in try await rows.query(key) }
        let cache = peer.cache(name, key: Int.self, value: Int.self, options: options, loader: hasLoader ? loader : nil)
        if freshness.faultTolerance == .primaryBackup {
            rows.add(instance, probe: CacheProbe(cache, on: peer)) { key in await get(key, cache, on: instance) }
        }
        var client = Client {
            if recorder.oneIn(5) {
                await changeRow(cache, on: instance)
            } else {
                await read(cache, on: instance)
            }
        }
        client.makeCallWhileSeparated = {
            await changeRow(cache, on: instance)
            if freshness.faultTolerance != .strict {
                await get(keys.keyFromLatestEpisodeStart(), cache, on: instance)
            }
        }
        client.readWhileMerging = { await read(cache, on: instance) }
        client.readAll = {
            for key in keys.usedKeys {
                await get(key, cache, on: instance)
            }
        }
        return client
    }

    private func changeRow(_ cache: Cache<Int, Int>, on instance: Instance) async {
        let key = keys.keyToChange()
        // A strict cache's guarantee starts when a removal is confirmed, and `invalidate` does not report that.
        if freshness.faultTolerance == .strict {
            await rows.change(key, .init("\(name).remove", .quorumWrite), on: instance) { _ in try await cache.remove(key) }
        } else if freshness.faultTolerance == .primaryBackup, recorder.oneIn(4) {
            let operation = Call.Operation("\(name).invalidateConfirmed", .confirmedInvalidation)
            await rows.change(key, operation, on: instance) { _ in try await cache.invalidateConfirmed(key) }
        } else if freshness.faultTolerance == .primaryBackup, recorder.oneIn(4) {
            // The batch's other key is never read.
            await rows.change(key, .init("\(name).invalidateMany", .bestEffort), on: instance) { _ in
                await cache.invalidate([key, -1 - key])
            }
        } else {
            await rows.change(key, .init("\(name).invalidate", .bestEffort), on: instance) { _ in await cache.invalidate(key) }
        }
    }

    private func read(_ cache: Cache<Int, Int>, on instance: Instance) async {
        let key = keys.keyToRead()
        switch recorder.number(in: 0..<6) {
        case 0 where hasLoader:
            let batch = Set((0..<4).map { _ in keys.keyToRead() })
            await readMany(batch.sorted(), cache, on: instance)
        case 1:
            await getOrLoad(key, cache, on: instance)
        default:
            await get(key, cache, on: instance)
        }
    }

    /// Reads a row as the application normally does, which is with `getOrLoad` if the cache has no loader.
    private func get(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        if hasLoader {
            await rows.read(key, .init("\(name).get", .load), on: instance) { try await cache.get(key) }
        } else {
            await getOrLoad(key, cache, on: instance)
        }
    }

    private func getOrLoad(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        await rows.read(key, .init("\(name).getOrLoad", .load), on: instance) {
            try await cache.getOrLoad(key) { try await rows.query(key) }
        }
    }

    private func readMany(_ batch: [Int], _ cache: Cache<Int, Int>, on instance: Instance) async {
        await rows.read(batch, .init("\(name).getMany", .load), on: instance) { try await cache.getMany(batch) }
    }

    func violations(in history: History) -> [String] {
        rows.violations(of: freshness, in: history)
    }
}

extension Freshness {
    /// A change reaches the other region's owner within a second. A fault in that region can delay its near caches by another.
    static var acrossRegions: Freshness {
        var freshness = Freshness(.regional)
        freshness.lag = .seconds(1)
        freshness.recoveryTime = .seconds(5) + LoadedValues.nearFor
        return freshness
    }
}
