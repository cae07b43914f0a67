import PeerCache
import PeerCacheCore
import PeerCacheTestRuntime

/// A strict cache whose keys are written and read concurrently. Each key's calls must be linearizable, except that a read may miss.
///
/// The voters of a key disagree while a write is under way, so many calls go to the keys of unfinished writes.
final class StrictValues: Workload {
    private struct State {
        /// A write stores the index of its call, which makes its value unique.
        var writes: [Recorder.CallIndex] = []
        var reads: [(call: Recorder.CallIndex, value: Int)] = []
        var removals: Set<Recorder.CallIndex> = []
        var misses: [Recorder.CallIndex] = []
        var runningWrites: [(call: Recorder.CallIndex, key: Int, writer: Instance)] = []
        var caches: [(instance: Instance, cache: Cache<Int, [UInt8]>)] = []
    }

    /// Once such a value has expired, only a watermark shows that another voter's older value is outdated.
    private static let shortTTL = Duration.milliseconds(300)
    /// How long after an instance has left the others may still count it as a member.
    private static let departureTime = Duration.seconds(2)

    private let name: String
    private let options: CacheOptions
    /// The instance that registers the name as a reloadable cache, as another release would.
    private let oddInstance: InstanceNumber?
    private let keyCount: Int
    /// The spaces that follow the number in each value.
    private let padding: [UInt8]
    private let recorder: Recorder
    private let state = Lock(State())

    private init(
        name: String = "strict",
        options: CacheOptions,
        keyCount: Int,
        paddingBytes: Int,
        oddInstance: InstanceNumber? = nil,
        _ recorder: Recorder
    ) {
        self.name = name
        self.oddInstance = oddInstance
        self.options = options
        self.keyCount = keyCount
        self.recorder = recorder
        padding = [UInt8](repeating: UInt8(ascii: " "), count: paddingBytes)
    }

    /// With few keys, writes compete. With more keys, a wrong value lasts long enough to be read.
    static func ordinary(_ recorder: Recorder) -> StrictValues {
        let keyCount = recorder.shuffled([3, 24, 100])[0]
        return StrictValues(options: .strict, keyCount: keyCount, paddingBytes: 0, recorder)
    }

    /// A voter has room for only a third of the values, so it may evict a value whose predecessor another voter still has.
    static func evicted(_ recorder: Recorder) -> StrictValues {
        var options = CacheOptions.strict
        options.memoryMax = .megabytes(1)
        // A version makes the values reloadable. The voters would otherwise refuse new keys instead of evicting.
        options.version = 1
        return StrictValues(options: options, keyCount: 100, paddingBytes: 30_000, recorder)
    }

    /// The odd instance counts as a failed voter. Calls must stay linearizable, succeed in a steady cluster, and lose no value.
    static func withOddInstance(upTo last: InstanceNumber, _ recorder: Recorder) -> StrictValues {
        let oddInstance = recorder.number(in: 0..<last + 1)
        return StrictValues(name: "strict-changed", options: .strict, keyCount: 24, paddingBytes: 0, oddInstance: oddInstance, recorder)
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        if instance.number == oddInstance {
            _ = peer.cache(name, key: Int.self, value: [UInt8].self, options: .reloadable())
            return Client(makeCall: {})
        }
        let cache = peer.cache(name, key: Int.self, value: [UInt8].self, options: options)
        state.withLock { $0.caches.append((instance, cache)) }
        let hasReadAllKeys = Lock(false)
        var client = Client {
            // A new voter reads what it has fetched, before new writes hide a wrong value.
            if !hasReadAllKeys.withLock(\.self), peer.readiness.isReady {
                hasReadAllKeys.withLock { $0 = true }
                await self.readAllKeys(cache, on: instance)
            }
            await self.makeCall(cache, on: instance)
        }
        client.makeCallWhileSeparated = client.makeCall
        return client
    }

    private func makeCall(_ cache: Cache<Int, [UInt8]>, on instance: Instance) async {
        let busyKey = recorder.oneIn(2) ? keyOfRunningWrite() : nil
        let key = busyKey ?? recorder.number(in: 0..<keyCount)
        // A busy key is rarely written, because a second write hides what the first has done.
        let writePercentage = busyKey == nil ? 40 : 10
        if recorder.number(in: 0..<100) < writePercentage {
            await write(key, cache, on: instance)
        } else if let value = await read(key, cache, on: instance), isBeingWritten(value) {
            readOnAllInstances(key)
        }
    }

    private func readAllKeys(_ cache: Cache<Int, [UInt8]>, on instance: Instance) async {
        for key in 0..<keyCount where instance.phase == .serving {
            _ = await read(key, cache, on: instance)
        }
    }

