import PeerCache
import PeerCacheCore
import PeerCacheSimulation

/// A strict cache whose keys are written and read concurrently. Each key's calls must be linearizable, except that a read may miss.
final class StrictValues: Workload {
    private struct State {
        var callCount = 0
        var actions: [(action: RegisterHistory.Action, call: Recorder.CallIndex)] = []
    }

    /// The checker handles only short histories, so the workload moves on to new keys after this many calls.
    private static let callsPerRound = 60
    private static let keysPerRound = 3

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let cache = peer.cache("strict", key: Int.self, value: Int.self, options: .strict)
        var client = Client { await self.makeCall(cache, on: instance) }
        client.makeCallWhileSeparated = client.makeCall
        return client
    }

    private func makeCall(_ cache: Cache<Int, Int>, on instance: Instance) async {
        let number = state.withLock { state in
            state.callCount += 1
            return state.callCount
        }
        let firstKey = number / Self.callsPerRound * Self.keysPerRound
        let key = firstKey + recorder.number(in: 0..<Self.keysPerRound)
        switch recorder.number(in: 0..<10) {
        case 0:
            let call = recorder.beginCall(.init("strict.remove", .write), key: key, on: instance)
            state.withLock { $0.actions.append((.write(nil), call)) }
            await recorder.run(call) { try await cache.remove(key) }
        case 1...3:
            let call = recorder.beginCall(.init("strict.set", .write), key: key, on: instance)
            state.withLock { $0.actions.append((.write(number), call)) }
            await recorder.run(call) {
                try await cache.set(key, number)
                return number
            }
        default:
            let call = recorder.beginCall(.init("strict.get", .read), key: key, on: instance)
            if case let value?? = await recorder.run(call, { try await cache.get(key) }) {
                state.withLock { $0.actions.append((.read(value), call)) }
            }
        }
    }

    func violations(in history: History) -> [String] {
        var registers: [Int: RegisterHistory] = [:]
        for (action, index) in state.withLock({ $0.actions }) {
            let call = history.calls[index]
            guard call.mayHaveTakenEffect else { continue }
            let end = call.outcome == .succeeded ? call.end.sinceStart.nanosecondsSaturating : .max
            let event = RegisterHistory.Event(action, start: call.start.sinceStart.nanosecondsSaturating, end: end)
            registers[call.key, default: RegisterHistory()].events.append(event)
        }
        let brokenKeys = registers.filter { !$0.value.isLinearizable }.keys
        return brokenKeys.sorted().map { "The calls on key \($0) of the strict cache are not linearizable" }
    }
}
