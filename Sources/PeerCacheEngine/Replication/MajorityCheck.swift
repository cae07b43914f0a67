/// Tells a write when the cluster's majority has answered since the write was sent (`protocol.md, "Request handling on the owner"`).
///
/// The ``ReplicaWriter`` accepts that in place of a late replica's confirmation. One task serves all writes. It first gives the replicas a
/// moment, so a healthy cluster sends no additional messages.
final class MajorityCheck: Sendable {
    private struct Waiter {
        var since: MonotonicTime
        let deadline: MonotonicTime
        let isSending: (@Sendable () -> Bool)?
        let completion: @Sendable (_ hasAnswered: Bool) -> Void
    }

    private struct State {
        /// Each write in progress has at most one entry, so the limits on requests bound this too.
        var waiters: [UInt64: Waiter] = [:]
        var lastID: UInt64 = 0
        var isRunning = false
    }

    private static let interval = Duration.milliseconds(5)

    private let state = Lock(State())
    private let cluster: Cluster
    private let lease: LeaseKeeper

    init(cluster: Cluster, lease: LeaseKeeper) {
        self.cluster = cluster
        self.lease = lease
    }

    /// Returns an ID for ``cancel(_:)``.
    /// - Parameters:
    ///   - isSending: Returns whether a large value is still on its way. Only later answers count, because renewals overtake its chunks.
    ///   - completion: Called exactly once, on any thread. It receives `false` if the wait is cancelled, the deadline passes, or the lease
    ///     lapses.
    func wait(
        until deadline: MonotonicTime,
        isSending: (@Sendable () -> Bool)? = nil,
        completion: @escaping @Sendable (_ hasAnswered: Bool) -> Void
    ) -> UInt64 {
        let waiter = Waiter(since: ClusterClock.monotonicNow, deadline: deadline, isSending: isSending, completion: completion)
        let (id, wasRunning) = state.withLock { state in
            state.lastID += 1
            state.waiters[state.lastID] = waiter
            return (state.lastID, exchange(&state.isRunning, with: true))
        }
        if !wasRunning {
            start()
        }
        return id
    }

    /// Has no effect if the wait has ended.
    func cancel(_ id: UInt64) {
        let waiter = state.withLock { $0.waiters.removeValue(forKey: id) }
        waiter?.completion(false)
    }

    private func start() {
        let task = cluster.tasks.start { [self] in await run() }
        if task == nil {
            abandonWaiters()
        }
    }

    private func run() async {
        var askedAt = MonotonicTime.distantPast
        repeat {
            do {
                try await ClusterClock.sleep(for: Self.interval)
            } catch {
                abandonWaiters()
                return
            }
            let now = ClusterClock.monotonicNow
            postponeSendingWaiters(to: now)
            completeWaiters(now: now)
            let hasNewWaiter = state.withLock { state in state.waiters.values.contains { (askedAt..<now).contains($0.since) } }
            if hasNewWaiter {
                askedAt = now
                lease.renewNow()
            }
        } while continuesRunning()
    }

    private func continuesRunning() -> Bool {
        state.withLock { state in
            state.isRunning = !state.waiters.isEmpty
            return state.isRunning
        }
    }

    private func postponeSendingWaiters(to now: MonotonicTime) {
        let checks = state.withLock { $0.waiters.compactMapValues(\.isSending) }
        for (id, isSending) in checks where isSending() {
            state.withLock { $0.waiters[id]?.since = now }
        }
    }

    private func completeWaiters(now: MonotonicTime) {
        let isHeld = lease.isHeld
        let renewedAt = lease.majorityRenewedAt
        let ended = state.withLock { state in
            let ids = state.waiters.filter { _, waiter in !isHeld || waiter.since < renewedAt || waiter.deadline <= now }.keys
            return ids.sorted().compactMap { state.waiters.removeValue(forKey: $0) }
        }
        for waiter in ended {
            waiter.completion(waiter.since < renewedAt)
        }
    }

    private func abandonWaiters() {
        let ids = state.withLock { state in
            state.isRunning = false
            return state.waiters.keys.sorted()
        }
        ids.forEach(cancel)
    }
}
