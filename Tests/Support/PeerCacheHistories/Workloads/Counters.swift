import PeerCache
import PeerCacheCore

/// Counters that all instances increment with `update`.
final class Counters: Workload {
    private static let keys = 0..<6

    private let recorder: Recorder
    private let calls = Lock<[Recorder.CallIndex]>([])
    private let results = Lock<[Recorder.CallIndex: Int]>([:])

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let cache = peer.cache("counters", key: Int.self, value: Int.self, options: .cacheOnly())
        var client = Client { await self.increment(self.recorder.number(in: Self.keys), cache, on: instance) }
        client.readAll = {
            for key in Self.keys {
                await self.increment(key, cache, on: instance)
            }
        }
        return client
    }

    private func increment(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        let call = recorder.beginCall(.init("counters.update", .write), key: key, on: instance)
        calls.withLock { $0.append(call) }
        let result = await recorder.run(call) {
            try await cache.update(key) { count in
                let next = (count ?? 0) + 1
                count = next
                return next
            }
        }
        results.withLock { $0[call] = result }
    }

    func violations(in history: History) -> [String] {
        let results = results.withLock { $0 }
        let increments = calls.withLock { $0 }.map { CounterRules.Increment(call: history.calls[$0], result: results[$0]) }
        return Self.keys.flatMap { key in
            CounterRules.violations(of: increments.filter { $0.call.key == key }, in: history)
        }
    }
}
