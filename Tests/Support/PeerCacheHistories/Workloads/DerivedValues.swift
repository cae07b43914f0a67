import PeerCache

/// Pages are built from summaries, and summaries from products. Invalidating a product must remove both.
struct DerivedValues: Workload {
    private static let levelCount = 3

    private let copies: Int
    private let recorder: Recorder
    private let rows: VersionLedger

    init(copies: Int, _ recorder: Recorder) {
        self.copies = copies
        self.recorder = recorder
        rows = VersionLedger(recorder)
    }

    private var keys: KeyWindow { KeyWindow(recorder) }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let products = peer.cache("products", key: Int.self, value: Int.self, options: .reloadable(copies: copies)) { key in
            try await rows.query(key)
        }
        let summaries = derivedCache("summaries", from: products, on: peer)
        let pages = derivedCache("pages", from: summaries, on: peer)
        let probe = CacheProbe(caches: [products.name, summaries.name, pages.name], on: peer)
        rows.add(instance, probe: probe) { key in await read(key, pages, on: instance) }
        var client = Client {
            if recorder.oneIn(8) {
                await change(keys.keyToChange(), products, on: instance)
            } else {
                await read(keys.keyToRead(), recorder.oneIn(2) ? summaries : pages, on: instance)
            }
        }
        client.makeCallWhileSeparated = { await change(keys.keyToChange(), products, on: instance) }
        client.readWhileMerging = { await read(keys.keyToRead(), recorder.oneIn(2) ? summaries : pages, on: instance) }
        client.readAll = {
            for key in keys.usedKeys {
                await read(key, pages, on: instance)
            }
        }
        return client
    }

    private func derivedCache(_ name: String, from input: Cache<Int, Int>, on peer: CachePeer) -> Cache<Int, Int> {
        var options = CacheOptions.reloadable(copies: copies)
        options.dependsOn = [input]
        return peer.cache(name, key: Int.self, value: Int.self, options: options) { key in
            let version = try await input.get(key)
            await recorder.sleep(upTo: .milliseconds(20))
            return version
        }
    }

    private func change(_ key: Int, _ products: Cache<Int, Int>, on instance: Instance) async {
        if recorder.oneIn(4) {
            let operation = Call.Operation("products.invalidateConfirmed", .confirmedInvalidation, levelCount: Self.levelCount)
            await rows.change(key, operation, on: instance) { _ in try await products.invalidateConfirmed(key) }
            return
        }
        let operation = Call.Operation("products.invalidate", .bestEffort, levelCount: Self.levelCount)
        await rows.change(key, operation, on: instance) { _ in await products.invalidate(key) }
    }

    private func read(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        let levelCount = cache.name == "pages" ? Self.levelCount : Self.levelCount - 1
        await rows.read(key, .init("\(cache.name).get", .load, levelCount: levelCount), on: instance) { try await cache.get(key) }
    }

    func violations(in history: History) -> [String] {
        var freshness = Freshness(.primaryBackup)
        freshness.changesReachEveryPeer = true
        return rows.violations(of: freshness, in: history)
    }
}
