import PeerCache
import PeerCacheCore

/// Each key is set once and removed later, while the instances lose and regain the tier. No instance may send a removed value there.
final class TierWrites: Workload {
    /// One instance's connection to a store that keeps no value, so that no newer record can hide a stale write.
    private struct Link: TierStore {
        struct Outage: Error {}

        let workload: TierWrites
        /// The outages of the instances begin at different times.
        let offset: Duration

        private func checkIsUp() throws {
            let elapsed = workload.recorder.now.sinceStart + offset
            let period = Int(elapsed / TierWrites.outageLength)
            guard period.isMultiple(of: 2) else { throw Outage() }
        }

        func connect() async throws -> String {
            try checkIsUp()
            return "simulation"
        }

        func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
            try checkIsUp()
            return keys.map { _ in nil }
        }

        func write(_ entries: [TierEntry]) async throws -> [Bool] {
            try checkIsUp()
            for entry in entries {
                workload.check(entry)
            }
            return entries.map { _ in true }
        }
    }

    private struct State {
        var lastKey = 0
        /// The keys that have been set, and whose removal has not begun.
        var storedKeys: [Int] = []
        /// The time at which the removal of each value was acknowledged.
        var removals: [String: SimulatedTime] = [:]
        var violations: [String] = []
    }

    private static let outageLength = Duration.seconds(20)
    /// A write may still be on its way to the store for this long after a removal.
    private static let inFlightMax = Duration.seconds(2)
    /// No key is removed while fewer are stored, so that keys outlive the detection of a partition.
    private static let storedCountMin = 20
    /// The bytes before the value in a record (`tier-format.md`).
    private static let headerBytes = 34

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func configure(_ configuration: inout CachePeerConfiguration) {
        let offset = recorder.duration(upTo: Self.outageLength * 2)
        configuration.tier = .store(Link(workload: self, offset: offset))
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        // Without a loader, the cache would require the tier, and refuse the writes that this workload needs queued during an outage.
        let cache = peer.cache("tiered", key: Int.self, value: String.self, options: .cacheOnly()) { _ in nil }
        return Client {
            if let key = self.takeKeyToRemove() {
                await self.remove(key, from: cache, on: instance)
            } else {
                await self.setNewKey(in: cache, on: instance)
            }
        }
    }

    private static func value(of key: Int) -> String {
        "value \(key)"
    }

    private func takeKeyToRemove() -> Int? {
        state.withLock { state -> Int? in
            guard state.storedKeys.count >= Self.storedCountMin else { return nil }
            return state.storedKeys.remove(at: recorder.number(in: state.storedKeys.indices))
        }
    }

    private func setNewKey(in cache: Cache<Int, String>, on instance: Instance) async {
        let key = state.withLock { state -> Int in
            state.lastKey += 1
            return state.lastKey
        }
        let call = recorder.beginCall(.init("tiered.set", .write), key: key, on: instance)
        await recorder.run(call) {
            try await cache.set(key, Self.value(of: key))
            state.withLock { $0.storedKeys.append(key) }
        }
    }

    private func remove(_ key: Int, from cache: Cache<Int, String>, on instance: Instance) async {
        let call = recorder.beginCall(.init("tiered.remove", .write), key: key, on: instance)
        await recorder.run(call) {
            try await cache.remove(key)
            let now = recorder.now
            state.withLock { $0.removals[Self.value(of: key)] = now }
        }
    }

    private func check(_ entry: TierEntry) {
        let value = String(decoding: entry.value.dropFirst(Self.headerBytes), as: UTF8.self)
        let now = recorder.now
        state.withLock { state in
            guard let removedAt = state.removals[value], now > removedAt + Self.inFlightMax else { return }
            state.violations.append("The tier received \"\(value)\" at \(now), although it was removed at \(removedAt)")
        }
    }

    func violations(in _: History) -> [String] {
        state.withLock { $0.violations }
    }
}
