import PeerCache
import PeerCacheCore

/// Keeps the stores full with values that are never read again, so that the other workloads run with no memory to spare.
final class Flood: Workload {
    enum Kind {
        /// Reloadable values, which the stores must evict before any session.
        case loadedValues
        /// Cache-only values, which the stores must refuse instead of evicting any session.
        case writtenValues
    }

    /// The flood has filled its part of the store.
    struct ExpectedRefusal: Error {}

    private static let valueBytes = 4_000
    private static let valuesPerCall = 8
    /// Enough calls to fill the stores of the largest cluster.
    private static let initialCallCount = 200
    private static let initialCallInterval = Duration.milliseconds(10)

    private let kind: Kind
    private let recorder: Recorder
    private let nextKey = Lock(0)

    init(of kind: Kind, _ recorder: Recorder) {
        self.kind = kind
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let value = [UInt8](repeating: 0, count: Self.valueBytes)
        let loader: @Sendable (Int) -> [UInt8]? = { _ in value }
        var options: CacheOptions = kind == .loadedValues ? .reloadable(copies: 3) : .cacheOnly()
        options.nearFor = .zero
        let cache = peer.cache("flood", key: Int.self, value: [UInt8].self, options: options, loader: kind == .loadedValues ? loader : nil)
        var client = Client { await self.add(value, to: cache, on: instance) }
        client.prepare = {
            for _ in 0..<Self.initialCallCount {
                await self.add(value, to: cache, on: instance)
                await self.recorder.sleep(for: Self.initialCallInterval)
            }
        }
        return client
    }

    private func add(_ value: [UInt8], to cache: Cache<Int, [UInt8]>, on instance: Instance) async {
        let first = nextKey.withLock { key in
            defer { key += Self.valuesPerCall }
            return key
        }
        let values = Dictionary(uniqueKeysWithValues: (first..<first + Self.valuesPerCall).map { ($0, value) })
        let call = recorder.beginCall(.init("flood.setMany", .write), key: first, on: instance)
        await recorder.run(call) {
            do {
                try await cache.setMany(values)
            } catch let error as PeerCacheError where error.code == .storeFull && kind == .writtenValues {
                throw ExpectedRefusal()
            }
        }
    }

    /// The flood has no guarantees of its own, apart from those of all calls.
    func violations(in history: History) -> [String] {
        []
    }
}
