internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport

/// Serializes and combines this port's updates to each key of one database. An update that involves other peers takes network round trips.
/// Later updates of the same key queue up behind it, and are then applied together as one change.
final class ChangeQueue: Sendable {
    /// One update of a key. It may run several times, so it must depend only on the state passed to it.
    typealias Body = @Sendable (inout KeyState) -> [Reply]

    private struct PendingChange: Sendable {
        let body: Body
        /// The deadline in monotonic nanoseconds.
        let deadline: Int64
        let continuation: UnsafeContinuation<Wakeup, Never>
    }

    private enum Wakeup: Sendable {
        /// Another caller ran this update as part of its batch.
        case done(Result<[Reply], any Error>)
        /// The caller now leads the next batch, so it must apply its own update together with these queued updates.
        case lead([PendingChange])
    }

    /// Identifies a queue of updates. Each key has one queue for scripts and another for other commands. The two kinds cannot share a
    /// batch, because a batch runs on its first caller's thread, and scripts must run on the script threads.
    private struct QueueKey: Hashable {
        let key: [UInt8]
        let isScript: Bool
    }

    /// The waiting updates of each queue. An entry exists whenever the queue has a batch in progress, even if no update is waiting.
    private let waiting = Lock<[QueueKey: [PendingChange]]>([:])
    private static let batchSizeMax = 256
    /// The time limit for a batch, which is needed because scripts can be slow. Updates that do not start in time move to the next batch.
    private static let batchNanosecondsMax: Int64 = 20_000_000

    func change(
        _ key: [UInt8],
        in store: any KeyStore,
        _ limits: ServerLimits,
        isScript: Bool = false,
        _ body: @escaping Body
    ) async throws -> [Reply] {
        let lane = QueueKey(key: key, isScript: isScript)
        let deadline = ClusterClock.monotonicNanoseconds + store.callTimeout
        let wakeup = await withUnsafeContinuation { (continuation: UnsafeContinuation<Wakeup, Never>) in
            let isFirst = waiting.withLock { waiting in
                let isFirst = waiting[lane] == nil
                if isFirst {
                    waiting[lane] = []
                } else {
                    waiting[lane]?.append(PendingChange(body: body, deadline: deadline, continuation: continuation))
                }
                return isFirst
            }
            if isFirst {
                continuation.resume(returning: .lead([]))
            }
        }
        switch wakeup {
        case .done(let result):
            return try result.get()
        case .lead(var followers):
            defer { promoteNextLeader(lane, followers) }
            do {
                let bodies = [body] + followers.map(\.body)
                func decide(_ stored: StoredValue?) -> (KeyChange, [[Reply]]) {
                    var state = KeyState(stored, limits)
                    var replies: [[Reply]] = []
                    let batchDeadline = ClusterClock.monotonicNanoseconds + Self.batchNanosecondsMax
                    for body in bodies where replies.isEmpty || ClusterClock.monotonicNanoseconds < batchDeadline {
                        replies.append(body(&state))
                    }
                    return (state.change, replies)
                }
                // Use the deadline of the caller that leads this batch. That caller has waited longest, so its deadline is the earliest.
                let replies = try await store.withDeadline(deadline) { try await store.changeOrRemove(key, decide) }
                for (follower, replies) in zip(followers, replies.dropFirst()) {
                    follower.continuation.resume(returning: .done(.success(replies)))
                }
                followers.removeFirst(replies.count - 1)
                return replies[0]
            } catch {
                // If the batch timed out without writing anything, retry the updates whose own deadlines have not passed.
                let now = ClusterClock.monotonicNanoseconds
                let code = (error as? PeerCacheError)?.code
                let mayRetry = now >= deadline && (code == .peerUnreachable || code == .overloaded)
                let failed = mayRetry ? followers.prefix { $0.deadline <= now } : followers[...]
                for follower in failed {
                    follower.continuation.resume(returning: .done(.failure(error)))
                }
                followers.removeFirst(failed.count)
                throw error
            }
        }
    }

    /// Makes the next waiting caller the leader of a new batch. `unfinished` holds the updates that the previous batch did not complete.
    private func promoteNextLeader(_ lane: QueueKey, _ unfinished: [PendingChange]) {
        let next = waiting.withLock { waiting in
            let all = unfinished + (waiting[lane] ?? [])
            let next = Array(all.prefix(Self.batchSizeMax))
            waiting[lane] = next.isEmpty ? nil : Array(all.dropFirst(next.count))
            return next
        }
        next.first?.continuation.resume(returning: .lead(Array(next.dropFirst())))
    }
}
