/// Queues the callers that compete for a key at its owner, in FIFO order. A caller holds one of two kinds of lock:
///
/// * An *update lock* makes updates fair. Callers compute updates themselves, so without the lock the nearest caller would win every
///   conflict. A caller that loses a conflict requests the lock, and other updates then wait. Plain reads and writes ignore the lock.
/// * A ``KeyLock`` belongs to a transaction. It blocks updates and plain writes. It also blocks reads, unless the lock is read-only.
///
/// While nothing is queued, each check costs one atomic load.
package final class UpdateQueue: WaitQueue {
    private struct Holder {
        /// The number of the update lock, or the token of the key lock.
        let token: UInt64
        /// The key lock, or `nil` for an update lock.
        let lock: KeyLock?
    }

    private struct Waiter {
        let holder: Holder
        /// The monotonic time after which the waiter gives up.
        let deadline: MonotonicTime
        let continuation: UnsafeContinuation<UInt64, Never>
    }

    private struct Queue {
        var holder: Holder
        /// The time at which the holder got its lock.
        var since: MonotonicTime
        var waiting: [Waiter] = []

        /// Whether the holder has kept its lock for too long.
        func isOverdue(at now: MonotonicTime) -> Bool {
            if let lock = holder.lock {
                return lock.hasExpired(at: now)
            }
            return now - since > UpdateQueue.updateLockTimeout
        }
    }

    /// Tracks a transaction's lock requests while this peer is serving them.
    private struct Requests {
        var count = 0
        var isAborted = false
    }

    private struct State {
        /// The lock requests that are being served, by the token of their transaction.
        var requests: [UInt64: Requests] = [:]
        /// The queue of each key that has a lock of either kind.
        var queues: [[UInt8]: Queue] = [:]
        var lastUpdateLock: UInt64 = 0
        /// The number of keys that have a key lock. Update locks do not count.
        var lockCount = 0
        var isStopped = false

        /// Removes and returns the waiter with this token, if it is still queued.
        mutating func removeWaiter(for key: [UInt8], token: UInt64) -> Waiter? {
            let index = queues[key]?.waiting.firstIndex { $0.holder.token == token }
            guard let index else { return nil }
            return queues[key]?.waiting.remove(at: index)
        }

        /// Releases the key's lock if `token` holds it, and returns the waiter that becomes the new holder.
        mutating func passLock(of key: [UInt8], from token: UInt64) -> Waiter? {
            guard var queue = queues[key], queue.holder.token == token else { return nil }
            queues[key] = nil
            if queue.holder.lock != nil {
                lockCount -= 1
            }
            guard !queue.waiting.isEmpty else { return nil }

            let next = queue.waiting.removeFirst()
            queue.holder = next.holder
            queue.since = ClusterClock.monotonicNow
            queues[key] = queue
            if next.holder.lock != nil {
                lockCount += 1
            }
            return next
        }

        /// Removes and returns the waiters whose deadline has passed.
        mutating func removeTimedOutWaiters(at now: MonotonicTime) -> [Waiter] {
            func hasTimedOut(_ waiter: Waiter) -> Bool {
                now > waiter.deadline
            }
            var timedOut: [Waiter] = []
            for (key, queue) in queues where queue.waiting.contains(where: hasTimedOut) {
                timedOut += queue.waiting.filter(hasTimedOut)
                queues[key]?.waiting.removeAll(where: hasTimedOut)
            }
            return timedOut
        }
    }

    /// The token that a caller receives if it was not granted a lock.
    private static let noLock: UInt64 = 0

    private let state = Lock(State())
    // These copy the counts in `state`, so that most checks need no lock.
    private let queueCount = Atomic(0)
    private let lockCount = Atomic(0)
    /// How long an update lock may stay unused. After that, ``tick()`` releases it, because its caller may be gone.
    private static let updateLockTimeout = TimeSpan.milliseconds(100)

    /// Whether no key has a lock of either kind.
    package var isIdle: Bool { queueCount.load(ordering: .relaxed) == 0 }

    package var hasLocks: Bool { lockCount.load(ordering: .relaxed) > 0 }

    /// Like ``hasLocks``, but reads the count under the mutex. It therefore sees a key lock that another thread has just granted.
    var hasLocksExactly: Bool { state.withLock { $0.lockCount > 0 } }

    /// The locked keys, each with the token of its transaction.
    package var locks: [(key: [UInt8], token: UInt64)] {
        state.withLock { state in
            state.queues.compactMap { key, queue in
                guard let lock = queue.holder.lock else { return nil }
                return (key: key, token: lock.token)
            }
        }
    }

    package func isFree(_ key: [UInt8]) -> Bool {
        isIdle || state.withLock { $0.queues[key] == nil }
    }

    // MARK: Update locks

    /// Acquires the key's update lock, waiting while another caller holds a lock of either kind.
    /// - Parameters:
    ///   - isWanted: Whether to acquire the lock even if the key is uncontended.
    ///   - deadline: The monotonic time at which to stop waiting.
    /// - Returns: The lock's number, which the caller must pass to `release`, or 0 if no lock is needed or the deadline has passed.
    package func acquireUpdateLock(_ key: [UInt8], isWanted: Bool, until deadline: MonotonicTime = .distantFuture) async -> UInt64 {
        if isIdle, !isWanted {
            return Self.noLock
        }
        return await enqueue(key, lock: nil, createsQueue: isWanted, until: deadline)
    }

    /// Releases a lock and grants it to the next waiter. If `lockToken` is still queued, cancels that wait. Repeated calls are ignored.
    package func release(_ key: [UInt8], _ lockToken: UInt64) {
        guard lockToken != Self.noLock else { return }
        let (abandoned, next) = update { state in
            let abandoned = state.removeWaiter(for: key, token: lockToken)
            let next = state.passLock(of: key, from: lockToken)
            return (abandoned, next)
        }
        abandoned?.continuation.resume(returning: Self.noLock)
        if let next {
            next.continuation.resume(returning: next.holder.token)
        }
    }

    // MARK: Key locks

    /// Acquires the key's lock, or returns `false` if the lock's deadline passes first. Release the lock with ``release(_:_:)``.
    package func acquire(_ key: [UInt8], _ lock: KeyLock) async -> Bool {
        let token = await enqueue(key, lock: lock, createsQueue: true, until: lock.deadline)
        return token != Self.noLock
    }

    /// Locks keys in the given order. Returns `false` if the lock's deadline passes first.
    package func acquire(_ keys: [HashedKey], _ lock: KeyLock) async -> Bool {
        for key in keys {
            guard await acquire(key.bytes, lock) else { return false }
        }
        return true
    }

    /// Registers a lock request so that ``abortRequests(of:)`` can stop it. Call ``endRequest(of:)`` when the request has been served.
    package func beginRequest(of token: UInt64) {
        state.withLock { $0.requests[token, default: Requests()].count += 1 }
    }

    package func endRequest(of token: UInt64) {
        state.withLock { state in
            state.requests[token]?.count -= 1
            if state.requests[token]?.count == 0 {
                state.requests[token] = nil
            }
        }
    }

    /// Makes a transaction's registered requests fail when they try to lock further keys.
    package func abortRequests(of token: UInt64) {
        state.withLock { $0.requests[token]?.isAborted = true }
    }

    private func lock(of key: [UInt8]) -> KeyLock? {
        guard hasLocks else { return nil }
        return state.withLock { $0.queues[key]?.holder.lock }
    }

    func isLocked(_ key: [UInt8], by lockToken: UInt64?) -> Bool {
        lockToken != nil && lock(of: key)?.token == lockToken
    }

    /// Returns whether the key is locked by a transaction whose token is not `updateLock`.
    func blocksWrite(of key: [UInt8], updateLock: UInt64?) -> Bool {
        guard let lock = lock(of: key) else { return false }
        return lock.token != updateLock
    }

    /// Whether a transaction that may write the key has locked it.
    package func blocksRead(of key: [UInt8]) -> Bool {
        lock(of: key)?.isReadOnly == false
    }

    /// Waits until the key's lock is released, so that a read cannot see only some of a transaction's writes.
    package func waitToRead(_ key: [UInt8]) async {
        if blocksRead(of: key) {
            let token = await acquireUpdateLock(key, isWanted: false)
            release(key, token)
        }
    }

    /// Queues a write behind the key's lock, and calls `body` before the next transaction gets that lock.
    ///
    /// If the deadline passes first, `body` runs while the key is still locked, so it must check ``blocksWrite(of:updateLock:)``.
    package func write<Result>(
        _ key: [UInt8],
        updateLock: UInt64?,
        until deadline: MonotonicTime = .distantFuture,
        _ body: () -> Result
    ) async -> Result {
        guard blocksWrite(of: key, updateLock: updateLock) else { return body() }
        let own = await acquireUpdateLock(key, isWanted: false, until: deadline)
        defer { release(key, own) }
        return body()
    }

    // MARK: Timeouts

    /// Expires unused update locks, overdue key locks, and waits that have timed out. Called every 100 ms.
    package func tick() {
        if isIdle {
            return
        }
        let now = ClusterClock.monotonicNow
        let (queues, timedOut) = state.withLock { state in
            let timedOut = state.removeTimedOutWaiters(at: now)
            return (Array(state.queues), timedOut)
        }
        for waiter in timedOut {
            waiter.continuation.resume(returning: Self.noLock)
        }
        for (key, queue) in queues where queue.isOverdue(at: now) {
            release(key, queue.holder.token)
        }
    }

    /// Resumes all waiters without granting them a lock.
    package func stop() {
        let waiting = update { state in
            let before = exchange(&state, with: State(isStopped: true))
            return before.queues.values.flatMap(\.waiting)
        }
        for waiter in waiting {
            waiter.continuation.resume(returning: Self.noLock)
        }
    }

    /// Grants a lock immediately, or suspends until it is this caller's turn. Returns the lock's token, or ``noLock``.
    /// - Parameters:
    ///   - lock: The key lock to acquire, or `nil` for an update lock.
    ///   - createsQueue: Whether to take the lock even if no other caller holds one.
    private func enqueue(_ key: [UInt8], lock: KeyLock?, createsQueue: Bool, until deadline: MonotonicTime) async -> UInt64 {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<UInt64, Never>) in
            // This is `nil` if the caller was queued. The continuation is then resumed when its wait ends.
            let granted: UInt64? = update { state in
                let current = state.queues[key]?.holder
                guard !state.isStopped else { return Self.noLock }
                guard current != nil || createsQueue else { return Self.noLock }
                if let lock, state.requests[lock.token]?.isAborted == true {
                    return Self.noLock
                }
                // The transaction may already hold the lock, because it repeats its request if the response was lost.
                if let lock, current?.token == lock.token {
                    return lock.token
                }
                state.lastUpdateLock += 1
                let holder = Holder(token: lock?.token ?? state.lastUpdateLock, lock: lock)
                guard current == nil else {
                    state.queues[key]?.waiting.append(Waiter(holder: holder, deadline: deadline, continuation: continuation))
                    return nil
                }
                state.queues[key] = Queue(holder: holder, since: ClusterClock.monotonicNow)
                if lock != nil {
                    state.lockCount += 1
                }
                return holder.token
            }
            if let granted {
                continuation.resume(returning: granted)
            }
        }
    }

    /// Changes the state, and publishes its counts to the atomics.
    private func update<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        state.withLock { state in
            let result = body(&state)
            queueCount.store(state.queues.count, ordering: .relaxed)
            lockCount.store(state.lockCount, ordering: .relaxed)
            return result
        }
    }
}
