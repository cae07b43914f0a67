import PeerCache
import PeerCacheCore

/// Many readers ask for a new key at once. They must share a load, also if they have to do without the key's owner.
final class Stampedes: Workload {
    private struct Load {
        let instance: InstanceNumber
        let period: Range<SimulatedTime>
    }

    private struct State {
        var calls: [Recorder.CallIndex] = []
        var loads: [Int: [Load]] = [:]
    }

    private static let readerCount = 6
    private static let loadTime = Duration.milliseconds(50)
    /// All instances move on to a new key at this interval.
    private static let keyInterval = Duration.milliseconds(250)
    /// When an owner falls sick or is replaced, a load for the owner can overlap a local load.
    private static let loadsPerInstanceMax = 2

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let cache = peer.cache("stampedes", key: Int.self, value: Int.self, options: .reloadable()) { key in
            await self.load(key, on: instance)
        }
        return Client {
            guard self.recorder.oneIn(Self.readerCount) else { return }
            let key = Int(self.recorder.now.sinceStart / Self.keyInterval)
            await withDiscardingTaskGroup { group in
                for _ in 0..<Self.readerCount {
                    group.addTask { await self.read(key, cache, on: instance) }
                }
            }
        }
    }

    private func load(_ key: Int, on instance: Instance) async -> Int {
        let load = Load(instance: instance.number, period: recorder.now..<recorder.now + Self.loadTime)
        state.withLock { $0.loads[key, default: []].append(load) }
        await recorder.sleep(for: Self.loadTime)
        return key
    }

    private func read(_ key: Int, _ cache: Cache<Int, Int>, on instance: Instance) async {
        let usesClosure = key.isMultiple(of: 2)
        let call = recorder.beginCall(.init(usesClosure ? "stampedes.getOrLoad" : "stampedes.get", .load), key: key, on: instance)
        state.withLock { $0.calls.append(call) }
        recorder.update { $0.calls[call].databaseTime = Self.loadTime * Self.loadsPerInstanceMax }
        await recorder.run(call) { () -> Int? in
            guard usesClosure else { return try await cache.get(key) }
            return try await cache.getOrLoad(key) { await self.load(key, on: instance) }
        }
    }

    func violations(in history: History) -> [String] {
        let state = state.withLock { $0 }
        return state.calls.compactMap { index in
            let call = history.calls[index]
            guard AvailabilityRules.isProtected(call, in: history) else { return nil }
            let loads = state.loads[call.key, default: []].filter { $0.period.overlaps(call.start..<call.end) }
            if history.isSteady(from: call.start, to: call.end), concurrency(of: loads) > 1 {
                return "A steady cluster ran several loads of a key at once: \(call)"
            }
            if concurrency(of: loads.filter { $0.instance == call.instance }) > Self.loadsPerInstanceMax {
                return "The readers on one instance did not share their local load: \(call)"
            }
            return nil
        }
    }

    /// Returns the largest number of loads that ran at the same time.
    private func concurrency(of loads: [Load]) -> Int {
        let counts = loads.map { load in loads.count { $0.period.contains(load.period.lowerBound) } }
        return counts.max() ?? 0
    }
}
