import PeerCache

/// A few hot rows that rarely change, so their near-cache entries are renewed many times.
///
/// The cache has no replicas, which are the other source of stale reads. No fault may therefore make a read stale for longer than
/// `nearFor`, not even on an instance that is cut off. Without a fault, no read is stale at all.
struct NearValues: Workload {
    private static let keys = Array(0..<8)

    private let nearFor: Duration
    private let recorder: Recorder
    private let rows: VersionLedger

    init(_ recorder: Recorder) {
        self.recorder = recorder
        // An entry outlives a renewal that times out only if `nearFor` exceeds the request timeout.
        nearFor = recorder.oneIn(3) ? Deployment.requestTimeout * 2 : LoadedValues.nearFor
        rows = VersionLedger(recorder)
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        var options = CacheOptions.reloadable(copies: 1)
        options.nearFor = nearFor
        let cache = peer.cache("hot-rows", key: Int.self, value: Int.self, options: options) { key in try await rows.query(key) }
        rows.add(instance, probe: CacheProbe(cache, on: peer)) { key in await read([key], cache, on: instance) }
        var client = Client {
            if recorder.oneIn(20) {
                await changeRow(cache, on: instance)
            } else {
                await read(Array(recorder.shuffled(Self.keys).prefix(3)), cache, on: instance)
            }
        }
        client.readAll = { await read(Self.keys, cache, on: instance) }
        return client
    }

    /// Unlike `invalidate`, these calls report whether an owner has confirmed them.
    private func changeRow(_ cache: Cache<Int, Int>, on instance: Instance) async {
        let key = recorder.shuffled(Self.keys)[0]
        if recorder.oneIn(2) {
            await rows.change(key, .init("hot-rows.remove", .write), on: instance) { _ in try await cache.remove(key) }
        } else {
            let operation = Call.Operation("hot-rows.invalidateConfirmed", .confirmedInvalidation)
            await rows.change(key, operation, on: instance) { _ in try await cache.invalidateConfirmed(key) }
        }
    }

    private func read(_ keys: [Int], _ cache: Cache<Int, Int>, on instance: Instance) async {
        for key in keys {
            await rows.read(key, .init("hot-rows.get", .load), on: instance) { try await cache.get(key) }
        }
    }

    func violations(in history: History) -> [String] {
        var freshness = Freshness(.strict)
        freshness.nearFor = nearFor
        return rows.violations(of: freshness, in: history)
    }
}
