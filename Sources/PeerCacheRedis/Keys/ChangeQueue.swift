internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport

/// Changes of the keys of one database. One that other peers take part in costs requests to them, and the next one of the same key has to wait for it.
/// So what clients of this port want of a key meanwhile is then done together, as one change.
final class ChangeQueue: Sendable {
    /// May run several times, so it only depends on the state.
    typealias Body = @Sendable (inout KeyState) -> [Reply]

    private struct Waiting: Sendable {
        let body: Body
        /// In monotonic nanoseconds.
        let deadline: Int64
        let continuation: UnsafeContinuation<Turn, Never>
    }
    private enum Turn: Sendable {
        /// Somebody else has done it.
        case done(Result<[Reply], any Error>)
        /// To be done, with these.
        case lead([Waiting])
    }

    /// Changes that are done together run on the thread of the first one, so scripts are only combined with scripts.
    private struct Lane: Hashable {
        let key: [UInt8]
        let isScript: Bool
    }

    /// By the keys that are being changed.
    private let waiting = Lock<[Lane: [Waiting]]>([:])
    private static let countMax = 256
    /// Scripts may take long. What has not begun by then is left for the next change.
    private static let nanosecondsMax: Int64 = 20_000_000

    func change(
        _ key: [UInt8], in store: any KeyStore, _ limits: ServerLimits, isScript: Bool = false, _ body: @escaping Body
    ) async throws -> [Reply] {
        let lane = Lane(key: key, isScript: isScript), deadline = ClusterClock.monotonicNanoseconds + store.callTimeout
        let turn = await withUnsafeContinuation { (continuation: UnsafeContinuation<Turn, Never>) in
            let isFirst = waiting.withLock { waiting in
                let isFirst = waiting[lane] == nil
                if isFirst {
                    waiting[lane] = []
                } else {
                    waiting[lane]?.append(Waiting(body: body, deadline: deadline, continuation: continuation))
                }
                return isFirst
            }
            if isFirst { continuation.resume(returning: .lead([])) }
        }
        switch turn {
        case .done(let result): return try result.get()
        case .lead(var others):
            defer { pass(lane, others) }
            do {
                let bodies = [body] + others.map(\.body)
                func decide(_ held: HeldValue?) -> (KeyChange, [[Reply]]) {
                    var state = KeyState(held, limits), replies: [[Reply]] = []
                    let end = ClusterClock.monotonicNanoseconds + Self.nanosecondsMax
                    for body in bodies where replies.isEmpty || ClusterClock.monotonicNanoseconds < end { replies.append(body(&state)) }
                    return (state.change, replies)
                }
                // The leader has waited longest, so its deadline is the earliest.
                let replies = try await store.withDeadline(deadline) { try await store.changeOrRemove(key, decide) }
                for (other, replies) in zip(others, replies.dropFirst()) { other.continuation.resume(returning: .done(.success(replies))) }
                others.removeFirst(replies.count - 1)
                return replies[0]
            } catch {
                // If the leader ran out of time and wrote nothing, those that still have time try again.
                let now = ClusterClock.monotonicNanoseconds, code = (error as? PeerCacheError)?.code
                let mayRetry = now >= deadline && (code == .peerUnreachable || code == .overloaded)
                let failed = mayRetry ? others.prefix { $0.deadline <= now } : others[...]
                for other in failed { other.continuation.resume(returning: .done(.failure(error))) }
                others.removeFirst(failed.count)
                throw error
            }
        }
    }

    /// The next one has its turn, with those behind it.
    private func pass(_ lane: Lane, _ left: [Waiting]) {
        let next = waiting.withLock { waiting in
            let all = left + (waiting[lane] ?? []), next = Array(all.prefix(Self.countMax))
            waiting[lane] = next.isEmpty ? nil : Array(all.dropFirst(next.count))
            return next
        }
        next.first?.continuation.resume(returning: .lead(Array(next.dropFirst())))
    }
}
