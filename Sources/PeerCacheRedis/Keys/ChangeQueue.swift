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
        let deadline: MonotonicTime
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
    private static let batchTimeMax = TimeSpan.milliseconds(20)

    /// Applies `body` to the key after the updates that are already queued, and returns its replies.
    func change(
        _ key: [UInt8],
        in store: any KeyStore,
        _ limits: ServerLimits,
        isScript: Bool = false,
        _ body: @escaping Body
    ) async throws -> [Reply] {
        let queue = QueueKey(key: key, isScript: isScript)
        let deadline = ClusterClock.monotonicNow + store.callTimeout
        switch await enqueue(body, in: queue, deadline: deadline) {
        case .done(let result):
            return try result.get()

        case .lead(var followers):
            defer { promoteNextLeader(of: queue, unfinished: followers) }
            let bodies = [body] + followers.map(\.body)
            do {
                // Use the deadline of the caller that leads this batch. That caller has waited longest, so its deadline is the earliest.
                let replies = try await store.withDeadline(deadline) {
                    try await store.change(key) { Self.apply(bodies, to: $0, limits) }
                }
                Self.complete(&followers, with: replies.dropFirst())
                return replies[0]
            } catch {
                Self.fail(&followers, with: error, batchDeadline: deadline)
                throw error
            }
        }
    }

    /// Waits until the update has run as part of another caller's batch, or until this caller must lead a batch.
    private func enqueue(_ body: @escaping Body, in queue: QueueKey, deadline: MonotonicTime) async -> Wakeup {
        await withUnsafeContinuation { continuation in
            let isFirst = waiting.withLock { waiting in
                guard waiting[queue] != nil else {
                    waiting[queue] = []
                    return true
                }
                waiting[queue]?.append(PendingChange(body: body, deadline: deadline, continuation: continuation))
                return false
            }
            if isFirst {
                continuation.resume(returning: .lead([]))
            }
        }
    }

    /// Runs the first update, and as many others as the time limit allows. Returns their combined change and the replies of each.
    private static func apply(_ bodies: [Body], to stored: StoredValue?, _ limits: ServerLimits) -> (KeyChange, [[Reply]]) {
        var state = KeyState(stored, limits)
        var replies: [[Reply]] = []
        let batchDeadline = ClusterClock.monotonicNow + batchTimeMax
        for body in bodies where replies.isEmpty || ClusterClock.monotonicNow < batchDeadline {
            replies.append(body(&state))
        }
        return (state.change, replies)
    }

    /// Resumes and removes the followers whose updates have run.
    private static func complete(_ followers: inout [PendingChange], with replies: ArraySlice<[Reply]>) {
        for (follower, followerReplies) in zip(followers, replies) {
            follower.continuation.resume(returning: .done(.success(followerReplies)))
        }
        followers.removeFirst(replies.count)
    }

    /// Resumes and removes the followers that fail together with their batch.
    private static func fail(_ followers: inout [PendingChange], with error: any Error, batchDeadline: MonotonicTime) {
        // If the batch timed out without writing anything, retry the updates whose own deadlines have not passed.
        let now = ClusterClock.monotonicNow
        let code = (error as? PeerCacheError)?.code
        let wroteNothing = code == .peerUnreachable || code == .overloaded
        var failed = followers[...]
        if wroteNothing, now >= batchDeadline {
            failed = followers.prefix { $0.deadline <= now }
        }

        for follower in failed {
            follower.continuation.resume(returning: .done(.failure(error)))
        }
        followers.removeFirst(failed.count)
    }

    /// Makes the next waiting caller the leader of a new batch. `unfinished` holds the updates that the previous batch did not complete.
    private func promoteNextLeader(of queue: QueueKey, unfinished: [PendingChange]) {
        let next = waiting.withLock { waiting in
            let all = unfinished + (waiting[queue] ?? [])
            let next = Array(all.prefix(Self.batchSizeMax))
            waiting[queue] = next.isEmpty ? nil : Array(all.dropFirst(next.count))
            return next
        }
        next.first?.continuation.resume(returning: .lead(Array(next.dropFirst())))
    }
}
