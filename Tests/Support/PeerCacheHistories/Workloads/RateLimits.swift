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
    /// The workload moves on to new keys after this many calls, so that limits are reached throughout the history.
    private static let callsPerRound = 60
    private static let keysPerRound = 4

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    func makeClient(_ peer: CachePeer, on instance: Instance) -> Client {
        let limiter = peer.rateLimiter("requests", key: Int.self, limit: Self.limit, per: .hours(1))
        return Client { await self.take(limiter, on: instance) }
    }

    private func take(_ limiter: RateLimiter<Int>, on instance: Instance) async {
        let round = state.withLock { $0.calls.count } / Self.callsPerRound
        let key = round * Self.keysPerRound + recorder.number(in: 0..<Self.keysPerRound)
        let call = recorder.beginCall(.init("requests.take", .bestEffort), key: key, on: instance)
        state.withLock { $0.calls.append(call) }
        let isAllowed = await recorder.run(call) { await limiter.take(key).isAllowed }
        state.withLock { $0.decisions[call] = isAllowed }
    }

    func violations(in history: History) -> [String] {
        let state = state.withLock { $0 }
        let callsByKey = Dictionary(grouping: state.calls) { history.calls[$0].key }
        return callsByKey.sorted { $0.key < $1.key }.compactMap { key, indices in
            let allowedCount = indices.count { state.decisions[$0] == true }
            let isUndisturbed = indices.allSatisfy { history.isUndisturbed(history.calls[$0]) }
            let span = history.calls[indices[0]].start...history.calls[indices[indices.count - 1]].start
            let spansFault = history.faults.contains { span.contains($0.start) }
            // While an owner is unreachable, each instance may allow the limit once more.
            let isExact = isUndisturbed && !spansFault
            let expected = isExact ? min(Self.limit, indices.count)...Self.limit : 0...Self.limit * (history.lifetimes.count + 1)
            guard !expected.contains(allowedCount) else { return nil }
            return "Key \(key) of the rate limiter was allowed \(allowedCount) of \(indices.count) requests in \(span)"
        }
    }
}
