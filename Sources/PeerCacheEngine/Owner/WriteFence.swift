/// Prevents a delayed write from being applied after the caller has retried it (`protocol.md, "Request handling on the owner"`).
///
/// Suppose an attempt is stuck on an old connection. The caller retries on a new connection and later removes the key. If the stuck attempt
/// arrived now, it would bring the value back. To prevent that, every write carries a *fence*, which is the start time of the caller's last
/// unanswered attempt. The owner keeps the highest fence that it has seen, and refuses attempts that began at or before that time. All
/// callers can share one fence, because a caller that is refused unnecessarily just retries.
final class WriteFence: Sendable {
    /// Both values are clock readings. Relaxed ordering is enough, because the store's lock orders the accesses. A write raises the fence
    /// before it takes that lock, and later writes to the same key check the fence while they hold the lock.
    private let lastUnanswered = Atomic<ClockReading>(.zero)
    private let fence = Atomic<ClockReading>(.zero)

    func reset() {
        lastUnanswered.store(.zero, ordering: .relaxed)
        fence.store(.zero, ordering: .relaxed)
    }

    // MARK: At the caller

    /// Sends one attempt of a write. If there is no response, later attempts carry this attempt's start time as their fence.
    /// - Parameter send: Sends the request, which must carry the given start time and fence.
    func attempt(at clock: ClusterClock, _ send: (_ startStamp: Stamp, _ fence: Stamp) async -> Response) async -> Response {
        let start = clock.nextReading(above: .zero)
        let fenceStamp = Stamp(clock: lastUnanswered.load(ordering: .relaxed), origin: 0)
        let response = await send(Stamp(clock: start, origin: 0), fenceStamp)

        guard case .unanswered(let failure) = response, failure == .closed || failure == .timedOut else { return response }
        // Ignore a start time that is now in the future, which happens if the clock moved backwards during the attempt.
        if start <= clock.reading() {
            Self.raise(lastUnanswered, to: start)
        }
        return response
    }

    // MARK: At the owner

    /// Raises the fence to the time that a request carries. A time in the future is ignored, because it would block all writes.
    func raise(to stamp: Stamp, _ clock: ClusterClock) {
        guard stamp.clock > fence.load(ordering: .relaxed), stamp.clock <= clock.reading() else { return }
        Self.raise(fence, to: stamp.clock)
    }

    /// Whether a write must be refused. Call this under the store's lock.
    /// - Parameter start: When the attempt began, or zero if the write is never repeated.
    func rejects(start: Stamp) -> Bool {
        start.clock != .zero && start.clock <= fence.load(ordering: .relaxed)
    }

    /// Sets `reading` to `minimum`, unless it is already at least that high.
    private static func raise(_ reading: borrowing Atomic<ClockReading>, to minimum: ClockReading) {
        var current = reading.load(ordering: .relaxed)
        while current < minimum {
            let result = reading.compareExchange(expected: current, desired: minimum, ordering: .relaxed)
            guard !result.exchanged else { return }
            current = result.original
        }
    }
}
