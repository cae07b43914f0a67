import PeerCache
import PeerCacheCoordination
import PeerCacheCore

/// A rate limiter whose windows outlast the history. A key that no fault disturbs must be allowed exactly its limit, also across deploys.
final class RateLimits: Workload {
    private struct State {
        var calls: [Recorder.CallIndex] = []
        var decisions: [Recorder.CallIndex: Bool] = [:]
    }

    private static let limit = 8
    /// The replicas that a limiter has of each count.
    private static let copies = 2
    /// The workload moves on to new keys after this many calls, so that limits are reached throughout the history.
    private static let callsPerRound = 60
    private static let keysPerRound = 4
    /// An owner replicates a count without waiting, so a fault can lose the requests of this period.
    private static let replicationTime = Duration.milliseconds(200)
    /// An instance that could not reach an owner counts on its own for a while before it tries again.
    private static let localCountingTime = Duration.seconds(2)

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let limiter = peer.rateLimiter("requests", key: Int.self, limit: Self.limit, per: .hours(1))
        var client = Client {
            let key = self.round * Self.keysPerRound + self.recorder.number(in: 0..<Self.keysPerRound)
            await self.take(key, limiter, on: instance)
        }
        client.readAll = {
            for key in 0..<self.round * Self.keysPerRound where self.recorder.oneIn(4) {
                await self.take(key, limiter, on: instance)
            }
        }
        return client
    }

    private var round: Int { state.withLock { $0.calls.count } / Self.callsPerRound }

    private func take(_ key: Int, _ limiter: RateLimiter<Int>, on instance: Instance) async {
        let call = recorder.beginCall(.init("requests.take", .bestEffort), key: key, on: instance)
        state.withLock { $0.calls.append(call) }
        let isAllowed = await recorder.run(call) { await limiter.take(key).isAllowed }
        state.withLock { $0.decisions[call] = isAllowed }
    }

    func violations(in history: History) -> [String] {
        let state = state.withLock { $0 }
        let callsByKey = Dictionary(grouping: state.calls) { history.calls[$0].key }
        return callsByKey.sorted { $0.key < $1.key }.compactMap { key, indices in
            let calls = indices.map { history.calls[$0] }
            let allowedCount = indices.count { state.decisions[$0] == true }
            guard !allowedCounts(of: calls, in: history).contains(allowedCount) else { return nil }
            return "Key \(key) of the rate limiter was allowed \(allowedCount) of \(calls.count) requests, the first of them \(calls[0])"
        }
    }

    /// A fault between two calls must not change the count. During a fault, each instance may allow the limit once more.
    private func allowedCounts(of calls: [Call], in history: History) -> ClosedRange<Int> {
        let isDisturbed = calls.contains { call in
            let isNearFault = history.faults.contains { fault in
                fault.start <= call.end + Self.replicationTime && call.start <= fault.settledAt + Self.localCountingTime
            }
            return isNearFault || !history.isUndisturbed(call)
        }
        if isDisturbed || history.mayLoseData(from: calls[0].start, to: calls[calls.count - 1].end, copies: Self.copies) {
            return 0...Self.limit * (history.lifetimes.count + 1)
        }
        return min(Self.limit, calls.count)...Self.limit
    }
}