    private func isBeingWritten(_ value: Int) -> Bool {
        state.withLock { $0.runningWrites }.contains { $0.call == value }
    }

    /// Once a read has returned the value of an unfinished write, no instance may return an older one, not even an instant later.
    ///
    /// A stopping instance does not wait for these reads, so they are made only during a fault, when calls may fail.
    private func readOnAllInstances(_ key: Int) {
        guard recorder.history.faults.last?.repairedAt == .never else { return }
        for (instance, cache) in state.withLock({ $0.caches }) where instance.phase == .serving {
            Task(executorPreference: instance.process) {
                await self.read(key, cache, on: instance)
            }
        }
    }

    private func keyOfRunningWrite() -> Int? {
        let writes = state.withLock { $0.runningWrites }
        return recorder.shuffled(writes).first { $0.writer.phase != .ended }?.key
    }

    private func write(_ key: Int, _ cache: Cache<Int, [UInt8]>, on instance: Instance) async {
        let isRemoval = recorder.oneIn(4)
        let ttl = oddInstance == nil && recorder.oneIn(2) ? Self.shortTTL : nil
        let call = recorder.beginCall(.init(isRemoval ? "strict.remove" : "strict.set", .quorumWrite), key: key, on: instance)
        state.withLock { state in
            state.writes.append(call)
            if isRemoval {
                state.removals.insert(call)
            }
            state.runningWrites.append((call, key, instance))
        }
        await recorder.run(call) {
            if isRemoval {
                try await cache.remove(key)
            } else {
                try await cache.set(key, encode(call), ttl: ttl)
            }
            return call
        }
        recordOddVoter(during: call)
        state.withLock { state in
            state.runningWrites.removeAll { $0.call == call }
        }
    }

    private func read(_ key: Int, _ cache: Cache<Int, [UInt8]>, on instance: Instance) async -> Int? {
        let call = recorder.beginCall(.init("strict.get", .read), key: key, on: instance)
        let result = await recorder.run(call) { try await cache.get(key).map(decode) }
        recordOddVoter(during: call)
        if case .some(.none) = result {
            state.withLock { $0.misses.append(call) }
        }
        guard case let value?? = result else { return nil }
        state.withLock { $0.reads.append((call, value)) }
        return value
    }

    private func recordOddVoter(during call: Recorder.CallIndex) {
        guard let oddInstance else { return }
        recorder.update { history in
            guard history.lifetimes.indices.contains(oddInstance) else { return }
            let endedAt = history.lifetimes[oddInstance].endedAt
            let start = history.calls[call].start
            history.calls[call].mayLackQuorum = endedAt == .never || start < endedAt + Self.departureTime
        }
    }

    private func encode(_ number: Int) -> [UInt8] {
        Array(String(number).utf8) + padding
    }

    /// A damaged value becomes a number that no write has.
    private func decode(_ bytes: [UInt8]) -> Int {
        let digits = bytes.dropLast(padding.count)
        return Int(String(decoding: digits, as: UTF8.self)) ?? -1
    }

    func violations(in history: History) -> [String] {
        let state = state.withLock { $0 }
        var checks = [Linearizability](repeating: Linearizability(), count: keyCount)
        for index in state.writes {
            let call = history.calls[index]
            checks[call.key].addWrite(call, number: index)
        }
        for read in state.reads {
            let call = history.calls[read.call]
            checks[call.key].addRead(call, returning: read.value)
        }
        return checks.compactMap { $0.violation() } + lostValues(state, in: history)
    }

    /// Only the values of the cache with an odd instance neither expire nor are evicted.
    private func lostValues(_ state: State, in history: History) -> [String] {
        guard oddInstance != nil else { return [] }
        let writesByKey = Dictionary(grouping: state.writes) { history.calls[$0].key }
        return state.misses.compactMap { index -> String? in
            let miss = history.calls[index]
            guard history.isSteady(from: miss.start, to: miss.end) else { return nil }
            let writes = writesByKey[miss.key] ?? []
            let sets: [Call] = writes.filter { !state.removals.contains($0) }.map { history.calls[$0] }
            let removals: [Call] = writes.filter { state.removals.contains($0) }.map { history.calls[$0] }
            guard let latest = sets.last(where: { $0.outcome == .succeeded && $0.end < miss.start }) else { return nil }
            let mayBeRemoved = removals.contains { removal in
                let precedesValue = removal.outcome == .succeeded && removal.end < latest.start
                return !precedesValue && removal.start <= miss.end
            }
            guard !mayBeRemoved, !history.mayLoseData(from: latest.start, to: miss.end) else { return nil }
            return "A strict value was lost: \(miss) after \(latest)"
        }
    }
}
